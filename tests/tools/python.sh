#!/bin/sh
# Creates a Python environment with the Kafka clients of requirements.txt in target/tools/python.
. "$(dirname "$0")/common.sh"

requirements="$here/python/requirements.txt"
if current python "$requirements" && "$tools/python/bin/python" -c 'import confluent_kafka, kafka, aiokafka, pytest' 2>/dev/null; then
    exit 0
fi
# lz4 has no wheel for a later version.
python=python$(cat "$workspace/.python-version")
have "$python" || fail "$python is not installed"
say "creating target/tools/python with the Kafka clients of requirements.txt"
rm -rf "$tools/python"
limit 120 "$python" -m venv "$tools/python" >"$tools/python.log" 2>&1 || fail "see $tools/python.log"
if ! limit 600 "$tools/python/bin/pip" install --quiet --retries 2 --only-binary :all: --requirement "$requirements" \
    >"$tools/python.log" 2>&1; then
    tail -n 5 "$tools/python.log" >&2
    fail "cannot install the Python packages"
fi
done_with python "$requirements"
