#!/bin/sh
# Builds the release binaries with profile-guided optimisation, and prints their directory. An instrumented build runs the
# benchmarks first, so this takes twice as long as a plain release build. docs/internals/design.md has the gain.
#
#     scripts/release.sh
set -eu
cd "$(dirname -- "$0")/.."
exec </dev/null

scripts/setup.sh package
. scripts/env.sh
host=$(rustc -vV | sed -n 's/^host: //p')
profdata=$(rustc --print sysroot)/lib/rustlib/$host/bin/llvm-profdata
if [ ! -x "$profdata" ]; then
    echo "llvm-profdata is missing; install it with: rustup component add llvm-tools" >&2
    exit 1
fi

scratch=$(mktemp -d)
server=''
trap '[ -z "$server" ] || kill "$server" 2>/dev/null || true; rm -rf "$scratch"' EXIT
trap 'exit 1' INT TERM

# build DIRECTORY FLAG TARGETS: adds a compiler flag to those of .cargo/config.toml.
build() {
    # The targets are separate words.
    # shellcheck disable=SC2086
    cargo build --profile dist --locked $3 --target "$host" --target-dir "$1" --config "target.$host.rustflags = ['$2']"
}

# Fixed directories, so that unchanged crates are not rebuilt.
counts=$HANDFAST_CACHE/release-counting/counts
profile=$HANDFAST_CACHE/release/profile
build "$HANDFAST_CACHE/release-counting" "-Cprofile-generate=$counts" --bin=handfast
rm -rf "$counts"
handfast=$HANDFAST_CACHE/release-counting/$host/dist/handfast
"$handfast" serve --data "$scratch/data" --listen 127.0.0.1:0 >"$scratch/stdout" &
server=$!
until address=$(sed -n 's/.*listening on \(http:[^ ]*\).*/\1/p' "$scratch/stdout") && [ -n "$address" ]; do
    kill -0 "$server"
    sleep 0.1
done
export HANDFAST_SERVER="$address"
while read -r work; do
    echo "profiling: bench $work"
    # The words are separate arguments.
    # shellcheck disable=SC2086
    "$handfast" bench $work --seconds 3 >/dev/null
done <<END
send --concurrency 1
send --concurrency 64
send --concurrency 256
send --concurrency 1 --window 1000
receive --concurrency 64
transfer --concurrency 4
transfer --concurrency 64
pair --sqlite $scratch/pair.db --concurrency 4
compare pair --concurrency 16 --runs 1
compare trigger --runs 1
compare trigger --batch 100 --runs 1
compare trigger --batch 100 --sqlite $scratch/trigger.db --runs 1
END
# The server writes its profile when it exits.
kill "$server"
wait "$server"
server=''
mkdir -p "$HANDFAST_CACHE/release"
"$profdata" merge -o "$profile" "$counts"

build "$HANDFAST_CACHE/release" "-Cprofile-use=$profile" '-p handfast -p handfast-c -p handfast-odbc'
echo "handfast, handfast-coordinator, handfast-odbc and libhandfast.so are in $HANDFAST_CACHE/release/$host/dist"
