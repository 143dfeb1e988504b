# Sets the environment for building this checkout. Source it from the checkout's root:
#
#     . scripts/env.sh
#
# Build output goes to HANDFAST_CACHE (default: ~/.cache/handfast), never into the checkout. RocksDB is built first if the
# cache does not have it.

HANDFAST_CACHE=${HANDFAST_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/handfast}
CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$HANDFAST_CACHE/target}
export HANDFAST_CACHE CARGO_TARGET_DIR

if ! handfast_variables=$(scripts/rocksdb.sh); then
    return 1
fi
eval "$handfast_variables"
unset handfast_variables
