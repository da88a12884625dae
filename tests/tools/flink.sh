#!/bin/sh
# Installs Apache Flink into target/tools/flink with Maven. In target/tools/bin, flink-copy starts flink/Copy.java.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

set -- "$0" "$here/flink/pom.xml" "$here/flink/Copy.java"
! current flink "$@" || exit 0

older_java 17
say "downloading Apache Flink with Maven (about 120 MB)"
folder="$tools/flink"
rm -rf "$folder"
limit 600 mvn --batch-mode --quiet --file "$2" dependency:copy-dependencies -DincludeScope=runtime \
    -DoutputDirectory="$folder" >"$folder.log" 2>&1 || fail "cannot download Flink, see $folder.log"
javac --release 17 -Xlint:all,-path,-classfile -Werror -proc:none -d "$folder" -cp "$folder/*" "$3"
launcher flink-copy "\"\$tools/java-17/bin/java\" -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 --add-opens=java.base/java.util=ALL-UNNAMED \
--add-opens=java.base/java.lang=ALL-UNNAMED -Dorg.slf4j.simpleLogger.defaultLogLevel=warn -cp \"\$tools/flink:\$tools/flink/*\" Copy"
done_with flink "$@"
