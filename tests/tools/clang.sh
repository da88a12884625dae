#!/bin/sh
# Installs clang with a linker and a C library for WASI, which the template for rules in C needs. Uses the compiler in
# CC, or an already installed clang, if it can build for WASI.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

works() {
    for target in wasm32-wasip1 wasm32-wasi; do
        printf '#include <stdio.h>\nint main(void) { return 0; }\n' |
            limit 60 "${CC:-clang}" --target="$target" -x c -o "$tools/clang-probe.wasm" - >"$tools/clang.log" 2>&1 &&
            return 0
    done
    return 1
}

if works; then
    exit 0
fi
[ "${CC:-clang}" = clang ] || fail "CC=$CC cannot build for WASI; unset it, otherwise the tests of rules in C will be skipped"
apt_install clang lld wasi-libc libclang-rt-dev-wasm32 ||
    fail "install clang, lld and wasi-libc, or set CC to the clang of wasi-sdk; the tests of rules in C will be skipped"
works || fail "clang cannot build for WASI; see $tools/clang.log"
say "clang can build for WASI"
