#!/bin/sh
# A script that was written against commit 61d1deb. It has to go on working, so this file is never changed.
#
#     curl.sh http://127.0.0.1:1801
set -eu
url=$1/v1

# ask CURL-ARGUMENTS...: prints the status. The body is in the file "answer", and the headers are in "head".
ask() {
    curl --silent --show-error --noproxy '*' --output answer --dump-header head --write-out '%{http_code}\n' "$@"
}
header() {
    tr -d '\r' <head | sed -n "s/^$1: //p"
}
# field NAME: the first member of that name in the answer.
field() {
    grep -o "\"$1\": *[^,}]*" answer | head -n 1 | tr -d ' '
}

ask -X PUT "$url/queues/orders" -d '{"max_attempts": 1}'
ask -X PUT "$url/queues/shipments"
for _ in first again; do
    ask "$url/queues/orders/messages" -H 'Idempotency-Key: order-1' -H 'Content-Type: application/json' \
        -H 'Handfast-Label: new' -H 'Handfast-Priority: 5' -H 'Handfast-Ttbr: 10m' -H 'Handfast-Header: shop=north' -d '{"id": 1}'
done
ask "$url/queues/orders/messages" -H 'Idempotency-Key: order-1' -d '{"id": 2}'
field code
ask "$url/queues/orders/messages" -H 'Content-Type: application/vnd.handfast+json' -d '[{"body": "2"}, {"body": "3"}]'
ask "$url/queues/orders/messages?limit=2"
field body

ask -X POST "$url/queues/orders/receive?wait=20s"
for name in label priority time_to_be_received_ms value; do field $name; done
tx=$(header handfast-transaction)
ask "$url/transactions/$tx/messages?queue=shipments" -d 'ship it'
ask -X POST "$url/transactions/$tx/commit?queue=shipments" -d 'and the bill'
ask "$url/transactions/$tx"
field outcome

ask -X POST "$url/transactions?timeout=10m"
tx=$(header handfast-transaction)
ask -X POST "$url/queues/orders/receive" -H "Handfast-Transaction: $tx"
ask -X DELETE "$url/transactions/$tx" -d '{"blame": "message", "error": "no such customer"}'
until ask "$url/dead-letters?queue=orders" >/dev/null && grep -q reason answer; do sleep 0.1; done
field reason
ask "$url/dead-letters/groups"
ask "$url/dead-letters/return" -d "{$(field group)}"

ask "$url/queues/shipments"
field messages
ask -X DELETE "$url/queues/shipments?discard=true"
ask -X POST "$url/queues/shipments/receive"
field code
for path in v1/queues 'v1/transactions?in-doubt=true' v1/status v1/resources v1/openapi.json health metrics; do
    ask "$1/$path"
done
