#!/bin/sh
# Finds or installs a Rust compiler for wasm32-unknown-unknown: either the target of the current toolchain, or
# Debian's compiler with the source of its standard library, unpacked into target/tools/rustc-web. guest/artifact
# finds both.
. "$(dirname "$0")/common.sh"

target=wasm32-unknown-unknown
choice=${VERBATIM_WASM_COMPILER:-}

has_target() {
    for file in "$(rustc --print sysroot)/lib/rustlib/$target/lib"/libstd-*; do
        [ -e "$file" ] && return 0
    done
    return 1
}

if [ "$choice" != distribution ]; then
    if has_target; then
        say "the current toolchain supports $target"
        exit 0
    fi
    if have rustup; then
        say "adding $target to the current toolchain (at most two minutes)"
        limit 120 rustup target add "$target" >&2 && has_target && exit 0
        say "rustup cannot add the target"
    fi
    [ "$choice" != rustup ] || fail "other compilers are excluded by VERBATIM_WASM_COMPILER=rustup"
fi

if "$tools/rustc-web/rustc" --version >/dev/null 2>&1; then
    say "target/tools/rustc-web supports $target"
    exit 0
fi
if is_debian; then
    say "installing Debian's compiler instead (download of about 120 MB, 1 GB on disk)"
    apt-cache show rustc-web >/dev/null 2>&1 || apt_update || true
    library=$(apt-cache depends libstd-rust-web-dev 2>/dev/null | sed -n 's/.*Depends: \(libstd-rust-web-[0-9].*\)/\1/p' | head -n 1)
    llvm=$(apt-cache depends "${library:-none}" 2>/dev/null | sed -n 's/.*Depends: \(libllvm[0-9]*\)/\1/p' | head -n 1)
    if [ -n "$llvm" ] &&
        apt_unpack "$tools/rustc-web" rustc-web rust-web-src libstd-rust-web-dev "$library" "$llvm"; then
        cat >"$tools/rustc-web/rustc" <<'END'
#!/bin/sh
here=$(cd "$(dirname "$0")" && pwd)
for folder in "$here"/usr/lib/*-linux-gnu*; do LD_LIBRARY_PATH=$folder; done
export LD_LIBRARY_PATH
exec "$here/usr/bin/rustc" "$@"
END
        chmod +x "$tools/rustc-web/rustc"
        say "unpacked $("$tools/rustc-web/rustc" --version)"
        exit 0
    fi
fi
fail "cannot find or install a compiler for $target; with network access, run: rustup target add $target"
