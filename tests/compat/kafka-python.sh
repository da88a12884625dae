#!/bin/sh
# The integration tests of kafka-python, from its source package.
#   kafka-python.sh                          downloads them into target/tools
#   kafka-python.sh list                     prints the name of each test
#   kafka-python.sh run ADDRESS SECONDS TEST...  runs tests and prints `pass`, `fail` or `skip` with the name of each
. "$(dirname "$0")/../tools/common.sh"

suite="$tools/kafka-python"
version=$(sed -n 's/^kafka-python==//p' "$here/python/requirements.txt")
python="$tools/python/bin/python"

fetch() {
    current kafka-python "$0" "$here/python/requirements.txt" "$workspace/tests/compat/kafka_python"/*.py && return 0
    [ -x "$python" ] || fail "target/tools/python does not exist"
    say "downloading the tests of kafka-python $version"
    rm -rf "$suite"
    mkdir -p "$suite/no-kafka"
    limit 300 "$python" -m pip download --quiet --no-deps --no-binary :all: --dest "$suite" "kafka-python==$version" \
        >"$tools/kafka-python.log" 2>&1 || fail "cannot download kafka-python, see $tools/kafka-python.log"
    tar -xzf "$suite/kafka_python-$version.tar.gz" -C "$suite" --strip-components 1 "kafka_python-$version/test"
    # The source package lacks these two files.
    touch "$suite/test/__init__.py"
    cp "$workspace/tests/compat/kafka_python/service.py" "$suite/test/"
    done_with kafka-python "$0" "$here/python/requirements.txt" "$workspace/tests/compat/kafka_python"/*.py
}

pytest() {
    cd "$suite"
    PYTHONPATH="$workspace/tests/compat/kafka_python" PYTHONDONTWRITEBYTECODE=1 KAFKA_VERSION=4.2.0 \
        KAFKA_ROOT="$suite/no-kafka" "$python" -m pytest -p topics -p listeners -p no:cacheprovider \
        -o addopts= -o log_level=ERROR --rootdir . "$@"
}

case ${1:-fetch} in
fetch) fetch ;;
list) pytest --collect-only -q test/integration | sed -n 's,^test/integration/\(.*::.*\),\1,p' ;;
run)
    export PLAINTEXT_ADDRESS="$2"
    seconds=$3
    log=${RUN_LOG:-$tools/kafka-python-run.log}
    shift 3
    for test in "$@"; do
        set -- "$@" "test/integration/$test"
        shift
    done
    pytest -v --tb=short --show-capture=no --timeout "$seconds" --timeout-method=signal -rA "$@" \
        >"$log" 2>&1 || true
    sed -n -e 's,^PASSED test/integration/\([^ ]*\).*,pass \1,p' -e 's,^FAILED test/integration/\([^ ]*\).*,fail \1,p' \
        -e 's,^ERROR test/integration/\([^ ]*\).*,fail \1,p' "$log"
    sed -n 's,^test/integration/\([^ ]*\) SKIPPED.*,skip \1,p' "$log"
    ;;
esac
