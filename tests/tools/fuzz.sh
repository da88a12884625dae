#!/bin/sh
# fuzz.sh SECONDS [TARGET...]: runs the targets in tests/fuzz with cargo-fuzz, by default all of them, each for this time.
# The corpus, the logs and the inputs that fail are in target/fuzz.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

seconds=$1
shift
# shellcheck disable=SC2046
[ $# -gt 0 ] || set -- $(sed -n 's/.*Target { name: "\([a-z]*\)".*/\1/p' "$workspace/tests/fuzz/src/lib.rs")
PATH="$PATH:$tools/cargo-fuzz/bin"
have cargo-fuzz || cargo install --debug --locked --root "$tools/cargo-fuzz" cargo-fuzz || fail "cannot install cargo-fuzz"

# The parsers have no unsafe code, so they need no sanitizer and no nightly compiler.
cd "$workspace"
fuzz() {
    command=$1
    shift
    cargo fuzz "$command" --fuzz-dir tests/fuzz --target-dir target/fuzz --dev --sanitizer none --features libfuzzer fuzz "$@"
}
fuzz build
status=0
for target; do
    folder="$workspace/target/fuzz/$target"
    mkdir -p "$folder/corpus"
    export VERBATIM_FUZZ="$target" VERBATIM_CORPUS="$folder/corpus"
    if fuzz run "$folder/corpus" -- -max_total_time="$seconds" -max_len=4096 -timeout=10 -malloc_limit_mb=512 \
        -print_final_stats=1 -artifact_prefix="$folder/" >"$folder/log" 2>&1; then
        result="no finding"
    else
        result="a finding, see $folder/log"
        status=1
    fi
    say "$target: $(sed -n 's/^stat::number_of_executed_units: *//p' "$folder/log") executions, $result"
done
exit "$status"
