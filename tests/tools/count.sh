#!/bin/sh
# Runs a command of `cargo test`, and ends its output with one line that counts the tests and names missing tools.
#
# A test is skipped if it is ignored, or if it printed "SKIPPED name: tool ..." and returned, which cargo counts as passed.
set -eu

folder=$(mktemp -d)
trap 'rm -r "$folder"' EXIT

{
    status=0
    "$@" 2>&1 || status=$?
    echo "$status" >"$folder/status"
} | tee "$folder/output"

status=$(cat "$folder/status")
awk -v status="$status" '
    /^test result: / { passed += $4; failed += $6; skipped += $8 }
    match($0, /SKIPPED [^ ]+: [^ ]+/) {
        split(substr($0, RSTART, RLENGTH), words, " ")
        if (!tests[words[2]]++) { passed--; skipped++ }
        if (!known[words[3]]++) tools = tools (tools ? ", " : "") words[3]
    }
    END {
        # A program that does not compile, or that crashes, reports no result.
        if (status != 0 && failed == 0) failed = 1
        printf "%d passed, %d failed, %d skipped; missing tools: %s\n", passed, failed, skipped, tools ? tools : "none"
    }
' "$folder/output"
exit "$status"
