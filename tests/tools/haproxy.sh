#!/bin/sh
# Installs HAProxy, and the library nss_wrapper, with which clients resolve the host names of a test. It unpacks Debian's
# packages, without changing the system or starting a service.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

! current haproxy "$0" || exit 0
is_debian || fail "this is not Debian"
apt-cache show haproxy >/dev/null 2>&1 || apt_update || true
# shellcheck disable=SC2046
apt_unpack "$tools/haproxy" haproxy libnss-wrapper $(apt_closure haproxy | grep -E '^lib(lua|opentracing|pcre|jemalloc)') ||
    fail "cannot download HAProxy"
ln -s "$(echo "$tools"/haproxy/usr/lib/*-linux-gnu*)" "$tools/haproxy/libraries"
# shellcheck disable=SC2016 # The launcher expands the variable.
launcher haproxy 'env LD_LIBRARY_PATH="$tools/haproxy/libraries" "$tools/haproxy/usr/sbin/haproxy"'
"$tools/bin/haproxy" -v >/dev/null || fail "cannot run the unpacked HAProxy"
done_with haproxy "$0"
say "HAProxy is installed in target/tools"
