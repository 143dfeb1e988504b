#!/usr/bin/env bash
# A rustc wrapper (RUSTC_WRAPPER) that compiles tests without optimisation, which a Cargo profile cannot do apart from their
# libraries. Most tests take far longer to optimise than to run. The libraries that they call keep their settings.
# It needs bash, because dash drops variables such as CARGO_BIN_EXE_hot-paths from the environment.

# Huge pages save rustc about a tenth of its time on hosts that give them only on request.
export MALLOC_CONF=thp:always,metadata_thp:always

# Incremental state costs time that a single build never gets back. Optimised libraries keep it, because it affects
# their code, whose instructions the tests count.
if [[ -n ${HANDFAST_TEST_BUILD_ONCE:-} && (" $* " == *" --test "* || " $* " != *" opt-level="*) ]]; then
    arguments=()
    for argument; do
        if [[ $argument == incremental=* ]]; then unset 'arguments[-1]'; else arguments+=("$argument"); fi
    done
    set -- "${arguments[@]}"
fi

case " $* " in
    # These spend their time in their own code.
    *" --crate-name handfast_replica "*) ;;
    *" --crate-name coordinator "* | *" --crate-name model "* | *" --crate-name queue "*) ;;
    *" --crate-name log "* | *" --crate-name replay "* | *" --crate-name rocksdb "* | *" --crate-name simulation "*) ;;
    *" --test "*" debug-assertions=on "* | *" debug-assertions=on "*" --test "*) exec "$@" -Copt-level=0 ;;
    # Without optimisation, rustc would turn debug assertions on.
    *" --test "*) exec "$@" -Copt-level=0 -Cdebug-assertions=off ;;
    # The tests start these programs thousands of times, and relocating them would take most of each start.
    *" --crate-name handfast "*" --crate-type bin "* | *" --crate-name handfast_coordinator "*" --crate-type bin "*)
        exec "$@" -Crelocation-model=static
        ;;
esac
exec "$@"
