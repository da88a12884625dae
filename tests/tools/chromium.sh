#!/bin/sh
# Installs Chromium as a Debian package, and the program `browser` into target/tools/bin, which opens pages in it.
. "$(dirname "$0")/common.sh"

have chromium || apt_install chromium || fail "Chromium is not installed; install it"
have node || apt_install nodejs || fail "Node is not installed"
cat >"$tools/bin/browser" <<'END'
#!/bin/sh
exec node "$(dirname "$0")/../../../tests/tools/chromium/browser.js"
END
chmod +x "$tools/bin/browser"
