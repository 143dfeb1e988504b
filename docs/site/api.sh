#!/bin/sh
# Writes the API reference of one client with its language's usual tool. scripts/site.sh runs it.
#
#     docs/site/api.sh LANGUAGE DIRECTORY
set -eu
checkout=$(CDPATH='' cd -- "$(dirname -- "$0")/../.." && pwd)
. "$checkout/.ci/sdks.sh"
cache=${HANDFAST_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/handfast}
output=$2
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
trap 'exit 1' INT TERM

# pdoc would warn of each annotation that names an optional driver.
api_python() {
    PYTHONPATH=$checkout/clients/python/src python3 -W ignore -m pdoc --no-show-source --docformat markdown \
        --template-directory "$checkout/docs/site" --output-directory "$output" \
        handfast handfast.worker handfast.testing handfast.django
}

api_java() {
    tar -C "$checkout/clients/java" --exclude target -c . | tar -C "$scratch" -x
    cd "$scratch"
    # Both starters have the same classes.
    JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1 mvn --batch-mode --quiet --projects '!boot3-starter' \
        compile org.apache.maven.plugins:maven-javadoc-plugin:3.11.2:aggregate \
        -Ddoclint=none -DdetectOfflineLinks=false -Ddoctitle='Handfast for Java'
    mv target/reports/apidocs "$output"
}

api_node() {
    use_node
    has_node || return 0
    cd "$checkout/clients/node"
    node scripts/generate.js
    cp -RL src tsconfig.json "$scratch"
    cd "$scratch"
    echo '{"type": "module"}' >package.json
    npm install --ignore-scripts --no-audit --no-fund --loglevel error \
        typedoc@0.28.20 typescript@5.9.3 @types/node@20.19.43 @opentelemetry/api@1.9.1
    npm exec -- typedoc --name 'Handfast for Node' --readme none --disableSources --excludeInternal \
        --excludeExternals --logLevel Error --out "$output" src/index.ts src/testing/index.ts
}

# DocFX reads the assembly, because it has an older C# compiler than the sources need. It writes Markdown for Zensical,
# because conda-forge's package lacks the templates for HTML.
api_dotnet() {
    export DOTNET_CLI_HOME="$cache/dotnet-home" DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_NOLOGO=1
    docfx=$("$checkout/.ci/conda.sh" docfx 'the API reference of .NET' docfx=2.78.3)
    [ -n "$docfx" ] || return 0
    use_dotnet
    dotnet build "$checkout/clients/dotnet/hosting" --framework net10.0 --verbosity quiet --disable-build-servers \
        -p:RunAnalyzers=false --artifacts-path "$scratch/artifacts" --output "$scratch/bin"
    cp "$DOTNET_ROOT"/packs/Microsoft.*.App.Ref/*/ref/net10.0/*.dll "$scratch/bin"
    cd "$scratch"
    cp "$checkout/docs/site/docfx.json" .
    "$docfx/lib/dotnet/dotnet" "$docfx/libexec/docfx/docfx.dll" metadata --disableGitFeatures --logLevel error
    # Only DocFX's templates understand its cross-references, so show their names.
    sed -i -E 's|<xref href="([[:alnum:]]+\.)*([[:alnum:]]+)[^>]*></xref>|<code>\2</code>|g' pages/*.md
    cp pages/Handfast.md pages/index.md
    cp "$checkout/docs/site/site.css" pages
    sed 's/^site_name.*/site_name = "Handfast for .NET"/; /^theme.features/,/^]/d' \
        "$checkout/docs/site/zensical.toml" >site.toml
    zensical build --config-file site.toml
    mv html "$output"
}

api_rust() {
    cd "$checkout"
    scripts/cargo.sh doc --no-deps --package handfast-client --package handfast-protocol
    cp -R "${CARGO_TARGET_DIR:-$cache/target}/doc" "$output"
}

api_go() {
    if ! command -v go >/dev/null; then
        go=$("$checkout/.ci/conda.sh" go 'the API reference of Go' 'go-nocgo>=1.27')
        [ -n "$go" ] || return 0
        PATH=$go/bin:$PATH
    fi
    cd "$checkout/clients/go"
    mkdir "$output"
    { go doc -all . && go doc -all ./handfasttest; } >"$output/handfast.txt"
}

"api_$1"
