#!/bin/sh
# Runs rustc, without optimization for the unit tests of the largest crates. Such a program contains its whole crate again, and
# optimizing it takes far longer than running it. A profile of cargo cannot tell it from the library, which the suites need fast.
case " $* " in
*" --test "*)
    case ${CARGO_CRATE_NAME:-} in
    verbatim_broker | verbatim_client | verbatim_gateway | verbatim_log | verbatim_metadata | verbatim_mirror | verbatim_net | verbatim_protocol | verbatim_switch)
        exec "$@" -C opt-level=0 -C debug-assertions=off
        ;;
    esac
    ;;
esac
exec "$@"
