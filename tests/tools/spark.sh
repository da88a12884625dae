#!/bin/sh
# Installs Apache Spark into target/tools/spark with Maven. In target/tools/bin, spark-copy starts spark/Copy.java.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

set -- "$0" "$here/spark/pom.xml" "$here/spark/Copy.java"
! current spark "$@" || exit 0

older_java 17
say "downloading Apache Spark with Maven (about 250 MB)"
folder="$tools/spark"
rm -rf "$folder"
limit 900 mvn --batch-mode --quiet --file "$2" dependency:copy-dependencies -DincludeScope=runtime \
    -DoutputDirectory="$folder" >"$folder.log" 2>&1 || fail "cannot download Spark, see $folder.log"
javac --release 17 -Xlint:all,-path,-classfile -Werror -proc:none -d "$folder" -cp "$folder/*" "$3"
launcher spark-copy "\"\$tools/java-17/bin/java\" -Xmx768m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 --add-opens=java.base/sun.nio.ch=ALL-UNNAMED \
--add-opens=java.base/java.nio=ALL-UNNAMED -cp \"\$tools/spark:\$tools/spark/*\" Copy"
done_with spark "$@"
