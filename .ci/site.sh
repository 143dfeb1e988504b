#!/bin/sh
# Checks the manual: its examples are those of the tests, the site builds without a broken link, and its search and tabs
# work in Chromium. Also lints the site's scripts. Arguments go to scripts/site.sh.
set -eu
cd "$(dirname -- "$0")/.."
cache=${HANDFAST_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/handfast}
HANDFAST_SITE=$(mktemp -d)
export HANDFAST_SITE RUFF_NO_CACHE=true
trap 'rm -rf "$HANDFAST_SITE"' EXIT
trap 'exit 1' INT TERM

shellcheck --external-sources .ci/site.sh scripts/site.sh docs/site/*.sh
docs/site/snippets.py
scripts/site.sh "$@"

. docs/site/venv.sh
use_cached_venv "$cache/site-tests" docs/site/test-requirements.txt
ruff check --config clients/python/pyproject.toml docs/site
ruff format --check --config clients/python/pyproject.toml docs/site
mypy --strict --cache-dir "$cache/site-tests/mypy" docs/site
pytest --quiet -p no:cacheprovider docs/site
