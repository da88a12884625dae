#!/bin/sh
# Installs Prometheus and promtool into target/tools/bin by unpacking Debian's package, without changing the system or
# starting a service. Uses already installed programs if there are any.
. "$(dirname "$0")/common.sh"

if "$tools/bin/prometheus" --version >/dev/null 2>&1 && "$tools/bin/promtool" --version >/dev/null 2>&1; then
    exit 0
fi
if have prometheus && have promtool; then
    say "using $(command -v prometheus)"
    exit 0
fi
is_debian || fail "Prometheus is not installed and this is not Debian; install it"
apt-cache show prometheus >/dev/null 2>&1 || apt_update || true
# Both programs need only the C library.
apt_unpack "$tools/prometheus" prometheus || fail "cannot download Prometheus"
for program in prometheus promtool; do
    ln -sf "../prometheus/usr/bin/$program" "$tools/bin/$program"
    "$tools/bin/$program" --version >/dev/null 2>&1 || fail "cannot run the unpacked $program"
done
say "Prometheus and promtool are installed in target/tools/bin"
