#!/bin/sh
# zookeeper.sh VERSION...: installs versions of Apache Kafka with ZooKeeper into target/tools/zookeeper-VERSION with Maven. The
# command zookeeper-java-VERSION in target/tools/bin runs one of their classes. Versions before 2.8 get Java 8 from conda-forge.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

pom="$here/zookeeper/pom.xml"
storage="$here/zookeeper/SlowFolder.java"
have mvn || fail "Maven (mvn) is not installed"

java_8() {
    [ ! -x "$tools/java-8/bin/java" ] || return 0
    have micromamba || return 1
    say "installing Java 8 from conda-forge"
    limit 600 micromamba create --yes --quiet --prefix "$tools/java-8" --channel conda-forge openjdk=8 >"$tools/java-8.log" 2>&1
}

for version; do
    name="zookeeper-$version"
    ! current "$name" "$0" "$pom" "$storage" || continue
    java=java
    case $version in 2.[0-7].*)
        java_8 || { say "cannot install Java 8 with micromamba" && continue; }
        java="\"\$here/java-8/bin/java\""
        ;;
    esac
    say "downloading Apache Kafka $version with Maven"
    rm -rf "${tools:?}/$name"
    limit 600 mvn --batch-mode --quiet --file "$pom" -Dkafka.version="$version" dependency:copy-dependencies \
        -DincludeScope=runtime -DoutputDirectory="$tools/$name/libs" >"$tools/$name.log" 2>&1 ||
        fail "cannot download Apache Kafka $version, see $tools/$name.log"
    cp "$here/kafka/simplelogger.properties" "$tools/$name/"
    case $version in 3.[6-9].*)
        limit 120 javac -proc:none -cp "$tools/$name/libs/*" -d "$tools/$name" "$storage" || fail "cannot compile $storage"
        ;;
    esac
    cat >"$tools/bin/zookeeper-java-$version" <<END
#!/bin/sh
here=\$(cd "\$(dirname "\$0")/.." && pwd)
exec $java -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData -Dzookeeper.jmx.log4j.disable=true \\
    -cp "\$here/$name:\$here/$name/libs/*" "\$@"
END
    chmod +x "$tools/bin/zookeeper-java-$version"
    done_with "$name" "$0" "$pom" "$storage"
done
