#!/bin/sh
# Checks Python files with ruff, those that are not tests also with mypy, and shell scripts with ShellCheck. Leaves out
# the files in lint/exempt.txt.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"
cd "$workspace"

# files EXTENSION INTERPRETER: prints the files with this extension, or whose first line names such an interpreter.
# shellcheck disable=SC2016 # $0 belongs to awk.
files() {
    find . \( -path ./target -o -name .git -o -name node_modules \) -prune -o -type f -print0 |
        xargs -0 awk -v name="[.]$1\$" -v first="^#!.*[/ ]$2( |\$)" \
            'FILENAME ~ name || $0 ~ first { print substr(FILENAME, 3) } { nextfile }' |
        grep -v -x -F -f "$here/lint/exempt.txt" | sort
}

# each COMMAND...: runs the command once with all lines of stdin as further arguments.
each() { tr '\n' '\0' | xargs -0 -r -t "$@"; }

export RUFF_CACHE_DIR="$workspace/target/ruff" MYPY_CACHE_DIR="$workspace/target/mypy"
files py 'python[0-9.]*' | each "$tools/lint/bin/ruff" check --line-length 110
files py 'python[0-9.]*' | each "$tools/lint/bin/ruff" format --check --line-length 110
files py 'python[0-9.]*' | awk '!/(^|\/)tests\// || /^tests\/benches\//' | each "$tools/lint/bin/mypy" --strict
files '(ba)?sh' '(ba|da)?sh' | each shellcheck --external-sources
