#!/bin/sh
# Checks the .NET package: builds it with the analyzers and without warnings, and runs its tests, the conformance suite
# and a short crash test. The SDK, ASP.NET Core and the ODBC assembly come from conda-forge.
#
# With HANDFAST_NIGHTLY, it also runs all conformance cases, `dotnet format`, the guides' examples with the packed
# package in new projects, the netstandard2.0 build on .NET and under Mono, and a long crash test for each API,
# for groups, for the guide's workers and for an ODBC resource.
# The bridge and the self-test are also built for .NET Framework if Mono's reference assemblies are installed, as they
# are at night.
set -eu
. "$(dirname -- "$0")/clients.sh"

use_dotnet
[ -n "$tools" ] || exit 0
sqlite=/usr/lib/mono/4.5/Mono.Data.Sqlite.dll
[ -e "$sqlite" ] || "$checkout/scripts/setup.sh"
# That package pins another patch of the runtime than the SDK does, so it needs an environment of its own.
web=$("$checkout/.ci/conda.sh" aspnetcore 'everything in .NET' dotnet-aspnetcore=10.0.0)
[ -n "$web" ] || exit 0
ln -sfT "$web/lib/dotnet/shared/Microsoft.AspNetCore.App" "$DOTNET_ROOT/shared/Microsoft.AspNetCore.App"

# All builds of this run share a compiler server, which nobody else uses.
export SharedCompilationId="handfast-$$"
compiler=$(dotnet --list-sdks | sed -n '$s|\(.*\) \[\(.*\)\]|\2/\1/Roslyn/bincore/VBCSCompiler.dll|p')
trap 'wait; dotnet "$compiler" -shutdown "-pipename:$SharedCompilationId" || true; rm -rf "$scratch" $memory' EXIT
export DOTNET_CLI_HOME="$cache/dotnet-home" DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_NOLOGO=1 \
    DOTNET_GENERATE_ASPNET_CERTIFICATE=0 DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE=1 MSBUILDDISABLENODEREUSE=1
# These processes are too short-lived for the optimising compiler.
export DOTNET_TieredPGO=0 DOTNET_TC_CallCountThreshold=2000 DOTNET_gcServer=0 DOTNET_gcConcurrent=0
cd "$checkout/clients/dotnet"

dotnet build --configuration Release --verbosity quiet -maxCpuCount:1
use_memory
tests="dotnet $PWD/artifacts/bin/Handfast.Tests/release/Handfast.Tests.dll"

# with_sqlite COMMANDS: runs them as `shop` does, after the guide's setup and with a SQLite driver.
with_sqlite() (
    cp "$sqlite" .
    ln -s "$tools"/lib/libsqlite3.so* "$tools"/lib/libicu* "$tools"/lib/libstdc++.so* "$tools"/lib/libgcc_s.so* .
    export HOME="$scratch" NUGET_PACKAGES="$scratch/installed"
    shop "$(block dotnet sh 2); export LD_LIBRARY_PATH='$PWD'; $1"
)

# project NAME: makes a new project that uses the packed package, and changes to its directory.
project() {
    mkdir "$scratch/$1"
    cp nuget.config "$scratch/$1"
    cp samples/Sqlite.props "$scratch/$1/Directory.Build.props"
    cd "$scratch/$1"
    block dotnet xml 1 >Shop.csproj
}

