#!/bin/sh
# Builds target/rule.wasm, which contains the rule, its libraries and a Python interpreter.
set -eu
cd "$(dirname "$0")"

# The modules of 0.26 import componentize-py:init/types, which hosts do not offer.
version=0.25.1
tool=.venv/bin/componentize-py
# The version of the interpreter that this version of componentize-py embeds.
python=3.14

install() { .venv/bin/python -m pip install --quiet --disable-pip-version-check --only-binary :all: "$@"; }

if [ "$("$tool" --version 2>/dev/null)" != "componentize-py $version" ]; then
    if ! python3 -m venv --clear .venv >/dev/null 2>&1; then
        echo "install Python 3.15 or later with its module venv (on Debian: python3-venv)" >&2
        exit 1
    fi
    install "componentize-py==$version"
fi

if ! cmp -s requirements.txt target/libraries/requirements.txt; then
    rm -rf target/libraries
    mkdir -p target/libraries
    if grep -q '^[[:space:]]*[^#[:space:]]' requirements.txt &&
        ! install --target target/libraries --platform any --python-version "$python" --no-compile \
            --requirement requirements.txt; then
        echo "cannot install requirements.txt: each library needs a wheel in pure Python" >&2
        exit 1
    fi
    cp requirements.txt target/libraries/
fi

# An active environment would add its packages to the rule.
VIRTUAL_ENV="$PWD/.venv" "$tool" --quiet --wit-path wit --world rule componentize --stub-wasi \
    --python-path . --python-path target/libraries --output target/rule.wasm glue
