"""Tests what is particular to psycopg2, asyncpg and mysqlclient. Nightly, the blocking ones run the shared tests."""

import asyncio
import contextlib
import itertools
from collections.abc import Awaitable, Callable
from contextlib import closing
from typing import Any

import asyncpg
import MySQLdb
import MySQLdb.cursors
import psycopg
import psycopg2.extras
import pytest
from conftest import Database, Databases, Kind, counts, left
from private_servers import Handfast
from server_fixtures import Proxies

import handfast

pytestmark = pytest.mark.usefixtures("no_retry_delay")

INSERT = "insert into booking values ($1)"

Handler = Callable[[handfast.AsyncTransaction, Any], Awaitable[object]]


@pytest.fixture(params=["postgres", "two-phase"])
def shop(request: pytest.FixtureRequest, databases: Databases) -> Database:
    return databases(request.param)


def handle(server: Handfast, queue: str, shop: Database, handler: Handler, port: int | None = None) -> Exception | None:
    """Inserts a new message through a pool of asyncpg, and calls `handler`. Returns the transaction's exception."""

    async def main() -> None:
        async with (
            handfast.AsyncHandfast(server.url) as hf,
            asyncpg.create_pool(shop.url(port), min_size=1, max_size=1) as pool,
        ):
            await hf.send(queue, "order")
            try:
                async with pool.acquire() as db, hf.transaction() as tx:
                    order = await tx.receive(queue)
                    await tx.join(shop.name, db)
                    await db.execute(INSERT, order.text)
                    await handler(tx, db)
            finally:
                async with pool.acquire() as db, db.transaction():
                    assert not await db.fetch("select from pg_cursors where is_holdable")

    try:
        asyncio.run(main())
    except (handfast.HandfastError, asyncpg.PostgresError) as error:
        return error
    return None


def test_asyncpg_commits_and_its_transactions_are_savepoints(
    server: Handfast, hf: handfast.Handfast, queue: str, shop: Database
) -> None:
    async def handler(tx: handfast.AsyncTransaction, db: Any) -> None:
        with pytest.raises(asyncpg.CheckViolationError):
            async with db.transaction():
                await db.execute(INSERT, "never")
                await db.execute(INSERT, "bad")
        async with db.transaction():
            await db.execute(INSERT, "nested")
        assert shop.bodies() == []
        await tx.send(queue, "sent")

    assert handle(server, queue, shop, handler) is None
    assert shop.has(["nested", "order"])
    assert left(hf, queue) == ["sent"]


def test_failures_with_asyncpg_are_counted(server: Handfast, hf: handfast.Handfast, queue: str, shop: Database) -> None:
    async def swallow(_: object, db: Any) -> None:
        with contextlib.suppress(asyncpg.PostgresError):
            await db.execute(INSERT, "bad")

    cases: list[tuple[Handler, type[Exception], tuple[int, int]]] = [
        (lambda _, db: db.execute(INSERT, "bad"), asyncpg.CheckViolationError, (1, 0)),
        (lambda _, db: db.execute(INSERT, 7), asyncpg.DataError, (1, 0)),
        (swallow, handfast.RolledBack, (0, 1)),
        (lambda _, db: db.close(), handfast.RolledBack, (0, 0)),
    ]
    for handler, kind, counted in cases:
        assert type(handle(server, queue, shop, handler)) is kind
        assert counts(hf, queue) == counted
    assert shop.has([])


def test_asyncpg_leaves_a_connection_alone_that_is_back_in_its_pool(server: Handfast, shop: Database) -> None:
    async def main() -> None:
        asyncio.get_running_loop().set_exception_handler(lambda *_: None)  # The pool reports the open transaction.
        async with (
            handfast.AsyncHandfast(server.url) as hf,
            asyncpg.create_pool(shop.url(), min_size=1, max_size=1) as pool,
        ):
            tx = hf.transaction()
            async with pool.acquire() as db:
                await tx.join(shop.name, db)
                await db.execute(INSERT, "never")
            async with pool.acquire() as db, db.transaction():
                await db.execute(INSERT, "other")
                with pytest.raises(handfast.EndedByProgram):
                    await tx.commit()
                with pytest.raises(handfast.JoinError, match="commit or roll back first"):
                    async with hf.transaction() as tx:
                        await tx.join(shop.name, db)

    asyncio.run(main())
    assert shop.has(["other"])


