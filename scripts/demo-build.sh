#!/bin/sh
# Builds programs for ./demo and the examples beside RocksDB, and prints their directory. ./check reuses the build.
#
#     scripts/demo-build.sh -p handfast --bin handfast
set -eu
cd "$(dirname -- "$0")/.."
exec 3>&1 >&2 </dev/null

step() {
    echo "[$1/4] $2 ($(($(date +%s) - started)) s so far)"
}

started=$(date +%s)

step 1 'Checking the system packages'
scripts/setup.sh build

step 2 'Downloading the crates'
cargo fetch --locked

step 3 'Compiling Handfast and RocksDB, which takes several minutes the first time'
# RocksDB gets the time that cargo cannot use, mostly at the end, when each crate waits for the one before.
# `timeout 0` sets no limit: it passes a signal on to the compilers.
HANDFAST_JOBS=$((($(nproc) + 1) / 2)) timeout 0 nice -n 19 scripts/rocksdb.sh unoptimised >/dev/null &
rocksdb=$!
trap 'kill "$rocksdb" 2>/dev/null || true' EXIT
trap 'exit 1' HUP INT TERM
scripts/cargo.sh build --lib --examples -p handfast

step 4 'Finishing RocksDB, and linking'
wait "$rocksdb"
trap - EXIT
# shellcheck disable=SC2086
scripts/cargo.sh build --examples "$@"
echo "${CARGO_TARGET_DIR:-${HANDFAST_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/handfast}/target}/debug" >&3
