#!/bin/sh
# Links a program so that it runs with glibc 2.28 and later, the version of the oldest supported distributions. rustc
# calls this script instead of cc. Zig, which knows the symbols of all versions of glibc, is a module of the Python in
# the variable ZIG.
for argument; do
    shift
    # Zig links its own unwinder statically instead.
    [ "$argument" != -lgcc_s ] || argument=-lunwind
    set -- "$@" "$argument"
done
exec "$ZIG" -m ziglang cc -target x86_64-linux-gnu.2.28 "$@"
