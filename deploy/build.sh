#!/bin/sh
# Builds mqd and mqctl as static programs into target/static, from where the Dockerfile copies them.
# Usage: deploy/build.sh [PROFILE [ARCHITECTURE]]. The default profile is release; dist gives faster programs and takes longer.
# Programs for an architecture other than this machine's, x86_64 or aarch64, go to target/static-ARCHITECTURE.
#
# Only the programs themselves need `crt-static`, so the libraries of an earlier `cargo build` are used again. With
# RUSTFLAGS, cargo would rebuild all of them; with `cargo rustc`, many, because it resolves features for one package.
# Therefore this script is also cargo's wrapper of rustc, and adds the flag there.
set -eu

if [ -n "${MQ_WRAP_RUSTC-}" ]; then
    exec "$@" ${CARGO_BIN_NAME:+-Ctarget-feature=+crt-static}
fi

# An older glibc loads its resolver from shared libraries, so a static program could not look up host names. A system
# with musl has no such variable, and no such problem.
if glibc=$(getconf GNU_LIBC_VERSION 2>/dev/null) && ! printf 'glibc 2.34\n%s\n' "$glibc" | sort -CV; then
    echo "this machine has $glibc; static programs resolve host names only with glibc 2.34 or later, or with musl." >&2
    echo "Build on a newer system, such as Debian 12 or Ubuntu 22.04. The programs then run here too." >&2
    exit 1
fi

cd "$(dirname "$0")/.."
target=${CARGO_TARGET_DIR:-target}
profile=${1:-release}
architecture=${2:-$(uname -m)}
static=$target/static
triple=

if [ "$architecture" != "$(uname -m)" ]; then
    triple=$architecture-unknown-linux-gnu
    static=$target/static-$architecture
    export "CARGO_TARGET_$(echo "$triple" | tr a-z- A-Z_)_LINKER=$architecture-linux-gnu-gcc"
    if ! [ -d "$(rustc --print target-libdir --target "$triple")" ]; then
        if ! [ -d "$(rustc --print sysroot)/lib/rustlib/src" ]; then
            echo "Rust has no standard library for $architecture; run 'rustup target add $triple'" >&2
            exit 1
        fi
        # Not every distribution of Rust has the library for other targets, but most have its source.
        export RUSTC_BOOTSTRAP=1 CARGO_UNSTABLE_BUILD_STD=std,panic_abort
    fi
fi

case $profile in
    dev) built=$target/$triple/debug ;;
    *) built=$target/$triple/$profile ;;
esac

# Cargo does not know of the flag, and would take a dynamically linked program for up to date.
for program in mqd mqctl; do
    if [ -e "$built/$program" ] && ! cmp -s "$built/$program" "$static/$program"; then
        touch "crates/$program/src/main.rs"
    fi
done
MQ_WRAP_RUSTC=1 RUSTC_WRAPPER=$PWD/deploy/build.sh \
    cargo build --profile "$profile" --bin mqd --bin mqctl ${triple:+--target "$triple"}
install -D -t "$static" "$built/mqd" "$built/mqctl"
