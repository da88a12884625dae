#!/bin/sh
# Installs the programs of `make lint` and `make plot`: ruff, mypy, componentize-py and matplotlib, ESLint and tsc,
# ShellCheck, gofmt, and cargo-deny.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

deny_version=0.19.0
requirements="$here/lint/requirements.txt"

if ! current lint "$requirements" || [ ! -x "$tools/lint/bin/ruff" ]; then
    say "creating target/tools/lint with the packages of lint/requirements.txt"
    python3 -m venv --clear "$tools/lint" || fail "install Python 3.14 or later with its module venv"
    limit 600 "$tools/lint/bin/pip" install --quiet --disable-pip-version-check --only-binary :all: \
        --requirement "$requirements" || fail "cannot install the Python packages"
    done_with lint "$requirements"
fi

set -- "$here/lint/package.json" "$here/lint/package-lock.json" "$here/lint/eslint.config.mjs"
if ! current lint-js "$@" || [ ! -x "$tools/lint-js/node_modules/.bin/eslint" ]; then
    say "creating target/tools/lint-js with the packages of lint/package.json"
    have npm || fail "install Node.js 26 or later with npm"
    mkdir -p "$tools/lint-js"
    cp "$@" "$tools/lint-js/"
    (cd "$tools/lint-js" && limit 300 npm ci --ignore-scripts --no-audit --no-fund) >"$tools/lint-js.log" 2>&1 ||
        fail "cannot install the JavaScript packages, see $tools/lint-js.log"
    done_with lint-js "$@"
fi

have gofmt || fail "install Go 1.27 or later, which includes gofmt"
have shellcheck || apt_install shellcheck || fail "install ShellCheck, which most distributions call shellcheck"

if [ ! -x "$tools/cargo-deny/bin/cargo-deny" ]; then
    say "installing cargo-deny $deny_version"
    # The package from conda-forge saves several minutes of compiling.
    { have micromamba && limit 300 micromamba create --yes --quiet --prefix "$tools/cargo-deny" \
        --channel conda-forge "cargo-deny=$deny_version" >"$tools/cargo-deny.log" 2>&1; } ||
        limit 900 cargo install --quiet --locked --debug --root "$tools/cargo-deny" "cargo-deny@$deny_version" ||
        fail "cannot install cargo-deny"
fi
