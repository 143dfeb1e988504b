#!/bin/sh
# Checks the Node client: compiles it strictly, and runs ESLint, the tests, the conformance suite and a few kills.
#
# With HANDFAST_NIGHTLY, the crash test is long, the guide's example runs with the packed package in a new project, and
# test/nightly runs with more ORMs, NestJS and Jest.
set -eu
. "$(dirname -- "$0")/clients.sh"

use_node
has_node || exit 0
export npm_config_ignore_scripts=true npm_config_prefer_offline=true npm_config_audit=false npm_config_fund=false
export npm_config_update_notifier=false npm_config_loglevel=error
unset HANDFAST_TEST_SERVER
cd "$checkout/clients/node"

lint() {
    npm run lint && touch "$1"
}

# These are no devDependencies, because they would make `npm ci` take minutes.
install_frameworks() {
    npm install --no-save prisma@7 @prisma/client@7 @prisma/adapter-pg@7 drizzle-orm@0.45 kysely@0.28 typeorm@1 \
        sequelize@6 postgres@4 jest@30 @nestjs/common@12 @nestjs/core@12 @nestjs/testing@12 @nestjs/typeorm@12
    # Prisma would download the engine for migrations, which generating a client does not need.
    CHECKPOINT_DISABLE=1 PRISMA_SCHEMA_ENGINE_BINARY=/bin/false npm exec -- \
        prisma generate --schema test/nightly/schema.prisma
    node node_modules/typescript-7/bin/tsc --project tsconfig.nightly.json
}

guide() (
    mkdir "$scratch/shop"
    npm pack --pack-destination "$scratch/shop"
    cp examples/shop/* "$scratch/shop"
    cd "$scratch/shop"
    block node sh 2 | sh -e
    "$HANDFAST_PROGRAM" crash-test --plan crash-test.toml --kills 50
)

rm -rf build dist
npm ci
npm run build
npm run build:tests
[ -z "${HANDFAST_NIGHTLY:-}" ] || install_frameworks

start_conformance --driver "node '$PWD/build/conformance/driver.js'" \
    --worker "node=node '$PWD/build/conformance/worker.js'"
# ESLint takes longer than all compilers, so it does not run again on the files that it has passed.
# shellcheck disable=SC2046
sources=$(digest ./*.js ./*.json $(find conformance examples scripts src test -xtype f | sort))
cached "linted-$sources${HANDFAST_NIGHTLY:+-nightly}" lint >/dev/null
finish_conformance
npm test
[ -z "${HANDFAST_NIGHTLY:-}" ] || node --test build/test/nightly/*.test.js
[ -z "${HANDFAST_NIGHTLY:-}" ] || guide
crash_test "node '$PWD/build/test/crash-worker.js'" build/crash-test
if [ -n "${HANDFAST_NIGHTLY:-}" ]; then
    group_crash_test "node '$PWD/build/test/crash-worker.js' worker groups" build/crash-test-join
    group_crash_test "node '$PWD/build/test/crash-worker.js' worker groups knex" build/crash-test-within
fi
