#!/bin/sh
# Runs these parts of the long tests, or else all of them, each after installing the tools that only it needs.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

all="api crates simulation migrate direct mirror sources cluster modules gateway live packages release host"
manual='(^|::)manual_'
cd "$workspace" || exit
export VERBATIM_SOAK=1

# suites PART: prints a pattern for the names of its suites. The part `host` has all others.
suites() {
    case $1 in
    migrate) echo 'migrate|permissions|runbooks' ;;
    direct) echo 'direct[a-z_]*|membership' ;;
    mirror) echo 'mirror_[a-z]*|inventory|verify|reader|compaction|redact|promote' ;;
    sources) echo 'sources|secured|kerberos' ;;
    cluster) echo 'cluster' ;;
    modules) echo 'module_[a-z]*|rules|schemas|enlarged|misbehaving|busy|no_compiler' ;;
    gateway) echo 'gateway[a-z_]*' ;;
    live) echo 'live|waves|ending' ;;
    packages) echo 'packages' ;;
    esac
}

install() {
    case $1 in
    migrate | host) sh "$here/chromium.sh" ;;
    gateway) sh "$here/release.sh" b0127c61 && sh "$here/release.sh" 4e9217dd && sh "$here/release.sh" 7eb439ad && sh "$here/chromium.sh" ;;
    live) sh "$here/matrix.sh" old && sh "$here/release.sh" 4e9217dd && sh "$here/release.sh" 7eb439ad && sh "$here/flink.sh" && sh "$here/spark.sh" && sh "$here/chromium.sh" ;;
    sources) sh "$here/zookeeper.sh" 3.6.2 2.4.1 2.1.1 ;;
    cluster) sh "$here/kafka-version.sh" 3.8.1 3.9.1 4.0.0 4.1.0 4.2.0 4.3.0 ;;
    esac
}

tests() {
    timed_tests --profile quick "$@"
}

# optimized CRATE...: prints the options of cargo that optimize these crates. Thousands of seeds repay the longer build.
optimized() {
    printf -- '--config profile.quick.package.verbatim-%s.opt-level=2 ' "$@"
}

# list SELECTION...: prints the tests of these programs.
list() {
    tests --quiet "$@" -- --list | sed -n 's/: test$//p'
}

# names PART: prints the tests of its suites.
names() {
    listed=$(list --test suites | grep -Ev "$manual")
    if [ "$1" = host ]; then
        echo "$listed" | grep -Ev "^($(for other in $all; do suites "$other"; done | paste -sd '|'))::"
    else
        echo "$listed" | grep -E "^($(suites "$1"))::"
    fi
}

run() {
    case $1 in
    # Only a gateway alone shows that it compiles without the broker.
    api) sh "$here/semver.sh" && ${CARGO:-cargo} check --locked --profile quick --package verbatim-gateway ;;
    # The program that users get is optimized as a whole, and has neither the hooks nor the mutants of the tests.
    release)
        ${CARGO:-cargo} build --locked --release --package verbatim || return
        export VERBATIM_BIN="${CARGO_TARGET_DIR:-$workspace/target}/release/verbatim"
        unset VERBATIM_SOAK
        # shellcheck disable=SC2086
        tests --test suites -- --test-threads 2 $main_jobs
        ;;
    simulation)
        # shellcheck disable=SC2046
        tests $(optimized admin metadata mirror switch gateway migration-simulation) --test simulation -- \
            --nocapture --include-ignored --skip manual_
        ;;
    crates)
        # Cargo cannot leave out a program of tests, so those of the simulation are skipped by their names.
        skipped=$({ list --test simulation && list --tests | grep -E "$manual"; } | sed 's/^/--skip /')
        # shellcheck disable=SC2046,SC2086
        tests $(optimized broker) --tests -- --nocapture --include-ignored --exact $skipped &&
            ${CARGO:-cargo} test --locked --profile quick --workspace --doc
        ;;
    *)
        selected=$(names "$1") || fail "the part $1 has no tests"
        # Busy migrations need the machine for themselves.
        case $1 in migrate | live) export RUST_TEST_THREADS=1 ;; esac
        status=0
        # The suite `busy` occupies every core for minutes, so it runs by itself.
        for some in "$(echo "$selected" | grep -v '^busy::')" "$(echo "$selected" | grep '^busy::')"; do
            # shellcheck disable=SC2086
            [ -z "$some" ] || tests --test suites -- --nocapture --include-ignored --exact $some || status=$?
        done
        return "$status"
        ;;
    esac
}

parts=${*:-$all}
for part in $parts; do
    case " $all " in
    *" $part "*) ;;
    *) fail "there is no part $part; choose among: $all" ;;
    esac
done

failed=
for part in $parts; do
    say "the part $part begins"
    # Only the tests that lack their tool fail.
    install "$part" || true
    began=$(date +%s)
    (run "$part") || failed="$failed $part"
    say "the part $part has taken $(($(date +%s) - began)) s"
done
[ -z "$failed" ] || fail "these parts have failed:$failed"
