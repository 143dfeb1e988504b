# What the checks of the clients share. They source this file from the same directory, and remove $scratch when they
# exit.
#
# HANDFAST_PROGRAM names the server binary (default: the one that ./check has built).

checkout=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
. "$checkout/.ci/sdks.sh"
cache=${HANDFAST_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/handfast}
export HANDFAST_PROGRAM="${HANDFAST_PROGRAM:-${CARGO_TARGET_DIR:-$cache/target}/debug/handfast}"
if ! [ -x "$HANDFAST_PROGRAM" ]; then
    echo "$HANDFAST_PROGRAM is missing: run .ci/run, or name a binary in HANDFAST_PROGRAM" >&2
    exit 1
fi
unset HANDFAST_SERVER HANDFAST_KEY HANDFAST_KEY_FILE
export PYTHONDONTWRITEBYTECODE=1 PIP_ROOT_USER_ACTION=ignore PIP_DISABLE_PIP_VERSION_CHECK=1

scratch=$(mktemp -d)
memory=
trap 'wait; rm -rf "$scratch" $memory' EXIT
trap 'exit 1' INT TERM

# use_memory: moves TMPDIR into memory, where a sync costs nothing, if that has 4 GiB free and can hold programs.
use_memory() {
    [ "$(df --output=avail /dev/shm | tail -n 1)" -ge 4194304 ] || return 0
    ! grep -q ' /dev/shm .*noexec' /proc/mounts || return 0
    memory=$(mktemp -d -p /dev/shm)
    chmod 755 "$memory"
    export TMPDIR="$memory"
}

# cached NAME MAKE: prints the path of a file or directory in the cache, which `MAKE PATH` makes if it is missing.
cached() (
    mkdir -p "$cache/clients"
    # Several steps may ask at the same time.
    exec 9>"$cache/clients/$1.lock"
    flock 9
    if ! [ -e "$cache/clients/$1" ]; then
        "$2" "$cache/clients/$1.$$" >&2 || exit 1
        mv "$cache/clients/$1.$$" "$cache/clients/$1"
    fi
    echo "$cache/clients/$1"
)

digest() {
    cat "$@" | sha256sum | cut -c 1-16
}

# use_go CHECKS: ends the script if this host cannot get Go, and these checks are left out.
use_go() {
    if ! command -v go >/dev/null; then
        go=$("$checkout/.ci/conda.sh" go "$1" 'go-nocgo>=1.27')
        [ -n "$go" ] || exit 0
        PATH=$go/bin:$PATH
    fi
    # Go compiles its standard library on first use, which is quicker without optimisation.
    export GOCACHE="$cache/go-build" CGO_ENABLED=0 GOFLAGS="-buildvcs=false '-gcflags=all=-N -l'"
}

# use_venv PIP-ARGUMENT...: installs packages into a new virtual environment, and puts it into PATH.
use_venv() {
    # The environment needs no pip of its own, which saves seconds.
    python3 -m venv --without-pip "$scratch/venv"
    python3 -m pip --python "$scratch/venv/bin/python" install --quiet --no-compile "$@"
    PATH=$scratch/venv/bin:$PATH
    # Each module is compiled on first use, and kept outside of the checkout.
    export PYTHONDONTWRITEBYTECODE='' PYTHONPYCACHEPREFIX="$scratch/compiled"
}

install_suite() {
    python3 -m pip install --quiet --target "$1" -r "$checkout/clients/conformance/requirements.txt"
}

# use_suite: sets $suite to the directory with the Python packages of the conformance suite.
use_suite() {
    suite=suite-$(python3 --version | digest - "$checkout/clients/conformance/requirements.txt")
    suite=$(cached "$suite" install_suite)
}

# conformance OPTION...: runs the conformance suite. After use_venv, its packages must be in that environment.
conformance() {
    [ -d "$scratch/venv" ] || use_suite
    PYTHONPATH=${suite:-} "$checkout/clients/conformance/run" --quiet "$@"
}

# start_conformance OPTION...: runs the suite in the background. finish_conformance waits for its result.
start_conformance() {
    conformance "$@" >"$scratch/conformance.log" 2>&1 &
    conformance_process=$!
}

finish_conformance() {
    status=0
    wait "$conformance_process" || status=$?
    cat "$scratch/conformance.log"
    return "$status"
}

# crash_test WORKER DIRECTORY: runs `handfast crash-test` with 3 kills, or at night with HANDFAST_KILLS (default 500).
crash_test() {
    kills=3
    [ -z "${HANDFAST_NIGHTLY:-}" ] || kills=${HANDFAST_KILLS:-500}
    rm -rf "$2"
    "$HANDFAST_PROGRAM" crash-test --program "$1" --workers 4 --kills "$kills" --dir "$2"
}

# odbc_crash_test ENGINE DIRECTORY [WORKER]: runs `handfast crash-test` with HANDFAST_KILLS (default 500) on an ODBC
# resource, and also kills handfast-odbc and the database. Without a worker, it tests the trigger.
odbc_crash_test() {
    rm -rf "$2"
    python3 "$checkout/clients/conformance/odbc_crash_test.py" "$1" --dir "$2" ${3:+--program "$3"} \
        --workers 2 --kills "${HANDFAST_KILLS:-500}"
}

# group_crash_test WORKER DIRECTORY: the same at PostgreSQL, with a backlog, for a worker whose calls share transactions.
group_crash_test() {
    rm -rf "$2"
    python3 "$checkout/clients/conformance/group_crash_test.py" --program "$1" --dir "$2" \
        --workers 2 --kills "${HANDFAST_KILLS:-500}"
}

# block GUIDE LANGUAGE N: prints a guide's Nth code block in this language.
block() {
    awk -v fence="\`\`\`$2" -v wanted="$3" \
        '/^```$/ { inside = 0 } inside { print } $0 == fence && ++seen == wanted { inside = 1 }' \
        "$checkout/docs/guides/$1.md"
}

# beside_server COMMANDS: runs a guide's commands in the current directory, beside a new server. Their output stays in
# the file `output`.
beside_server() (
    mkfifo ready
    "$HANDFAST_PROGRAM" serve --data data --listen 127.0.0.1:0 >ready 2>serve.log &
    server=$!
    trap 'kill "$server"; wait' EXIT
    exec 3<ready
    read -r _ _ HANDFAST_SERVER _ <&3
    export HANDFAST_SERVER
    PATH=$(dirname -- "$HANDFAST_PROGRAM"):$PATH sh -ec "$1" >output || { cat output; exit 1; }
)

# shop COMMANDS: as beside_server. The commands must book the guides' order in shop.db, and print it.
shop() {
    beside_server "$1"
    grep 'two lamps' output
    [ "$(sqlite3 shop.db 'select body from booking')" = 'two lamps' ]
}
