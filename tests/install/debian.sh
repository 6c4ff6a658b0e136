#!/usr/bin/env bash
# Installs, upgrades and purges the Debian package of `cargo xtask dist`. Usage: debian.sh PACKAGE
# All changes go into overlays, in namespaces of this script, so the machine stays as it is.
package=$(realpath "$1")
script=$(realpath "$0")
# shellcheck source=/dev/null
. "$(dirname "$script")/lib.sh"

if [ "${2-}" != inside ]; then
    if [ "$(id -u)" = 0 ] && unshare --mount --net true 2>/dev/null; then
        TMPDIR=$PWD unshare --mount --net bash "$script" "$package" inside
    else
        echo "the package's scripts: skipped: they need root, and namespaces"
        dpkg-deb --extract "$package" root
        demo ${MQ_EMULATOR:+"$MQ_EMULATOR"} root/usr/bin/mqd
    fi
    exit
fi

for directory in etc usr var; do
    mkdir "$directory" "$directory.work"
    mount -t overlay overlay -o "lowerdir=/$directory,upperdir=$PWD/$directory,workdir=$PWD/$directory.work" "/$directory"
done
mount -t tmpfs tmpfs /run # hides this machine's systemd
rm -rf /var/lib/mq /etc/mq /etc/dpkg/dpkg.cfg.d/* # the overlay hides them; small systems tell dpkg to leave out man pages
ip link set lo up
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
unset TMPDIR
as_mq=(setpriv --reuid mq --regid mq --clear-groups ${MQ_EMULATOR:+"$MQ_EMULATOR"})
mqctl=(${MQ_EMULATOR:+"$MQ_EMULATOR"} /usr/bin/mqctl)

dpkg --add-architecture "$(dpkg-deb --field "$package" Architecture)"
dpkg --install "$package"
[ "$(stat -c %U:%a /var/lib/mq)" = mq:750 ] || fail "/var/lib/mq does not belong to the user mq"
[ -s /usr/share/man/man1/mqd.1.gz ] || fail "there is no man page"
demo "${as_mq[@]}" /usr/bin/mqd

# dpkg computes missing checksums when it installs, so those of the archive itself are checked.
dpkg-deb --raw-extract "$package" unpacked
(cd unpacked && md5sum --check --strict --quiet DEBIAN/md5sums) || fail "md5sums is missing or wrong"
[ "$(wc -l <unpacked/DEBIAN/md5sums)" = "$(find unpacked/usr -type f | wc -l)" ] || fail "md5sums lacks a file"
size_kib=$(dpkg-deb --field "$package" Installed-Size)
files_kib=$(find unpacked/{etc,usr} -type f -exec cat {} + | wc -c | awk '{print int($1 / 1024)}')
entries_count=$(find unpacked/{etc,usr} | wc -l)
((files_kib <= size_kib && size_kib <= files_kib + entries_count)) ||
    fail "Installed-Size is '$size_kib', but the files have $files_kib KiB"

# The unit's own command, with the configuration as it is shipped.
read -ra serve < <(sed -n 's/^ExecStart=//p' /usr/lib/systemd/system/mqd.service)
timeout 120 "${as_mq[@]}" "$(command -v "${serve[0]}")" "${serve[@]:1}" 2>log &
broker=$!
retry "${mqctl[@]}" healthcheck
"${mqctl[@]}" topic create kept || fail "the unit's command does not serve: $(tail -3 log)"

echo '# edited' >>/etc/mq/mqd.toml
dpkg --install "$package"
grep -q '^# edited' /etc/mq/mqd.toml || fail "an upgrade has replaced the configuration"
kill "$broker" || fail "an upgrade has stopped the broker"
wait "$broker"

dpkg --purge mq
[ ! -e /usr/bin/mqd ] || fail "mqd is still there"
[ -s /var/lib/mq/broker.meta ] || fail "a purge has deleted the data"
echo "the Debian package installs, serves, upgrades, and leaves the data when it is purged"
