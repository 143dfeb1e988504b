#!/bin/sh
# Checks the Python client: builds its wheel, installs it into a new virtual environment, and runs ruff, mypy and the
# tests. Then runs the conformance suite for both Python clients, for Rust and for HTTP. Also lints the repository's
# other Python code. With arguments, which go to pytest, it skips the conformance suite.
# With the argument `groups`, it only runs the crash tests of `commit_every`. With `mysql`, it only runs the tests and
# cases that HANDFAST_MYSQL adds or changes.
#
# The Rust client's driver comes from the same build as HANDFAST_PROGRAM.
set -eu
. "$(dirname -- "$0")/clients.sh"

export RUFF_NO_CACHE=true MYPY_CACHE_DIR="$cache/mypy"
cd "$checkout/clients/python"
use_venv . -r tests/requirements.txt

if [ "${1:-}" = groups ]; then
    for mode in join within; do
        group_crash_test "python '$PWD/tests/group_crash_worker.py' $mode" "$cache/python-groups-$mode"
    done
    exit
fi

# start_suite CASES
start_suite() {
    start_conformance --driver 'python conformance' --driver 'python conformance --asyncio' \
        --sabotaged 'python conformance/sabotaged.py' --driver 'python ../conformance/http_driver.py' \
        --worker 'python=python conformance/worker.py' \
        --worker "rust='$(dirname -- "$HANDFAST_PROGRAM")/examples/rust-worker'" \
        --worker "rust-coordinator=env WORKER_AT=north '$(dirname -- "$HANDFAST_PROGRAM")/examples/rust-worker'" \
        --driver "'$(dirname -- "$HANDFAST_PROGRAM")/examples/rust-driver'" -k "$1"
}

run_tests() {
    python -m pytest -p no:cacheprovider --basetemp "$scratch/tests" "$@"
}

if [ "${1:-}" = mysql ]; then
    start_suite mysql
    run_tests tests/test_mysql_two_phase.py tests/test_crash_plan.py -k "mysql or standalone_coordinator"
    finish_conformance
    exit
fi

lint() {
    ruff "$@" --config pyproject.toml . ../c ../conformance ../java/client/src/test/python ../../examples \
        ../../packaging ../../scripts ../../tests/e2e ../../tests/traces
}

lint check
lint format --check
mypy
# One run of mypy cannot take two modules of the same name. With the same options, this one reuses the first's cache.
MYPYPATH=src:../conformance mypy ../../packaging/*.py ../../packaging/wheel/*.py ../../examples/*/*.py
# The tests often wait, so the suite runs beside them. Its drivers share the servers and databases.
if [ $# = 0 ]; then
    # Both Python clients share their core, so asyncio repeats the cases with MariaDB or other servers only at night.
    cases='mariadb or virtuoso or failover.py or servers.py or settings.py or registered_keys.py or new_authority'
    # The end-to-end tests use the Rust client with those too.
    cases="test_worker or not ((python-asyncio or rust) and ($cases))"
    [ -z "${HANDFAST_NIGHTLY:-}" ] || cases=
    start_suite "$cases"
fi
run_tests "$@"
[ $# != 0 ] || finish_conformance
