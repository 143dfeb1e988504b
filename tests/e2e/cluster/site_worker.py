"""Books the orders of the queues `join` and `within` in those ways, and forwards them. The argument is the database."""

from __future__ import annotations

import json
import sys
import threading
from collections.abc import Callable
from typing import Any

import psycopg2

import handfast
from handfast.worker import Worker

own = threading.local()


def connect() -> Any:
    return psycopg2.connect(sys.argv[1])


def adapter(callback: Callable[..., None]) -> None:
    if not hasattr(own, "db") or own.db.closed:
        own.db = connect()
    with own.db as db:
        callback(db, db.cursor().execute)


def book(tx: handfast.Transaction, order: handfast.Received, db: Any) -> None:
    db.cursor().execute("insert into booking values (%s)", [json.loads(order.text)["id"]])
    tx.send("shipments", order.text)


worker = Worker()
worker.handler("join", concurrency=2, join={"shop": connect})(book)
worker.handler("within", concurrency=2, within={"shop": adapter})(book)
worker.run()
