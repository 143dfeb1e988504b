#!/bin/sh
# Checks that /v1/openapi.json is valid OpenAPI and that the server conforms to it. schemathesis generates valid and invalid
# requests from it. No response may have a status of 500 or above, or differ from the description.
# Before that, it runs an earlier release's script for the command line, trigger files and HTTP, and .ci/go.sh.
#
#     .ci/http.sh [REQUESTS]
#
# REQUESTS is the limit per path and method (default 5). HANDFAST_PROGRAM names the server binary, as for .ci/python.sh.
set -eu

requests=${1:-5}
cache=${HANDFAST_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/handfast}
program=${HANDFAST_PROGRAM:-${CARGO_TARGET_DIR:-$cache/target}/ci/handfast}
if ! [ -x "$program" ]; then
    echo "$program is missing: run .ci/run, or name a binary in HANDFAST_PROGRAM" >&2
    exit 1
fi

frozen=$(realpath "$(dirname -- "$0")/../tests/compatibility/e60f778f")
shellcheck "$frozen/check" "$frozen/application.sh"
HANDFAST_PROGRAM=$program "$frozen/check" shell "$frozen/application.sh"

HANDFAST_PROGRAM=$program "$(dirname -- "$0")/go.sh"

mkdir -p "$cache"
scratch=$(mktemp -d "$cache/http.XXXXXX")
server=
stop() {
    if [ -n "$server" ]; then
        kill "$server" 2>/dev/null || true
        wait "$server" 2>/dev/null || true
    fi
    rm -rf "$scratch"
}
trap stop EXIT
trap 'exit 1' INT TERM

export PIP_ROOT_USER_ACTION=ignore PIP_DISABLE_PIP_VERSION_CHECK=1
python3 -m venv --without-pip "$scratch/venv"
python3 -m pip --python "$scratch/venv/bin/python" install --quiet --no-compile schemathesis==4.32.5 openapi-spec-validator==0.9.0

"$program" serve --data "$scratch/data" --listen 127.0.0.1:0 >"$scratch/ready" 2>"$scratch/log" &
server=$!
until url=$(grep -o 'http://[0-9.:]*' "$scratch/ready"); do
    if ! kill -0 "$server" 2>/dev/null; then
        cat "$scratch/log" >&2
        exit 1
    fi
    sleep 0.1
done

cd "$scratch"
curl --fail --silent --show-error --output openapi.json "$url/v1/openapi.json"
"$scratch/venv/bin/openapi-spec-validator" openapi.json
# The event stream never ends, and a request would wait for a reply that nobody sends. A first user would turn on
# authentication, and Schemathesis cannot write the TOML of definitions. A join would connect to a generated URL.
"$scratch/venv/bin/schemathesis" run "$url/v1/openapi.json" --exclude-path /events --exclude-operation-id request \
    --exclude-operation-id addUser --exclude-operation-id applyDefinitions --exclude-operation-id joinDirectory \
    --max-examples "$requests" --seed 1 --request-timeout 70 \
    --checks not_a_server_error,status_code_conformance,content_type_conformance,response_headers_conformance,response_schema_conformance
