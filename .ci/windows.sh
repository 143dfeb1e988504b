#!/bin/sh
# Cross-compiles and lints the Rust client, the C client and `handfast` for Windows, and runs them under Wine against a
# server on Linux. For macOS, it only checks that the Rust client compiles.
#
#     .ci/windows.sh [CASES]
#
# CASES selects cases of the conformance suite, as pytest's -k does. The default is a small selection.
set -eu
. "$(dirname -- "$0")/clients.sh"
cd "$checkout"

windows=x86_64-pc-windows-gnu
sysroot=$(.ci/conda.sh rust-src 'the builds for Windows and macOS' "rust-src=$(rustc --version | cut -d ' ' -f 2)")
[ -n "$sysroot" ] || exit 0
. "$checkout/.ci/wine-env.sh"
server=
trap '[ -z "$server" ] || kill "$server"; stop_wine; wait; rm -rf "$scratch"' EXIT
# The nightly cases add databases and seeds, which do not depend on the platform.
unset HANDFAST_NIGHTLY

# Not every Rust comes from rustup, so the standard library is built from its sources. Cargo looks for them in the
# compiler's sysroot, and does not build MinGW's two startup objects.
make_sysroot() {
    host=$(rustc --print host-tuple) libraries=$sysroot/lib/rustlib
    ln -sfn "$(rustc --print sysroot)/lib/rustlib/$host" "$libraries/$host"
    mkdir -p "$libraries/$windows/lib"
    for object in rsbegin rsend; do
        RUSTC_BOOTSTRAP=1 rustc --target $windows --emit obj -o "$libraries/$windows/lib/$object.o" \
            "$libraries/src/rust/library/rtstartup/$object.rs"
    done
    printf '#!/bin/sh\nexec rustc --sysroot "%s" "$@"\n' "$sysroot" >"$sysroot/rustc"
    chmod +x "$sysroot/rustc"
}

# cross COMMAND OPTION...: runs cargo with that sysroot. Clippy compiles our crates, so that nothing is compiled twice.
cross() {
    RUSTC=$sysroot/rustc SYSROOT=$sysroot RUSTC_BOOTSTRAP=1 CARGO_INCREMENTAL=0 \
        RUSTC_WORKSPACE_WRAPPER=clippy-driver \
        CARGO_TARGET_X86_64_PC_WINDOWS_GNU_RUSTFLAGS=-Copt-level=0 \
        CARGO_BUILD_WARNINGS=deny cargo "$@" -Zbuild-std -Zwarnings --locked --target-dir "$cache/windows" \
        --package handfast --package handfast-c --package handfast-conformance
}

[ -e "$sysroot/rustc" ] || make_sysroot
cross build --target $windows --lib --bins --example rust-driver --example rust-worker
built=$cache/windows/$windows/debug
# A check links nothing, so the C sources of ring and SQLite need no compiler for macOS.
CC_aarch64_apple_darwin=true AR_aarch64_apple_darwin=true \
    cross check --target aarch64-apple-darwin --example rust-driver

launch=$checkout/clients/conformance/wine/launch.py
cases='security.py or names.py or transactions.py or xa.py or connections.py or crypto.py or databases.py and postgres'
conformance --driver "python3 '$launch' '$built/examples/rust-driver.exe'" -k "${1:-$cases}"
# Wine 8's wineserver sometimes keeps the sockets of a killed Rust program open, so the server sees no disconnect.
cases='not (sqlite or killed_worker or group_crash)'
conformance --worker "rust=python3 '$launch' '$built/examples/rust-worker.exe'" -k "${1:-$cases}"

# The C application also calls the XA switch, where a long has 32 bits on Windows.
cp "$built/handfast.dll" "$scratch"
x86_64-w64-mingw32-gcc -std=c99 -Wall -Wextra -Werror -I clients/c/include -o "$scratch/application.exe" \
    clients/c/tests/windows.c "$scratch/handfast.dll"
mkdir "$scratch/c"
(
    cd "$scratch/c"
    beside_server "{
            handfast keypair create shop
            handfast keypair create payroll
            handfast queue create orders --retry 1ms
            handfast queue create shipments
            handfast queue create salaries --recipient payroll.pub
            handfast queue create prices --topic
            handfast subscribe prices shipments --where shop=north
        } >/dev/null
        wine '$scratch/application.exe'"
    tr -d '\r' <output | diff -u "$checkout/clients/c/tests/windows.out" -
)
echo 'the C application has run under Wine'

exe() {
    HANDFAST_KEY=$key wine "$built/handfast.exe" --server "https://${url#http://}#sha256:$fingerprint" "$@"
}

# fails TEXT ARGUMENT...: the command must exit with 1, and its error must contain the text.
fails() {
    text=$1 status=0
    shift
    exe "$@" 2>error || status=$?
    if [ $status != 1 ] || ! grep -F "$text" error; then cat error && exit 1; fi
}

cd "$scratch"
# On loopback, --client-ca turns TLS on.
openssl req -x509 -subj /CN=clients -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ca.key -out ca.pem
mkfifo ready
"$HANDFAST_PROGRAM" serve --data data --listen 127.0.0.1:0 --client-ca ca.pem >ready 2>serve.log &
server=$!
exec 3<ready
read -r _ _ url _ <&3 || { cat serve.log && exit 1; }
fingerprint=$(curl --silent --fail "$url/ca.pem" | openssl x509 -pubkey -noout | openssl pkey -pubin -outform der |
    sha256sum | cut -d ' ' -f 1)
key=$("$HANDFAST_PROGRAM" --server "$url" user add admin --administrator --output json | jq --raw-output .key)

exe queue create orders
exe send orders Größe
seq 50 | exe send orders --lines
seq 51 100 >lines
exe send orders --lines --file lines
{ echo Größe && seq 100; } >expected
exe receive orders --count 101 >received
diff expected received
{ echo first && exe receive orders --wait 1m >followed && echo second; } | exe send orders --lines
grep -x first followed
exe receive orders | grep -x second
exe status | grep 'all is well'
fails 'has collected no summaries' machine reports
(key='' && fails HANDFAST_KEY queue list)

exe keypair create shop
exe send orders signed --sign shop.key
exe receive orders --trust shop.pub | grep -x signed

exe resource add ledger --sqlite "$scratch/ledger.db"
fails 'must begin with /' resource add other --sqlite other.db
exe backup "$scratch/backup"
mkdir archives
exe backup --archive archives --keep 1
"$HANDFAST_PROGRAM" restore --archive archives/*.tar --data restored

exe --help | grep '^  serve '
for command in bench crash-test demo man-pages 'member recover' restore serve trigger; do
    # A command may have two words.
    # shellcheck disable=SC2086
    fails "\`handfast $command\` needs Linux" $command
done
fails 'needs Linux' serve --data data --listen 127.0.0.1:0
echo 'handfast.exe has run under Wine'
