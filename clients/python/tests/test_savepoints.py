"""Tests what the conformance suite leaves out of savepoints: each library's nested blocks, and busy connections."""

import asyncio
import contextlib
from collections.abc import Iterator
from typing import Any

import aiosqlite
import asyncpg
import MySQLdb.cursors
import peewee
import psycopg
import pymysql
import pytest
from conftest import Database, Databases, Kind, counts, left, sent
from private_servers import Handfast
from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session
from test_sqlalchemy import Booking, engine_of, url

import handfast

pytestmark = pytest.mark.usefixtures("no_retry_delay")

MODES = pytest.mark.parametrize("mode", ["join", "within"])


@contextlib.contextmanager
def unit(hf: handfast.Handfast, mode: str, shop: Database, db: Any, execute: Any) -> Iterator[handfast.Transaction]:
    if mode == "join":
        with hf.transaction() as tx:
            tx.join(shop.name, db)
            yield tx
    else:
        with hf.transaction() as tx:
            try:
                with tx.within(shop.name, execute):
                    yield tx
                db.commit()
            except Exception:
                db.close()
                raise


@pytest.mark.parametrize("way", ["join", "adapter", "function"])
def test_a_nested_transaction_of_a_session_undoes_its_sends(
    hf: handfast.Handfast, queue: str, databases: Databases, way: str
) -> None:
    shop = databases("postgres")
    with engine_of(url(shop)) as engine, Session(engine) as session:
        execute = session.connection().exec_driver_sql if way == "adapter" else lambda sql: session.execute(text(sql))
        with unit(hf, way, shop, session, execute) as tx:
            for body in ("lamp", "bad", "desk"):
                with contextlib.suppress(Exception), session.begin_nested():
                    session.add(booking := Booking(body=body))
                    tx.send(queue, body)
                    assert booking in session.new
            # These have no statement of their own, so SQLAlchemy would set no savepoint.
            with contextlib.suppress(KeyError), session.begin_nested():
                with session.begin_nested():
                    tx.send_with_commit(queue, "undone")
                raise KeyError
    assert (shop.bodies(), sent(hf, queue)) == (["desk", "lamp"], ["lamp", "desk"])


@MODES
def test_a_nested_transaction_of_an_async_session_undoes_its_sends(
    server: Handfast, hf: handfast.Handfast, queue: str, databases: Databases, mode: str
) -> None:
    async def book(tx: handfast.AsyncTransaction, session: AsyncSession) -> None:
        for body in ("lamp", "bad"):
            with contextlib.suppress(Exception):
                async with session.begin_nested():
                    session.add(Booking(body=body))
                    await asyncio.gather(tx.send(queue, body), tx.send(queue, body))

    async def main() -> None:
        engine = create_async_engine(url(shop, "postgresql+asyncpg"))
        async with handfast.AsyncHandfast(server.url) as client, AsyncSession(engine) as session:
            if mode == "join":
                async with client.transaction() as tx:
                    await tx.join(shop.name, session)
                    await book(tx, session)
            else:
                async with session.begin(), client.within(shop.name, lambda sql: session.execute(text(sql))) as tx:
                    await book(tx, session)
        await engine.dispose()

    shop = databases("postgres")
    asyncio.run(main())
    assert (shop.bodies(), sent(hf, queue)) == (["lamp"], ["lamp", "lamp"])


def test_a_send_beside_the_nested_transaction_of_another_task_is_refused(
    server: Handfast, hf: handfast.Handfast, queue: str, databases: Databases
) -> None:
    async def try_booking(session: AsyncSession, both: asyncio.Barrier) -> None:
        async with session.begin_nested() as nested:
            await both.wait()
            await both.wait()
            await nested.rollback()

    async def main() -> None:
        engine, both = create_async_engine(url(shop, "postgresql+asyncpg")), asyncio.Barrier(2)
        async with handfast.AsyncHandfast(server.url) as client, AsyncSession(engine) as session:
            with pytest.raises(handfast.RolledBack, match="another task"):
                async with client.transaction() as tx, asyncio.TaskGroup() as tasks:
                    await tx.join(shop.name, session)
                    tasks.create_task(try_booking(session, both))
                    await both.wait()
                    with contextlib.suppress(handfast.HandfastError):
                        await tx.send(queue, "never")
                    await both.wait()
        await engine.dispose()

    shop = databases("postgres")
    asyncio.run(main())
    assert left(hf, queue) == []


def test_a_nested_block_of_peewee_undoes_its_sends(hf: handfast.Handfast, queue: str, databases: Databases) -> None:
    shop = databases("sqlite")
    with contextlib.closing(peewee.SqliteDatabase(shop.address)) as db:
        with db.atomic(), hf.within(shop.name, db.execute_sql) as tx:
            with contextlib.suppress(KeyError), db.atomic():
                tx.send(queue, "undone")
                raise KeyError
            tx.send(queue, "kept")
        assert sent(hf, queue) == ["kept"]


