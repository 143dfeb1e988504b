#!/bin/sh
# Lints the Go module and its example, and tests them against private servers and PostgreSQL, also with the workers'
# table. With HANDFAST_NIGHTLY, it also fuzzes the parser of URLs, and runs the table with pgx's own pool, the plan of
# the crash test, and the recipes for Ent and Atlas. .ci/http.sh calls this script.
#
#     .ci/go.sh [FLAG...]
#
# The flags are for the example's `go test`.
set -eu
. "$(dirname -- "$0")/clients.sh"

# test_with_servers FLAG...: tests the package in the current directory.
test_with_servers() {
    PYTHONPATH=$checkout/clients/conformance python3 -c 'import os, pathlib, subprocess, sys
from private_servers import Handfast, SecureHandfast, postgres
scratch = pathlib.Path(sys.argv[1])
(scratch / "secure").mkdir()
with postgres() as url, Handfast(scratch, "--for-tests").running() as server, \
        SecureHandfast(scratch / "secure").running() as secure:
    os.environ.update(HANDFAST_TEST_SERVER=server.url, TEST_DATABASE_URL=f"{url}?sslmode=disable")
    os.environ.update(SECURE_SERVER=secure.pinned_url(), SECURE_KEY=secure.add_user("go", "--administrator"))
    sys.exit(subprocess.call(sys.argv[2:]))' "$(mktemp -d -p "${memory:-$scratch}")" go test -count=1 -vet=off "$@" .
}

recipes() (
    atlas=$("$checkout/.ci/conda.sh" atlas 'the recipes for Ent and Atlas' atlasgo=1.1)
    [ -n "$atlas" ] || exit 0
    export PATH="$atlas/bin:$PATH" ATLAS_NO_UPDATE_NOTIFIER=true
    cd "$checkout/examples/go/withent"
    go tool ent generate --feature sql/execquery ./ent/schema
    go vet . ./ent/schema
    test_with_servers
)

use_go 'the Go module'
use_memory
if gofmt -d "$checkout/clients/go" "$checkout/examples/go" | grep .; then exit 1; fi

cd "$checkout/clients/go"
# The module uses only the standard library.
if grep require go.mod; then exit 1; fi
go vet ./...
go test -count=1 -vet=off ./...
[ -z "${HANDFAST_NIGHTLY:-}" ] || go test -vet=off -fuzz . -fuzztime 30s ./internal/api

cd "$checkout/examples/go"
go vet ./...
(cd conformance && go vet . && go build -o "$scratch/worker" .)
start_conformance --worker "go=$scratch/worker"
test_with_servers "$@"
finish_conformance
[ -z "${HANDFAST_NIGHTLY:-}" ] || conformance --worker "go=$scratch/worker -pgx" -k postgres
[ -z "${HANDFAST_NIGHTLY:-}" ] || "$HANDFAST_PROGRAM" crash-test --plan crash-test.toml --dir "$scratch/report"
[ -z "${HANDFAST_NIGHTLY:-}" ] || recipes
