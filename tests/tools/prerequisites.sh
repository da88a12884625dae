#!/bin/sh
# prerequisites.sh build|kafka|test|system: checks the programs that the other scripts cannot put into target/tools. Each level
# includes the earlier ones. As root on Debian, it installs the missing packages. Otherwise it prints one line that does so.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

[ "$(uname -s)" = Linux ] || fail "Verbatim needs Linux; on $(uname -s), use a virtual machine or a container"

# lacks PROGRAM PACKAGE...: notes a program that Debian has.
lacks() {
    missing="$missing, $1"
    shift
    packages="$packages $*"
}

# lacks_other PROGRAM COMMAND: notes a program that Debian lacks, or has in too old a version.
lacks_other() {
    missing="$missing, $1"
    commands="$commands && $2"
}

# shellcheck disable=SC2016 # The user's shell expands the variables.
needs_micromamba() {
    case $missing in *micromamba*) return 0 ;; esac
    have micromamba || lacks_other micromamba 'curl -fsSL https://micro.mamba.pm/install.sh | bash && PATH="$HOME/.local/bin:$PATH"'
}

# lacks_forged PROGRAM FOLDER PACKAGE: notes a program that conda-forge has.
lacks_forged() {
    needs_micromamba
    lacks_other "$1" "micromamba create -y -p ~/.local/$2 -c conda-forge $3 && PATH=~/.local/$2/bin:\$PATH"
}

lacks_maven() {
    archive=https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/3.10.3/apache-maven-3.10.3-bin.tar.gz
    lacks_other "Maven 3.10" "mkdir -p ~/.local && curl -fsSL $archive | tar -xz -C ~/.local && PATH=~/.local/apache-maven-3.10.3/bin:\$PATH"
}

# is_at_least VERSION COMMAND...: succeeds if the first version that the command prints is high enough.
is_at_least() {
    least=$1
    shift
    have "$1" || return 1
    printf '%s\n' "$least" "$("$@" 2>/dev/null | grep -Eo '[0-9]+([.][0-9]+)*' | head -n 1)" | sort -V -C
}

builds_for_wasi() {
    for target in wasm32-wasip1 wasm32-wasi; do
        printf '#include <stdio.h>\nint main(void) { return 0; }\n' |
            "$1" --target="$target" -std=c23 -x c -o "$tools/clang-probe.wasm" - 2>/dev/null && return 0
    done
    return 1
}

# Scripts unpack Debian's packages without root, but only root can download their lists.
can_unpack() { [ -x "$tools/bin/$1" ] || apt-cache show "$2" >/dev/null 2>&1; }

# shellcheck disable=SC2016 # The user's shell expands the variables.
check() {
    missing='' packages='' commands=''
    have cc || lacks "a C compiler" gcc libc6-dev
    rust=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' "$workspace/Cargo.toml")
    if ! is_at_least "$rust" rustc --version || ! have cargo; then
        have rustup || have curl || lacks curl curl
        have rustup || lacks_other rustup 'curl -fsSL https://sh.rustup.rs | sh -s -- -y && . "$HOME/.cargo/env"'
        lacks_other "Rust $rust" "rustup toolchain install $rust && rustup override set $rust"
    fi
    [ "$1" != build ] || return 0

    is_at_least 25 javac --version || lacks_forged "a JDK from version 25 on" jdk openjdk=25
    is_at_least 3.10 mvn --batch-mode --version || lacks_maven
    if [ -z "$missing" ]; then
        is_at_least 25 java --version || lacks_other "Java 25 as the command java" "sudo update-alternatives --config java"
        [ -z "${JAVA_HOME:-}" ] || [ -x "$JAVA_HOME/bin/java" ] || lacks_other "a JDK in JAVA_HOME" "unset JAVA_HOME"
    fi
    [ "$1" != kafka ] || return 0

    [ -x /bin/kill ] || lacks kill procps
    have openssl || lacks OpenSSL openssl
    have kcat || can_unpack kcat kcat || lacks kcat kcat
    [ "$1" != test ] || return 0

    is_debian || fail "the system tests unpack packages of Debian; run them on Debian, for example in a container"
    can_unpack haproxy haproxy || lacks "Debian's package lists"
    have curl || lacks curl curl
    have git || lacks git git
    builds_for_wasi clang-22 || lacks "clang 22 for WASI" clang-22 lld-22 wasi-libc libclang-rt-22-dev-wasm32
    [ -z "${CC:-}" ] || builds_for_wasi "$CC" || lacks_other "support for C23 and WASI in CC=$CC" "unset CC"
    needs_micromamba
    python=$(cat "$workspace/.python-version")
    "python$python" -c 'import ensurepip' 2>/dev/null || lacks_forged "Python $python with venv" python "python=$python"
    { is_at_least 26 node --version && have npm; } || lacks_forged "Node.js 26" node nodejs=26
    is_at_least 1.27 go version || lacks_forged "Go 1.27" go go-nocgo=1.27
}

check "$1"
# shellcheck disable=SC2086
if [ -n "$packages" ] && is_debian && apt_update && apt_install $packages; then
    check "$1"
fi
[ -n "$missing" ] || exit 0
[ -z "$packages" ] || commands=" && sudo apt-get update && sudo apt-get install -y$packages$commands"
say "missing: ${missing#, }. On Debian, this line installs all of it:"
printf '\n    %s\n\n' "${commands# && }" >&2
exit 1
