#!/bin/sh
# Installs MirrorMaker 2 into target/tools/mirrormaker with Maven (the version is in mirrormaker/pom.xml). The command
# target/tools/bin/mirrormaker starts a worker of Kafka Connect that can run its connectors.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

pom="$here/mirrormaker/pom.xml"
if current mirrormaker "$0" "$pom" && have java; then
    exit 0
fi
have mvn || apt_install maven || fail "Maven (mvn) is not installed"

say "downloading MirrorMaker 2 with Maven"
rm -rf "$tools/mirrormaker"
limit 600 mvn --batch-mode --quiet --file "$pom" dependency:copy-dependencies -DincludeScope=runtime \
    -DoutputDirectory="$tools/mirrormaker" >"$tools/mirrormaker.log" 2>&1 ||
    fail "cannot download MirrorMaker 2, see $tools/mirrormaker.log"

# The parallel collector is Java's collector for throughput.
cat >"$tools/bin/mirrormaker" <<'END'
#!/bin/sh
exec java -Xms2g -Xmx2g -XX:+UseParallelGC -XX:+AlwaysPreTouch -Dorg.slf4j.simpleLogger.defaultLogLevel=warn \
    -cp "$(dirname "$0")/../mirrormaker/*" org.apache.kafka.connect.cli.ConnectStandalone "$@"
END
chmod +x "$tools/bin/mirrormaker"
done_with mirrormaker "$0" "$pom"
say "MirrorMaker 2 is installed in target/tools/mirrormaker"
