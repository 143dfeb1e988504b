# Finds the SDKs of .NET and Node, for the checks and for the clients' packages. Set $checkout, and source this file.

# use_dotnet: puts the .NET SDK into PATH, and sets $tools to its conda environment, or to nothing if it is left out.
use_dotnet() {
    # PowerShell has System.Data.Odbc.dll, and Debian's SQLite has the WAL-reset bug.
    tools=$("$checkout/.ci/conda.sh" dotnet 'everything in .NET' \
        dotnet-sdk=10.0.401 powershell=7.6.6 'libsqlite>=3.51.3')
    [ -z "$tools" ] || export DOTNET_ROOT="$tools/lib/dotnet" PATH="$tools/lib/dotnet:$PATH"
}

has_node() {
    command -v npm >/dev/null && [ "$(node --print 'parseInt(process.versions.node)')" -ge 26 ]
}

# use_node: puts conda-forge's Node into PATH if the host has none that is new enough. has_node tells if that worked.
use_node() {
    has_node && return
    node=$("$checkout/.ci/conda.sh" nodejs 'everything in Node, which needs version 26 or later' nodejs=26)
    [ -z "$node" ] || export PATH="$node/bin:$PATH"
}
