#!/bin/sh
# Builds the clients, and runs the tests that need no server. It is written for Linux, macOS and the shell of Git for
# Windows, so it installs no system package, and takes each language's tools from PATH.
#
#     .ci/portable.sh          # all clients
#     .ci/portable.sh PART...  # these clients
set -eu
cd "$(dirname -- "$0")/.."

parts='python node dotnet go java rust'

part_python() {
    python3 -m venv "$scratch/venv"
    python=$scratch/venv/bin/python
    [ -e "$python" ] || python=$scratch/venv/Scripts/python
    cd clients/python
    "$python" -m pip install --quiet --no-compile . "$(grep '^pytest==' ../conformance/requirements.txt)"
    # The usual configuration loads the fixtures for servers, which need Linux.
    "$python" -B -m pytest --quiet --noconftest --override-ini addopts= -p no:cacheprovider \
        tests/test_names.py tests/test_wire.py
}

part_node() {
    cd clients/node
    npm ci --prefer-offline --no-audit --no-fund
    npm run build
    npm run build:tests
    cd build/test
    node --test formats.test.js loading.test.js postgres-text.test.js secrets.test.js
}

part_dotnet() {
    cd clients/dotnet
    dotnet build src --configuration Release --verbosity quiet --disable-build-servers
    dotnet build tests --configuration Release --verbosity quiet --disable-build-servers
    dotnet artifacts/bin/Handfast.Tests/release/Handfast.Tests.dll test VectorTests BothNamesOfAHost
}

part_go() {
    cd clients/go
    go test ./...
}

part_java() {
    cd clients/java
    mvn --batch-mode --quiet --projects client test -Dtest=CryptoTest,QueueNamesTest,VerdictTest,WireTest
}

# The Rust client's own tests depend on a crate that needs Linux.
part_rust() {
    cargo build --locked --package handfast-client --package handfast-c
    [ "${OS:-}" != Windows_NT ] || cargo build --locked --package handfast --bin handfast
    cargo test --locked --package handfast-protocol
}

# The list is separate words.
# shellcheck disable=SC2086
[ $# != 0 ] || set -- $parts
for part; do
    command -v "part_$part" >/dev/null && continue
    echo "usage: $0 [PART...], with these parts: $parts" >&2
    exit 2
done

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
for part; do
    echo "== $part"
    ("part_$part")
done
