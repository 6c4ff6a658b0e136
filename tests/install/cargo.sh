#!/usr/bin/env bash
# Installs the last commit of a repository with the manual's command, and builds a program that takes mq-client from there.
# Usage: cargo.sh REPOSITORY
repository=$(realpath "$1")
# shellcheck source=/dev/null
. "$(dirname "$0")/lib.sh"
unset CARGO_TARGET_DIR CARGO_BUILD_BUILD_DIR
url=file://$repository

# shellcheck disable=SC2016 # the backquotes are Markdown's
grep -qE '(^\$ |`)cargo install --locked --git URL mqd mqctl' "$repository/docs/operate/install.md" ||
    fail "install.md has another command"
begun=$SECONDS
cargo install --locked --git "$url" mqd mqctl --root "$PWD/installed"
echo "the install took $((SECONDS - begun)) s"
export PATH=$PWD/installed/bin:$PATH
demo "$PWD/installed/bin/mqd"

# No lock file is copied: an outside program gets the newest versions of the dependencies.
cargo new --quiet --vcs none outside
cp "$repository/proto/examples/rust/producer.rs" outside/src/main.rs
(cd outside && cargo add --quiet --git "$url" mq-client && cargo add --quiet tokio --features macros,rt-multi-thread)
CARGO_PROFILE_DEV_DEBUG=false cargo build --quiet --manifest-path outside/Cargo.toml
features=$(cargo tree --manifest-path outside/Cargo.toml --edges features --invert tokio)
[[ $features != *test-util* ]] || fail "mq-client enables tokio's test-util"

# After a failure below, the time limit ends the broker.
timeout 120 mqd --data-dir data --grpc-listen 127.0.0.1:0 --peer-listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 >log 2>&1 &
broker=$!
for _ in $(seq 100); do
    if mqctl --local data topic create hello 2>/dev/null; then break; fi
    sleep 0.2
done
address=$(mqctl --local data cluster info | grep -oE '127\.0\.0\.1:[0-9]+' | sed -n 1p)
outside/target/debug/outside "$address"
[ "$(mqctl --brokers "$address" consume hello -o start:end)" = "from Rust" ] || fail "the record was not stored"
kill "$broker"
wait "$broker"
echo "installed from $url, and an outside program has used mq-client"
