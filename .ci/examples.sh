#!/bin/sh
# Lints the scenarios in examples/ and runs them, three at a time. With HANDFAST_NIGHTLY, each also runs with
# --sabotage, which its audit must notice. .ci/python.sh lints their Python code.
#
#     .ci/examples.sh [NAME...]
set -eu
. "$(dirname -- "$0")/clients.sh"
use_memory
cd "$checkout/examples"
export HANDFAST="$HANDFAST_PROGRAM"

shellcheck lib.sh ./*/run ./*/*.sh
cc -std=c23 -O2 -Wall -Wextra -Wpedantic -Werror -I ../clients/c/include -c floor/controller.c -o /dev/null

# check WANTED_EXIT_CODE NAME [FLAG]
check() {
    wanted=$1 name=$2
    shift 2
    started=$(date +%s) status=0
    # A background job would ignore Ctrl-C.
    output=$(env --default-signal=INT "$name/run" "$@" 2>&1 </dev/null) || status=$?
    if [ "$status" = "$wanted" ]; then
        echo "$name${1:+ $1}: $(printf '%s\n' "$output" | tail -n 1) ($(($(date +%s) - started)) s)"
    elif [ "$status" = 77 ]; then
        ../.ci/left-out.sh "the example $name" "$(printf '%s\n' "$output" | tail -n 1)"
    else
        printf '%s\n' "$output" "$name${1:+ $1}: FAILED with exit code $status"
        return 1
    fi
}

# Each of three workers takes the examples that no other has taken.
work() {
    for name; do
        mkdir "$scratch/$name" 2>/dev/null || continue
        check 0 "$name"
        [ -z "${HANDFAST_NIGHTLY:-}" ] || check 1 "$name" --sabotage
    done
}

if [ $# = 0 ]; then
    # .ci/rust.sh runs the Rust example.
    for script in */run; do [ "$script" = rust/run ] || set -- "$@" "${script%/run}"; done
fi
case $* in *tickets*) use_node ;; esac
case $* in *brokerage*) use_dotnet ;; esac

workers=''
for _ in 1 2 3; do
    work "$@" &
    workers="$workers $!"
done
failed=0
for worker in $workers; do wait "$worker" || failed=1; done
exit "$failed"
