# shellcheck shell=sh
# What the scenarios share. A `run` script starts with
#
#     . "$(dirname -- "$0")/../lib.sh"
#
# and is then in an empty temporary directory, with `handfast` in its PATH. $example is the script's own directory,
# $checkout the repository, and $host a loopback address for this run alone. A command that fails ends the script with
# exit code 2. The directory and the processes are removed at the end, unless `run --keep` was called.
#
# Prerequisites
#   need PROGRAM PACKAGE        Exits with code 77 if PROGRAM is missing.
#   missing WHAT HOW            Exits with code 77, and says how to get WHAT.
#   build CARGO_FLAG...         Builds a target of the checkout into $programs, unless HANDFAST names a binary.
#   is_stale FILE SOURCE...     Succeeds if FILE is missing, or older than a file in one of the sources.
#
# Processes
#   serve NAME [FLAG...]        Starts the server NAME, or starts it again at the same URL. Then does `use NAME`.
#   use NAME                    Points the following commands at that server, through HANDFAST_SERVER.
#   url NAME                    Prints that server's URL.
#   start NAME PROGRAM [ARG...] Runs a program in the background, with its output in NAME.log.
#   crash NAME                  Kills a server or a program with SIGKILL.
#   finish NAME                 Waits until a program exits, which it must do with code 0.
#   lock FILE                   Takes the write lock of a SQLite database, and holds it until `crash lock`.
#
# Users
#   add_user NAME               Adds a user to the server, and writes the user's access key to NAME.access.
#   may_send USER QUEUE...      Grants WriteMessage.
#   may_trigger USER QUEUE...   Grants what a trigger needs on its own queue.
#   run_as USER PROGRAM...      Runs a program with the user's access key.
#   start_as USER NAME PROG...  Likewise, as `start` does.
#   connect FROM TO [URL]       Makes TO a remote of the server FROM, which logs in there as FROM. Then does `use TO`.
#
# Conditions
#   wait_until COMMAND...       Repeats COMMAND until it succeeds, for at most two minutes.
#   prints TEXT COMMAND...      Succeeds if COMMAND prints TEXT, as in: wait_until prints 0 count hq orders
#   at_least N COMMAND...       Succeeds if COMMAND prints a number that is N or more.
#   empty SERVER QUEUE...       Succeeds if these queues are empty. Name them in the order in which messages pass them.
#   count SERVER QUEUE [FIELD]  Prints the number of messages in a queue, or another of its figures, such as `locked`.
#   sql FILE [STATEMENT...]     Runs sqlite3, which waits for locks.
#
# The story and its audit
#   say TEXT                    Prints the next step of the story.
#   sabotage COMMAND...         Runs COMMAND only under `run --sabotage`.
#   expect LABEL VALUE WANTED   Prints a figure, which must be WANTED.
#   expect_some LABEL VALUE     Prints a figure, which must be more than 0.
#   compare INPUT RESULT        Compares the lines of two files in any order. Prints lost, duplicated and unexpected.
#   in_doubt SERVER...          Prints the number of transactions that are in doubt, which must be 0.
#   verdict                     Prints the last line. Exits with code 0 if all figures were right, and otherwise with 1.
set -eu

example=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd)
checkout=$(dirname -- "$(dirname -- "$example")")
# No other program takes a server's port at this address while the server is down.
host=127.$((1 + $$ / 65536)).$(($$ / 256 % 256)).$(($$ % 256))

missing() {
    echo "missing: $1: $2" >&2
    ending=77
    exit 77
}

need() {
    command -v "$1" >/dev/null || missing "$1" "apt-get install $2"
}

build() {
    [ -z "${HANDFAST:-}" ] || return 0
    command -v cargo >/dev/null || missing cargo 'install Rust, or name a handfast binary in HANDFAST'
    "$checkout/scripts/setup.sh" build >&2 || missing 'what the build needs' 'see above'
    programs=$("$checkout/scripts/demo-build.sh" "$@") || fail 'The build has failed.'
}

is_stale() {
    [ ! -e "$1" ] || [ -n "$(find "$@" -type f -newer "$1")" ]
}

serve() {
    server=$1
    shift
    address=$host:0
    [ ! -e "$server.url" ] || address=$(sed 's|.*//||; s|#.*||' "$server.url")
    : >"$server.log"
    mkdir -p "$server.secrets"
    start "$server" env HANDFAST_SECRETS="$work/$server.secrets" \
        handfast serve --name "$server" --data "$server.data" --listen "$address" "$@"
    wait_until grep -q '^listening on ' "$server.log"
    sed -n 's/^listening on \([^ ]*\).*/\1/p' "$server.log" >"$server.url"
    use "$server"
}

use() {
    HANDFAST_SERVER=$(url "$1")
    export HANDFAST_SERVER
}

url() {
    cat "$1.url"
}

start() {
    process=$1
    shift
    "$@" >>"$process.log" 2>&1 &
    echo $! >"$process.pid"
}

crash() {
    kill -KILL "$(cat "$1.pid")"
    wait "$(cat "$1.pid")" 2>/dev/null || true
    rm "$1.pid"
}

finish() {
    wait_until has_exited "$1"
    process=$(cat "$1.pid")
    rm "$1.pid"
    wait "$process" || fail "$1 has exited with code $?"
}

lock() {
    # sqlite3 waits for a writer of the pipe, which never comes.
    mkfifo "$1.pipe"
    start lock sqlite3 -init /dev/null -bail "$1" '.timeout 60000' 'begin immediate' ".once $1.locked" ".read $1.pipe"
    wait_until test -e "$1.locked"
}

