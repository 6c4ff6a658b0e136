#!/usr/bin/env bash
# Unpacks the tarball of `cargo xtask dist`, and runs it. Usage: tarball.sh TARBALL
tarball=$(realpath "$1")
# shellcheck source=/dev/null
. "$(dirname "$0")/lib.sh"

mkdir root
tar -xzf "$tarball" -C root --strip-components=1
for file in lib/systemd/system/mqd.service share/man/man1/{mqd,mqctl,mqctl-topic-create}.1 \
    share/bash-completion/completions/{mqd,mqctl} share/doc/mq/{mqd.example.toml,third-party-licenses.txt,docs/guarantees.md}; do
    [ -s "root/$file" ] || fail "$file is missing"
done
bash -n root/share/bash-completion/completions/mqctl
demo ${MQ_EMULATOR:+"$MQ_EMULATOR"} root/bin/mqd

# Arm kernels have pages of 4, 16 or 64 KiB. A program loads only if its segments are aligned to the page size.
if [ "${MQ_ARCHITECTURE-}" = arm64 ]; then
    alignments=$(readelf --program-headers --wide root/bin/* | awk '$1 == "LOAD" { print $NF }' | sort -u)
    [ "$alignments" = 0x10000 ] || fail "the segments are aligned to $alignments"
fi
if [ "${MQ_ARCHITECTURE-}" = arm64 ] && [ -n "${MQ_EMULATOR-}" ]; then
    for page_bytes in 16384 65536; do
        demo "$MQ_EMULATOR" -p "$page_bytes" root/bin/mqd
    done
fi

# As in a container, there is no library beside the programs, and a host name stands in /etc/hosts only.
if ! unshare --map-root-user --mount --net true 2>/dev/null; then
    echo "host names: skipped: no namespaces can be made"
    exit 0
fi
mkdir root/{dev,etc,proc}
echo '127.0.0.1 broker.test' >root/etc/hosts
if [ -n "${MQ_EMULATOR-}" ]; then cp "$(command -v "$MQ_EMULATOR")" root; fi
# shellcheck disable=SC2016 # the inner shell expands these
unshare --map-root-user --mount --net bash -euc '
    ip link set lo up
    mount --rbind /dev root/dev
    mount --rbind /proc root/proc
    timeout 60 chroot root ${MQ_EMULATOR:+/$MQ_EMULATOR} /bin/mqd --data-dir /data 2>log &
    trap "kill $!; wait" EXIT
    for _ in $(seq 100); do
        chroot root ${MQ_EMULATOR:+/$MQ_EMULATOR} /bin/mqctl --brokers broker.test:9650 healthcheck -q 2>>log && exit
        sleep 0.2
    done
    exit 1' || fail "the static programs do not run alone, or resolve no host name: $(tail -3 log)"
echo "the tarball's programs run, and resolve host names without libraries"
