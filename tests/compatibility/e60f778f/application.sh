#!/bin/sh
# A script that was written against commit e60f778f. It has to go on working, so this file is never changed.
# It prints only exit codes, statuses, bodies and chosen JSON fields, because other text may change and fields be added.
set -eu
cp "$(dirname -- "$0")"/triggers/*.toml .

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

echo '# Definitions and triggers'
cat >definitions.toml <<'END'
[queues]
inbox = {}
other = {}
copies = {}
quotes = {}
bank = {}
acks = {}
shipments = { journal = "1d" }
orders = { order = "key", max-attempts = 1, quota = "1MiB" }
replies = { order = "correlation" }
prices = { topic = true }

[[subscriptions]]
topic = "prices"
queue = "copies"
filters = [["region=emea"]]
END
run definitions apply definitions.toml
sqlite3 -cmd '.timeout 30000' shop.db <<'END'
create table item (id integer, name text, price integer);
create table pay (nonce text not null unique, signer text, amount integer);
create table outbox (id integer primary key, payload text);
insert into item values (7, 'lamp', 120), (8, 'desk', 300);
insert into outbox (payload) values
    ('{"customer": "ann", "item": "lamp", "total": 120}'), ('{"customer": "ann", "item": "bad", "total": 100}'),
    ('{"customer": "bob", "item": "pen", "total": 5}'), ('{"customer": "eve", "item": "safe", "total": 900}'),
    ('{"customer": "ann", "item": "desk", "total": 300}');
END
run trigger run outbox.toml --until-empty
run send inbox spam
run send inbox call --label urgent-1 --priority 6
run trigger run rules.toml --until-empty
cat urgent.txt
show '.[].key' peek other
show '{messages, order, max_attempts, quota}' queue show orders
show '.[] | {key, messages, state}' queue keys orders
run trigger run batch.toml --until-empty --workers 2
show '.[].key' receive shipments --count 2 --wait 30s
show '.[].key' peek shipments+journal
show '.[] | {queue, reason}' dead-letter list
show '.removed' queue purge copies

echo '# Request and reply'
quote='<Quote id="7"><Buyer><City>Ulm</City></Buyer></Quote>'
fails request quotes "$quote" --reply-to replies --once quote-7 --wait 50ms
run trigger run reply.toml --until-empty
run request quotes "$quote" --reply-to replies --once quote-7
jq -c . answer

echo '# Signatures and encryption'
run queue create salaries --recipient payroll.pub --require encrypted
fails send salaries plaintext
run send salaries '{"pay": 100}' --sign shop.key --encrypt
run trigger run signed.toml --until-empty
show '.[] | {body, signer}' receive bank --trust shop.pub --decrypt payroll.key --wait 30s
sqlite3 -cmd '.timeout 30000' shop.db \
    'select group_concat(body) from booking; select signer, amount from pay; select count(*) from outbox'

echo '# Imports and topics'
for _ in first again; do
    printf 'customer,item\nann,lamp\nbob,desk\n' | run send orders --csv --key-from customer --producer may
done
show '.[].body | fromjson' receive orders --key bob
fails receive orders --key bob --wait 0s
show '.moved' queue move orders other
run subscribe prices copies --where 'label^=oil.'
show '.[] | {queue, filters: (.filters | sort), state}' queue subscriptions prices
run send prices 70 --express
run send prices 71 --header region=emea --acknowledge receive --acknowledge-to acks
show '.[] | {body, topic}' receive copies --wait 30s
show '.[] | {class, class_number}' receive acks --wait 30s
run unsubscribe prices copies
fails queue show missing
fails send orders --no-such-flag

echo '# HTTP'
http POST queues/orders/messages '.ids | length' -H 'Content-Type: application/vnd.handfast+json' \
    -d '[{"body": "1", "key": "bob"}, {"body": "2", "key": "ann"}]'
http POST queues/orders/messages - -H 'Handfast-Order-Key: ann' -H 'Handfast-Label: last' -d 3
http POST 'queues/orders/receive?key=ann&count=10' 'map(.body)'
owner=$(transaction)
http GET 'queues/orders/keys?blocked=true' 'map({key, state})'
http POST queues/prices/subscribe - -d '{"queue": "copies", "where": ["region=emea"]}'
http POST "transactions/$owner/export" -
token=$(jq -r .token answer)
http POST transactions/join - -H "Handfast-Token: $token"
part=$(transaction)
http POST "transactions/$part/messages?queue=prices" - -H 'Handfast-Header: region=emea' -d 72
http POST "transactions/$part/finish" -
http POST transactions/join .code -H "Handfast-Token: $token"
http POST "transactions/$owner/commit" .outcome
http GET 'queues/copies/messages?wait=30s' 'map({body, topic})'

http POST 'queues/quotes/request?reply_to=replies&wait=50ms' - -H 'Idempotency-Key: quote-8' -d 8
http POST 'queues/quotes/receive?wait=30s' .body
responder=$(transaction)
http POST "transactions/$responder/reply" - -d 9.90
http POST "transactions/$responder/commit" .outcome
http POST 'queues/quotes/request?reply_to=replies&wait=30s' .body -H 'Idempotency-Key: quote-8' -d 8

http POST 'queues/bank/messages?after=1h' - -d later
scheduled=$(jq -r '.ids[0]' answer)
http PATCH queues/bank - -d '{"quota_messages": 1}'
http GET queues/bank '{scheduled, quota_messages}'
http POST queues/bank/messages .code -d more
run cancel bank "$scheduled"
http POST queues/salaries/messages .code -d plaintext
http POST queues/other/move .moved -d '{"to": "inbox", "count": 2}'
http POST queues/inbox/purge .removed

echo '# Users'
http PUT users/admin - -d '{"groups": ["administrators"]}'
HANDFAST_KEY=$(jq -r .key answer)
export HANDFAST_KEY
run user add till --output json
till="Authorization: Bearer $(jq -r .key answer)"
run queue grant bank till WriteMessage
http POST queues/bank/messages - -d 5
http POST queues/bank/messages - -H "$till" -d 5
http POST queues/bank/receive .code -H "$till"
show '.[].body' receive bank
