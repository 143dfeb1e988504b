#!/bin/sh
# Builds the packages of the Python, Node, Java and .NET clients into a directory. Those of Java are an archive of a
# Maven repository.
#
#     packaging/clients.sh PACKAGES
set -eu
mkdir -p "$1"
packages=$(CDPATH='' cd -- "$1" && pwd)
exec </dev/null
checkout=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
# shellcheck source=.ci/sdks.sh
. "$checkout/.ci/sdks.sh"

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
trap 'exit 1' INT TERM
# A copy has no output of earlier builds, which could get into a package.
git -C "$checkout" archive HEAD | tar --extract --directory "$scratch"
cd "$scratch/clients"
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' ../Cargo.toml)

python3 -m pip wheel --quiet --no-deps --wheel-dir "$packages" ./python

use_node
(cd node && npm ci --ignore-scripts --no-audit --no-fund && npm run build && npm pack --pack-destination "$packages")

mvn --batch-mode --quiet --file java/pom.xml deploy -DskipTests -Dmaven.install.skip \
    "-DaltDeploymentRepository=packages::file://$scratch/maven"
tar --create --gzip --file "$packages/handfast-$version-maven.tar.gz" --directory "$scratch/maven" \
    --sort=name --numeric-owner --owner=0 --group=0 handfast

use_dotnet
for project in src hosting; do
    DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_NOLOGO=1 \
        dotnet pack "dotnet/$project" --disable-build-servers --verbosity quiet --output "$packages"
done
