#!/bin/sh
# Builds the manual as a static site, and checks its links. It needs Python 3.15 with pip.
#
#     scripts/site.sh              # the pages, with the API references of earlier runs
#     scripts/site.sh python node  # also these API references, each of which needs its language's tools
#     scripts/site.sh all          # with all API references
#
# The site is the directory html in HANDFAST_SITE (default: site in the cache).
set -eu
checkout=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
cache=${HANDFAST_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/handfast}
site=$(realpath --canonicalize-missing "${HANDFAST_SITE:-$cache/site}")

[ "$*" != all ] || set -- python java node dotnet rust go
for language; do
    case $language in python | java | node | dotnet | rust | go) continue ;; esac
    echo "usage: $0 [all | LANGUAGE...], with these languages: python java node dotnet rust go" >&2
    exit 2
done
if [ -n "$(ls -A "$site" 2>/dev/null)" ] && ! [ -e "$site/.handfast-site" ]; then
    echo "$site has other files, which the build could replace: name an empty directory in HANDFAST_SITE" >&2
    exit 2
fi
mkdir -p "$site/api"
touch "$site/.handfast-site"

. "$checkout/docs/site/venv.sh"
use_cached_venv "$cache/site-generator" "$checkout/docs/site/requirements.txt"
for language; do
    rm -rf "$site/api/$language"
    "$checkout/docs/site/api.sh" "$language" "$site/api/$language"
done
python3 "$checkout/docs/site/build.py" "$site"
echo "To read the site, run: python3 -m http.server --bind 127.0.0.1 --directory '$site/html'"