@pytest.mark.parametrize("is_answer", [True, False])
def test_asyncpg_loses_its_database_during_the_commit(
    server: Handfast, hf: handfast.Handfast, queue: str, shop: Database, proxies: Proxies, is_answer: bool
) -> None:
    proxy = proxies(shop.port)

    async def arm(*_: object) -> None:
        end = b"PREPARE TRANSACTION" if shop.is_two_phase else b"COMMIT"
        setattr(proxy, "lose_answer_to" if is_answer else "lose_request", end)

    error = handle(server, queue, shop, arm, proxy.port)
    if is_answer and not shop.is_two_phase:
        assert (error, shop.bodies(), left(hf, queue)) == (None, ["order"], [])
    else:
        assert isinstance(error, handfast.RolledBack)
        assert (shop.bodies(), counts(hf, queue)) == ([], (0, 0))


def test_asyncpg_is_cancelled_at_each_request(
    server: Handfast, hf: handfast.Handfast, queue: str, databases: Databases, proxies: Proxies
) -> None:
    shop = databases("postgres")
    proxy, committed = proxies(shop.port), []

    async def is_cancelled(nth: int) -> bool:
        db, loop, requests = await asyncpg.connect(shop.url(proxy.port)), asyncio.get_running_loop(), [0]

        async def work() -> None:
            async with tx:
                await tx.join(shop.name, db)
                await db.execute(INSERT, f"{nth:02}")
                await tx.send(queue, f"{nth:02}")

        def count() -> None:
            requests[0] += 1
            if requests[0] == nth:
                loop.call_soon_threadsafe(task.cancel)

        async with handfast.AsyncHandfast(server.url) as hf:
            tx = hf.transaction()
            task, proxy.before_request = asyncio.ensure_future(work()), count
            with contextlib.suppress(asyncio.CancelledError):
                await task
        proxy.before_request = lambda: None
        assert tx.outcome
        if tx.outcome.state == "committed":
            committed.append(f"{nth:02}")
        assert db.is_closed() or not db.is_in_transaction()
        db.terminate()
        return task.cancelled()

    last = next(nth for nth in itertools.count(1) if not asyncio.run(is_cancelled(nth)))
    assert 0 < len(committed) < last
    assert shop.bodies() == left(hf, queue) == committed


def test_asyncpg_needs_the_asyncio_client(hf: handfast.Handfast, databases: Databases) -> None:
    shop = databases("postgres")

    async def main() -> None:
        db = await asyncpg.connect(shop.url())
        with pytest.raises(handfast.JoinError, match="use AsyncHandfast"), hf.transaction() as tx:
            tx.join(shop.name, db)
        await db.close()

    asyncio.run(main())


@pytest.mark.parametrize("kind", ["psycopg2", "psycopg2-two-phase"])
def test_psycopg2_keeps_its_settings(hf: handfast.Handfast, databases: Databases, kind: Kind) -> None:
    shop = databases(kind)
    with closing(shop.connect()) as db:
        db.set_session(isolation_level="SERIALIZABLE", autocommit=True)
        db.cursor_factory = psycopg2.extras.RealDictCursor
        with hf.transaction() as tx:
            tx.join(shop.name, db)
            cursor = db.cursor()
            cursor.execute("insert into booking select current_setting('transaction_isolation')")
        assert db.autocommit
        with pytest.raises(handfast.EndedByProgram), hf.transaction() as tx:
            tx.join(shop.name, db)
            cursor.execute(shop.insert, ["never"])
            db.rollback()
        assert (db.autocommit, db.notices) == (True, [])
    assert shop.has(["serializable"])


def test_a_rollback_drops_the_prepared_statements_of_psycopg(hf: handfast.Handfast, databases: Databases) -> None:
    shop = databases("postgres")

    def read() -> None:
        with hf.transaction() as tx:
            tx.join(shop.name, db)
            db.execute("select body from booking", prepare=True)

    with closing(shop.connect()) as db:
        read()
        shop.run("alter table booking alter body type text")
        with pytest.raises(psycopg.errors.FeatureNotSupported, match="cached plan"):
            read()
        read()


