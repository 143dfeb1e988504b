#!/bin/sh
# Runs each fuzz target for a while, up to two at a time on each processor:
#
#     . scripts/env.sh; .ci/fuzz.sh [TARGET...]
#
# HANDFAST_FUZZ_SECONDS (default 60) is how long each runs. What is found lies in fuzz/artifacts, and the target's program runs it
# again: "$CARGO_TARGET_DIR/ci/TARGET" FILE. Inputs that reach something new are added to a corpus in the cache, never to the
# checkout's.
set -eu
cd "$(dirname -- "$0")/.."

seconds=${HANDFAST_FUZZ_SECONDS:-60}
found=$HANDFAST_CACHE/fuzz
targets=$(sed -n 's/^path = "fuzz_targets\/\(.*\)\.rs"$/\1/p' fuzz/Cargo.toml)

# As the other tests are built, and with the same libraries: only our crates tell where they go. Without sanitizers, as none of
# them has anything unsafe.
RUSTC_WORKSPACE_WRAPPER=$PWD/.ci/covered.sh CARGO_INCREMENTAL=0 cargo build --locked --profile ci --workspace \
    --features handfast-fuzz/libfuzzer $(printf -- '--bin %s ' $targets)

[ $# -gt 0 ] || set -- $targets
mkdir -p fuzz/artifacts
# Two share a processor, and as many run in each round.
rounds=$((($# + 2 * $(nproc) - 1) / (2 * $(nproc))))
together=$((($# + rounds - 1) / rounds))
echo "fuzz: $# targets of $seconds s, $together at a time"

# The worst of them is the exit code; each tells its last line.
printf '%s\n' "$@" | xargs -P "$together" -I TARGET sh -euc '
    mkdir -p "$1/TARGET"
    log=$1/TARGET.log
    if "$2/TARGET" "$1/TARGET" "fuzz/corpus/TARGET" -max_total_time="$3" -timeout=20 -max_len=16384 -rss_limit_mb=2048 \
        -artifact_prefix=fuzz/artifacts/TARGET- >"$log" 2>&1; then
        echo "fuzz: TARGET: $(tail -n 1 "$log")"
    else
        echo "fuzz: TARGET: FAILED" >&2
        tail -n 60 "$log" >&2
        exit 1
    fi' sh "$found" "$CARGO_TARGET_DIR/ci" "$seconds"
