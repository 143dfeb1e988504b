"""Compares a worker with a PostgreSQL table queue (`SKIP LOCKED`): receive a message, insert a row, send a message.

Run it with `HANDFAST_PROGRAM=... PYTHONPATH=../conformance python tests/benchmark.py [MESSAGES]`. Both use one thread
and the same database.
"""

from __future__ import annotations

import sys
import tempfile
import time
from typing import Any

import private_servers
import psycopg

import handfast
from handfast.testing import PrivateServer
from handfast.worker import Worker

BODY = "x" * 100
BOOK = "insert into booking select unnest(%s::text[])"
TAKE = """delete from orders where id in (select id from orders order by id limit %s for update skip locked)
          returning body"""


def table_queue(url: str, count: int, batch: int) -> float:
    """Returns messages per second."""
    with psycopg.connect(url) as db:
        for table in ("orders", "shipments"):
            db.execute(f"drop table if exists {table}; create table {table} (id bigserial primary key, body text)")
        db.execute("insert into orders (body) select %s from generate_series(1, %s)", [BODY, count])
        db.execute("analyze orders")
        db.commit()
        began = time.monotonic()
        while bodies := [body for (body,) in db.execute(TAKE, [batch])]:
            db.execute(BOOK, [bodies])
            db.execute("insert into shipments (body) select unnest(%s::text[])", [bodies])
            db.commit()
        return count / (time.monotonic() - began)


def handfast_queue(server: PrivateServer, url: str, count: int, batch: int) -> float:
    orders, shipments, worker = f"orders-{batch}", f"shipments-{batch}", Worker(server.url)
    with handfast.connect(server.url) as hf:
        hf.create_queue(orders)
        hf.create_queue(shipments)
        for sent in range(0, count, 1_000):
            hf.send_many(orders, [BODY] * min(1_000, count - sent))
    done, ended = 0, 0.0

    @worker.handler(orders, batch=batch, join={"ledger": lambda: psycopg.connect(url)})
    def book(tx: handfast.Transaction, messages: list[handfast.Received], db: psycopg.Connection[Any]) -> None:
        nonlocal done, ended
        bodies = [message.text for message in messages]
        db.execute(BOOK, [bodies])
        if batch == 1:
            tx.send_with_commit(shipments, bodies[0])
        else:
            tx.send_many(shipments, bodies)
        done += len(bodies)
        if done >= count:
            tx.commit()
            ended = time.monotonic()
            worker.stop()

    began = time.monotonic()
    worker.run()
    return count / (ended - began)


def main() -> None:
    count = int(sys.argv[1]) if sys.argv[1:] else 2_000
    with private_servers.postgres() as url, tempfile.TemporaryDirectory() as path, PrivateServer(path) as server:
        with psycopg.connect(url) as db:
            db.execute("create table booking (body text)")
        server.add_resource("ledger", "--postgres", url)
        for batch, messages in ((1, count), (100, 20 * count)):
            table, ours = table_queue(url, messages, batch), handfast_queue(server, url, messages, batch)
            print(f"batches of {batch}: table queue {table:,.0f}/s, Handfast {ours:,.0f}/s, ratio {ours / table:.2f}")


if __name__ == "__main__":
    main()
