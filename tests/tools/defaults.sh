#!/bin/sh
# Installs the programs in defaults/ into target/tools/defaults, with a command defaults-CLIENT in target/tools/bin for
# each client. They build on the results of python.sh, node.sh and readers.sh, and share the Go module of the readers.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

source="$here/defaults"
folder="$tools/defaults"
set -- "$0" "$source"/*.* "$here/readers/go/go.mod" "$here/readers/go/defaults/main.go"
! current defaults "$@" || exit 0

older_java 17
say "installing the applications with default settings"
rm -rf "$folder"
mkdir -p "$folder"
{
    ls "$tools/readers/old/kafka" "$tools/node/node_modules/kafkajs" &&
        limit 600 go build -C "$here/readers/go" -buildvcs=false -o "$folder/go" ./defaults &&
        limit 600 mvn --batch-mode --quiet --file "$source/pom.xml" dependency:copy-dependencies -DoutputDirectory="$folder" &&
        javac --release 17 -Xlint:all,-path,-classfile -Werror -proc:none -d "$folder" -cp "$folder/*" "$source/Defaults.java"
} >"$folder.log" 2>&1 || fail "cannot install them, see $folder.log"
cp "$source/python.py" "$source/kafkajs.cjs" "$folder/"

python="\"\$tools/python/bin/python\""
script="\"\$tools/defaults/python.py\""
launcher defaults-kafka-python "$python $script"
launcher defaults-aiokafka "$python $script"
launcher defaults-kafka-python-2.0 "env PYTHONPATH=\"\$tools/readers/old\" $python -S $script"
launcher defaults-kafkajs "env NODE_PATH=\"\$tools/node/node_modules\" node \"\$tools/defaults/kafkajs.cjs\""
launcher defaults-sarama "\"\$tools/defaults/go\""
launcher defaults-kafka-go "\"\$tools/defaults/go\""
launcher defaults-java-2.4 "\"\$tools/java-17/bin/java\" -Xmx128m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dorg.slf4j.simpleLogger.defaultLogLevel=warn \
-cp \"\$tools/defaults:\$tools/defaults/*\" Defaults"
done_with defaults "$@"
