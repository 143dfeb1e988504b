#!/bin/sh
# Checks the Java modules: compiles them without warnings, runs Checkstyle and the tests, and installs the jars into the
# local Maven repository. Beside the tests run the conformance suite and the example of the guide.
#
# With HANDFAST_NIGHTLY, it also kills applications, servers and databases under load. HANDFAST_KILLS (default 200) and
# HANDFAST_ORDERS (default 10,000) set the size of those tests, and HANDFAST_MYSQL names MySQL's directory of programs.
#
# HANDFAST_PROGRAM names the server binary (default: the one that `cargo test --profile ci` has built).
set -eu

checkout=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
cache=${HANDFAST_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/handfast}
HANDFAST_PROGRAM=${HANDFAST_PROGRAM:-${CARGO_TARGET_DIR:-$cache/target}/ci/handfast}
export HANDFAST_PROGRAM
if ! [ -x "$HANDFAST_PROGRAM" ]; then
    echo "$HANDFAST_PROGRAM is missing: run .ci/run, or name a binary in HANDFAST_PROGRAM" >&2
    exit 1
fi
command -v mvn >/dev/null && command -v javac >/dev/null || "$checkout/scripts/setup.sh"
unset HANDFAST_SERVER HANDFAST_KEY HANDFAST_KEY_FILE

scratch=$(mktemp -d)
trap 'wait; rm -rf "$scratch"' EXIT
trap 'exit 1' INT TERM
# These processes are too short-lived for the optimising compiler.
export JAVA_TOOL_OPTIONS='-XX:TieredStopAtLevel=1 -XX:+UseSerialGC'
export PYTHONDONTWRITEBYTECODE=1 PIP_ROOT_USER_ACTION=ignore PIP_DISABLE_PIP_VERSION_CHECK=1
cd "$checkout/clients/java"

{
    python3 -m venv --without-pip "$scratch/venv"
    python3 -m pip --python "$scratch/venv/bin/python" install --quiet -r ../conformance/requirements.txt
} &
environment=$!
mvn --batch-mode --quiet checkstyle:check install -DskipTests \
    dependency:build-classpath -Dmdep.outputFile=target/classpath
wait "$environment"
java="java -cp $PWD/client/target/classes:$PWD/client/target/test-classes:$(cat client/target/classpath)"

conformance() {
    PATH=$scratch/venv/bin:$PATH ../conformance/run --quiet --basetemp "$scratch/pytest" "$@"
}

# block LANGUAGE N [GUIDE]: prints the guide's Nth code block in this language.
block() {
    awk -v fence="\`\`\`$1" -v wanted="$2" \
        '/^```$/ { inside = 0 } inside { print } $0 == fence && ++seen == wanted { inside = 1 }' \
        "$checkout/docs/guides/${3:-java}.md"
}

# Runs the guide's first program in a new project, with the installed jars, and then that of the JMS guide.
guide() (
    mkdir -p "$scratch/shop/src/main/java"
    cd "$scratch/shop"
    block xml 1 >pom.xml
    block java 1 >src/main/java/Shop.java
    mkfifo ready
    "$HANDFAST_PROGRAM" serve --data data --listen 127.0.0.1:0 >ready 2>serve.log &
    server=$!
    trap 'kill "$server"; wait' EXIT
    exec 3<ready
    read -r _ _ HANDFAST_SERVER _ <&3
    export HANDFAST_SERVER
    { block sh 2 && block sh 3; } | PATH=$(dirname -- "$HANDFAST_PROGRAM"):$PATH sh -e >output || { cat output; exit 1; }
    grep 'two lamps' output
    [ "$(sqlite3 shop.db 'select body from booking')" = 'two lamps' ]
    block java 1 jms >Ship.java
    jms=$checkout/clients/java/jms/target
    java -cp "$jms/handfast-jms.jar:$(cat "$jms/classpath")" Ship.java | grep 'shipped order 7'
)

conformance --driver "$java handfast.conformance.Driver" >"$scratch/conformance.log" 2>&1 &
suite=$!
mvn --batch-mode --quiet surefire:test
guide
status=0
wait "$suite" || status=$?
cat "$scratch/conformance.log"
[ "$status" -eq 0 ] || exit "$status"

if [ -n "${HANDFAST_NIGHTLY:-}" ]; then
    conformance --driver "$java -Dmysql.driver=mysql handfast.conformance.Driver" -k 'mariadb or mysql'
    "$HANDFAST_PROGRAM" crash-test --program "$java handfast.kills.CrashWorker" --workers 4 \
        --kills "${HANDFAST_KILLS:-500}" --dir client/target/crash-test
    mvn --batch-mode --quiet -Pacceptance -pl jms-acceptance checkstyle:check test
fi
