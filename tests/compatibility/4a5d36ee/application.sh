#!/bin/sh
# A script that was written against commit 4a5d36ee. It has to go on working, so this file is never changed.
# It prints only exit codes, statuses, bodies and chosen JSON fields, because other text may change and fields be added.
set -eu

# run ARGUMENT...: runs a command that must succeed. Its output is in the file "answer".
run() {
    handfast "$@" >answer 2>errors || { cat errors >&2 && exit 1; }
}
# show FILTER ARGUMENT...: prints a part of a command's JSON.
show() {
    filter=$1
    shift
    run "$@" --output json
    echo "$1 $2: $(jq -c "$filter" answer | paste -s -d ' ')"
}
fails() {
    handfast "$@" >answer 2>errors || echo "$1 $2: exit code $?"
}
# http METHOD PATH FILTER CURL-ARGUMENT...: prints the status, and a part of the response unless FILTER is "-".
http() {
    method=$1 path=$2 filter=$3
    shift 3
    status=$(curl -sS --noproxy '*' -o answer -D headers -w '%{http_code}' \
        -X "$method" "$HANDFAST_SERVER/v1/$path" "$@")
    [ "$filter" = - ] || status="$status $(jq -c "$filter" answer)"
    echo "$method $(echo "$path" | sed 's|^transactions/[^/]*/|transactions/ID/|'): $status"
}
transaction() {
    tr -d '\r' <headers | sed -n 's/^handfast-transaction: //p'
}
sql() {
    sqlite3 -bail -cmd '.timeout 30000' shop.db "$@"
}

echo '# Definitions and selectors'
run health
run health --live
cat >definitions.toml <<'END'
[queues]
orders = {}
acks = {}
shipments = { order = "key", max-blocked = "1h" }
offers = { topic = true }

[[subscriptions]]
topic = "offers"
queue = "orders"
filters = [["selector~=region IN ('emea', 'amer')"]]
END
run definitions apply definitions.toml
show .max_blocked_ms queue show shipments
run send offers safe --header region=apac
run send offers lamp --header region=emea --header amount=250
run send offers desk --header region=amer --label urgent
run send offers chair --header region=emea --header amount=250 --header 'handfast-types={"amount":"int"}'
show 'map(.body)' receive orders --selector 'amount BETWEEN 100 AND 300' --wait 30s
show 'map(.body)' peek orders --selector "JMSType LIKE 'urg%'"
fails receive orders --selector "region = 'apac'" --wait 0s
fails peek orders --selector 'region ='
http GET queues/orders/messages 'map(.body)' --get --data-urlencode 'selector=amount IS NOT NULL'
run subscribe offers orders --selector 'JMSPriority > 4' --replace
http POST queues/offers/subscribe - -d '{"queue": "orders", "selector": "amount > 1000"}'
run unsubscribe offers orders --selector 'JMSPriority > 4'
show 'map(.filters)' queue subscriptions offers

echo '# A database over HTTP'
receive='queues/orders/receive?wait=30s&selector=amount%20IS%20NULL'
http POST "$receive" '{body, deliveries, redelivered}'
http DELETE "transactions/$(transaction)" - -d '{"blame": "outage"}' | sed 's|/.*:|/ID:|'
http POST "$receive" '{body, attempts, deliveries, redelivered}'
tx=transactions/$(transaction)
mkfifo statements executed
sql <statements >executed &
exec 4>statements 5<executed
# execute SQL: returns when the open connection has run these statements.
execute() {
    printf '%s\n.print executed\n' "$1" >&4
    grep -q -x executed <&5
}
execute 'begin immediate;'
http POST "$tx/enlist?resource=ledger" '.probe | type'
execute "$(jq -r '.sql[] + ";"' answer) insert into booking values ('desk');"
http POST "$tx/messages?queue=shipments" - -d desk
http POST "$tx/prepare" '.sql | type'
execute "$(jq -r '.sql[] + ";"' answer) commit;"
http POST "$tx/commit" .outcome
exec 4>&-
wait $!
show 'map(.body)' receive shipments --wait 30s

echo '# Triggers'
sql "create table outbox (id text primary key, position integer, customer text, type text, payload text);
    insert into outbox values
        ('a', 2, 'ann', 'placed', '<Order><Line>1.10</Line><Scan>aGk=</Scan></Order>'),
        ('b', 1, 'bob', 'placed', '<Order><Line>pen</Line><Line>ink</Line><Scan>aG8=</Scan></Order>'),
        ('c', 3, 'eve', 'draft', '')"
cat >outbox.toml <<'END'
[from.table]
resource = "ledger"
table = "outbox"
key = "id"
order = "position"
where = "o.type <> 'draft'"
body = "payload"
order_key = "customer"
label = "type"
headers = { event = "id" }

[send]
queue = "shipments"
END
cat >book.toml <<'END'
queue = "shipments"
prefetch = 8

[database]
resource = "ledger"
statements = ["insert into booking values (:line)", "insert into booking values (hex(:scan))"]
format = "xml"
lists = ["line"]
texts = ["line"]
base64 = ["scan"]
END
run trigger run outbox.toml --until-empty
show 'map({key, label: .label})' peek shipments --selector "event IN ('a', 'b', 'c')"
run trigger run book.toml --until-empty
sql 'select body from booking; select id from outbox'
show . trigger stalls
http GET stalls .

echo '# Acknowledgments'
run send shipments vase --acknowledge failures --acknowledge-to acks --acknowledge-body
run queue purge shipments
show 'map({class, body})' receive acks --wait 30s
