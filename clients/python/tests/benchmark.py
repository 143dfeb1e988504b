"""Compares a worker with a PostgreSQL table queue (`SKIP LOCKED`): receive a message, insert a row, send a message.

Run it with `HANDFAST_PROGRAM=... PYTHONPATH=../conformance python tests/benchmark.py`. Both sides use one thread and
the same database. They alternate in runs of about a second, and each figure is the median of these runs. The option
`--prefetch` sets that of the handler.
"""

from __future__ import annotations

import argparse
import statistics
import tempfile
import time
import uuid
from typing import Any, NamedTuple

import private_servers
import psycopg

import handfast
from handfast.testing import PrivateServer
from handfast.worker import Worker

RUNS = 9
BODY = "x" * 100
BOOK = "insert into booking select unnest(%s::text[])"
TAKE = """delete from orders where id in (select id from orders order by id limit %s for update skip locked)
          returning body"""


class Run(NamedTuple):
    rate: float
    """Messages per second."""
    cpu: float
    """Microseconds of Python's CPU time per message."""


class Stopwatch:
    """Runs from a point in a run's first transaction, which also connects, to the same point in its last."""

    def __init__(self) -> None:
        self._laps: list[tuple[float, float]] = []

    def lap(self) -> None:
        self._laps.append((time.monotonic(), time.thread_time()))

    def result(self, messages: int) -> Run:
        (began, cpu_before), (ended, cpu_after) = self._laps
        return Run(messages / (ended - began), (cpu_after - cpu_before) / messages * 1e6)


def table_queue(url: str, count: int, batch: int) -> Run:
    watch = Stopwatch()
    with psycopg.connect(url) as db:
        for table in ("orders", "shipments"):
            db.execute(f"drop table if exists {table}; create table {table} (id bigserial primary key, body text)")
        db.execute("insert into orders (body) select %s from generate_series(1, %s)", [BODY, batch + count])
        db.execute("analyze orders")
        db.commit()
        for done in range(0, count + 1, batch):
            bodies = [body for (body,) in db.execute(TAKE, [batch])]
            db.execute(BOOK, [bodies])
            db.execute("insert into shipments (body) select unnest(%s::text[])", [bodies])
            db.commit()
            if done in (0, count):
                watch.lap()
    check_bookings(url, batch + count)
    return watch.result(count)


def handfast_queue(server: PrivateServer, url: str, count: int, batch: int, prefetch: int) -> Run:
    orders, shipments = (f"{name}-{uuid.uuid4()}" for name in ("orders", "shipments"))
    worker, watch, done = Worker(server.url), Stopwatch(), 0

    @worker.handler(orders, batch=batch, prefetch=prefetch, join={"ledger": lambda: psycopg.connect(url)})
    def book(tx: handfast.Transaction, messages: list[handfast.Received], db: psycopg.Connection[Any]) -> None:
        nonlocal done
        bodies = [message.text for message in messages]
        db.execute(BOOK, [bodies])
        if batch == 1:
            tx.send_with_commit(shipments, bodies[0])
        else:
            tx.send_many(shipments, bodies)
        if done in (0, count):
            watch.lap()
        if done == count:
            worker.stop()
        done += len(bodies)

    with handfast.connect(server.url) as hf:
        hf.create_queue(orders)
        hf.create_queue(shipments)
        for sent in range(0, batch + count, 1_000):
            hf.send_many(orders, [BODY] * min(1_000, batch + count - sent))
        worker.run()
    check_bookings(url, batch + count)
    return watch.result(count)


def check_bookings(url: str, count: int) -> None:
    with psycopg.connect(url) as db:
        assert db.execute("select count(*) from booking").fetchone() == (count,)
        db.execute("truncate booking")


def summary(runs: list[Run]) -> str:
    rate, cpu = map(statistics.median, zip(*runs))
    return f"{rate:,.0f}/s ({cpu:,.0f} µs of Python per message)"


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--prefetch", type=int, default=32, help="0 turns it off; the default is 32")
    prefetch = parser.parse_args().prefetch
    with private_servers.postgres() as url, tempfile.TemporaryDirectory() as path, PrivateServer(path) as server:
        with psycopg.connect(url) as db:
            db.execute("create table booking (body text)")
        server.add_resource("ledger", "--postgres", url)
        for batch in (1, 100):
            count = batch * max(10, round(table_queue(url, 30 * batch, batch).rate / batch))
            tables: list[Run] = []
            ours: list[Run] = []
            until = time.monotonic() + 30
            while len(ours) < RUNS and time.monotonic() < until:
                tables.append(table_queue(url, count, batch))
                ours.append(handfast_queue(server, url, count, batch, prefetch))
            ratios = [our.rate / table.rate for our, table in zip(ours, tables)]
            print(f"batches of {batch}: table queue {summary(tables)}, Handfast {summary(ours)}")
            print(f"  ratio {statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f}, {len(ours)} runs)")


if __name__ == "__main__":
    main()
