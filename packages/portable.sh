#!/bin/sh
# Builds the program for distributions with glibc 2.28 or later, which includes those of the last five years, and writes
# it to target/portable/verbatim.
set -eu
cd "$(dirname "$0")/.."

zig=target/tools/zig
if [ ! -x "$zig/bin/cargo-zigbuild" ]; then
    echo "installing cargo-zigbuild, which links for other versions of glibc, in $zig" >&2
    python3 -m venv "$zig"
    "$zig/bin/python" -m pip install --quiet cargo-zigbuild==0.25.1 ziglang==0.17.1
fi

target=x86_64-unknown-linux-gnu
PATH="$PWD/$zig/bin:$PATH" \
    ${CARGO:-cargo} zigbuild --target-dir target --target "$target.2.28" --locked --release --package verbatim
mkdir -p target/portable
cp "target/$target/release/verbatim" target/portable/verbatim
