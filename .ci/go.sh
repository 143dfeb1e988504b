#!/bin/sh
# Lints the Go example, and tests it against a private server and PostgreSQL. With HANDFAST_NIGHTLY, it also runs the
# plan of its crash test. .ci/http.sh calls this script.
set -eu
. "$(dirname -- "$0")/clients.sh"

use_go 'the Go example'
cd "$checkout/examples/go"

if gofmt -d . | grep .; then exit 1; fi
go vet .
PYTHONPATH=$checkout/clients/conformance python3 -c 'import os, pathlib, subprocess, sys, private_servers
with private_servers.postgres() as url, private_servers.Handfast(pathlib.Path(sys.argv[1])).running() as server:
    server.add("shop", "--database", url)
    os.environ.update(HANDFAST_SERVER=server.url, DATABASE_URL=f"{url}?sslmode=disable")
    sys.exit(subprocess.call(sys.argv[2:]))' "$scratch" go test -count=1 -vet=off .
[ -z "${HANDFAST_NIGHTLY:-}" ] || "$HANDFAST_PROGRAM" crash-test --plan crash-test.toml --dir "$scratch/report"
