#!/bin/sh
# Installs Apicurio Registry with Maven, and the serializers of confluent-kafka with pip, into target/tools/registry.
# In target/tools/bin, `apicurio PORT` starts the registry, and registry-python runs the scripts of the folder registry.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

version=2.3.1.Final
set -- "$here/registry.sh" "$here/registry/requirements.txt"
! current registry "$@" || exit 0
have mvn || fail "Maven (mvn) is not installed"

older_java 17
say "downloading Apicurio Registry and the serializers of confluent-kafka (about 130 MB)"
folder="$tools/registry"
rm -rf "$folder"
mkdir -p "$folder"
cd "$folder"
{
    limit 600 mvn --batch-mode --quiet dependency:copy -DoutputDirectory=. \
        -Dartifact="io.apicurio:apicurio-registry-app:$version:tar.gz:all" &&
        tar -xzf ./*.tar.gz && rm ./*.tar.gz &&
        limit 120 python3 -m venv python &&
        limit 600 python/bin/pip install --quiet --retries 2 --only-binary :all: --requirement "$2"
} >"$folder.log" 2>&1 || fail "cannot install them, see $folder.log"

java="\"\$tools/java-17/bin/java\" -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dquarkus.http.host=127.0.0.1 -Dquarkus.http.port=\"\$1\""
launcher apicurio "$java -Dh2.bindAddress=127.0.0.1 -jar \"\$tools/registry/apicurio-registry-app-$version-runner.jar\""
launcher registry-python "\"\$tools/registry/python/bin/python\" -B"
done_with registry "$@"
say "Apicurio Registry is installed in target/tools/registry"
