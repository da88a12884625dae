#!/bin/sh
# The tests of franz-go: the files of its package kgo that use a broker.
#   franz-go.sh                          downloads and compiles them into target/tools
#   franz-go.sh list                     prints the name of each test
#   franz-go.sh run ADDRESS SECONDS TEST...  runs tests and prints `pass`, `fail` or `skip` with the name of each
. "$(dirname "$0")/../tools/common.sh"

version=v1.22.6
sum=h1:jcKpJq+Vr1yKHyng0neftDKT09DN8wQLmm+CCbVVU4w=
suite="$tools/franz-go"
# This test stops reading after two topics, even if one of them is __consumer_offsets, and then misses one of its own.
correction='/^func Test848RegexBrokerResolves/,/^}/s/if len(ft.Records()) > 0/& \&\& (producible || ft.Topic != internal)/'
# These share their files with tests that use a broker, but use none themselves.
without_broker='CursorAckDrainExpire|GuardSessionChangeAfterClose|MetadataErrReachesPolls|PreferredReplicaRecheckAfterFetch|RequestDialRetry'

fetch() {
    [ "$(cat "$suite/version" 2>/dev/null)" != "$version $sum $correction" ] || return 0
    have go || fail "Go is not installed"
    rm -rf "$suite"
    mkdir -p "$suite"
    say "downloading and compiling the tests of franz-go $version (about a minute)"
    go_module "github.com/twmb/franz-go@$version" "$sum" "$suite/module" || fail "cannot download franz-go"
    sed -i "$correction" "$suite/module/pkg/kgo/consumer_test.go"
    (cd "$suite/module" && limit 600 go test -c -o "$suite/kgo.test" ./pkg/kgo) >"$tools/franz-go.log" 2>&1 ||
        fail "cannot compile the tests of franz-go, see $tools/franz-go.log"
    echo "$version $sum $correction" >"$suite/version"
}

case ${1:-fetch} in
fetch) fetch ;;
list)
    cd "$suite/module/pkg/kgo"
    # Helper files contain no tests. Tests that use neither a helper's client nor a topic need no broker.
    sed -n 's/^func \(Test[A-Za-z0-9_]*\)(.*/\1/p' $(grep -lE 'newTestClient\(|tmpTopic' ./*_test.go) |
        grep -vxE "Test($without_broker)"
    ;;
run)
    export KGO_SEEDS="$2" KGO_TEST_RF=1 KGO_TEST_RECORDS=5000 KGO_LOG_LEVEL=none
    export KGO_TEST_SCRAM_SEEDS="$SASL_ADDRESS" KGO_TEST_SCRAM="$SASL_LOGIN"
    go_test "$suite/module/pkg/kgo" "$suite/kgo.test" "$@"
    ;;
esac
