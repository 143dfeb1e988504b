"""Tests that an asyncio client's `within` belongs to the database transaction that was open when it was called."""

import asyncio
import contextlib
import itertools
import signal
from collections.abc import Awaitable, Callable
from typing import Any

import aiosqlite
import psycopg
import pymysql
import pytest
from conftest import Database, Databases, Kind, left
from private_servers import Handfast
from proxy import ANY
from server_fixtures import Proxies

import handfast
from handfast._within._following import Following
from handfast._within._within import Within

Program = Callable[[handfast.AsyncHandfast, Any], Awaitable[None]]


@pytest.fixture
def shop(databases: Databases) -> Database:
    return databases("postgres")


def run(url: str, shop: Database, program: Program) -> None:
    async def main() -> None:
        async with handfast.AsyncHandfast(url) as client, await psycopg.AsyncConnection.connect(shop.url()) as db:
            await program(client, db)

    asyncio.run(main())


async def send(client: handfast.AsyncHandfast, shop: Database, db: Any, queue: str, body: str) -> None:
    async with client.within(shop.name, db.execute) as tx:
        await tx.send(queue, body)


@pytest.mark.parametrize("is_first_call", [True, False])
def test_the_rest_of_a_failed_gather_sends_nothing_with_the_next_transaction(
    server: Handfast, hf: handfast.Handfast, queue: str, shop: Database, is_first_call: bool
) -> None:
    async def fail() -> None:
        raise KeyError

    async def program(client: handfast.AsyncHandfast, db: Any) -> None:
        if not is_first_call:
            await send(client, shop, db, queue, "undone")
            await db.rollback()
        await db.execute(shop.insert, ["undone"])
        sending = asyncio.ensure_future(send(client, shop, db, queue, "undone"))
        with pytest.raises(KeyError):
            await asyncio.gather(sending, fail())
        await db.rollback()
        await db.execute(shop.insert, ["next"])
        with contextlib.suppress(handfast.RolledBack):
            await sending
        await send(client, shop, db, queue, "next")
        await db.commit()

    run(server.url, shop, program)
    assert (hf.receive(queue, wait=30).text, left(hf, queue), shop.bodies()) == ("next", [], ["next"])


@pytest.mark.parametrize("way", ["lambda", "opaque"])
@pytest.mark.parametrize("is_next_at_once", [True, False])
@pytest.mark.parametrize("step", ["opening", "probe", "closing", "unset"])
def test_an_overtaken_call_makes_no_savepoint_of_psycopgs_next_transaction(
    server: Handfast, hf: handfast.Handfast, queue: str, shop: Database, way: str, is_next_at_once: bool, step: str
) -> None:
    async def program(client: handfast.AsyncHandfast, db: Any) -> None:
        async def opaque(sql: str) -> None:
            await db.execute(sql)

        async def call() -> None:
            execute = opaque if way == "opaque" else lambda sql: db.execute(sql)
            async with client.within("unknown" if step == "unset" else shop.name, execute) as tx:
                await tx.send(queue, "undone")
                if step == "probe":
                    await db.rollback()

        async def book() -> None:
            async with db.transaction():
                await db.execute(shop.insert, ["next"])

        async def overtake(*arguments: Any) -> Any:
            """The rollback has yet to finish when the call goes on."""
            try:
                return await original(*arguments)
            finally:
                if step != "probe":
                    tasks.append(asyncio.ensure_future(db.rollback()))
                    await asyncio.sleep(0)
                if is_next_at_once:
                    tasks.append(asyncio.ensure_future(book()))

        tasks: list[asyncio.Future[None]] = []
        owner, name = (Within, "_enlist") if step in ("opening", "unset") else (Following, "prepare")
        original = getattr(owner, name)
        with pytest.MonkeyPatch.context() as patch, contextlib.suppress(handfast.EndedByProgram, handfast.Refused):
            patch.setattr(owner, name, overtake)
            await call()
        with pytest.raises(psycopg.errors.InFailedSqlTransaction) if way == "opaque" else contextlib.nullcontext():
            await asyncio.gather(*tasks, *([] if is_next_at_once else [book()]))

    run(server.url, shop, program)
    assert (shop.bodies(), left(hf, queue)) == ([] if way == "opaque" else ["next"], [])


@pytest.mark.parametrize("begins_at_once", [False, True])
def test_an_overtaken_call_keeps_no_write_lock_at_sqlite(
    server: Handfast, hf: handfast.Handfast, queue: str, databases: Databases, begins_at_once: bool
) -> None:
    async def overtaken(client: handfast.AsyncHandfast, before: int) -> None:
        def execute(sql: str) -> None:
            if next(numbers) == before:
                db.rollback()
                if begins_at_once:
                    db.execute("begin")  # As with `autocommit=False`.
            db.execute(sql)

        numbers = itertools.count()
        with pytest.raises(handfast.EndedByProgram):
            async with client.within(database.name, execute) as tx:
                await tx.send(queue, "undone")
        assert db.in_transaction == begins_at_once
        with contextlib.closing(database.connect()) as other, other:
            other.execute(database.insert, ["other"])
        db.rollback()

    async def main() -> None:
        async with handfast.AsyncHandfast(server.url) as client:
            for before in (2, 4, 6) if begins_at_once else range(2, 8):
                await overtaken(client, before)

    # After another test's absent marker, the opening SQL would have one more statement (P161).
    database = databases("sqlite", 2 + begins_at_once)
    with contextlib.closing(database.connect()) as db:
        asyncio.run(main())
    assert left(hf, queue) == []


