"""A worker for `handfast crash-test --plan`, which knows nothing of the test.

The first argument is `join` or `within`. The second is `right`, or the mistake that it makes. It ends at any error, and
relies on being restarted.
"""

import contextlib
import os
import sys

import psycopg

import handfast

WAY, MISTAKE = sys.argv[1:]
INSERT = "insert into booking (body) values (%s)"

hf = handfast.connect()
db = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
second = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)


def work(tx: handfast.Transaction, order: handfast.Received) -> None:
    if MISTAKE != "row-after-commit":
        (second if MISTAKE == "second-connection" else db).execute(INSERT, [order.text])
    (hf if MISTAKE == "send-outside" else tx).send("shipments", order.text)


def book(tx: handfast.Transaction, order: handfast.Received) -> None:
    if WAY == "join":
        tx.join("shop", db)
        work(tx, order)
        tx.commit()
    else:
        with db.transaction(), tx.within("shop", db.execute):
            work(tx, order)
    if MISTAKE == "row-after-commit":
        db.execute(INSERT, [order.text])


while True:
    with contextlib.suppress(handfast.NoMessage), hf.transaction() as first:
        received = first.receive("orders", wait=10)
        if MISTAKE == "receive-before-work":
            first.commit()
            with hf.transaction() as later:
                book(later, received)
        else:
            book(first, received)
