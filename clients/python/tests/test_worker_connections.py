"""Tests the connections that a worker gives to its handlers."""

import asyncio
import contextlib
import functools
import inspect
import itertools
import re
import sqlite3
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import asyncpg
import peewee
import psycopg
import psycopg2.extras
import pyodbc
import pytest
from conftest import Database, Databases, Kind, new_queue
from private_servers import Handfast
from server_fixtures import Proxies
from stored import eventually
from test_prefetch import BODIES, drain, filled, texts
from test_worker import errors, running

import handfast
from handfast import AsyncTransaction, Received, Transaction
from handfast.worker import Worker

DRIVERS: dict[str, Callable[[str], Any]] = {
    "psycopg": psycopg.connect,
    "psycopg2": psycopg2.connect,
    "asyncpg": asyncpg.connect,
}
NEVER = "insert into booking values ('never')"


@pytest.fixture
def shop(databases: Databases, monkeypatch: pytest.MonkeyPatch) -> Database:
    """Also lifts a limit on time, so that a slow machine has chains too."""
    monkeypatch.setattr("handfast.worker._depth.WORK_MAX", 600)
    return databases("postgres")


class OtherDriver:
    """A connection of a driver that Handfast does not know."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        self.cursor, self.close, self._connection = connection.cursor, connection.close, connection

    def commit(self) -> None:
        self._connection.commit()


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
@pytest.mark.parametrize(("driver", "end"), [*itertools.product(["psycopg2", "asyncpg"], ["commit", "rollback"])])
def test_no_row_follows_the_end_of_the_transaction(
    server: Handfast, hf: handfast.Handfast, shop: Database, driver: str, end: str, mode: str
) -> None:
    async def adapter(callback: Callable[..., Any]) -> None:
        if driver == "psycopg2":
            with contextlib.closing(connect()) as db, db:
                await callback(db, db.cursor().execute)
        else:
            async with asyncpg.create_pool(shop.url(), min_size=1) as pool, pool.acquire() as db, db.transaction():
                await callback(db, db.execute)

    async def book(tx: AsyncTransaction, order: Received, db: Any) -> None:
        for sql in [NEVER, end] * 3:
            with contextlib.suppress(Exception):
                await execute(db, sql)

    orders, worker = filled(hf, ["order"], dead_letter=(dead := new_queue(hf)), max_failures=1), Worker(server.url)
    connect = functools.partial(DRIVERS[driver], shop.url())
    options: dict[str, Any] = {mode: {shop.name: connect if mode == "join" else adapter}}
    worker.handler(orders, **options)(book)
    drain(hf, worker, orders)
    assert (shop.bodies(), texts(hf, dead)) == ([], ["order"])


def commit(_: Transaction, db: Any) -> None:
    db.cursor().execute(NEVER)
    db.commit()


def commit_in_block(_: Transaction, db: Any) -> None:
    psycopg2.extensions.quote_ident("booking", db)  # It refuses a proxy.
    with db:
        db.cursor(cursor_factory=psycopg2.extras.RealDictCursor).execute(NEVER)


def commit_over_odbc(_: Transaction, db: Any) -> None:
    with db, db.cursor() as cursor, cursor.execute(NEVER) as result:
        result.commit()


def commit_transaction(tx: Transaction, db: Any) -> None:
    db.execute(NEVER)
    tx.commit()


def close(_: Transaction, db: Any) -> None:
    with db:
        db.cursor().execute(NEVER)


def roll_back(_: Transaction, db: Any) -> None:
    db.rollback()
    db.execute(NEVER)


def option(mode: str, shop: Database, connect: Callable[[Database], Any] = Database.connect) -> dict[str, Any]:
    def adapter(callback: Callable[..., Any]) -> None:
        with contextlib.closing(connect(shop)) as db:
            is_peewee = isinstance(db, peewee.Database)
            with db.atomic() if is_peewee else contextlib.nullcontext():
                callback(db, db.execute_sql if is_peewee else lambda sql: db.cursor().execute(sql))
            db.commit()

    return {mode: {shop.name: functools.partial(connect, shop) if mode == "join" else adapter}}


def peewee_of(shop: Database) -> Any:
    if shop.kind == "sqlite":
        return peewee.SqliteDatabase(shop.address)
    return peewee.MySQLDatabase(shop.address, host="127.0.0.1", port=shop.port, user="app")


@pytest.mark.parametrize(
    ("mode", "kind", "connect", "deed", "is_caught"),
    [
        ("join", "psycopg2", Database.connect, commit_in_block, True),
        ("within", "psycopg2", Database.connect, commit_in_block, True),
        ("within", "psycopg2", Database.connect, commit, False),
        ("within", "postgres", lambda shop: pyodbc.connect(**shop.data_source()), commit_over_odbc, True),
        ("within", "mariadb", peewee_of, commit, True),
        ("within", "sqlite", peewee_of, commit, False),
        ("within", "sqlite", lambda shop: OtherDriver(shop.connect()), commit, True),
        ("join", "mariadb", Database.connect, lambda _, db: db.begin(), True),
        ("join", "postgres", Database.connect, commit_transaction, True),
        ("join", "postgres", Database.connect, roll_back, False),
        ("join", "mariadb", Database.connect, close, False),
        ("within", "mysqlclient", Database.connect, close, False),
    ],
)
def test_a_handler_that_ends_its_transaction_stores_nothing_and_is_told(
    server: Handfast,
    hf: handfast.Handfast,
    databases: Databases,
    mode: str,
    kind: Kind,
    connect: Callable[[Database], Any],
    deed: Callable[[Transaction, Any], None],
    is_caught: bool,
) -> None:
    shop, dead, worker = databases(kind), new_queue(hf), Worker(server.url)

    def book(tx: Transaction, order: Received, db: Any) -> None:
        for _ in range(3):
            with contextlib.suppress(Exception) if is_caught else contextlib.nullcontext():
                deed(tx, db)

    orders = filled(hf, ["order"], dead_letter=dead, max_failures=1)
    worker.handler(orders, **option(mode, shop, connect))(book)
    drain(hf, worker, orders)
    assert shop.bodies() == []
    assert re.search("Handfast|adapter", errors(hf, dead)["order"])


@pytest.mark.parametrize(("mode", "kind"), [("join", "psycopg2"), ("within", "mariadb"), ("within", "sqlite")])
def test_a_second_transaction_in_a_handler_needs_within_on_its_connection(
    server: Handfast, hf: handfast.Handfast, databases: Databases, kind: Kind, mode: str
) -> None:
    shop, dead, worker = databases(kind), new_queue(hf), Worker(server.url)
    connect = functools.partial(sqlite3.connect, shop.address, timeout=0) if kind == "sqlite" else shop.connect

    def serve(case: str, own: Any) -> None:
        with contextlib.suppress(handfast.JoinError), contextlib.closing(connect()) as other:
            db = own if "own" in case else other
            with hf.transaction() if "join" in case else hf.within(shop.name, lambda s: db.cursor().execute(s)) as tx:
                if "join" in case:
                    tx.join(shop.name, db)
                db.cursor().execute(shop.insert, [case])
            other.commit()

    def book(tx: Transaction, order: Received, db: Any) -> None:
        if order.text == "ended":
            tx.reject("no such article")
        with ThreadPoolExecutor() as pool:
            pool.submit(serve, order.text, db).result() if "pool" in order.text else serve(order.text, db)

    allowed = ["own", "ended"] if mode == "join" else ["own"]
    refused = ["other", "other in a pool", "join", "join own", "join in a pool"]
    orders = filled(hf, [*allowed, *refused], dead_letter=dead, max_failures=1)
    worker.handler(orders, **option(mode, shop))(book)
    drain(hf, worker, orders)
    assert sorted(shop.bodies()) == sorted(allowed)
    assert [case for case, error in errors(hf, dead).items() if "would repeat" in error] == refused


@pytest.mark.parametrize(("mode", "kind"), [("join", "mariadb"), ("within", "mysqlclient")])
def test_an_error_behind_the_first_result_counts(
    server: Handfast, hf: handfast.Handfast, databases: Databases, kind: Kind, mode: str
) -> None:
    shop, dead, worker = databases(kind), new_queue(hf), Worker(server.url)
    orders, sql = filled(hf, ["bad"], dead_letter=dead, max_failures=1), "select 1; signal sqlstate '23000'"
    worker.handler(orders, **option(mode, shop))(lambda _, __, db: db.cursor().execute(f"begin not atomic {sql}; end"))
    drain(hf, worker, orders)
    assert "1644" in errors(hf, dead)["bad"]


@pytest.mark.parametrize("kind", ["mariadb", "mysqlclient"])
def test_a_ping_does_not_replace_a_lost_session(hf: handfast.Handfast, databases: Databases, kind: Kind) -> None:
    shop = databases(kind)
    with contextlib.closing(shop.connect()) as db, pytest.raises(Exception, match=r"20(06|13)"), hf.transaction() as tx:
        db.autocommit(True)
        tx.join(shop.name, db)
        shop.run(f"kill {db.thread_id()}")
        db.ping(True)
        db.cursor().execute(NEVER)
    assert shop.bodies() == []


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


def test_consumers_cannot_share_a_connection(
    server: Handfast, queue: str, shop: Database, caplog: pytest.LogCaptureFixture
) -> None:
    db, worker = shop.connect(), Worker(server.url)
    worker.handler(queue, concurrency=2, join={shop.name: lambda: db})(print)
    with running(worker):
        eventually(lambda: "a connection that is in use" in caplog.text)
