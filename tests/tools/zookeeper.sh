#!/bin/sh
# zookeeper.sh VERSION...: installs versions of Apache Kafka with ZooKeeper into target/tools/zookeeper-VERSION with Maven. The
# command zookeeper-java-VERSION in target/tools/bin runs one of their classes. They run on Java 17, and before 2.8 on Java 8.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

pom="$here/zookeeper/pom.xml"
storage="$here/zookeeper/SlowFolder.java"
have mvn || fail "Maven (mvn) is not installed"

for version; do
    name="zookeeper-$version"
    ! current "$name" "$0" "$pom" "$storage" || continue
    case $version in 2.[0-7].*) java=8 ;; *) java=17 ;; esac
    older_java "$java"
    say "downloading Apache Kafka $version with Maven"
    rm -rf "${tools:?}/$name"
    limit 600 mvn --batch-mode --quiet --file "$pom" -Dkafka.version="$version" dependency:copy-dependencies \
        -DincludeScope=runtime -DoutputDirectory="$tools/$name/libs" >"$tools/$name.log" 2>&1 ||
        fail "cannot download Apache Kafka $version, see $tools/$name.log"
    cp "$here/kafka/simplelogger.properties" "$tools/$name/"
    case $version in 3.[6-9].*)
        limit 120 javac --release 17 -proc:none -cp "$tools/$name/libs/*" -d "$tools/$name" "$storage" || fail "cannot compile $storage"
        ;;
    esac
    cat >"$tools/bin/zookeeper-java-$version" <<END
#!/bin/sh
here=\$(cd "\$(dirname "\$0")/.." && pwd)
exec "\$here/java-$java/bin/java" -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData -Dzookeeper.jmx.log4j.disable=true \\
    -cp "\$here/$name:\$here/$name/libs/*" "\$@"
END
    chmod +x "$tools/bin/zookeeper-java-$version"
    done_with "$name" "$0" "$pom" "$storage"
done
