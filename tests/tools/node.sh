#!/bin/sh
# Installs kafkajs into target/tools/node, and test programs into target/tools/bin. Versions and checksums are in
# node/package-lock.json.
. "$(dirname "$0")/common.sh"

set -- "$0" "$here/node/package.json" "$here/node/package-lock.json"
if current node "$@" && have node; then
    exit 0
fi
have node && have npm || fail "Node.js 26 or later is not installed"
say "downloading kafkajs"
mkdir -p "$tools/node"
cp "$here/node/package.json" "$here/node/package-lock.json" "$tools/node/"
(cd "$tools/node" && limit 300 npm ci --ignore-scripts --no-audit --no-fund) >"$tools/node.log" 2>&1 ||
    fail "cannot install kafkajs, see $tools/node.log"
for program in client basics; do
    cat >"$tools/bin/node-$program" <<'END'
#!/bin/sh
tools=$(cd "$(dirname "$0")/.." && pwd)
export NODE_PATH="$tools/node/node_modules"
exec node "$tools/../../tests/tools/node/${0##*-}.js" "$@"
END
    chmod +x "$tools/bin/node-$program"
done
done_with node "$@"
