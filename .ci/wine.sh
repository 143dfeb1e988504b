#!/bin/sh
# Runs the Python, Node and .NET clients on their Windows runtimes under Wine, against a server on Linux: their fixtures
# for tests, the conformance suite and the table of workers. A stop is Ctrl-C there. The clients are built on Linux, in
# a clone of the last commit that has the settings of Git for Windows.
#
#     .ci/wine.sh [CASES]
#
# CASES narrows the conformance suite and the table, as pytest's -k does.
set -eu
. "$(dirname -- "$0")/clients.sh"

use_node
use_dotnet
runtimes=$("$checkout/.ci/conda.sh" win-64 'the clients under Wine' \
    --platform win-64 python=3.13 nodejs=22 dotnet-runtime=10 powershell=7.5)
[ -n "$runtimes" ] && [ -n "$tools" ] && has_node || exit 0
. "$checkout/.ci/wine-env.sh"
# The nightly cases add databases and seeds, which do not depend on the platform.
unset HANDFAST_NIGHTLY

cases=${1:-test}
exclude() {
    cases="($cases) and not ($1)"
}
# A SQLite file is shared with the server, so its clients are on Linux too.
exclude 'sqlite or two_servers_and_a_database or follow_the_framework or dead_letters_at_another or only_the_owner_uses'
# The suite's Virtuoso has only a Unix socket.
exclude virtuoso
# Windows has no fork.
exclude forked
# Files have no modes on Windows.
exclude others_cannot_write

clone=$scratch/clone
git clone --quiet --config core.autocrlf=true --config core.symlinks=false "$checkout" "$clone"
export DOTNET_CLI_HOME="$cache/dotnet-home" DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_NOLOGO=1
"$clone/.ci/portable.sh" node dotnet
cd "$clone/clients"
python3 -m pip install --quiet --no-compile --target "$scratch/wheels" ./python
# pip evaluates markers for this host, so it would omit the last two packages.
python3 -m pip install --quiet --no-compile --target "$scratch/wheels" --only-binary :all: \
    --platform win_amd64 --python-version 3.13 --requirement conformance/requirements.txt \
    "$(grep '^cryptography==' python/tests/requirements.txt)" colorama tzdata

WINEPATH="$(windows_path "$runtimes");$(windows_path "$runtimes/Library/bin")"
export WINEPATH
launch="python3 '$PWD/conformance/wine/launch.py'"
# With these modules, `import uuid` hangs under Wine, and `platform.machine()` crashes.
rm -f "$runtimes/DLLs/_uuid.pyd" "$runtimes/DLLs/_wmi.pyd"
python="env PYTHONPATH='$(windows_path "$scratch/wheels")' PYTHONDONTWRITEBYTECODE= $launch '$runtimes/python.exe'"
node="$launch '$runtimes/node.exe' --require '$PWD/conformance/wine/streams.cjs'"
# .NET crashes under Wine when it generates code.
tests=$PWD/dotnet/artifacts/bin/Handfast.Tests/release/Handfast.Tests
jq '.runtimeOptions.configProperties["System.Runtime.CompilerServices.RuntimeFeature.IsDynamicCodeSupported"] = false' \
    "$tests.runtimeconfig.json" >"$scratch/runtimeconfig.json"
mv "$scratch/runtimeconfig.json" "$tests.runtimeconfig.json"
dotnet="$launch '$runtimes/dotnet/dotnet.exe' '$tests.dll'"

# The fixtures of all three clients reset and use one server. Node's test is that of its guide.
cp conformance/wine/test_shared_server.py "$scratch"
PYTHONPATH=conformance python3 -c 'import os, pathlib, subprocess, sys
from private_servers import Handfast, postgres
with postgres() as url, Handfast(pathlib.Path(sys.argv[1]), "--for-tests").running() as server:
    os.environ.update(HANDFAST_TEST_SERVER=server.url, DATABASE_URL=url, HANDFAST_PROGRAM="")
    sys.exit(subprocess.call(sys.argv[2:]))' "$scratch" sh -ec "
    psql --quiet \$DATABASE_URL --command 'create table booking (body text)'
    (cd '$scratch' && $python -m pytest --quiet test_shared_server.py)
    (cd node/examples/shop && $node ../../build/examples/shop/app.test.js)
    $dotnet test ADrainSkipsDelays BothNamesOfAHost"

conformance -k "$cases" --driver "$python python/conformance" --driver "$python python/conformance --asyncio" \
    --driver "$node node/build/conformance/driver.js" \
    --worker "python=$python python/conformance/worker.py" --worker "node=$node node/build/conformance/worker.js"

# Only .NET takes its cryptography from the system, and Wine cannot import its keys.
exclude 'crypto.py or marks.py or registered_keys.py or is_signed'
# Wine's TLS reports a refused certificate as 0x80090302, without the reason. It also refuses the valid certificates of
# about one new server in fifty. All cases with TLS then fail with that code, and pass in the next run.
exclude 'only_the_pinned or does_not_trust'
# The case names its CA in SSL_CERT_FILE, which .NET reads only on Linux.
exclude new_authority
conformance -k "$cases" --driver "$dotnet driver" --worker "dotnet=$dotnet worker"
