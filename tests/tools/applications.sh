#!/bin/sh
# Installs Kafka Streams and Kafka Connect into target/tools/applications with Maven (the version is in applications/pom.xml).
# In target/tools/bin, streams-count starts applications/Count.java, and connect-worker a distributed worker.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

set -- "$0" "$here/applications/pom.xml" "$here/applications/Count.java"
! current applications "$@" || exit 0
have mvn || fail "Maven (mvn) is not installed"

say "downloading Kafka Streams and Kafka Connect with Maven (about 100 MB)"
folder="$tools/applications"
rm -rf "$folder"
limit 600 mvn --batch-mode --quiet --file "$2" dependency:copy-dependencies -DincludeScope=runtime \
    -DoutputDirectory="$folder" >"$folder.log" 2>&1 ||
    fail "cannot download Kafka Streams and Kafka Connect, see $folder.log"
javac -Xlint:all,-path,-classfile -Werror -proc:none -d "$folder" -cp "$folder/*" "$3"

java="java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
java="$java -cp \"\$tools/applications:\$tools/applications/*\""
launcher streams-count "$java Count"
launcher connect-worker "$java org.apache.kafka.connect.cli.ConnectDistributed"
done_with applications "$@"
say "Kafka Streams and Kafka Connect are installed in target/tools/applications"
