#!/bin/sh
# Checks with cargo-semver-checks that the libraries still offer the API of every release, or of the commit given as
# an argument. Installs that program into target/tools/semver, and works in target/semver.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

if [ $# = 0 ]; then
    status=0
    for release in b022b56 329cb8dd b0127c61 4e9217dd 7eb439ad; do
        sh "$0" "$release" || status=$?
    done
    exit "$status"
fi

release=$1
# This version reads the JSON that rustdoc 1.100 writes.
version=0.52.0
checker="$tools/semver/bin/cargo-semver-checks"
work="$workspace/target/semver"
cargo=${CARGO:-cargo}
# Findings that break no program. The compiler infers these type parameters, and earlier callers could not name any.
harmless='::Connection::connect(_raw)? takes 1 generic types instead of 0,'

# quickly SUBCOMMAND ARGUMENT...: runs cargo without optimization, which would take longer than it saves.
quickly() {
    limit 3600 "$cargo" "$@" --config profile.dev.opt-level=0 --config 'profile.dev.package."*".opt-level=0' \
        --config profile.dev.debug=false --config profile.dev.incremental=false
}

# describe SOURCES FOLDER: writes the API of each library as JSON into the folder. Both sides share their dependencies.
describe() {
    rm -rf "$2" "$work/build/doc"
    # shellcheck disable=SC2086
    (
        # The API does not depend on the modules. Without the usual compiler, they are not built.
        export VERBATIM_WASM_COMPILER=distribution VERBATIM_WITHOUT_MODULES=1 RUSTC_BOOTSTRAP=1
        export RUSTDOCFLAGS="-Z unstable-options --output-format json --document-private-items --document-hidden-items --cap-lints allow"
        quickly doc --quiet --lib --no-deps --manifest-path "$1/Cargo.toml" --target-dir "$work/build" $selection &&
            { [ -z "$rules" ] || quickly doc --quiet --lib --no-deps --manifest-path "$(dirname "$1"/guest/*/Cargo.lock)/Cargo.toml" --target-dir "$work/build" $rules; }
    ) || fail "cannot document the libraries in $1"
    mv "$work/build/doc" "$2"
}

# combine FOLDER: adds to the API of each library the items that it re-exports.
combine() {
    # Each line names a crate, and those to which some of its items have moved.
    while read -r files; do
        # Releases before 0.6.0 lack this crate.
        [ -f "$1/verbatim_topics.json" ] || files=${files% verbatim_topics}
        # shellcheck disable=SC2046,SC2086
        (cd "$1" && python3 "$here/inline_api.py" $(printf '%s.json ' $files)) || fail "cannot combine $files"
    done <<EOF
verbatim verbatim_modules
verbatim_wire verbatim_client verbatim_net verbatim_protocol
verbatim_broker verbatim_monitor verbatim_net verbatim_protocol verbatim_topics
verbatim_client verbatim_protocol
verbatim_harness verbatim_engine
EOF
}

# The configuration of cargo depends on the working directory, so that of the release is not used.
cd "$workspace" || exit
commit=$(git rev-parse --quiet --verify "$release^{commit}") ||
    fail "this clone lacks the release $release; get the whole history, for example with: git fetch --unshallow"

if [ "$("$checker" --version 2>/dev/null)" != "cargo-semver-checks $version" ]; then
    say "installing cargo-semver-checks $version (several minutes)"
    quickly install --quiet --locked --debug --root "$tools/semver" --version "$version" cargo-semver-checks ||
        fail "cannot install cargo-semver-checks"
fi

sources="$work/$commit"
rm -rf "$sources"
mkdir -p "$sources"
git archive "$commit" | tar -x -C "$sources"
# With the same version, cargo would confuse the build results of all sides. With the same resolver, they select the
# same features of their dependencies.
git show "$commit:Cargo.toml" |
    sed -e "s/^version = .*/version = \"0.0.0-g$commit\"/" -e "s/^resolver = .*/$(grep '^resolver = ' Cargo.toml)/" >"$sources/Cargo.toml"
sed -i "s/^version = .*/version = \"0.0.0-g$commit\"/" "$sources"/guest/*/Cargo.toml

# Selects the libraries and features of the release on both sides, so that cargo fails if one is missing today.
libraries=
selection=
rules=
for manifest in "$sources"/guest/Cargo.toml "$sources"/guest/*/Cargo.toml "$sources"/host/Cargo.toml "$sources"/host/*/Cargo.toml; do
    name=$(sed -n '/^name = /{s/.*"\(.*\)"/\1/p;q;}' "$manifest")
    # These two are parts of the command, and no libraries.
    case $name in verbatim-gateway | verbatim-switch) continue ;; esac
    libraries="$libraries $name"
    # These two have a workspace of their own.
    case $name in json-schema | schema-registry) rules="$rules --package $name" && continue ;; esac
    selection="$selection --package $name $(sed -n "/^\[features\]/,/^\[/s|^\([a-z0-9_-]*\) = .*|--features $name/\1|p" "$manifest")"
done

if ! rustc --version | cat - "$here/semver.sh" | cmp -s - "$sources.api/stamp"; then
    say "reading the API of $release"
    describe "$sources" "$sources.api"
    # In the first release, no item has moved yet.
    [ ! -d "$sources/host/protocol" ] || combine "$sources.api"
    rustc --version | cat - "$here/semver.sh" >"$sources.api/stamp"
fi
say "reading today's API"
for name in modules monitor net protocol topics; do
    selection="$selection --package verbatim-$name"
done
describe "$workspace" "$work/today.api"
combine "$work/today.api"

broken=
for name in $libraries; do
    file=$(printf '%s.json' "$name" | tr - _)
    log="$work/$name.log"
    status=0
    # As a minor release, today's state may only add to the API, whatever its version number is.
    limit 900 "$checker" semver-checks --color never --release-type minor \
        --baseline-rustdoc "$sources.api/$file" --current-rustdoc "$work/today.api/$file" >"$log" 2>&1 || status=$?
    checks=$(sed -n 's/.* \([1-9][0-9]*\) checks: .*/\1/p' "$log")
    # A renamed item keeps its earlier name as a hidden alias, which breaks no program.
    findings=$(awk '/^--- / { hidden = /_now_doc_hidden:/ } /^Failed in:/, /^$/ { if (!hidden && /^  [^ ]/) print }' "$log")
    if [ -n "$checks" ] && { [ "$status" = 0 ] || {
        grep -q '^Failed in:' "$log" && ! printf '%s' "$findings" | grep -Eqv "$harmless"
    }; }; then
        say "$name: $checks checks, compatible"
    else
        cat "$log" >&2
        broken="$broken $name"
    fi
done
[ -z "$broken" ] || fail "not compatible with $release, or not checked:$broken"
say "all libraries are compatible with $release"
