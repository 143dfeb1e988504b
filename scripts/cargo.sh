#!/bin/sh
# Runs cargo with the target directory, the features and the RocksDB of ./check, so that every command reuses its build.
#
#     scripts/cargo.sh test -p handfast-queue
#     scripts/cargo.sh test -p handfast --test e2e -- --nocapture cli::
#     scripts/cargo.sh clippy --workspace --all-targets
#
# Name the packages. Outside `test`, also name a test or an example, or pass --examples: otherwise cargo leaves out the
# features that tests need, and compiles the dependencies again. `run` takes only one package, so it is not supported.
set -eu
cd "$(dirname -- "$0")/.."

command=${1:?"usage: $0 COMMAND [ARGUMENT...]"}
shift
case "$command ${1:-}" in
    'check '* | 'clippy '* | 'build --lib') variables=$(scripts/rocksdb.sh unoptimised variables) ;;
    *) variables=$(scripts/rocksdb.sh unoptimised) ;;
esac
eval "$variables"

export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-${HANDFAST_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/handfast}/target}"
export RUSTC_WRAPPER="$PWD/scripts/rustc.sh"
# The variable would override the profile, and with it the instruction counts that tests compare.
unset CARGO_INCREMENTAL
exec cargo "$command" --locked --package handfast-test-features "$@"
