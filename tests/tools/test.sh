#!/bin/sh
# test.sh main|system|computing: runs the tests of `make test` or of `make test-system`. Both select by the same list, one with and the
# other one without its tests, so that no test falls between them.
# With COMPUTING=apart, both leave the tests that only compute to `test.sh computing`, which can run while others wait.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"
cd "$workspace" || exit

main="$main_jobs tidy::"
# These switch gateways within the default hold, so they must not wait for a processor.
switching="live:: waves:: ending::brokers:: ending::running:: gateway_differential:: gateway_state:: kept::gateways:: runbooks::the_demo"

cores=$(nproc)
# Tests spend half of their time waiting for other programs.
export RUST_TEST_THREADS="${TEST_THREADS:-$((2 * cores))}"
status=0

# The suites run without cargo, which would wait for a linter that works in the same folder.
program=$(${CARGO:-cargo} test --locked --profile quick --workspace --test suites --no-run --message-format json-render-diagnostics |
    sed -n 's,.*"executable":"\([^"]*/suites-[0-9a-f]*\)".*,\1,p')
[ -n "$program" ] || fail "the suites do not compile"

# shellcheck disable=SC2086
suites() (cd tests && $permit_timing "$program" $timing "$@")
without() { printf -- '--skip %s ' "$@"; }

is_apart() { [ "${COMPUTING:-}" = apart ]; }
listed() { ${CARGO:-cargo} test --locked --profile quick --workspace --quiet "$@" --list | sed -n 's/: test$//p'; }
simulated() { listed --test simulation --test protocol -- && listed --lib -- reconciler::tests::; }
rule_tests() { timed_tests --manifest-path guest/bundled-rules/Cargo.toml --target-dir target/guest --test rule; }

for filter in $main $switching; do
    suites --list "$filter" | grep ': test$' >/dev/null || fail "no test is named $filter; correct the list in $0"
done

# shellcheck disable=SC2046,SC2086
case $1 in
main)
    # Cargo cannot leave out a program of tests, so those of the simulations are skipped by their names.
    timed_tests --profile quick --tests -- --exact $(if is_apart; then without $(simulated); fi) || status=$?
    ${CARGO:-cargo} test --locked --profile quick --workspace --no-fail-fast --doc || status=$?
    suites --test-threads 2 $main || status=$?
    ;;
system)
    suites $(without $main $switching) || status=$?
    suites --test-threads 2 $(without $main) $switching || status=$?
    is_apart || rule_tests || status=$?
    ;;
computing)
    timed_tests --profile quick --tests -- --exact $(simulated) || status=$?
    rule_tests || status=$?
    ;;
*) fail "choose main, system or computing" ;;
esac
exit "$status"
