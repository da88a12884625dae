#!/bin/sh
# kafka-version.sh VERSION...: installs other versions of Apache Kafka into target/tools/kafka-VERSION with Maven, with the
# commands kafka-server-VERSION and kafka-storage-VERSION in target/tools/bin.
. "$(dirname "$0")/common.sh"

pom="$here/kafka/pom.xml"
have mvn || fail "Maven (mvn) is not installed"

# command_for NAME VERSION MAIN-CLASS [ARGUMENT]: creates a command.
command_for() {
    cat >"$tools/bin/$1-$2" <<END
#!/bin/sh
here=\$(cd "\$(dirname "\$0")/.." && pwd)
exec $java -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData \\
    -cp "\$here/kafka-$2:\$here/kafka-$2/libs/*" $3 "\$@"
END
    chmod +x "$tools/bin/$1-$2"
}

for version; do
    ! current "kafka-$version" "$0" "$pom" || continue
    java=java
    case $version in 3.*)
        older_java 17
        java="\"\$here/java-17/bin/java\""
        ;;
    esac
    say "downloading Apache Kafka $version with Maven"
    rm -rf "$tools/kafka-$version"
    limit 600 mvn --batch-mode --quiet --file "$pom" -Dkafka.version="$version" dependency:copy-dependencies \
        -DincludeScope=runtime -DexcludeGroupIds=software.amazon.msk,software.amazon.awssdk,org.rocksdb \
        -DoutputDirectory="$tools/kafka-$version/libs" >"$tools/kafka-$version.log" 2>&1 ||
        fail "cannot download Apache Kafka $version, see $tools/kafka-$version.log"
    cp "$here/kafka/simplelogger.properties" "$tools/kafka-$version/"
    command_for kafka-storage "$version" kafka.tools.StorageTool
    command_for kafka-server "$version" kafka.Kafka
    done_with "kafka-$version" "$0" "$pom"
done
