#!/bin/sh
# Checks libhandfast: compiles the headers as C and C++, runs the C test programs against real servers, one of them in
# valgrind, and runs the library's part of the conformance suite. .ci/python.sh lints the Python code here.
#
# HANDFAST_PROGRAM and HANDFAST_LIBRARY name the server and the library (default: those that ./check has built).
set -eu
cd "$(dirname -- "$0")/.."

cache=${HANDFAST_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/handfast}
export HANDFAST_PROGRAM="${HANDFAST_PROGRAM:-${CARGO_TARGET_DIR:-$cache/target}/ci/handfast}"
export HANDFAST_LIBRARY="${HANDFAST_LIBRARY:-$(dirname -- "$HANDFAST_PROGRAM")/examples/libhandfast.so}"
for file in "$HANDFAST_PROGRAM" "$HANDFAST_LIBRARY"; do
    [ -e "$file" ] || { echo "$file is missing: run .ci/run c" >&2 && exit 1; }
done

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
trap 'exit 1' INT TERM
export PYTHONPYCACHEPREFIX="$scratch/compiled" PIP_ROOT_USER_ACTION=ignore PIP_DISABLE_PIP_VERSION_CHECK=1
python3 -m venv --without-pip "$scratch/venv"
python3 -m pip --python "$scratch/venv/bin/python" install --quiet --no-compile -r clients/conformance/requirements.txt
PATH=$scratch/venv/bin:$PATH

PYTHONPATH=clients/conformance python -m pytest -q -p no:cacheprovider --basetemp "$scratch/programs" clients/c/tests
clients/conformance/run --driver "python clients/c/conformance/c_driver.py '$HANDFAST_LIBRARY'" --basetemp "$scratch/suite"
