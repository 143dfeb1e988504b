#!/bin/sh
# Checks the Java modules: compiles them without warnings, runs Checkstyle and the tests, and installs the jars into the
# local Maven repository. Beside the tests and the example of the guide run the conformance suite and the table of
# workers.
#
# With HANDFAST_NIGHTLY, it also kills applications, servers and databases under load. HANDFAST_KILLS (default 200) and
# HANDFAST_ORDERS (default 10,000) set the size of those tests, and HANDFAST_MYSQL names MySQL's directory of programs.
# The starter's tests then run with Spring Boot 3 as well as 4.
set -eu
. "$(dirname -- "$0")/clients.sh"

command -v mvn >/dev/null && command -v javac >/dev/null || "$checkout/scripts/setup.sh"
# These processes are too short-lived for the optimising compiler.
export JAVA_TOOL_OPTIONS='-XX:TieredStopAtLevel=1 -XX:+UseSerialGC'
unset HANDFAST_TEST_SERVER
[ -n "${HANDFAST_NIGHTLY:-}" ] || use_memory
cd "$checkout/clients/java"

mvn --batch-mode --quiet checkstyle:check install -DskipTests \
    dependency:build-classpath -Dmdep.outputFile=target/classpath
java="java -cp $PWD/client/target/classes:$PWD/client/target/test-classes:$(cat client/target/classpath)"

# Runs the guide's first program in a new project, with the installed jars, and then that of the JMS guide.
guide() (
    mkdir -p "$scratch/shop/src/main/java"
    cd "$scratch/shop"
    block java xml 1 >pom.xml
    block java java 1 >src/main/java/Shop.java
    block jms java 1 >Ship.java
    jms=$checkout/clients/java/jms/target
    shop "$(block java sh 2 && block java sh 3); java -cp '$jms/handfast-jms.jar:$(cat "$jms/classpath")' Ship.java"
    grep 'shipped order 7' output
)

# quotes GUIDE LANGUAGE N FILE: checks that a guide's Nth block in this language consists of lines of a tested file.
quotes() {
    block "$1" "$2" "$3" | sed 's/^ *//' >"$scratch/quoted"
    [ -s "$scratch/quoted" ]
    sed 's/^ *//' "$4" >"$scratch/tested"
    if grep --invert-match --line-regexp --fixed-strings --file "$scratch/tested" "$scratch/quoted"; then
        echo "these lines of docs/guides/$1.md are not in $4" >&2
        return 1
    fi
}

quotes spring java 1 boot-starter/src/test/java/shop/Orders.java
quotes spring java 2 boot-starter/src/test/java/shop/GuideTest.java
quotes spring java 3 boot-starter/src/test/java/habits/Habits.java
quotes spring java 4 boot-starter/src/test/java/habits/Habits.java
quotes spring java 5 boot-starter/src/test/java/habits/ApartTest.java
quotes camel java 1 boot-starter/src/test/java/routes/ContainersTest.java
quotes camel java 2 boot-starter/src/test/java/routes/ContainersTest.java
quotes spring properties 1 boot-starter/src/test/resources/application.properties
quotes spring toml 1 boot-starter/src/test/resources/handfast.toml
quotes jms java 2 spring/src/test/java/handfast/spring/Shop.java
quotes jms java 3 spring/src/test/java/handfast/spring/ListenerTest.java
quotes java java 2 boot-starter/src/test/java/shop/SnippetsTest.java
quotes java java 3 boot-starter/src/test/java/shop/SnippetsTest.java
quotes java java 4 client/src/test/java/handfast/WithinTest.java
quotes java java 5 boot-starter/src/test/java/shop/SnippetsTest.java
quotes jakarta-ee java 1 app-servers/jakarta-ee/Orders.java
quotes jakarta-ee text 1 app-servers/jakarta-ee/handfast.cli
quotes jakarta-ee sh 2 app-servers/jakarta-ee/payara.sh
quotes jakarta-ee xml 1 app-servers/jakarta-ee/server.xml
quotes quarkus java 1 app-servers/quarkus/src/main/java/shop/Orders.java
quotes quarkus xml 1 app-servers/quarkus/pom.xml
quotes quarkus properties 1 app-servers/quarkus/src/main/resources/application.properties

# The table starts several applications at once, so they leave out the libraries that slow down a start.
starter=$PWD/boot-starter/target
unused='aspect|actuator|camel|hibernate|jpa|junit|spring-data|boot-data|spring-orm|spring-web|logback|log4j|to-slf4j'
jars=$(tr : '\n' <"$starter/classpath" | grep -Ev "($unused)[^/]*\$" | paste -sd :)
drivers=$(tr : '\n' <client/target/classpath | grep -E '/(postgresql|mariadb|sqlite)[^/]*$' | paste -sd :)
adapter=$PWD/jms/target/classes:$PWD/jms/target/test-classes:$(cat jms/target/classpath)
# Only at night run the cases that start further servers, which are the most expensive ones, and the adapter's other
# databases, whose errors it reports with the same code.
cases='not (failover.py or servers.py or registered_keys.py or new_authority)'
adapter_cases=postgres
[ -z "${HANDFAST_NIGHTLY:-}" ] || cases='' adapter_cases=''
{
    conformance --driver "$java handfast.conformance.Driver" -k "$cases"
    conformance --worker "spring=java -cp '$starter/classes:$starter/test-classes:$jars:$drivers' conformance.Worker"
    conformance --worker "adapter=java -cp '$adapter:$drivers' conformance.AdapterWorker" -k "$adapter_cases"
} >"$scratch/conformance.log" 2>&1 &
conformance_process=$!
mvn --batch-mode --quiet --projects '!boot3-starter' surefire:test
guide
finish_conformance

if [ -n "${HANDFAST_NIGHTLY:-}" ]; then
    mvn --batch-mode --quiet --projects boot3-starter surefire:test
    conformance --driver "$java -Dmysql.driver=mysql handfast.conformance.Driver" -k 'mariadb or mysql'
    crash_test "$java handfast.kills.CrashWorker" client/target/crash-test
    odbc_crash_test postgres client/target/odbc-crash-test "$java handfast.kills.CrashWorker"
    mvn --batch-mode --quiet -Pacceptance -pl jms-acceptance checkstyle:check test
fi
