#!/bin/sh
# Lints and runs tests/oidc: Chromium and workers use a cluster through a real identity provider.
#
#     .ci/oidc.sh           # with npm's oidc-provider
#     .ci/oidc.sh keycloak  # with Keycloak, which needs Java and Maven
#
# The workers' tokens last 30 seconds. Without HANDFAST_NIGHTLY, oidc-provider dates them back, to shorten its outage.
set -eu
. "$(dirname -- "$0")/clients.sh"
cd "$checkout/tests/oidc"
keycloak=26.4.7
unset KEYCLOAK_HOME

install_provider() (
    mkdir "$1" && cp ./*.js ./*.json "$1" && cd "$1" &&
        npm ci --ignore-scripts --no-audit --no-fund --loglevel error && npm exec -- eslint --max-warnings 0
)

install_keycloak() {
    mkdir "$1" &&
        mvn --quiet --batch-mode dependency:copy -DoutputDirectory="$scratch" \
            -Dartifact="org.keycloak:keycloak-quarkus-dist:$keycloak:tar.gz" &&
        tar -xzf "$scratch"/keycloak-*.tar.gz -C "$1" --strip-components 1 && "$1/bin/kc.sh" build --db dev-mem
}

case ${1:-} in
    keycloak)
        # Keycloak starts sooner without the optimising compiler.
        export JAVA_OPTS_APPEND=-XX:TieredStopAtLevel=1
        KEYCLOAK_HOME=$(cached "keycloak-$keycloak" install_keycloak)
        export KEYCLOAK_HOME
        ;;
    '')
        use_node
        has_node || exit 0
        OIDC_PROVIDER=$(cached "oidc-provider-$(digest ./*.js ./*.json)" install_provider)/provider.js
        export OIDC_PROVIDER
        ;;
    *) echo "usage: $0 [keycloak]" >&2 && exit 2 ;;
esac

. "$checkout/docs/site/venv.sh"
use_cached_venv "$cache/site-tests" "$checkout/docs/site/test-requirements.txt"
ruff check --no-cache --config "$checkout/clients/python/pyproject.toml" .
ruff format --no-cache --check --config "$checkout/clients/python/pyproject.toml" .
mypy --strict --cache-dir "$cache/site-tests/mypy" .
use_memory
pytest --quiet -p no:cacheprovider --basetemp "${memory:-$scratch}/pytest"
