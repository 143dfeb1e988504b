#!/bin/sh
# Cross-compiles `handfast` for arm64 with little optimisation, and prints the directory that has it in target/, and its
# compilers, libraries and QEMU in sysroot/. Those are packages of Debian 12, which are unpacked and not installed.
set -eu
cd "$(dirname -- "$0")/.."
exec 3>&1 >&2 </dev/null

export HANDFAST_CACHE="${HANDFAST_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/handfast}/arm64"
root=$HANDFAST_CACHE/sysroot

apt() {
    apt-get -qq -o Dir::State::Lists="$PWD/lists" -o Dir::State::status=/dev/null -o Dir::Cache="$PWD" \
        -o APT::Architectures::=amd64 -o APT::Architectures::=arm64 -o APT::Sandbox::User=root "$@"
}

# The compilers use the host's own libraries, except for LLVM.
unpack() (
    rm -rf "$root.new"
    mkdir -p "$root.new/apt/lists/partial"
    cd "$root.new/apt"
    apt update
    packages=$(apt --simulate --no-install-recommends install g++-aarch64-linux-gnu rustc-web |
        awk '$1 == "Inst" && $2 ~ /aarch64|cross|rust|llvm|libz3/ { print $2 }')
    # The names are separate words.
    # shellcheck disable=SC2086
    apt download $packages libstd-rust-web-dev:arm64 qemu-user-static
    for package in *.deb; do
        dpkg-deb --extract "$package" ..
    done
    cd "$HANDFAST_CACHE"
    rm -r "$root.new/apt"
    mv "$root.new" "$root"
)

[ -d "$root" ] || unpack
for compiler in gcc g++; do
    printf '#!/bin/sh\nexec "%s" --sysroot "%s" "$@"\n' "$root/usr/bin/aarch64-linux-gnu-$compiler" "$root" \
        >"$root/$compiler"
    chmod +x "$root/$compiler"
done
export LD_LIBRARY_PATH="$root/usr/lib/x86_64-linux-gnu:$root/usr/lib" RUSTC="$root/usr/bin/rustc"
export CARGO_BUILD_TARGET=aarch64-unknown-linux-gnu CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER="$root/gcc"
export CC_aarch64_unknown_linux_gnu="$root/gcc" CXX_aarch64_unknown_linux_gnu="$root/g++"
export AR_aarch64_unknown_linux_gnu=ar
export BINDGEN_EXTRA_CLANG_ARGS="-I$root/usr/aarch64-linux-gnu/include"

variables=$(CXX=$root/g++ scripts/rocksdb.sh unoptimised)
eval "$variables"
CARGO_INCREMENTAL=0 cargo build --locked --target-dir "$HANDFAST_CACHE/target" --package handfast --bin handfast
echo "$HANDFAST_CACHE" >&3
