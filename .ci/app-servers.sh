#!/bin/sh
# Builds the application of the WildFly guide or of the Quarkus guide, and tests it with HANDFAST_KILLS kills (default
# 20). Only .ci/nightly calls this script.
#
#     .ci/app-servers.sh wildfly|quarkus [DIRECTORY]  # a new directory that keeps the server and the logs
set -eu
. "$(dirname -- "$0")/clients.sh"

modules=$checkout/clients/java

# download GROUP:ARTIFACT:VERSION[:TYPE]
download() {
    mvn --batch-mode --quiet --file "$modules" --non-recursive dependency:copy -Dartifact="$1" \
        -DoutputDirectory="$PWD" -Dmdep.stripVersion
}

build_wildfly() {
    release=39.0.1.Final
    download "org.wildfly:wildfly-dist:$release:zip"
    download org.postgresql:postgresql:42.7.15
    jar --extract --file wildfly-dist.zip
    mv "wildfly-$release" wildfly
    cp "$modules/client/target/handfast-client.jar" "$modules/jms/target/handfast-jms.jar" .
    cat handfast.cli test.cli >all.cli
    sh wildfly/bin/jboss-cli.sh --file=all.cli >cli.log || { cat cli.log; exit 1; }
    javac -cp "$(find wildfly/modules/system/layers/base/jakarta -name '*.jar' -printf %p:)" -d classes Orders.java
    archive=wildfly/standalone/deployments/shop.jar
    jar --create --file "$archive" -C classes .
    start='sh wildfly/bin/standalone.sh -Djboss.tx.node.id=shop-1' started=WFLYSRV0025
}

build_quarkus() {
    mvn --batch-mode --quiet package
    start='java -Dquarkus.transaction-manager.default-transaction-timeout=20 -jar target/quarkus-app/quarkus-run.jar'
    started='Installed features'
}

if ! command -v "build_${1:-}" >/dev/null; then
    echo "usage: $0 wildfly|quarkus [DIRECTORY]" >&2
    exit 2
fi
unset JBOSS_HOME archive
export JAVA_TOOL_OPTIONS='-XX:TieredStopAtLevel=1 -XX:+UseSerialGC'
mkdir "${2:-$scratch/shop}"
cd "${2:-$scratch/shop}"
cp -R "$modules/app-servers/$1/." .
mvn --batch-mode --quiet --file "$modules" --projects jms --also-make install -DskipTests
"build_$1"
python3 "$checkout/clients/conformance/app_server_kills.py" --kills "${HANDFAST_KILLS:-20}" \
    ${archive:+--redeploy "$archive"} "$start" "$started"
