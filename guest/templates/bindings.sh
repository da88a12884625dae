#!/bin/sh
# Regenerates the bindings of the templates for C and Go. Run it after a change of the world `rule`.
set -eu
cd "$(dirname "$0")"

version=0.63.0
case $(wit-bindgen --version 2>/dev/null) in
"wit-bindgen-cli $version" | "wit-bindgen-cli $version "*) ;;
*)
    echo "run: cargo install --locked wit-bindgen-cli@$version --no-default-features --features c,go" >&2
    exit 1
    ;;
esac

rm -rf c/generated go/generated
# `module build` adds the world's type, so that the templates contain only text.
wit-bindgen c ../../wit --world rule --no-object-file --out-dir c/generated
wit-bindgen go ../../wit --world rule --pkg-name rule/generated --out-dir go/generated

# go/internal/abi replaces the generator's support library, so that a build downloads nothing. The exports are written by hand.
for file in go/generated/*/*/*.go; do
    sed -e 's|"go\.bytecodealliance\.org/pkg/wit/[a-z]*"|"rule/internal/abi"|' \
        -e 's|"rule/generated/exports/export_|"rule/internal/export_|' "$file" | gofmt >"$file.new"
    mv "$file.new" "$file"
done