@pytest.mark.parametrize("kind", ["postgres", "mariadb", "sqlite"])
def test_a_first_call_is_anchored_before_the_server_responds(
    server: Handfast,
    hf: handfast.Handfast,
    queue: str,
    databases: Databases,
    kind: Kind,
) -> None:
    async def call(client: handfast.AsyncHandfast, body: str) -> None:
        async with client.within(database.name, db.cursor().execute) as tx:
            await tx.send(queue, body)

    async def main() -> None:
        async with handfast.AsyncHandfast(server.url) as client:
            db.cursor().execute(database.insert, ["undone"])
            assert server._process
            server._process.send_signal(signal.SIGSTOP)
            try:
                sending = asyncio.ensure_future(call(client, "undone"))
                await asyncio.sleep(0)
                db.rollback()
            finally:
                server._process.send_signal(signal.SIGCONT)
            with pytest.raises(handfast.EndedByProgram):
                await sending
            assert not getattr(db, "in_transaction", False)
            db.commit()
        # At SQLite, this call has to begin the transaction.
        async with handfast.AsyncHandfast(server.url) as client:
            await call(client, "next")
            db.commit()

    database = databases(kind)
    with contextlib.closing(database.connect()) as db:
        asyncio.run(main())
    assert (hf.receive(queue, wait=30).text, left(hf, queue)) == ("next", [])


class Queued:
    """A connection to MariaDB whose statements run in the order of their calls."""

    def __init__(self, shop: Database, default: str | None) -> None:
        self._db = pymysql.connect(host="127.0.0.1", port=shop.port, user="app", database=default, ssl_disabled=True)
        self._lock = asyncio.Lock()

    async def execute(self, sql: str) -> None:
        async with self._lock:
            await asyncio.to_thread(self._db.cursor().execute, sql)

    def close(self) -> None:
        self._db.close()


@pytest.mark.parametrize("default", ["information_schema", None])
def test_an_overtaken_first_call_sends_nothing_in_another_default_database(
    server: Handfast, hf: handfast.Handfast, queue: str, databases: Databases, default: str | None
) -> None:
    shop = databases("mariadb")

    async def main() -> object:
        with contextlib.closing(Queued(shop, default)) as db:
            async with handfast.AsyncHandfast(server.url) as client:
                overtaken = send(client, shop, db, queue, "undone")
                result, _ = await asyncio.gather(overtaken, db.execute("rollback"), return_exceptions=True)
                await send(client, shop, db, queue, "next")
                await db.execute("commit")
                return result

    result = asyncio.run(main())
    assert (hf.receive(queue, wait=30).text, left(hf, queue)) == ("next", [])
    assert isinstance(result, handfast.EndedByProgram)


@pytest.mark.parametrize("default", ["information_schema", None])
def test_concurrent_first_calls_all_send_at_mariadb_also_beside_a_blocked_connection(
    server: Handfast, hf: handfast.Handfast, queue: str, databases: Databases, default: str | None
) -> None:
    async def block(client: handfast.AsyncHandfast) -> None:
        async with client.within(shop.name, lambda _: asyncio.Event().wait()):
            pass

    async def main() -> None:
        with contextlib.closing(Queued(shop, default)) as db:
            async with handfast.AsyncHandfast(server.url) as client:
                sent = asyncio.gather(*(send(client, shop, db, queue, body) for body in bodies))
                blocked = [] if default else [asyncio.ensure_future(block(client))]
                await sent
                await db.execute("commit")
                for task in blocked:
                    task.cancel()

    shop, bodies = databases("mariadb"), list("0123456789")
    asyncio.run(main())
    assert sorted(hf.receive(queue, wait=30).text for _ in bodies) == bodies


def test_an_overtaken_call_keeps_no_write_lock_with_aiosqlite(
    server: Handfast, queue: str, databases: Databases
) -> None:
    async def is_overtaken_behind(number: int) -> bool:
        """Queues a rollback directly behind one of the jobs that a first call gives to the connection's thread."""

        async def queue_job(*job: Any) -> Any:
            if next(numbers) == number:
                rollbacks.append(asyncio.ensure_future(db.rollback()))
            return await original(*job)

        numbers = itertools.count()
        rollbacks: list[asyncio.Future[None]] = []
        db: Any = await aiosqlite.connect(database.address, autocommit=False)
        original, db._execute = db._execute, queue_job
        try:
            with contextlib.suppress(handfast.EndedByProgram):
                async with handfast.AsyncHandfast(server.url) as client:
                    await send(client, database, db, queue, "undone")
            await asyncio.gather(*rollbacks)
            if rollbacks:
                database.run("insert into booking values ('other')")
            return bool(rollbacks)
        finally:
            db._execute = original
            await db.close()

    async def main() -> int:
        number = 0
        while await is_overtaken_behind(number):
            number += 1
        return number

    database = databases("sqlite")
    assert asyncio.run(main()) >= 3


def test_concurrent_calls_share_a_transaction(
    server: Handfast, hf: handfast.Handfast, queue: str, shop: Database
) -> None:
    async def program(client: handfast.AsyncHandfast, db: Any) -> None:
        await asyncio.gather(*(send(client, shop, db, queue, body) for body in "abc"))
        await db.commit()

    run(server.url, shop, program)
    assert sorted(hf.receive(queue, wait=30).text for _ in "abc") == list("abc")


def test_a_lost_server_leaves_the_transaction_usable(
    server: Handfast, queue: str, shop: Database, proxies: Proxies
) -> None:
    async def program(client: handfast.AsyncHandfast, db: Any) -> None:
        await send(client, shop, db, queue, "sent")
        await db.execute(shop.insert, ["kept"])
        proxy.lose_request = ANY
        with pytest.raises(handfast.Lost):
            await send(client, shop, db, queue, "never")
        await db.commit()

    proxy = proxies(server.port)
    run(proxy.url, shop, program)
    assert shop.bodies() == ["kept"]
