# Installs, uses, upgrades and removes the Debian package in FOLDER, in a copy of this system that disappears with its
# mounts: debian.sh FOLDER LISTEN METRICS_LISTEN GATEWAY_PORT GATEWAY_METRICS_LISTEN
set -eu

mount -t tmpfs tmpfs /mnt
mkdir /mnt/upper /mnt/work /mnt/system
mount -t overlay overlay -o lowerdir=/,upperdir=/mnt/upper,workdir=/mnt/work /mnt/system
mount -t proc proc /mnt/system/proc
mount --bind /dev /mnt/system/dev
mount -t tmpfs tmpfs /mnt/system/run
# Otherwise, each change would index the man pages of the whole system, which takes longer than everything else.
rm -f /mnt/system/var/lib/man-db/auto-update
cp "$1"/verbatim_*.deb /mnt/system/verbatim.deb
shift
exec chroot /mnt/system sh -euc '
    export DEBIAN_FRONTEND=noninteractive
    dpkg --install verbatim.deb
    unit=/usr/lib/systemd/system/verbatim.service
    ! command -v systemd-analyze || systemd-analyze verify $unit

    # The service runs this command with this user. systemd creates the folder.
    start=$(sed -n s/^ExecStart=//p $unit)
    install -d -o verbatim -g verbatim -m 750 /var/lib/verbatim
    config=/etc/verbatim/verbatim.toml
    sed -i -e "s/127.0.0.1:9092/$1/" -e "s/127.0.0.1:9644/$2/" $config
    as_user="setpriv --reuid=verbatim --regid=verbatim --clear-groups"
    $as_user $start &
    host=$!
    tries=0
    until $as_user verbatim health --ready --config-file $config; do
        tries=$((tries + 1))
        test $tries -lt 300 && kill -0 $host
        sleep 0.2
    done
    $as_user verbatim demo

    # The service of the gateway refuses to start until it has a cluster, which is this host.
    unit=/usr/lib/systemd/system/verbatim-gateway.service
    ! command -v systemd-analyze || systemd-analyze verify $unit
    install -d -o verbatim-gateway -m 700 /var/cache/verbatim-gateway
    user=$(sed -n s/^User=//p $unit)
    start="setpriv --reuid=$user --regid=$user --clear-groups env $(sed -n s/^Environment=//p $unit) $(sed -n s/^ExecStart=//p $unit)"
    $start || test $? = 2
    sed -i -e "s/^# bootstrap-server.*/bootstrap-server = \"$1\"/" -e "s/:9192/:$3/" -e "s/127.0.0.1:9404/$4/" /etc/verbatim/gateway.toml
    $start &
    gateway=$!
    until verbatim health --gateway $3 --ready; do
        tries=$((tries + 1))
        test $tries -lt 600 && kill -0 $gateway
        sleep 0.2
    done
    kill $gateway
    wait $gateway
    kill $host
    wait $host

    # An upgrade keeps the changed configuration, and no removal deletes copied records.
    dpkg --install verbatim.deb
    grep -q "$1" $config
    dpkg --remove verbatim
    test -e $config && ! test -e /usr/bin/verbatim
    dpkg --purge verbatim
    ! test -e /etc/verbatim
    test -e /var/lib/verbatim/verbatim.format
' sh "$@"
