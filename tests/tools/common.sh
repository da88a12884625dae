# Functions for the tool scripts, which source this file. POSIX sh.
#
# Each script installs a tool into target/tools unless it is already installed, prints its actions, and has a time
# limit. Without network access, it prints an error and fails.

set -eu

workspace=$(cd "$(dirname "$0")/../.." && pwd)
here="$workspace/tests/tools"
tools="$workspace/target/tools"
mkdir -p "$tools/bin"

say() { printf '%s: %s\n' "$(basename "$0" .sh)" "$*" >&2; }

fail() {
    say "$*"
    exit 1
}

have() { command -v "$1" >/dev/null 2>&1; }

# limit SECONDS COMMAND...: runs a command with a time limit. `timeout` is part of coreutils.
limit() {
    seconds=$1
    shift
    timeout --kill-after=10 "$seconds" "$@"
}

is_debian() { have apt-get && have dpkg; }

apt_options="-o Acquire::http::Timeout=20 -o Acquire::https::Timeout=20 -o Acquire::Retries=1 -o DPkg::Lock::Timeout=120"

# apt_update: downloads the package lists once for all scripts. Requires root.
apt_update() {
    [ "$(id -u)" = 0 ] || return 0
    [ ! -e "$tools/.apt-updated" ] || return 0
    say "downloading Debian's package lists"
    # shellcheck disable=SC2086
    limit 180 apt-get $apt_options -qq update >&2 && touch "$tools/.apt-updated"
}

# apt_install PACKAGE...: installs system packages. Requires Debian and root.
apt_install() {
    is_debian && [ "$(id -u)" = 0 ] || return 1
    say "installing Debian packages: $*"
    # shellcheck disable=SC2086
    for attempt in first second; do
        DEBIAN_FRONTEND=noninteractive limit 900 \
            apt-get $apt_options -qq -y --no-install-recommends install "$@" >"$tools/apt.log" 2>&1 && return 0
        [ "$attempt" = second ] || apt_update || break
    done
    say "the installation failed; the last lines of $tools/apt.log:"
    tail -n 5 "$tools/apt.log" >&2
    return 1
}

# apt_unpack FOLDER PACKAGE...: unpacks packages into a folder without changing the system. Does not require root.
apt_unpack() {
    is_debian || return 1
    folder=$1
    shift
    rm -rf "$folder"
    mkdir -p "$folder/packages"
    say "unpacking Debian packages: $*"
    # shellcheck disable=SC2086
    for attempt in first second; do
        if (cd "$folder/packages" && limit 600 apt-get $apt_options -qq download "$@") >"$tools/apt.log" 2>&1; then
            for package in "$folder"/packages/*.deb; do
                dpkg -x "$package" "$folder"
            done
            rm -r "$folder/packages"
            return 0
        fi
        [ "$attempt" = second ] || apt_update || break
    done
    say "the download failed; the last lines of $tools/apt.log:"
    tail -n 5 "$tools/apt.log" >&2
    return 1
}

# apt_closure PACKAGE...: prints the packages and their dependencies, except for the C library, which every system
# has.
apt_closure() {
    apt-cache depends --recurse --no-recommends --no-suggests --no-conflicts --no-breaks --no-replaces --no-enhances \
        "$@" | grep '^[a-z0-9]' | grep -v -e '^libc6' -e '^libgcc' -e '^libcrypt' -e '^gcc-' -e '^debconf' | sort -u
}

# current STAMP INPUT...: succeeds if the stamp was written for the same contents of the input files.
current() {
    stamp="$tools/.$1"
    shift
    [ -f "$stamp" ] && [ "$(cat "$stamp")" = "$(cat "$@" | cksum)" ]
}

# done_with STAMP INPUT...: writes the stamp.
done_with() {
    stamp="$tools/.$1"
    shift
    cat "$@" | cksum >"$stamp"
}

# launcher NAME COMMAND-LINE: creates a command in target/tools/bin. The line can use the variable `tools`.
launcher() {
    cat >"$tools/bin/$1" <<END
#!/bin/sh
tools=\$(cd "\$(dirname "\$0")/.." && pwd)
exec $2 "\$@"
END
    chmod +x "$tools/bin/$1"
}

# older_java VERSION: installs this Java into target/tools/java-VERSION. Programs from before Java 24 need what it has removed,
# such as the call with which Kafka 3 finds its login.
older_java() {
    [ ! -x "$tools/java-$1/bin/java" ] || return 0
    say "installing Java $1 from conda-forge"
    limit 600 micromamba create --yes --quiet --prefix "$tools/java-$1" --channel conda-forge "openjdk=$1" >"$tools/java-$1.log" 2>&1 ||
        fail "cannot install Java $1 with micromamba, see $tools/java-$1.log"
}

# go_module MODULE@VERSION SUM FOLDER: copies a Go module with its tests, after verifying its checksum.
go_module() {
    found=$(limit 300 go mod download -json "$1") || return 1
    case $found in *"\"Sum\": \"$2\""*) ;; *) say "$1 does not have the checksum $2" && return 1 ;; esac
    cp -r "$(printf '%s\n' "$found" | sed -n 's/.*"Dir": "\(.*\)".*/\1/p')" "$3"
    chmod -R u+w "$3"
}

# go_test FOLDER BINARY run ADDRESS SECONDS TEST...: runs tests of a compiled package and prints a line for each.
go_test() {
    cd "$1"
    binary=$2
    log=${RUN_LOG:-$binary.log}
    seconds=$5
    shift 5
    names=$(printf '|%s' "$@")
    "$binary" -test.v -test.parallel 8 -test.timeout "${seconds}s" -test.run "^(${names#|})\$" >"$log" 2>&1 || true
    sed -n -e 's/^--- PASS: \([^ ]*\).*/pass \1/p' -e 's/^--- FAIL: \([^ ]*\).*/fail \1/p' \
        -e 's/^--- SKIP: \([^ ]*\).*/skip \1/p' "$log"
}

# The option with which each test prints its duration is unstable. The variable that permits it names no crate, and only
# test programs get it, so that it changes no compilation.
timing="-Z unstable-options --report-time"
permit_timing="env RUSTC_BOOTSTRAP=no_crate"

# timed_tests ARGUMENT...: runs `cargo test` with this option.
timed_tests() {
    case " $* " in *" -- "*) ;; *) set -- "$@" -- ;; esac
    # shellcheck disable=SC2086
    ${CARGO:-cargo} test --locked --workspace --no-fail-fast --config "target.'cfg(unix)'.runner='$permit_timing'" "$@" $timing
}

# The tests of the main jobs with Apache Kafka: an exact copy, a direct copy, a rule, a live switch, and a wave. They need only Kafka and kcat.
# shellcheck disable=SC2034
main_jobs="mirror_exact::every_kind:: direct_modules:: rules::future::gateways:: live::getting_started:: waves::repeated::"
