#!/bin/sh
# Checks that one trace spans HTTP, a trigger, a remote, a topic and each client, and that the OpenTelemetry Java agent
# makes no JMS span twice. It builds Jaeger and the Node, Java and .NET clients. Only .ci/nightly calls this script.
set -eu
. "$(dirname -- "$0")/clients.sh"

build_jaeger() (
    package=github.com/jaegertracing/jaeger/cmd/jaeger
    mkdir "$scratch/jaeger" && cd "$scratch/jaeger" && go mod init jaeger && go get -tool "$package@$release" &&
        go build -ldflags=-s -o "$1" "$package"
)

use_go 'the trace through all clients'
release=v1.75.0
JAEGER=$(cached "jaeger-$release" build_jaeger)
export JAEGER

here=$checkout/tests/traces
sdk=$(grep '^opentelemetry-sdk==' "$checkout/clients/python/tests/requirements.txt")
python3 -m pip install --quiet --target "$scratch/python" "$sdk"
export PYTHONPATH="$checkout/clients/python/src:$scratch/python"
set -- "python=python3 '$here/hop.py'"

use_node
if has_node; then
    cd "$checkout/clients/node"
    npm ci --ignore-scripts --prefer-offline --no-audit --no-fund --no-update-notifier --loglevel error
    npm run --silent build
    set -- "$@" "node=env NODE_PATH='$PWD/node_modules' node '$here/hop.cjs'"
fi

cd "$checkout/clients/java"
mvn --batch-mode --quiet --projects client,jms package -DskipTests \
    dependency:build-classpath -Dmdep.outputFile=target/classpath
mvn --batch-mode --quiet --non-recursive dependency:copy -DoutputDirectory="$scratch" -Dmdep.stripVersion \
    -Dartifact=io.opentelemetry.javaagent:opentelemetry-javaagent:2.31.0
jars=$scratch/classes:$PWD/jms/target/handfast-jms.jar:$(cat jms/target/classpath):$(cat client/target/classpath)
javac -cp "$jars" -d "$scratch/classes" "$here"/*.java
java="java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp '$jars'"
agent="-javaagent:'$scratch/opentelemetry-javaagent.jar' -Dotel.metrics.exporter=none -Dotel.logs.exporter=none"
set -- "$@" "java=$java Hop" "jms=$java $agent JmsHop"

use_dotnet
if [ -n "$tools" ]; then
    export DOTNET_CLI_HOME="$cache/dotnet-home" DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_NOLOGO=1 \
        DOTNET_GENERATE_ASPNET_CERTIFICATE=0 DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE=1
    dotnet build "$here/Hop.csproj" --configfile "$checkout/clients/dotnet/nuget.config" --verbosity quiet \
        --artifacts-path "$scratch/dotnet" --disable-build-servers -p:RunAnalyzers=false -maxCpuCount:1
    set -- "$@" "dotnet=dotnet '$scratch/dotnet/bin/Hop/debug/Hop.dll'"
fi

cd "$scratch"
python3 "$here/one_trace.py" "$@"
