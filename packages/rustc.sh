#!/bin/sh
# Runs rustc for cargo, and lets linker.sh link the program. All other crates are compiled as usual.
case " $* " in
*" --crate-name verbatim "*" --crate-type bin "*) set -- "$@" -C "linker=$(dirname "$0")/linker.sh" ;;
esac
exec "$@"
