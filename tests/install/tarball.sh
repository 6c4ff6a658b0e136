#!/usr/bin/env bash
# Unpacks the tarball of `cargo xtask dist`, and runs it. Usage: tarball.sh TARBALL
tarball=$(realpath "$1")
# shellcheck source=/dev/null
. "$(dirname "$0")/lib.sh"

mkdir root
tar -xzf "$tarball" -C root --strip-components=1
for file in lib/systemd/system/mqd.service share/man/man1/{mqd,mqctl,mqctl-topic-create}.1 \
    share/bash-completion/completions/{mqd,mqctl} share/doc/mq/{mqd.example.toml,docs/guarantees.md}; do
    [ -s "root/$file" ] || fail "$file is missing"
done
bash -n root/share/bash-completion/completions/mqctl
demo root/bin/mqd

# As in a container, there is no library beside the programs, and a host name stands in /etc/hosts only.
if ! unshare --map-root-user --mount --net true 2>/dev/null; then
    echo "host names: skipped: no namespaces can be made"
    exit 0
fi
mkdir root/{dev,etc,proc}
echo '127.0.0.1 broker.test' >root/etc/hosts
# shellcheck disable=SC2016 # the inner shell expands these
unshare --map-root-user --mount --net bash -euc '
    ip link set lo up
    mount --rbind /dev root/dev
    mount --rbind /proc root/proc
    timeout 60 chroot root /bin/mqd --data-dir /data 2>log &
    trap "kill $!; wait" EXIT
    for _ in $(seq 100); do
        chroot root /bin/mqctl --brokers broker.test:9650 healthcheck -q 2>>log && exit
        sleep 0.2
    done
    exit 1' || fail "the static programs do not run alone, or resolve no host name: $(tail -3 log)"
echo "the tarball's programs run, and resolve host names without libraries"
