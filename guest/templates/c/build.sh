#!/bin/sh
# Compiles all C files of this folder into target/rule.wasm. To use wasi-sdk, set CC to the path of its clang.
set -eu
cd "$(dirname "$0")"
cc=${CC:-clang}
mkdir -p target

# Newer compilers call the target wasm32-wasip1, older ones wasm32-wasi.
for target in wasm32-wasip1 wasm32-wasi ''; do
    if [ -z "$target" ]; then
        echo "$cc cannot build for WASI (see target/probe.log): install Debian's clang, lld, wasi-libc and libclang-rt-dev-wasm32, or set CC to the clang of wasi-sdk" >&2
        exit 1
    fi
    printf '#include <stdio.h>\nint main(void) { return 0; }\n' |
        "$cc" --target="$target" -x c -o target/probe.wasm - >target/probe.log 2>&1 && break
done
rm target/probe.wasm target/probe.log

# With the stack first in memory, its overflow traps instead of overwriting data.
"$cc" --target="$target" -mexec-model=reactor -std=c11 -O2 -Wall -Wextra -Werror \
    -Wl,--stack-first,-z,stack-size=1048576,--strip-debug -o target/rule.wasm -- *.c generated/rule.c
