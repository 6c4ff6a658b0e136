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

start_broker
outside/target/debug/outside "$MQ_BROKERS"
[ "$(mqctl consume hello -o start:end)" = "from Rust" ] || fail "the record was not stored"
echo "installed from $url, and an outside program has used mq-client"
