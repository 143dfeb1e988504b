#!/bin/sh
# A rustc wrapper (RUSTC_WORKSPACE_WRAPPER) that adds libFuzzer's coverage instrumentation to the workspace's crates. It skips
# build scripts and macros, and also the simulation and the checker, so that coverage of the state machines guides the fuzzer.
case " $* " in
    *" --crate-name build_script_build "* | *" --crate-type proc-macro "*) exec "$@" ;;
    *" --crate-name handfast_simulation "* | *" --crate-name handfast_checker "*) exec "$@" ;;
esac
exec "$@" -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 -Cllvm-args=-sanitizer-coverage-inline-8bit-counters \
    -Cllvm-args=-sanitizer-coverage-pc-table -Cllvm-args=-sanitizer-coverage-trace-compares