def test_the_rest_of_a_failed_gather_leaves_no_row(server: Handfast, databases: Databases) -> None:
    shop = databases("postgres")

    async def main(count: int) -> None:
        db = await psycopg.AsyncConnection.connect(shop.url(), autocommit=True)

        async def fail() -> None:
            await db.execute("select 1")
            raise KeyError

        async with handfast.AsyncHandfast(server.url) as hf:
            with pytest.raises(KeyError):
                async with hf.transaction() as tx:
                    await tx.join(shop.name, db)
                    works = [fail(), *(db.execute(shop.insert, ["never"]) for _ in range(count))]
                    tasks = [asyncio.ensure_future(work) for work in works]
                    await asyncio.gather(*tasks)
        await asyncio.gather(*tasks, return_exceptions=True)
        await db.close()

    for count in (1, 5, 20):
        asyncio.run(main(count))
    assert shop.bodies() == []


def test_unread_rows_of_mysqlclient_count(hf: handfast.Handfast, queue: str, databases: Databases) -> None:
    shop = databases("mysqlclient")
    hf.send(queue, "order")
    db = shop.connect()
    with pytest.raises(handfast.RolledBack, match="still running"), hf.transaction() as tx:
        tx.join(shop.name, db)
        db.cursor().execute(shop.insert, [tx.receive(queue).text])
        cursor = db.cursor(MySQLdb.cursors.SSCursor)
        cursor.execute("select * from booking")
    assert (shop.bodies(), counts(hf, queue)) == ([], (0, 1))


@pytest.mark.parametrize("kind", ["asyncpg", "psycopg2"])
def test_a_timeout_ends_a_running_statement(server: Handfast, databases: Databases, kind: str) -> None:
    shop, sleep = databases("psycopg2"), "lock table booking; select pg_sleep(600)"

    async def with_asyncpg() -> None:
        db = await asyncpg.connect(shop.url())
        async with handfast.AsyncHandfast(server.url) as hf, hf.transaction(timeout=2) as tx:
            await tx.join(shop.name, db)
            await db.execute(sleep)

    def with_psycopg2() -> None:
        with handfast.Handfast(server.url) as hf, closing(shop.connect()) as db, hf.transaction(timeout=2) as tx:
            tx.join(shop.name, db)
            db.cursor().execute(sleep)

    with pytest.raises((asyncpg.PostgresError, psycopg2.OperationalError)):
        asyncio.run(with_asyncpg()) if kind == "asyncpg" else with_psycopg2()
    shop.run("set lock_timeout = '15s'", "lock table booking")


def test_a_failure_beside_a_running_statement_of_asyncpg_is_counted(
    server: Handfast, hf: handfast.Handfast, queue: str, databases: Databases
) -> None:
    shop = databases("postgres")
    hf.send(queue, "order")

    async def main() -> None:
        db = await asyncpg.connect(host="127.0.0.1", port=shop.port, user="handfast", database=shop.address)
        async with handfast.AsyncHandfast(server.url) as client, client.transaction() as tx:
            await tx.receive(queue)
            await tx.join(shop.name, db)
            await asyncio.gather(db.execute("select pg_sleep(1)"), db.execute("select 1"))

    with pytest.raises(asyncpg.InterfaceError, match="another operation"):
        asyncio.run(main())
    assert counts(hf, queue) == (0, 1)


@pytest.mark.parametrize("kind", ["psycopg2", "mysqlclient"])
@pytest.mark.parametrize("is_answer", [True, False])
def test_the_database_is_lost_while_it_commits(
    hf: handfast.Handfast, queue: str, databases: Databases, proxies: Proxies, kind: Kind, is_answer: bool
) -> None:
    shop, ending = databases(kind), contextlib.nullcontext() if is_answer else pytest.raises(handfast.RolledBack)
    proxy = proxies(shop.port)
    hf.send(queue, "order")
    with ending, closing(shop.connect(proxy.port)) as db, hf.transaction() as tx:
        tx.join(shop.name, db)
        db.cursor().execute(shop.insert, [tx.receive(queue).text])
        setattr(proxy, "lose_answer_to" if is_answer else "lose_request", b"COMMIT")
    assert shop.has(["order"] if is_answer else [])
    assert is_answer or counts(hf, queue)[0] == 0
