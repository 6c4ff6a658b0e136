#!/usr/bin/env bash
# Type-checks both programs for macOS on 64-bit Arm. Zig compiles the C parts; nothing is linked or run.
# Usage: targets.sh REPOSITORY
set -euo pipefail
cd "$1"
macos=aarch64-apple-darwin
tools=${XDG_CACHE_HOME:-$HOME/.cache}/mq-tools

# A standard library works only with the compiler of its own version, so conda-forge supplies both. Its Rust may be older
# than Cargo.toml requires, which can only make the check stricter.
if ! [ -d "$(rustc --print target-libdir --target $macos)" ]; then
    if ! command -v micromamba >/dev/null; then
        echo "run 'rustup target add $macos', or install micromamba" >&2
        exit 1
    fi
    [ -x "$tools/targets/bin/rustc" ] ||
        micromamba create --yes --quiet --prefix "$tools/targets" --channel conda-forge rust rust-std-$macos
    PATH=$tools/targets/bin:$PATH
    unset CARGO RUSTC LD_LIBRARY_PATH
fi

PATH=$tools/zig/bin:$PATH
if ! command -v cargo-zigbuild >/dev/null; then
    python3 -m venv "$tools/zig"
    "$tools/zig/bin/pip" install --quiet cargo-zigbuild==0.24.1 ziglang==0.15.2
fi

# The C code of mimalloc needs a header of Apple's SDK, which Zig lacks. The setting replaces its build script.
cargo-zigbuild check --locked --ignore-rust-version --target-dir target/targets --bin mqd --bin mqctl --target $macos \
    --config "target.$macos.mimalloc.rustc-link-lib=['mimalloc']"
echo "mqd and mqctl type-check for $macos with $(rustc --version)"