# Checks that the guide begins with the code of samples/web.
compare_guide() {
    cat samples/web/*.cs | tr -d ' \n' >"$scratch/sample"
    for number in 1 2 3 4 7; do
        block dotnet csharp "$number" | tr -d ' \n' | grep -qFf - "$scratch/sample" ||
            { echo "C# block $number of docs/guides/dotnet.md is not in samples/web" >&2 && return 1; }
    done
}

# Runs the guide's console program.
guide() (
    project shop
    block dotnet csharp 5 >Program.cs
    with_sqlite "$(block dotnet sh 3)"
)

# Runs the program of "Coming from MSMQ", and then its scope.
msmq_guide() (
    project msmq
    {
        echo 'using System.Transactions;' && block msmq csharp 1 && block msmq csharp 3
        echo 'queue.Send("two lamps");'
        echo 'Book(queue, new("shipments"), new SqliteConnection("Data Source=shop.db;Journal Mode=WAL"));'
    } >Program.cs
    with_sqlite 'handfast queue purge orders --discard; dotnet run | grep "order 17"; handfast receive shipments'
)

# with_postgres COMMAND...: runs it beside a new PostgreSQL, for the tests with and without ODBC.
with_postgres() {
    PYTHONPATH=../conformance python3 -c 'import os, subprocess, sys, private_servers
with private_servers.postgres() as url:
    os.environ.update(HANDFAST_TEST_ODBC=url, HANDFAST_TEST_POSTGRES=url)
    sys.exit(subprocess.call(sys.argv[1:]))' "$@"
}

# The cases that start MariaDB or further servers are the most expensive ones, and run only at night.
cases='not (mariadb or failover.py or servers.py or settings.py or registered_keys.py or replies.py)'
# .NET looks for a change of the trusted CAs only every five seconds.
cases="$cases and not new_authority"
# The server classifies errors, so a few rows show that the client reports those of MariaDB and SQLite.
rows='postgres or careless or violation or missing_table or database or refused_by_driver'
[ -z "${HANDFAST_NIGHTLY:-}" ] || cases='' rows=''
start_conformance --driver "$tests driver" -k "$cases"
# The arguments are the words of the command.
# shellcheck disable=SC2086
with_postgres $tests test
compare_guide
(cd samples/web && DATABASE_URL=sqlite:$scratch/web.db dotnet ../../artifacts/bin/Shop/release/Shop.dll test)
finish_conformance
conformance --worker "dotnet=$tests worker" -k "$rows"
crash_test "$tests messaging-crash-worker" artifacts/messaging-crash-worker

if [ -n "${HANDFAST_NIGHTLY:-}" ]; then
    # Without PostgreSQL, these use SQLite.
    $tests test WorkerDatabaseTests
    dotnet pack src --no-build --verbosity quiet --output "$scratch/packages"
    guide
    msmq_guide
    dotnet format whitespace --folder --exclude artifacts --verify-no-changes
    standard=$PWD/artifacts/bin/Handfast/release_netstandard2.0/Handfast.dll
    cp -r artifacts/bin/Handfast.Tests/release "$scratch/standard"
    cp "$standard" "$scratch/standard"
    # That build neither encrypts nor checks the modes of files.
    conformance --driver "dotnet $scratch/standard/Handfast.Tests.dll driver" \
        -k 'not (crypto.py or marks.py or registered_keys.py or others_cannot_write)'
    for sample in MonoShop MonoMsmq; do
        mkdir "$scratch/$sample"
        cp "$standard" "samples/$sample.cs" "$scratch/$sample"
        references=Handfast.dll,Mono.Data.Sqlite.dll,System.Data,System.Transactions,Facades/netstandard.dll
        (cd "$scratch/$sample" &&
            with_sqlite "mcs $sample.cs -r:$references; mono $sample.exe; handfast receive shipments")
    done
    cp -r artifacts/bin/Handfast.SelfTest/release_net48 "$scratch/selftest"
    (cd "$scratch/selftest" && beside_server 'mono handfast-selftest.exe')
    # The arguments are the words of the command.
    # shellcheck disable=SC2086
    PYTHONPATH=../conformance python3 -c 'import os, subprocess, sys, private_servers
with private_servers.postgres() as url, private_servers.mariadb() as port:
    os.environ.update(HANDFAST_TEST_POSTGRES=url, HANDFAST_TEST_MARIADB=f"mysql://app@127.0.0.1:{port}/shop")
    sys.exit(subprocess.call(sys.argv[1:]))' $tests test IsolationLevel DatabaseTests EnlistTests GroupTests
    crash_test "$tests crash-worker" artifacts/crash-worker
    crash_test "$tests enlisting-crash-worker" artifacts/enlisting-crash-worker
    for mode in join within; do
        (HANDFAST_KILLS=${HANDFAST_KILLS:-100} && group_crash_test "$tests group-crash-worker $mode" artifacts/groups)
    done
    rm -rf artifacts/web
    "$HANDFAST_PROGRAM" crash-test --plan samples/web/crash-test.toml --kills 50 --dir artifacts/web
    odbc_crash_test mariadb artifacts/odbc-crash-worker "$tests crash-worker"
fi
