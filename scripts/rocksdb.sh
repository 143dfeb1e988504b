#!/bin/sh
# Builds RocksDB's static library once per host, outside the checkout, and prints the variables that make cargo link it:
#
#     eval "$(scripts/rocksdb.sh)"                        # for releases and benchmarks
#     eval "$(scripts/rocksdb.sh unoptimised)"            # for ./demo and ./check
#     eval "$(scripts/rocksdb.sh unoptimised variables)"  # builds nothing: enough until a program is linked
#
# The sources and settings are those of the librocksdb-sys version in Cargo.lock. This is a unity build, which RocksDB tests
# too ("make unity_test"): each unit includes many sources, so the compiler parses the headers a few times, not 342.
# On an unknown platform the script prints nothing, and cargo builds the library itself, which takes six times as long.
#
# HANDFAST_JOBS limits the compilers that run at once. Progress goes to standard error. For another architecture, set
# CARGO_BUILD_TARGET, and CXX to its compiler.
set -eu

checkout=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
cache=${HANDFAST_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/handfast}

# As in .cargo/config.toml: SSE4.2 for checksums.
case "${CARGO_BUILD_TARGET:-$(uname -sm)}" in
    'Linux x86_64' | x86_64-unknown-linux-gnu)
        platform='-march=x86-64-v2 -DOS_LINUX -DROCKSDB_SCHED_GETCPU_PRESENT -DROCKSDB_AUXV_GETAUXVAL_PRESENT
            -DROCKSDB_FALLOCATE_PRESENT -DROCKSDB_RANGESYNC_PRESENT'
        ;;
    'Linux aarch64' | aarch64-unknown-linux-gnu)
        platform='-DOS_LINUX -DROCKSDB_SCHED_GETCPU_PRESENT -DROCKSDB_AUXV_GETAUXVAL_PRESENT
            -DROCKSDB_FALLOCATE_PRESENT -DROCKSDB_RANGESYNC_PRESENT'
        ;;
    *) exit 0 ;;
esac
case $* in
    '') level=2 unit_bytes=500000 ;;
    unoptimised | 'unoptimised variables')
        # Without optimisation, most of the time goes into headers, so there are only two units.
        level=0 unit_bytes=4100000
        ;;
    *)
        echo "usage: $0 [unoptimised [variables]]" >&2
        exit 2
        ;;
esac
settings="-O$level -std=c++20 -w -fPIC -ffunction-sections -fdata-sections -include cstdint -DNDEBUG=1 -DLZ4=1 -DHAVE_ALIGNED_NEW
    -DHAVE_UINT128_EXTENSION -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX $platform"

# version CRATE: prints the crate's version from Cargo.lock.
version() {
    sed -n "/^name = \"$1\"\$/{n;s/^version = \"\(.*\)\"\$/\1/p;}" "$checkout/Cargo.lock"
}
rocksdb=librocksdb-sys-$(version librocksdb-sys)
lz4=lz4-sys-$(version lz4-sys)
built=$cache/rocksdb/$rocksdb-$(printf '%s' "$settings" | cksum | cut -d ' ' -f 1)

# build DIRECTORY: leaves librocksdb.a there.
build() {
    echo "building RocksDB into $built, once per host" >&2
    # Clang writes unoptimised code faster than GCC, but on some hosts it finds no C++ library that it can read.
    compiler=c++
    if [ "$level" = 0 ] && echo '#include <chrono>' | clang++ -std=c++20 -fsyntax-only -x c++ - 2>/dev/null; then
        compiler=clang++
    fi
    # Downloads the crates if necessary, and lists their directories.
    manifests=$(cd "$checkout" && cargo metadata --locked --format-version 1 | tr ',' '\n' |
        sed -n 's/^"manifest_path":"\(.*\)\/Cargo.toml"$/\1/p')
    rocksdb_sources=$(printf '%s\n' "$manifests" | grep "/$rocksdb\$")
    lz4_sources=$(printf '%s\n' "$manifests" | grep "/$lz4\$")
    # Neighbouring sources share most headers, so they go into one unit.
    (cd "$rocksdb_sources/rocksdb" && grep -v 'build_version.cc' ../rocksdb_lib_sources.txt | xargs wc -c) |
        awk -v directory="$1" -v unit_bytes="$unit_bytes" '$2 != "total" {
            bytes += $1
            print "#include \"" $2 "\"" > (directory "/unit" int(bytes / unit_bytes) ".cc")
        }'
    cp "$rocksdb_sources/build_version.cc" "$1/version.cc"
    # The settings are separate words.
    # shellcheck disable=SC2086
    (cd "$1" && printf '%s\n' *.cc | xargs -P "${HANDFAST_JOBS:-$(nproc)}" -I UNIT "${CXX:-$compiler}" $settings \
        -I"$rocksdb_sources/rocksdb/include" -I"$rocksdb_sources/rocksdb" -I"$rocksdb_sources" \
        -I"$lz4_sources/liblz4/lib" -c UNIT && ar crs librocksdb.a ./*.o) >&2
    rm -f "$1"/*.cc "$1"/*.o
    # A linker script. GNU ld reads each library once, and would have passed LZ4 before it learns that RocksDB needs it.
    [ "$level" != 0 ] || echo 'INPUT(librocksdb.a -llz4)' >"$1/librocksdb.so"
}

# With ROCKSDB_STATIC, rustc copies the library into the crate of its bindings. Without it, only the linker reads the
# library, which can therefore be built while the crates compile.
echo "export ROCKSDB_LIB_DIR='$built'"
if [ "$level" = 0 ]; then echo 'unset ROCKSDB_STATIC'; else echo 'export ROCKSDB_STATIC=1'; fi
[ "${2:-}" != variables ] || exit 0

if [ ! -f "$built/librocksdb.a" ]; then
    mkdir -p "$cache/rocksdb"
    unfinished=$(mktemp -d "$cache/rocksdb/unfinished.XXXXXX")
    trap 'rm -rf "$unfinished"' EXIT
    trap 'exit 1' INT TERM
    build "$unfinished"
    # A concurrent run may have finished first.
    mv -T "$unfinished" "$built" 2>/dev/null || [ -f "$built/librocksdb.a" ]
fi
# The linker searches this directory first. With the static C++ runtime in it, the binaries depend on the C library only.
static() {
    library=$("${CXX:-c++}" -print-file-name="$1")
    [ ! -f "$library" ] || [ "$(readlink "$built/$2")" = "$library" ] || ln -sf "$library" "$built/$2"
}
static libstdc++.a libstdc++.a
# On arm64, the C++ runtime needs more of libgcc than that library has.
[ "${platform#-march=x86}" = "$platform" ] || static libgcc_eh.a libgcc_s.a
