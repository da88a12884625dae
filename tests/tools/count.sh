#!/bin/sh
# Runs a command of `cargo test`, and ends its output with the slowest tests, the starts of brokers, and one line that
# counts the tests and names missing tools.
#
# A test is skipped if it is ignored, or if it printed "SKIPPED name: reason" and returned, which cargo counts as passed.
# A test that omits only a part prints "NOT RUN name: reason".
set -eu

folder=$(mktemp -d)
trap 'rm -r "$folder"' EXIT
export VERBATIM_BROKER_STARTS="$folder/brokers"
touch "$VERBATIM_BROKER_STARTS"

{
    status=0
    "$@" 2>&1 || status=$?
    echo "$status" >"$folder/status"
} | tee "$folder/output"

status=$(cat "$folder/status")
# Other output can come between the name of a test and its result.
LC_ALL=C awk '
    /^test [^ ]+ .*[.][.][.]/ { name = $2 }
    match($0, /<[0-9]+[.][0-9]+s>/) { printf "%7.1f s  %s\n", substr($0, RSTART + 1, RLENGTH - 3), name }
' "$folder/output" | LC_ALL=C sort -rn | sed -n '1s/^/the slowest tests:\n/; 1,20p'
awk '$1 == "new" { new++ } END { if (NR) printf "%d starts of brokers, %d of them in a new process\n", NR, new }' "$folder/brokers"
# The reasons of failures are repeated, because a long log is often cut to its end.
awk '/^---- .* ----$/ { left = 12 } /^failures:$|^the last lines of / { left = 0 } left > 0 && NF { left--; print substr($0, 1, 400) }' "$folder/output"
awk -v status="$status" '
    /^test result: / {
        # Names are unique only within a program. A test may also fail after its notice.
        if (returned > $4) returned = $4
        passed += $4 - returned; failed += $6; skipped += $8 + returned
        returned = 0; split("", tests)
    }
    match($0, /SKIPPED [^ ]+: /) && !tests[substr($0, RSTART, RLENGTH)]++ { returned++ }
    /SKIPPED |NOT RUN / && match($0, /[^ ]+ is (neither in target|not installed)/) {
        split(substr($0, RSTART), words, " ")
        if (!known[words[1]]++) tools = tools (tools ? ", " : "") words[1]
    }
    END {
        # A program that does not compile, or that crashes, reports no result.
        if (status != 0 && failed == 0) failed = 1
        printf "%d passed, %d failed, %d skipped; missing tools: %s\n", passed, failed, skipped, tools ? tools : "none"
    }
' "$folder/output"
exit "$status"
