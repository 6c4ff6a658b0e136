# shellcheck shell=bash
# Shared by the tests of installs, which `cargo xtask long` runs. Each works in a directory outside the checkout.
# MQ_ARCHITECTURE is amd64 or arm64. If that is not this machine's, MQ_EMULATOR names the program that runs it.
set -euo pipefail

scratch=$(mktemp -d)
# A script redefines this to end what it has started.
clean_up() { :; }
trap 'clean_up || true; rm -rf "$scratch"' EXIT
chmod 755 "$scratch"
cd "$scratch"

fail() {
    echo "FAILED: $*" >&2
    exit 1
}

# demo COMMAND…: the command starts mqd.
demo() {
    timeout 300 "$@" demo --brokers 3 || fail "$* demo --brokers 3"
}

# retry COMMAND…: waits up to a minute for the command to succeed.
retry() {
    local deadline=$((SECONDS + 60))
    until "$@" >/dev/null 2>&1; do
        ((SECONDS < deadline)) || fail "$*"
        sleep 0.2
    done
}

# start_broker: starts the mqd on the path with the topic hello, and sets MQ_BROKERS. The broker ends with the script.
start_broker() {
    timeout 600 mqd --data-dir data --grpc-listen 127.0.0.1:0 --peer-listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 >log 2>&1 &
    broker=$!
    # shellcheck disable=SC2317 # the trap calls it
    clean_up() { kill "$broker" && wait "$broker"; }
    retry mqctl --local data topic create hello --partitions 1
    MQ_BROKERS=$(mqctl --local data cluster info | grep -oE '127\.0\.0\.1:[0-9]+' | sed -n 1p)
    export MQ_BROKERS
}
