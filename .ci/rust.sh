#!/bin/sh
# Checks that the Rust client changes nothing in an application that links it: lints and tests tests/rust-application,
# which is outside the workspace. With HANDFAST_NIGHTLY, it also lints the client with each combination of features.
#
# HANDFAST_PROGRAM names the server binary, as in .ci/clients.sh. After a change to the client's dependencies, run this
# script with UPDATE=1 to update the application's Cargo.lock.
set -eu
# shellcheck source=.ci/clients.sh
. "$(dirname -- "$0")/clients.sh"
cd "$checkout"

# Clippy compiles the application, so that its dependencies are not checked first and then built again.
export CARGO_TARGET_DIR="$cache/rust-application" RUSTC_WORKSPACE_WRAPPER=clippy-driver RUSTFLAGS='-D warnings'
export CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false CARGO_PROFILE_DEV_OPT_LEVEL=0

# The application turns the default features off, so they are checked here.
cargo tree --locked --package handfast-client --edges normal --prefix none --format '{p} {f}' >"$scratch/features"
grep -q '^handfast-client .* default,mysql,postgres,ring,sqlite$' "$scratch/features"
grep -q '^rustls .*[ ,]ring\b' "$scratch/features"
if grep -E 'arbitrary_precision|preserve_order|aws.lc' "$scratch/features"; then
    echo 'the client must not turn these features on' >&2
    exit 1
fi

(
    cd tests/rust-application
    [ -z "${UPDATE:-}" ] || cargo update --workspace
    cargo fmt --check
    cargo test --locked
    cargo test --locked --no-default-features
    [ -z "${HANDFAST_NIGHTLY:-}" ] || cargo test --locked --no-default-features --features databases
)

[ -n "${HANDFAST_NIGHTLY:-}" ] || exit 0
for provider in '' ring aws-lc-rs ring,aws-lc-rs; do
    for drivers in '' mysql postgres sqlite mysql,postgres mysql,sqlite postgres,sqlite mysql,postgres,sqlite; do
        cargo check --locked --package handfast-client --no-default-features --features "$provider,$drivers"
    done
done
