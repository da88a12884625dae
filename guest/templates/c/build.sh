#!/bin/sh
# Compiles all C files of this folder into target/rule.wasm. To use wasi-sdk, set CC to the path of its clang.
set -eu
cd "$(dirname "$0")"
cc=${CC:-$(command -v clang-22 || echo clang)}
mkdir -p target

# Newer C libraries call the target wasm32-wasip1. Older ones need wasm32-wasi, which clang has deprecated.
for target in wasm32-wasip1 wasm32-wasi ''; do
    if [ -z "$target" ]; then
        echo "$cc cannot build C23 for WASI (see target/probe.log): install Debian's clang-22, lld-22, wasi-libc and libclang-rt-22-dev-wasm32, or set CC to the clang of wasi-sdk" >&2
        exit 1
    fi
    printf '#include <stdio.h>\nint main(void) { return 0; }\n' |
        "$cc" --target="$target" -std=c23 -x c -o target/probe.wasm - >target/probe.log 2>&1 && break
done
rm target/probe.wasm target/probe.log

# With the stack first in memory, its overflow traps instead of overwriting data.
"$cc" --target="$target" -mexec-model=reactor -std=c23 -O2 -Wall -Wextra -Werror -Wno-deprecated \
    -Wl,--stack-first,-z,stack-size=1048576,--strip-debug -o target/rule.wasm -- *.c generated/rule.c
