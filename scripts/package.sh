#!/bin/sh
# Builds a wheel for pip and a .deb for Debian and Ubuntu, and a .deb of handfast-odbc, and prints their paths.
#
#     scripts/package.sh                    # builds the binaries and packages them into dist/
#     scripts/package.sh BINARIES PACKAGES  # packages the binaries of one directory into another
#
# The packages need the glibc version of the build host or a newer one. scripts/dist.sh builds them for an older one.
set -eu
cd "$(dirname -- "$0")/.."
exec </dev/null

if [ $# -eq 0 ]; then
    scripts/setup.sh package >&2
    . scripts/env.sh
    # For --version. A copy of the sources may have no repository.
    if commit=$(git describe --always --dirty --abbrev=12 --exclude '*' 2>/dev/null); then
        export HANDFAST_BUILD_COMMIT="$commit"
    fi
    host=$(rustc -vV | sed -n 's/^host: //p')
    if [ -x "$(rustc --print sysroot)/lib/rustlib/$host/bin/llvm-profdata" ]; then
        scripts/release.sh >&2
        binaries=$HANDFAST_CACHE/release/$host/dist
    else
        cargo build --profile dist --locked -p handfast -p handfast-c -p handfast-odbc >&2
        binaries=$CARGO_TARGET_DIR/dist
    fi
    unset HANDFAST_BUILD_COMMIT
    packages=dist
    rm -f dist/*.whl dist/*.deb
else
    binaries=$1
    packages=$2
fi

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
trap 'exit 1' INT TERM
tree=$scratch/tree
mkdir -p "$packages" "$tree/binaries" "$tree/man" "$tree/completions"
cp -R packaging/debian packaging/prometheus packaging/grafana/dashboard.json packaging/wheel/* "$tree"
for binary in handfast handfast-coordinator; do
    strip -o "$tree/binaries/$binary" "$binaries/$binary"
done
# It links the driver manager, so it is a package of its own.
strip -o "$tree/handfast-odbc" "$binaries/handfast-odbc"
# The C library is only in the .deb. A build of the tests has it among the examples.
library=$binaries/examples/libhandfast.so
[ -e "$library" ] || library=$binaries/libhandfast.so
multiarch=$(dpkg-architecture -qDEB_HOST_MULTIARCH)
mkdir -p "$tree/c/lib/$multiarch/pkgconfig"
strip -o "$tree/c/lib/$multiarch/libhandfast.so" "$library"
cp -R clients/c/include "$tree/c"
sed -e "s/@MULTIARCH@/$multiarch/" -e "s/@VERSION@/$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)/" \
    clients/c/handfast.pc.in >"$tree/c/lib/$multiarch/pkgconfig/handfast.pc"
handfast=$tree/binaries/handfast
"$handfast" man-pages "$tree/man"
"$handfast" completions bash >"$tree/completions/handfast"
"$handfast" completions zsh >"$tree/completions/_handfast"
"$handfast" completions fish >"$tree/completions/handfast.fish"
cargo metadata --locked --format-version 1 --filter-platform "$(rustc -vV | sed -n 's/^host: //p')" |
    python3 packaging/licences.py >"$tree/licences.txt"

others=$(objdump -p "$tree"/binaries/* | sed -n 's/^ *NEEDED *//p' | sort -u |
    grep -v -E '^(lib(c|dl|m|pthread|rt|util)|ld-linux.*)\.so\.' || true)
if [ -n "$others" ]; then
    echo "The binaries need more than the C library, so they would not run everywhere:" $others >&2
    echo "Install the static libraries of your C++ compiler (libstdc++.a, libgcc_eh.a), and run again." >&2
    exit 1
fi
glibc=$(objdump -T "$tree"/binaries/* | grep -o 'GLIBC_2\.[0-9]*' | sort -uV | tail -n 1)
PLATFORM=manylinux_$(echo "${glibc#GLIBC_}" | tr . _)_$(uname -m)
# The same commit gives the same packages.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
# pip and apt take a package for an upgrade if its version is higher, so each commit has one.
VERSION=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)+$(date -u -d "@$SOURCE_DATE_EPOCH" +%Y%m%d%H%M%S)
# PyPI refuses a version with a plus.
WHEEL_VERSION=$(echo "$VERSION" | sed 's/+/.post/')
export PLATFORM VERSION WHEEL_VERSION SOURCE_DATE_EPOCH
cat >"$tree/debian/changelog" <<END
handfast ($VERSION) unstable; urgency=medium

  * See CHANGELOG.md in the source tree for changes.

 -- $(sed -n 's/^Maintainer: //p' packaging/debian/control)  $(date -R -u -d "@$SOURCE_DATE_EPOCH")
END

(cd "$tree" && dpkg-buildpackage --build=binary --no-sign) >&2
python3 -m pip wheel --quiet --no-deps --wheel-dir "$scratch" "$tree" >&2
for package in "$scratch"/*.whl "$scratch"/*.deb; do
    mv "$package" "$packages"
    echo "$packages/${package##*/}"
done
