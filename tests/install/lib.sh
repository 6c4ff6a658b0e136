# shellcheck shell=bash
# Shared by the tests of installs, which `cargo xtask long` runs. Each works in a directory outside the checkout.
set -euo pipefail

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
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
