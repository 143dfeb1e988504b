"""Tests a worker's own PostgreSQL connection."""

import asyncio
import contextlib
import functools
import inspect
import itertools
from collections.abc import Callable
from typing import Any

import asyncpg
import psycopg
import psycopg2
import pytest
from conftest import Database, Databases, new_queue
from private_servers import IS_NIGHTLY, Handfast
from server_fixtures import Proxies
from stored import eventually
from test_prefetch import BODIES, drain, filled, texts
from test_worker import running

import handfast
from handfast import AsyncTransaction, Received, Transaction
from handfast.worker import Worker

DRIVERS: dict[str, Callable[[str], Any]] = {
    "psycopg": psycopg.connect,
    "psycopg2": psycopg2.connect,
    "asyncpg": asyncpg.connect,
}


@pytest.fixture
def shop(databases: Databases, monkeypatch: pytest.MonkeyPatch) -> Database:
    """Also lifts a limit on time, so that a slow machine has chains too."""
    monkeypatch.setattr("handfast.worker._depth.WORK_MAX", 600)
    return databases("postgres")


async def execute(db: Any, sql: str) -> None:
    result = (db if isinstance(db, asyncpg.Connection) else db.cursor()).execute(sql)
    if inspect.isawaitable(result):
        await result


def open_transactions(shop: Database) -> int:
    with contextlib.closing(shop.connect()) as db:
        query = "select from pg_stat_activity where application_name = 'worker' and state <> 'idle'"
        return int(db.execute(query).rowcount)


@pytest.mark.parametrize(("driver", "round_trips"), [("psycopg", 4), ("psycopg2", 6), ("asyncpg", 6)])
def test_each_message_has_a_transaction_of_its_own_and_an_idle_worker_has_none(
    server: Handfast,
    hf: handfast.Handfast,
    shop: Database,
    proxies: Proxies,
    monkeypatch: pytest.MonkeyPatch,
    driver: str,
    round_trips: int,
) -> None:
    monkeypatch.setattr("handfast.worker._depth.STALE_AFTER", 600)
    orders, worker, proxy = filled(hf), Worker(server.url), proxies(shop.port)
    join = {shop.name: lambda: DRIVERS[driver](f"{shop.url(proxy.port)}?application_name=worker")}

    @worker.handler(orders, prefetch=2, join=join, isolation="repeatable read")
    async def book(tx: AsyncTransaction, order: Received, db: Any) -> None:
        await execute(db, "insert into booking select current_setting('transaction_isolation') || txid_current()")

    with running(worker):
        eventually(lambda: hf.queue(orders).messages == 0)
        assert open_transactions(shop) == 0
    assert len({body for body in shop.bodies() if body.startswith("repeatable read")}) == len(BODIES)
    marks = [index for index, request in enumerate(proxy.requests) if b"(gtrid, outcome)" in request]
    assert min(later - earlier for earlier, later in itertools.pairwise(marks)) == round_trips


@pytest.mark.parametrize("mode", ["join", "within"])
def test_a_task_that_outlives_its_failed_handler_stores_nothing(
    server: Handfast, hf: handfast.Handfast, shop: Database, mode: str
) -> None:
    orders, worker = filled(hf, ["order"], dead_letter=new_queue(hf), max_failures=1), Worker(server.url)
    tasks: list[asyncio.Task[None]] = []

    async def adapter(callback: Callable[..., Any]) -> None:
        db = await connect()
        try:
            async with db.transaction():
                await callback(db, db.execute)
        finally:
            await asyncio.wait(tasks, timeout=0.2)
            await db.close()

    async def keep_writing(db: Any) -> None:
        with contextlib.suppress(psycopg.Error):
            while True:
                await db.execute(shop.insert, ["late"])
                await asyncio.sleep(0.0005)

    async def book(tx: AsyncTransaction, order: Received, db: Any) -> None:
        tasks.append(asyncio.create_task(keep_writing(db)))
        raise KeyError

    connect = functools.partial(psycopg.AsyncConnection.connect, shop.url(), autocommit=True)
    options: dict[str, Any] = {mode: {shop.name: connect if mode == "join" else adapter}}
    worker.handler(orders, **options)(book)
    drain(hf, worker, orders)
    assert (len(tasks), shop.bodies()) == (1, [])


@pytest.mark.parametrize("lost", ["lose_answer_to", *(["lose_request"] if IS_NIGHTLY else [])])
def test_a_database_that_is_lost_during_a_commit_repeats_and_reorders_no_message(
    server: Handfast, hf: handfast.Handfast, shop: Database, proxies: Proxies, lost: str
) -> None:
    orders, shipments, worker, proxy = filled(hf), new_queue(hf), Worker(server.url), proxies(shop.port)

    @worker.handler(orders, prefetch=4, join={shop.name: lambda: shop.connect(proxy.port)})
    def book(tx: Transaction, order: Received, db: Any) -> None:
        if order.text == BODIES[4] and not order.redelivered:
            setattr(proxy, lost, b"COMMIT")
        db.execute(shop.insert, [order.text])
        tx.send_with_commit(shipments, order.text)

    drain(hf, worker, orders)
    assert shop.bodies() == texts(hf, shipments) == BODIES
    assert not proxy.is_armed