add_user() {
    handfast user add "$1" --output json 2>>setup.log | jq --exit-status --raw-output .key >"$1.access"
}

may_send() (
    user=$1
    shift
    for queue; do handfast queue grant "$queue" "$user" WriteMessage; done
)

may_trigger() (
    user=$1
    shift
    for queue; do handfast queue grant "$queue" "$user" GetQueueProperties ReceiveMessage; done
)

run_as() {
    access=$work/$1.access
    shift
    HANDFAST_KEY_FILE=$access "$@"
}

start_as() {
    access=$work/$1.access process=$2
    shift 2
    start "$process" env HANDFAST_KEY_FILE="$access" "$@"
}

connect() {
    use "$2"
    add_user "$1"
    address=${3:-$(url "$2")}
    echo "${address%%//*}//:$(cat "$1.access")@${address#*//}" >"$1.secrets/$2"
    handfast --server "$(url "$1")" remote add "$2" "$address"
}

has_exited() {
    ! kill -0 "$(cat "$1.pid")" 2>/dev/null
}

wait_until() {
    deadline=$(($(date +%s) + 120)) tenths=1
    until "$@"; do
        [ "$(date +%s)" -lt "$deadline" ] || fail "still false after two minutes: $*"
        sleep "0.$tenths"
        tenths=$((tenths + (tenths < 9)))
    done
}

prints() {
    [ "$(shift && "$@")" = "$1" ]
}

at_least() {
    [ "$(shift && "$@")" -ge "$1" ]
}

empty() {
    server=$1
    shift
    for queue; do prints 0 count "$server" "$queue" || return 1; done
}

count() {
    # This runs often, and jq takes longer to start than handfast takes to answer.
    handfast --server "$(url "$1")" --output json queue show "$2" |
        grep -o "\"${3:-messages}\": *[0-9]*" | tr -dc '0-9\n'
}

sql() {
    sqlite3 -init /dev/null -batch -bail -cmd '.timeout 60000' "$@"
}

say() {
    printf '\n== %s\n' "$1"
}

sabotage() {
    [ "$sabotaged" = no ] || "$@"
}

expect() {
    if [ "$2" = "$3" ]; then figure "$1" "$2"; else wrong_figure "$1" "$2" "$3"; fi
}

expect_some() {
    if [ "$2" -gt 0 ]; then figure "$1" "$2"; else wrong_figure "$1" "$2" 'more than 0'; fi
}

figure() {
    printf '%-42s %10s%s\n' "$1" "$2" "${3:-}"
}

wrong_figure() {
    figure "$1" "$2" "    expected $3"
    adds_up=no
}

compare() {
    sort "$1" >input.sorted
    sort "$2" >result.sorted
    comm -13 input.sorted result.sorted >surplus.sorted
    expect lost "$(comm -23 input.sorted result.sorted | wc -l)" 0
    expect duplicated "$(grep -cFxf input.sorted surplus.sorted)" 0
    expect unexpected "$(grep -vcFxf input.sorted surplus.sorted)" 0
}

in_doubt() {
    for server; do
        handfast --server "$(url "$server")" --output json transaction list --in-doubt
    done >in-doubt.json
    expect 'in doubt' "$(jq --slurp 'add | length' in-doubt.json)" 0
}

verdict() {
    if [ "$adds_up" = yes ]; then ending=0; else ending=1; fi
    exit "$ending"
}

fail() {
    echo "$1" >&2
    exit 2
}

clean_up() {
    set +e
    trap '' HUP INT PIPE TERM
    cd "$work" || exit 2
    if [ "$ending" = 2 ]; then
        tail --verbose --lines 15 ./*.log >&2 2>/dev/null
        echo 'The example has failed before the end of its audit.' >&2
    fi
    pids=$(cat ./*.pid 2>/dev/null | xargs)
    if [ "$keep" = yes ] && [ "$ending" -le 2 ] && [ -n "$pids" ]; then
        printf '\nThe databases and logs are in %s, and the servers are still running:\n' "$work"
        for file in *.url; do echo "    ${file%.url}: $(cat "$file")"; done
        printf 'To clean up: kill %s; rm -r "%s"\n\n' "$pids" "$work"
    else
        for file in *.pid; do [ ! -e "$file" ] || crash "${file%.pid}" 2>/dev/null; done
        rm -rf "$work"
    fi
    case $ending in
    0) echo 'It adds up.' ;;
    1) echo 'It does not add up.' ;;
    esac
    exit "$ending"
}

keep=no sabotaged=no adds_up=yes ending=2
for option; do
    case $option in
    --keep) keep=yes ;;
    --sabotage) sabotaged=yes ;;
    *) fail "usage: $0 [--keep] [--sabotage]" ;;
    esac
done

need jq jq
need sqlite3 sqlite3
build -p handfast --bin handfast
binary=$(command -v "${HANDFAST:-$programs/handfast}" || true)
[ -x "$binary" ] || fail "HANDFAST is not a program: ${HANDFAST:-}"
programs=$(CDPATH='' cd -- "$(dirname -- "$binary")" && pwd)

work=$(mktemp -d --tmpdir handfast-example.XXXXXX)
trap clean_up EXIT
trap 'ending=130; exit' HUP INT PIPE TERM
cd "$work"
mkdir bin
ln -s "$programs/$(basename -- "$binary")" bin/handfast
export PATH="$work/bin:$PATH" LC_ALL=C.UTF-8
# The user's own server, settings and credentials stay out of the example.
for variable in $(env | sed -n 's/^\(HANDFAST_[A-Z0-9_]*\)=.*/\1/p'); do
    [ "$variable" = HANDFAST_CACHE ] || unset "$variable"
done
