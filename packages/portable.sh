#!/bin/sh
# Links the program for distributions with glibc 2.28 or later, which includes those of the last five years, and writes
# it to target/portable/verbatim. Only the last crate is compiled again.
set -eu
cd "$(dirname "$0")/.."

zig=target/tools/zig
if ! "$zig/bin/python" -m ziglang version >/dev/null 2>&1; then
    echo "installing zig, which links for other versions of glibc, in $zig" >&2
    python3 -m venv "$zig"
    "$zig/bin/python" -m pip install --quiet ziglang==0.17.1
fi

# cargo does not notice a different linker, so the change of a file makes it link again.
touch host/src/main.rs
# Other settings of the user's for the folder would leave an older program in target/release.
unset CARGO_BUILD_TARGET
ZIG="$PWD/$zig/bin/python" RUSTC_WRAPPER="$PWD/packages/rustc.sh" \
    ${CARGO:-cargo} build --target-dir target --locked --release --package verbatim
mkdir -p target/portable
cp target/release/verbatim target/portable/verbatim
