#!/bin/sh
# Installs the missing Debian packages that the build and the tests need, and prints the reason for each. It needs root or
# sudo only if something is missing, and never reads standard input.
#
#     scripts/setup.sh            # for .ci/run: the build, the Rust tests, the packages and the clients
#     scripts/setup.sh check      # for the build and all Rust tests
#     scripts/setup.sh selection  # for the build and the tests of plain ./check
#     scripts/setup.sh nightly    # also for .ci/nightly
#     scripts/setup.sh build      # for the build and the demo only
#     scripts/setup.sh package    # for the build and the packages
#     scripts/setup.sh dist       # for all files of a release
#     scripts/setup.sh wine       # for the build, and the checks that run Windows programs
set -eu

purpose=${1:-tests}
case $purpose in
    build | selection | check | package | dist | tests | nightly | wine) ;;
    *)
        echo "usage: $0 [build | selection | check | package | dist | nightly | wine]" >&2
        exit 2
        ;;
esac

checkout=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
packages=''

# need PACKAGE REASON: remembers that PACKAGE is missing.
need() {
    echo "missing: $1: $2"
    packages="$packages $1"
}

is_for() {
    case " $* " in *" $purpose "*) ;; *) return 1 ;; esac
}

have() {
    command -v "$1" >/dev/null 2>&1
}

# found FILE...: whether a glob matched a file.
found() {
    [ -e "$1" ]
}

have c++ || need g++ 'a C++ compiler, for RocksDB, and the linker'
have make || need make 'for the C sources of dependencies'
have pkg-config || need pkg-config 'how the C sources of dependencies find libraries'
have clang || need clang 'reads the headers of RocksDB for its Rust bindings'
# The names that the bindings' generator looks for: neither libclang-cpp.so nor libclang.so.1 will do.
found /usr/lib/llvm-*/lib/libclang.so || found /usr/lib/*/libclang.so || found /usr/lib/*/libclang-[0-9]*.so ||
    [ -n "${LIBCLANG_PATH:-}" ] ||
    need libclang-dev 'reads the headers of RocksDB for its Rust bindings'
found /usr/lib/postgresql/*/bin/initdb || have initdb ||
    need postgresql 'the tests and the demo start a private PostgreSQL from its binaries'
if is_for selection check tests nightly; then
    have mariadbd || [ -x /usr/sbin/mariadbd ] || need mariadb-server-core 'tests start a private MariaDB from its binaries'
    have mariadb || need mariadb-client-core 'tests install the tables of MariaDB'
    found /usr/lib/*/odbc/psqlodbcw.so || need odbc-postgresql 'tests reach PostgreSQL through ODBC'
    have pgbouncer || [ -x /usr/sbin/pgbouncer ] || need pgbouncer 'tests start a private connection pooler'
    have jq || need jq './check and the examples read JSON'
    have openssl || need openssl 'tests make certificates'
    have curl || need curl 'tests speak HTTP/2 over TLS'
    /usr/bin/python3 -c 'import aiosmtpd' 2>/dev/null || need python3-aiosmtpd 'tests start a private SMTP server'
    have faketime || need faketime 'tests give servers wrong clocks'
    have strace || need strace 'tests fail and kill at the nth system call'
    have xfs_io || have /usr/sbin/xfs_io || need xfsprogs 'tests cut the power of a file system'
fi
if is_for check tests nightly; then
    have nginx || [ -x /usr/sbin/nginx ] || need nginx-light "a test runs the manual's configuration of nginx"
    [ -x /usr/lib/dovecot/imap ] || need dovecot-imapd 'tests start a private IMAP server from its binaries'
    found /usr/lib/*/odbc/libmaodbc.so || need odbc-mariadb 'tests reach MariaDB through ODBC'
    have virtuoso-t || need virtuoso-opensource-7-bin 'tests start a private Virtuoso, a database that locks rows'
    found /usr/lib/*/odbc/virtodbc_r.so || need libvirtodbc0 'tests reach Virtuoso through ODBC'
    have ip || [ -x /usr/sbin/ip ] || need iproute2 "a test runs the manual's cluster in network namespaces"
    have valgrind || need valgrind 'a test counts instructions'
