#!/bin/sh
# Installs the programs in readers/ into target/tools/readers, with a command reader-CLIENT in target/tools/bin for each
# client. kafka.sh installs the one for Java. They build on the results of python.sh and node.sh.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

source="$here/readers"
folder="$tools/readers"
mkdir -p "$folder"

install_python() {
    limit 300 "$tools/python/bin/pip" install --quiet --upgrade --only-binary :all: --target "$folder/old" \
        --requirement "$source/requirements.txt" || return
    # The copy of six in kafka-python 2.0 does not work from Python 3.12 on.
    cp "$folder/old/six.py" "$folder/old/kafka/vendor/six.py" || return
    cp "$source"/*.py "$folder/"
    python="\"\$tools/python/bin/python\""
    launcher reader-librdkafka "$python \"\$tools/readers/librdkafka.py\""
    launcher reader-kafka-python "$python \"\$tools/readers/kafka_python.py\""
    # Without the other packages (-S), this version has no codec but gzip, as after a plain installation.
    launcher reader-kafka-python-2.0 "env PYTHONPATH=\"\$tools/readers/old\" $python -S \"\$tools/readers/kafka_python.py\""
}

install_node() {
    ls "$tools/node/node_modules/kafkajs" || return
    cp "$source/kafkajs.cjs" "$folder/"
    launcher reader-kafkajs "env NODE_PATH=\"\$tools/node/node_modules\" node \"\$tools/readers/kafkajs.cjs\""
}

install_go() {
    limit 600 go build -C "$source/go" -buildvcs=false -o "$folder/go" . || return
    for client in franz-go sarama kafka-go; do
        launcher "reader-$client" "\"\$tools/readers/go\" $client"
    done
}

# install LANGUAGE INPUT...: installs the readers of a language. A failure leaves the others usable.
install() {
    language=$1
    shift
    ! current "readers-$language" "$0" "$@" || return 0
    say "installing the readers for $language"
    if "install_$language" >"$folder/$language.log" 2>&1; then
        done_with "readers-$language" "$0" "$@"
    else
        failed="$failed $folder/$language.log"
    fi
}

failed=
install python "$source"/*.py "$source/requirements.txt"
install node "$source/kafkajs.cjs"
install go "$source"/go/*.*
[ -z "$failed" ] || fail "cannot install all readers; see$failed"
