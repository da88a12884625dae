#!/bin/sh
# matrix.sh [old]: installs the programs in matrix/ into target/tools/matrix, with a command matrix-RELEASE in target/tools/bin
# for each release of a client. They build on the results of kafka.sh, python.sh and node.sh.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

source="$here/matrix"
folder="$tools/matrix"
installed="\$tools/matrix"
mkdir -p "$folder"

# for_go LIBRARY RELEASE MODULE-FILE
for_go() {
    limit 600 go build -C "$source/go" -buildvcs=false -modfile "$3" -o "$tools/bin/matrix-$2" "./$1"
}

# for_java RELEASE JAVA CLASS-PATH
for_java() {
    launcher "matrix-$1" "\"$2\" -Xmx128m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dorg.slf4j.simpleLogger.defaultLogLevel=warn \
-cp \"$installed:$3\" Matrix"
}

# for_python LIBRARY RELEASE ENVIRONMENT
for_python() {
    launcher "matrix-$2" "\"$3/bin/python\" \"$installed/python.py\" $1"
}

# for_node RELEASE FOLDER
for_node() {
    launcher "matrix-$1" "env NODE_PATH=\"$2/node_modules\" node \"$installed/kafkajs.cjs\""
}

install_current() {
    cp "$source/python.py" "$source/kafkajs.cjs" "$folder/" || return
    # The old client runs the same classes.
    javac --release 17 -Xlint:all,-path,-classfile -Werror -proc:none -d "$folder" -cp "$tools/kafka/libs/*" "$source/Matrix.java" || return
    for_java java java "\$tools/kafka/libs/*"
    for_node kafkajs "\$tools/node"
    for library in librdkafka kafka-python aiokafka; do
        for_python "$library" "$library" "\$tools/python"
    done
    for library in sarama franz-go kafka-go; do
        for_go "$library" "$library" "$here/readers/go/go.mod" || return
    done
    for_go sarama sarama-1.38 sarama-1.38.mod
}

install_old() {
    rm -rf "$folder/java" "$folder/node" "$folder/python"
    for artifact in org.apache.kafka:kafka-clients:3.0.0 org.slf4j:slf4j-api:1.7.36 org.slf4j:slf4j-simple:1.7.36; do
        limit 300 mvn --batch-mode --quiet --file "$here/defaults/pom.xml" dependency:copy -Dartifact="$artifact" \
            -DoutputDirectory="$folder/java" || return
    done
    older_java 17
    for_java java-3.0 "\$tools/java-17/bin/java" "$installed/java/*"
    limit 300 npm install --prefix "$folder/node" --ignore-scripts --no-audit --no-fund kafkajs@1.15.0 || return
    for_node kafkajs-1.15 "$installed/node"
    # These releases have no wheels for a later Python.
    limit 600 micromamba create --yes --quiet --prefix "$folder/python" --channel conda-forge python=3.9 pip || return
    limit 300 "$folder/python/bin/pip" install --quiet --only-binary :all: --requirement "$source/requirements.txt" || return
    for release in librdkafka-1.8 kafka-python-2.0 aiokafka-0.7; do
        for_python "${release%-*}" "$release" "$installed/python"
    done
    for release in sarama-1.30 franz-go-1.2 kafka-go-0.4.25; do
        for_go "${release%-*}" "$release" go.mod || return
    done
}

ages="current ${1:-}"
set -- "$0" "$source"/*.* "$source"/go/*.* "$source"/go/*/main.go "$here/readers/go/go.mod"
for age in $ages; do
    ! current "matrix-$age" "$@" || continue
    say "installing the $age releases of the clients"
    "install_$age" >"$folder/$age.log" 2>&1 || fail "cannot install them, see $folder/$age.log"
    done_with "matrix-$age" "$@"
done