fi
if [ "$purpose" != build ]; then
    found /usr/lib/*/libodbc.so || need unixodbc-dev 'handfast-odbc links the ODBC driver manager'
fi
if is_for package dist tests nightly; then
    have dh || need debhelper 'makes the .deb'
    [ -d /usr/share/build-essential ] || need build-essential 'dpkg-buildpackage refuses to run without it'
    python3 -m pip --version >/dev/null 2>&1 || need python3-pip 'makes the wheel'
fi
if is_for dist tests nightly; then
    have mmdebstrap || need mmdebstrap 'makes an empty system, for an image and for the test of the packages'
    have javac || need default-jdk-headless 'compiles the Java client'
    have mvn || need maven 'builds and tests the Java client'
fi
if is_for dist nightly; then
    have umoci || need umoci 'builds the container images'
fi
if is_for tests nightly; then
    python3 -c 'import ensurepip' 2>/dev/null || need python3-venv 'the Python client is tested in an environment of its own'
    pkg-config --exists libmariadb 2>/dev/null || pkg-config --exists mysqlclient 2>/dev/null ||
        need libmariadb-dev 'the tests of the Python client compile mysqlclient'
    python3 -c 'import os, sysconfig; os.stat(sysconfig.get_path("include") + "/Python.h")' 2>/dev/null ||
        need python3-dev 'the tests of the Python client compile mysqlclient'
    have sqlite3 || need sqlite3 'a test runs the first program of the Python client'
    found /usr/lib/mono/4.5/Mono.Data.Sqlite.dll || need libmono-sqlite4.0-cil 'the tests of the .NET package open SQLite'
    have promtool || need prometheus "tests check the alert rules and the dashboard's queries"
    have shellcheck || need shellcheck 'lints the scripts'
    have chromium || need chromium 'tests open web pages'
fi
if [ "$purpose" = nightly ]; then
    have mcs || need mono-devel 'tests of the .NET package run under Mono, and read its System.Messaging.dll'
    have mkfs.btrfs || have /usr/sbin/mkfs.btrfs || need btrfs-progs 'a test makes a snapshot of a disk'
    have skopeo || need skopeo 'a test reads the container images'
fi
if [ "$purpose" = wine ]; then
    have jq || need jq 'changes the settings of a .NET program'
    have wine || need wine 'runs Windows programs'
    [ -x /usr/lib/wine/wine64 ] || have wine64 || need wine64 'runs Windows programs for x86-64'
    have x86_64-w64-mingw32-g++ || need g++-mingw-w64-x86-64-posix 'compiles and links for Windows'
fi

if [ -n "$packages" ]; then
    if ! have apt-get; then
        echo "This script installs from Debian's packages, and apt-get is not here." >&2
        echo "Install these, or what they are called on your system, and run again:$packages" >&2
        exit 1
    fi
    as_root=''
    if [ "$(id -u)" -ne 0 ]; then
        if ! have sudo; then
            echo "Installing needs root: as root, run: apt-get install --yes$packages" >&2
            exit 1
        fi
        as_root='sudo'
    fi
    # Debian would start a new Dovecot as a service, which listens on all addresses.
    if [ "${packages#*dovecot-imapd}" != "$packages" ] && [ ! -e /usr/sbin/dovecot ] && [ -d /run/systemd/system ]; then
        $as_root systemctl mask dovecot.service dovecot.socket </dev/null
    fi
    # Prometheus and PgBouncer would be started too.
    for service in prometheus pgbouncer; do
        if [ "${packages#*"$service"}" != "$packages" ] && [ -d /run/systemd/system ] &&
            ! systemctl cat "$service" >/dev/null 2>&1; then
            $as_root systemctl mask "$service.service" </dev/null
        fi
    done
    echo "installing:$packages"
    $as_root apt-get update --quiet </dev/null
    # The names are separate words.
    # shellcheck disable=SC2086
    $as_root env DEBIAN_FRONTEND=noninteractive apt-get install --yes --quiet --no-install-recommends $packages </dev/null
fi

# The installed Rust must be at least the workspace's rust-version.
needed=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' "$checkout/Cargo.toml")
get_rust="Install Rust $needed or newer with rustup: the Rust project's page 'Install Rust' has the command, and Debian from 13 on
has it as a package (apt-get install rustup; rustup toolchain install stable). Then run again."
if ! have cargo; then
    echo "Rust's cargo is not in PATH. $get_rust" >&2
    exit 1
fi
there=$(cargo --version | cut -d ' ' -f 2)
oldest=$(printf '%s\n%s\n' "$needed" "$there" | sort --version-sort | head -n 1)
if [ "$oldest" != "$needed" ]; then
    echo "Rust's cargo is version $there. $get_rust" >&2
    exit 1
fi
if [ "$purpose" != build ]; then
    for component in rustfmt clippy; do
        have "cargo-${component#rust}" || {
            echo "Rust's component $component is missing: rustup component add $component" >&2
            exit 1
        }
    done
fi
echo "all prerequisites are installed ($purpose)"
