#!/bin/sh
# Installs Apache Kafka into target/tools/kafka with Maven (the version is in kafka/pom.xml): its jars and the test
# programs in kafka/, with a command for each tool in target/tools/bin.
. "$(dirname "$0")/common.sh"

source="$here/kafka"
kafka="$tools/kafka"
set -- "$0" "$source/pom.xml" "$source"/*.java "$source/simplelogger.properties" "$here/broker/ReusableBroker.java" "$here/readers/Reader.java"

if current kafka "$@" && have java; then
    exit 0
fi
sh "$here/prerequisites.sh" kafka

if ! current kafka-jars "$source/pom.xml"; then
    say "downloading Apache Kafka with Maven (about 65 MB)"
    rm -rf "$kafka"
    mkdir -p "$kafka/libs"
    if ! limit 900 mvn --batch-mode --quiet --file "$source/pom.xml" -Dmaven.wagon.http.retryHandler.count=2 \
        -Dmaven.wagon.rto=60000 -Daether.connector.connectTimeout=20000 -Daether.connector.requestTimeout=60000 \
        dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$kafka/libs" >"$tools/kafka.log" 2>&1; then
        tail -n 5 "$tools/kafka.log" >&2
        fail "cannot download Apache Kafka"
    fi
    done_with kafka-jars "$source/pom.xml"
fi
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
javac -d "$scratch/classes" -cp "$kafka/libs/*" "$source"/*.java
javac -Xlint:all,-path,-classfile -Werror -proc:none -d "$scratch/classes" -cp "$kafka/libs/*" \
    "$here/broker/ReusableBroker.java" "$here/readers/Reader.java"
cp "$source/simplelogger.properties" "$scratch/classes/"
jar --create --file "$kafka/libs/test-programs.jar" -C "$scratch/classes" .

# command_for NAME MAIN-CLASS [ARCHIVE]: creates a command. Disabling the optimizing compiler halves the startup time
# of a tool, and so does an archive of its classes (see below). Java ignores an archive that is missing or invalid; it
# must not print a warning.
command_for() {
    cat >"$tools/bin/$1" <<END
#!/bin/sh
here=\$(cd "\$(dirname "\$0")/../kafka" && pwd)
exec java -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData -XX:+UseTransparentHugePages -Xlog:disable \\
    "\${JAVA_ARCHIVE:--XX:SharedArchiveFile=\$here/${3:-tool}.jsa}" \\
    -cp "\$here/libs/*" $2 "\$@"
END
    chmod +x "$tools/bin/$1"
    echo "$1 $2" >>"$kafka/commands"
}
rm -f "$kafka/commands"
command_for kafka-acls org.apache.kafka.tools.AclCommand
command_for kafka-topics org.apache.kafka.tools.TopicCommand
command_for kafka-configs org.apache.kafka.tools.ConfigCommand
command_for kafka-console-producer org.apache.kafka.tools.ConsoleProducer
command_for kafka-console-consumer org.apache.kafka.tools.consumer.ConsoleConsumer
command_for kafka-get-offsets org.apache.kafka.tools.GetOffsetShell
command_for kafka-consumer-groups org.apache.kafka.tools.consumer.group.ConsumerGroupCommand
command_for kafka-delete-records org.apache.kafka.tools.DeleteRecordsCommand
command_for kafka-log-dirs org.apache.kafka.tools.LogDirsCommand
command_for kafka-transactions org.apache.kafka.tools.TransactionsCommand
command_for kafka-broker-api-versions org.apache.kafka.tools.BrokerApiVersionsCommand
command_for kafka-producer-perf-test org.apache.kafka.tools.ProducerPerformance
command_for kafka-dump-log org.apache.kafka.tools.DumpLogSegments
command_for kafka-storage kafka.tools.StorageTool
command_for kafka-server kafka.Kafka server
command_for java-reusable-broker ReusableBroker server
command_for java-create-topic CreateTopic
command_for java-read-records ReadRecords
command_for java-basics Basics
command_for java-client Client
command_for java-make-topics MakeTopics
command_for java-group-member GroupMember
command_for java-paced Paced
command_for java-sequence Sequence
command_for java-move-at-each-stop MoveAtEachStop
command_for reader-java Reader
command_for java-runner Runner

# run MAIN-CLASS ARGUMENT...: prints a program for Runner.
run() {
    printf '{"program":"org.apache.kafka.tools.%s","arguments":["--bootstrap-server","%s"' "$1" "$server"
    shift
    printf ',"%s"' "$@"
    echo ']}'
}

# archive PORT PORT: runs a broker with some tools, and archives the classes that they loaded.
archive() {
    server=127.0.0.1:$2
    cat >"$scratch/properties" <<END
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:$1
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://$server,CONTROLLER://127.0.0.1:$1
log.dirs=$scratch/data
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
END
    rm -f "$kafka"/*.jsa
    "$tools/bin/kafka-storage" format --cluster-id dmVyYmF0aW0tdGVzdGluZw --config "$scratch/properties"
    timeout --kill-after=10 120 env JAVA_ARCHIVE="-XX:ArchiveClassesAtExit=$kafka/server.jsa" \
        "$tools/bin/kafka-server" "$scratch/properties" &
    broker=$!
    {
        run TopicCommand --create --topic archived
        run ProducerPerformance --topic archived --num-records 100 --record-size 100 --throughput -1 --transactional-id writer
        run consumer.ConsoleConsumer --topic archived --group readers --from-beginning --max-messages 100
        run consumer.group.ConsumerGroupCommand --describe --group readers
        run GetOffsetShell --topic archived
        run ConfigCommand --alter --entity-type topics --entity-name archived --add-config retention.ms=-1
    } | timeout --kill-after=10 60 env JAVA_ARCHIVE="-XX:ArchiveClassesAtExit=$kafka/tool.jsa" "$tools/bin/java-runner"
    kill "$broker"
    wait "$broker"
}
# The exit status is ignored because the broker is ended by a signal.
archive 29193 29192 >"$tools/kafka.log" 2>&1 || true
[ -f "$kafka/server.jsa" ] && [ -f "$kafka/tool.jsa" ] || say "cannot create the class archives: Kafka will start more slowly"

"$tools/bin/kafka-topics" --version >"$tools/kafka.log" 2>&1 || fail "cannot start Kafka's tools, see $tools/kafka.log"
done_with kafka "$@"
say "Apache Kafka $(cut -d ' ' -f 1 "$tools/kafka.log") is installed in target/tools/kafka"
