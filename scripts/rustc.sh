#!/usr/bin/env bash
# A rustc wrapper (RUSTC_WRAPPER) that compiles tests without optimisation, which a Cargo profile cannot do apart from their
# libraries. Most tests take far longer to optimise than to run. The libraries that they call keep their settings.
# It needs bash, because dash drops variables such as CARGO_BIN_EXE_hot-paths from the environment.

# Huge pages save rustc about a tenth of its time on hosts that give them only on request.
export MALLOC_CONF=thp:always,metadata_thp:always

# Incremental state makes a first build about a tenth slower. Optimised libraries keep it, because it changes their
# code, whose instructions the tests count.
if [[ ${HANDFAST_TEST_BUILD_ONCE:-} && (" $* " != *" opt-level=3 "* || " $* " == *" --test "*) ]]; then
    arguments=()
    for argument; do
        if [[ $argument == incremental=* && ${arguments[-1]} == -C ]]; then
            unset 'arguments[-1]'
        else
            arguments+=("$argument")
        fi
    done
    set -- "${arguments[@]}"
fi

# With HANDFAST_TEST_LINT, the build also runs clippy, which then need not check all dependencies again. Clippy compiles
# the tests itself. It would change the code of libraries and programs, so those get a pass of their own.
if [[ ${HANDFAST_TEST_LINT:-} && ${CARGO_PRIMARY_PACKAGE:-} && " $* " == *" --out-dir "* ]]; then
    if [[ " $* " == *" --test "* ]]; then
        set -- clippy-driver "$@" -Dwarnings
    else
        scratch=$(mktemp -d) arguments=(clippy-driver) status=0
        for argument; do
            case ${arguments[-1]}:$argument in
                -C:incremental=*) unset 'arguments[-1]' ;;
                --out-dir:*) arguments+=("$scratch") ;;
                *:--emit=*) arguments+=(--emit=metadata) ;;
                # Cargo would take the notice for that of the real metadata.
                *:--json=*) arguments+=("${argument/,artifacts/}") ;;
                *) arguments+=("$argument") ;;
            esac
        done
        "${arguments[@]}" -Dwarnings || status=$?
        rm -rf "$scratch"
        [[ $status == 0 ]] || exit "$status"
    fi
fi

case " $* " in
    # These spend their time in their own code.
    *" --crate-name handfast_replica "*) ;;
    *" --crate-name coordinator "* | *" --crate-name model "* | *" --crate-name queue "*) ;;
    *" --crate-name log "* | *" --crate-name replay "* | *" --crate-name rocksdb "* | *" --crate-name simulation "*) ;;
    # Without optimisation, rustc would turn debug assertions on.
    *" --test "*) exec "$@" -Copt-level=0 -Cdebug-assertions=off ;;
    # The tests start these programs thousands of times, and relocating them would take most of each start.
    *" --crate-name handfast "*" --crate-type bin "* | *" --crate-name handfast_coordinator "*" --crate-type bin "*)
        exec "$@" -Crelocation-model=static
        ;;
esac
exec "$@"
