#!/bin/sh
# Checks that /v1/openapi.json is valid OpenAPI and that the server conforms to it. schemathesis generates valid and
# invalid requests from it. No response may have a status of 500 or above, or differ from the description.
# It also runs .ci/go.sh, and the commands of docs/guides/http.md.
# With HANDFAST_NIGHTLY, it also kills a worker that commits with its database over HTTP.
#
#     .ci/http.sh [REQUESTS]
#
# REQUESTS is the limit per path and method (default 5).
set -eu
. "$(dirname -- "$0")/clients.sh"

# Go's tests mostly wait.
"$checkout/.ci/go.sh" >"$scratch/go.log" 2>&1 &
go=$!

mkdir "$scratch/guide"
(
    cd "$scratch/guide"
    echo '[queues.orders]' >handfast.toml
    export HANDFAST_FOR_TESTS=true
    commands=$(awk '/^```/ { inside = $0 == "```sh"; next } inside && !/^URL=/' "$checkout/docs/guides/http.md")
    beside_server "URL=\$HANDFAST_SERVER/v1
        curl() { command curl --fail-with-body --silent --show-error \"\$@\"; }
        $commands"
    grep -q '"retried":1.*"messages":0' output || { cat output; exit 1; }
)

if [ -n "${HANDFAST_NIGHTLY:-}" ]; then
    use_suite
    modules=$checkout/clients/python/src:$checkout/clients/python/tests:$suite
    crash_test "env 'PYTHONPATH=$modules' python3 '$checkout/clients/conformance/http_crash_worker.py'" "$scratch/kills"
fi

use_venv schemathesis==4.32.5 openapi-spec-validator==0.9.0
checks=not_a_server_error,status_code_conformance,content_type_conformance
checks=$checks,response_headers_conformance,response_schema_conformance
cd "$scratch"
# The event stream never ends, a request would wait for a reply that nobody sends, and a recovery for transactions that
# nobody ends. A first user would turn on authentication, and Schemathesis cannot write the TOML of definitions. A join
# or a new issuer would connect to a generated URL.
beside_server "
    curl --fail --silent --show-error --output openapi.json \$HANDFAST_SERVER/v1/openapi.json
    openapi-spec-validator openapi.json
    schemathesis run \$HANDFAST_SERVER/v1/openapi.json --exclude-path /events --exclude-operation-id request \
        --exclude-operation-id addUser --exclude-operation-id applyDefinitions --exclude-operation-id joinDirectory \
        --exclude-operation-id addIssuer --exclude-operation-id recover \
        --max-examples ${1:-5} --seed 1 --request-timeout 70 --checks $checks"
cat output

status=0
wait "$go" || status=$?
cat "$scratch/go.log"
exit "$status"
