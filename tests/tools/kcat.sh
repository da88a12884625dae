#!/bin/sh
# Installs kcat into target/tools/bin by unpacking Debian's package with its libraries, without changing the system.
# Uses an already installed kcat if there is one.
. "$(dirname "$0")/common.sh"

if "$tools/bin/kcat" -V >/dev/null 2>&1; then
    exit 0
fi
if have kcat; then
    say "using $(command -v kcat)"
    exit 0
fi
is_debian || fail "kcat is not installed and this is not Debian; install it"
apt-cache show kcat >/dev/null 2>&1 || apt_update || true
# shellcheck disable=SC2046
apt_unpack "$tools/kcat" $(apt_closure kcat) || fail "cannot download kcat"
cat >"$tools/bin/kcat" <<'END'
#!/bin/sh
here=$(cd "$(dirname "$0")/../kcat" && pwd)
for folder in "$here"/usr/lib/*-linux-gnu* "$here"/lib/*-linux-gnu*; do
    LD_LIBRARY_PATH=$folder${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}
done
export LD_LIBRARY_PATH
exec "$here/usr/bin/kcat" "$@"
END
chmod +x "$tools/bin/kcat"
"$tools/bin/kcat" -V >/dev/null || fail "cannot run the unpacked kcat"
say "kcat is installed in target/tools/bin"
