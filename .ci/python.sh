#!/bin/sh
# Checks the Python client: builds its wheel, installs it into a fresh virtual environment, and runs ruff, mypy and the tests
# against a real server and temporary databases. Also lints the Python scripts in packaging/.
#
# HANDFAST_PROGRAM names the server binary (default: the one that `cargo test --profile ci` has built).
set -eu

checkout=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
cache=${HANDFAST_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/handfast}
HANDFAST_PROGRAM=${HANDFAST_PROGRAM:-${CARGO_TARGET_DIR:-$cache/target}/ci/handfast}
export HANDFAST_PROGRAM
if ! [ -x "$HANDFAST_PROGRAM" ]; then
    echo "$HANDFAST_PROGRAM is missing: run .ci/run, or name a binary in HANDFAST_PROGRAM" >&2
    exit 1
fi

mkdir -p "$cache"
scratch=$(mktemp -d "$cache/python.XXXXXX")
trap 'rm -rf "$scratch"' EXIT
trap 'exit 1' INT TERM
# Nothing is written into the checkout.
export PYTHONDONTWRITEBYTECODE=1 PIP_ROOT_USER_ACTION=ignore RUFF_NO_CACHE=true MYPY_CACHE_DIR="$cache/mypy" PIP_DISABLE_PIP_VERSION_CHECK=1

# The environment needs no pip of its own, which saves seconds.
python3 -m venv --without-pip "$scratch/venv"
python3 -m pip wheel --quiet --no-deps --wheel-dir "$scratch" "$checkout/clients/python"
python3 -m pip --python "$scratch/venv/bin/python" install --quiet --no-compile \
    "$scratch"/handfast-*.whl -r "$checkout/clients/python/tests/requirements.txt"
PATH=$scratch/venv/bin:$PATH

cd "$checkout/clients/python"
ruff check .
ruff format --check .
mypy --strict
ruff check "$checkout/packaging" --config pyproject.toml
ruff format --check "$checkout/packaging" --config pyproject.toml
mypy --strict "$checkout"/packaging/licences.py "$checkout"/packaging/wheel/*.py
python -m pytest -p no:cacheprovider "$@"
