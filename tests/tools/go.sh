#!/bin/sh
# Compiles the test programs in go/, based on franz-go, into target/tools/bin. Versions and checksums are in
# go/go.mod and go/go.sum.
. "$(dirname "$0")/common.sh"

set -- "$0" "$here/go/client.go" "$here/go/basics/main.go" "$here/go/paced/main.go" "$here/go/fed/main.go" "$here/go/kfake/main.go" "$here/go/member/main.go" "$here/go/sequence/main.go" "$here/go/go.mod" "$here/go/go.sum"
if current go "$@" && [ -x "$tools/bin/go-client" ]; then
    exit 0
fi
have go || fail "Go 1.27 or later is not installed"
say "downloading franz-go and compiling its test programs"
(cd "$here/go" && limit 600 go build -o "$tools/bin/go-client" . &&
    limit 600 go build -o "$tools/bin/go-paced" ./paced &&
    limit 600 go build -o "$tools/bin/go-fed" ./fed &&
    limit 600 go build -o "$tools/bin/go-member" ./member &&
    limit 600 go build -o "$tools/bin/go-sequence" ./sequence &&
    limit 600 go build -o "$tools/bin/kfake" ./kfake &&
    limit 600 go build -o "$tools/bin/go-basics" ./basics) >"$tools/go.log" 2>&1 || fail "see $tools/go.log"
done_with go "$@"
