#!/bin/sh
# Compiles the rule into target/rule.wasm.
set -eu
cd "$(dirname "$0")"
if ! command -v go >/dev/null; then
    echo "go is not installed: install Go 1.27 or later" >&2
    exit 1
fi
GOOS=wasip1 GOARCH=wasm go build -buildmode=c-shared -buildvcs=false -trimpath -ldflags=-w -o target/rule.wasm .
