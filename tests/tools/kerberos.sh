#!/bin/sh
# Installs MIT Kerberos with its KDC by unpacking Debian's packages, without changing the system. The command
# `kerberos PROGRAM ARGUMENT...` in target/tools/bin runs any program with these programs and libraries.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

! current kerberos "$0" || exit 0
is_debian || fail "this is not Debian"
apt-cache show krb5-kdc >/dev/null 2>&1 || apt_update || true
# shellcheck disable=SC2046
apt_unpack "$tools/kerberos" krb5-kdc krb5-admin-server krb5-user \
    $(apt_closure libkadm5srv-mit12 libkadm5clnt-mit12 libverto-libev1 libss2 | grep '^lib' | grep -v -e glib -e event) ||
    fail "cannot download MIT Kerberos"
ln -s "$(echo "$tools"/kerberos/usr/lib/*-linux-gnu*)/krb5/plugins/kdb" "$tools/kerberos/databases"
cat >"$tools/bin/kerberos" <<'END'
#!/bin/sh
here=$(cd "$(dirname "$0")/../kerberos" && pwd)
for folder in "$here"/usr/lib/*-linux-gnu* "$here"/lib/*-linux-gnu*; do
    LD_LIBRARY_PATH=$folder${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}
done
export LD_LIBRARY_PATH PATH="$here/usr/sbin:$here/usr/bin:$PATH"
exec "$@"
END
chmod +x "$tools/bin/kerberos"
"$tools/bin/kerberos" klist -V >/dev/null || fail "cannot run the unpacked Kerberos"
done_with kerberos "$0"
say "MIT Kerberos is installed in target/tools"
