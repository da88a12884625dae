#!/bin/sh
# Installs Kafka Streams into target/tools/streams with Maven (the version is in streams/pom.xml). The command
# target/tools/bin/java-streams-count starts the application streams/Count.java.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

set -- "$0" "$here/streams/pom.xml" "$here/streams/Count.java"
! current streams "$@" || exit 0
have mvn || fail "Maven (mvn) is not installed; the test with Kafka Streams will be skipped"

say "downloading Kafka Streams with Maven (about 100 MB)"
folder="$tools/streams"
rm -rf "$folder"
limit 600 mvn --batch-mode --quiet --file "$2" dependency:copy-dependencies -DincludeScope=runtime \
    -DoutputDirectory="$folder" >"$folder.log" 2>&1 ||
    fail "cannot download Kafka Streams, see $folder.log; its test will be skipped"
javac -Xlint:all,-path,-classfile -Werror -d "$folder" -cp "$folder/*" "$3"

cat >"$tools/bin/java-streams-count" <<'END'
#!/bin/sh
here="$(dirname "$0")/../streams"
exec java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dorg.slf4j.simpleLogger.defaultLogLevel=warn \
    -cp "$here:$here/*" Count "$@"
END
chmod +x "$tools/bin/java-streams-count"
done_with streams "$@"
say "Kafka Streams is installed in target/tools/streams"
