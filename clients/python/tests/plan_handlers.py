"""A worker for `handfast crash-test --plan`. The argument is `join`, which prefetches, or `within`."""

import os
import sys
from collections.abc import Callable
from typing import Any

import psycopg
from psycopg_pool import ConnectionPool

from handfast import Received, Transaction
from handfast.worker import Worker


def connect() -> psycopg.Connection[Any]:
    return psycopg.connect(os.environ["DATABASE_URL"])


def adapter(callback: Callable[..., None]) -> None:
    with pool.connection() as db:
        callback(db, db.execute)


pool, worker = ConnectionPool(os.environ["DATABASE_URL"], min_size=0, max_size=2, timeout=5, open=True), Worker()
WAYS: dict[str, Any] = {"join": {"join": {"shop": connect}, "prefetch": 32}, "within": {"within": {"shop": adapter}}}


@worker.handler("orders", concurrency=2, **WAYS[sys.argv[1]])
def book(tx: Transaction, order: Received, db: psycopg.Connection[Any]) -> None:
    db.execute("insert into booking (body) values (%s)", [order.text])
    tx.send_with_commit("shipments", order.text)


worker.run()
