#!/bin/sh
# Installs the packages of package.json, and builds target/rule.wasm.
set -eu
cd "$(dirname "$0")"

if ! command -v npm >/dev/null || ! node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)'; then
    echo "install Node.js 26 or later with npm" >&2
    exit 1
fi

if ! cat package.json package-lock.json 2>/dev/null | cmp -s - node_modules/.installed; then
    npm install --include=dev --ignore-scripts --no-audit --no-fund --loglevel=error
    cat package.json package-lock.json >node_modules/.installed
fi

node build.js
