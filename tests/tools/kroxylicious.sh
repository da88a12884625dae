#!/bin/sh
# Installs the proxy Kroxylicious into target/tools/kroxylicious with Maven (the version is in kroxylicious/pom.xml).
# In target/tools/bin, kroxylicious starts kroxylicious/Kroxylicious.java.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

set -- "$0" "$here/kroxylicious/pom.xml" "$here/kroxylicious/Kroxylicious.java"
! current kroxylicious "$@" || exit 0
have mvn || fail "Maven (mvn) is not installed; the benchmark will run without Kroxylicious"

say "downloading Kroxylicious with Maven"
folder="$tools/kroxylicious"
rm -rf "$folder"
limit 600 mvn --batch-mode --quiet --file "$2" dependency:copy-dependencies -DincludeScope=runtime \
    -DoutputDirectory="$folder" >"$folder.log" 2>&1 ||
    fail "cannot download Kroxylicious, see $folder.log; the benchmark will run without it"
javac -proc:none -d "$folder" -cp "$folder/*" "$3"

options="-Dio.netty.leakDetection.level=disabled -Dorg.slf4j.simpleLogger.defaultLogLevel=error"
launcher kroxylicious "java $options -cp \"\$tools/kroxylicious:\$tools/kroxylicious/*\" Kroxylicious"
done_with kroxylicious "$@"