@MODES
@pytest.mark.parametrize("driver", [asyncpg, psycopg.AsyncConnection], ids=["asyncpg", "psycopg"])
def test_a_nested_transaction_of_an_async_driver_undoes_its_sends(
    server: Handfast, hf: handfast.Handfast, queue: str, databases: Databases, driver: Any, mode: str
) -> None:
    async def work(tx: handfast.AsyncTransaction, db: Any) -> None:
        with contextlib.suppress(KeyError):
            async with db.transaction():
                await tx.send(queue, "undone")
                raise KeyError
        # asyncpg refuses concurrent statements.
        beside = asyncio.sleep(0) if driver is asyncpg else db.execute("select pg_sleep(0.05)")
        await asyncio.gather(beside, tx.send(queue, "1"), tx.send(queue, "2"))

    async def main() -> None:
        db = await driver.connect(shop.url())
        async with handfast.AsyncHandfast(server.url) as client:
            if mode == "join":
                async with client.transaction() as tx:
                    await tx.join(shop.name, db)
                    await work(tx, db)
            else:
                async with db.transaction(), client.within(shop.name, db.execute) as tx:
                    await work(tx, db)
        await db.close()

    shop = databases("postgres")
    asyncio.run(main())
    assert sent(hf, queue) == ["1", "2"]


@pytest.mark.parametrize("kind", ["psycopg2", "mariadb", "sqlite"])
@pytest.mark.parametrize("way", ["method", "function"])
def test_a_send_leaves_the_cursor_of_within_alone(
    hf: handfast.Handfast, queue: str, databases: Databases, kind: Kind, way: str
) -> None:
    def execute(sql: str) -> None:
        cursor.execute(sql)

    shop = databases(kind)
    with contextlib.closing(shop.connect()) as db:
        cursor = db.cursor()
        with unit(hf, "within", shop, db, cursor.execute if way == "method" else execute) as tx:
            cursor.execute("select 'a' union all select 'b' union all select 'c'")
            while row := cursor.fetchone():
                tx.send(queue, row[0])
    assert sent(hf, queue) == ["a", "b", "c"]


def test_a_send_leaves_the_cursor_of_aiosqlite_alone(
    server: Handfast, hf: handfast.Handfast, queue: str, databases: Databases
) -> None:
    async def main() -> None:
        async with handfast.AsyncHandfast(server.url) as client, aiosqlite.connect(shop.address) as db:
            cursor = await db.cursor()
            async with client.transaction() as tx:
                async with tx.within(shop.name, cursor.execute):
                    await cursor.execute("select 'a' union all select 'b'")
                    while row := await cursor.fetchone():
                        await tx.send(queue, row[0])
                await db.commit()

    shop = databases("sqlite")
    asyncio.run(main())
    assert sent(hf, queue) == ["a", "b"]


@MODES
@pytest.mark.parametrize("kind", ["postgres", "mariadb", "mysqlclient"])
def test_a_send_beside_a_streamed_result_is_refused(
    hf: handfast.Handfast, queue: str, databases: Databases, kind: Kind, mode: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("handfast._databases._psycopg.FREE_WITHIN", 0.01)
    shop, query = databases(kind), "select 'a' union all select 'b'"
    with (
        pytest.raises(handfast.RolledBack, match="read the rows first"),
        contextlib.ExitStack() as stack,
        unit(hf, mode, shop, db := shop.connect(), db.cursor().execute) as tx,
    ):
        stack.callback(lambda: getattr(db, "open", True) and db.close())
        if kind == "postgres":
            rows = db.cursor().stream(query)
        else:
            rows = db.cursor(pymysql.cursors.SSCursor if kind == "mariadb" else MySQLdb.cursors.SSCursor)
            rows.execute(query)
        next(rows)
        with pytest.raises(handfast.HandfastError, match="read the rows first"):
            tx.send(queue, "never")
        if kind != "mysqlclient":  # Its cursor raises the error of the send's statement.
            assert [*rows] == [("b",)]
    assert left(hf, queue) == []


def test_a_send_works_in_a_pipeline(hf: handfast.Handfast, queue: str, databases: Databases) -> None:
    shop = databases("postgres")
    with contextlib.closing(shop.connect()) as db, unit(hf, "join", shop, db, None) as tx, db.pipeline():
        with db.transaction(force_rollback=True):
            tx.send(queue, "undone")
        tx.send(queue, "kept")
    assert sent(hf, queue) == ["kept"]


@MODES
@pytest.mark.parametrize("is_caught", [False, True])
def test_a_lost_database_at_a_send_counts_nothing(
    hf: handfast.Handfast, queue: str, databases: Databases, mode: str, is_caught: bool
) -> None:
    shop = databases("postgres")
    hf.send(queue, "order")
    with (
        contextlib.closing(shop.connect()) as db,
        pytest.raises(handfast.RolledBack if is_caught else psycopg.OperationalError),
        unit(hf, mode, shop, db, db.execute) as tx,
    ):
        tx.receive(queue)
        shop.run(f"select pg_terminate_backend({db.info.backend_pid}, 30000)")
        with contextlib.suppress(psycopg.Error) if is_caught else contextlib.nullcontext():
            tx.send(queue, "never")
    assert (counts(hf, queue), left(hf, queue)) == ((0, 0), [])
