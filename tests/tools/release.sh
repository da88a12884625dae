#!/bin/sh
# Builds the command of an earlier release from this clone's history, as target/tools/bin/verbatim-RELEASE.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

release=$1
program="$tools/bin/verbatim-$release"
sources="$workspace/target/releases/$release"
[ ! -x "$program" ] || exit 0

say "building the release $release, which takes about as long as make quick"
if [ ! -f "$sources/Cargo.toml" ]; then
    mkdir -p "$sources"
    git -C "$workspace" archive "$release" | tar -x -C "$sources" ||
        fail "this clone lacks the release $release; get the whole history, for example with: git fetch --unshallow"
fi
# The build finds the compiler for modules there.
mkdir -p "$sources/target"
[ -e "$sources/target/tools" ] || ln -s "$tools" "$sources/target/tools"
(cd "$sources" && limit 3600 "${CARGO:-cargo}" build --quiet --locked --profile quick --workspace --bin verbatim) ||
    fail "cannot build the release $release"
cp "$sources/target/quick/verbatim" "$program"
