#!/bin/sh
# Checks libhandfast: compiles the headers as C and C++, runs the C test programs against real servers, one of them in
# valgrind, and runs the library's part of the conformance suite. .ci/python.sh lints the Python code here.
#
# HANDFAST_LIBRARY names the library (default: the one from the same build as HANDFAST_PROGRAM).
set -eu
. "$(dirname -- "$0")/clients.sh"

export HANDFAST_LIBRARY="${HANDFAST_LIBRARY:-$(dirname -- "$HANDFAST_PROGRAM")/examples/libhandfast.so}"
[ -e "$HANDFAST_LIBRARY" ] || { echo "$HANDFAST_LIBRARY is missing: run .ci/run c" >&2 && exit 1; }
cd "$checkout"

use_suite
use_memory
start_conformance --driver "python3 clients/c/conformance/c_driver.py '$HANDFAST_LIBRARY'"
PYTHONPATH=clients/conformance:$suite \
    python3 -m pytest -q -p no:cacheprovider --basetemp "${memory:-$scratch}/programs" clients/c/tests
finish_conformance
