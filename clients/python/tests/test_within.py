"""Tests what the conformance suite leaves out of `within`: Python's blocks, its slips, and ORMs that have joined."""

import asyncio
from collections.abc import Iterator
from contextlib import ExitStack, closing
from typing import Any

import psycopg
import pytest
from conftest import Database, Databases, counts, left
from private_servers import Handfast
from sqlalchemy.orm import Session
from test_sqlalchemy import Booking, engine_of, url

import handfast

pytestmark = pytest.mark.usefixtures("no_retry_delay")


@pytest.fixture
def shop(databases: Databases) -> Database:
    return databases("postgres")


@pytest.fixture
def db(shop: Database) -> Iterator[Any]:
    with closing(shop.connect()) as db:
        yield db


def test_an_end_inside_the_block_makes_the_database_roll_back(
    hf: handfast.Handfast, queue: str, dead_letters: str, shop: Database, db: Any
) -> None:
    hf.send(queue, "order")
    with pytest.raises(handfast.RolledBack, match="ended inside within"), hf.transaction() as tx:
        order = tx.receive(queue)
        with db.transaction(), tx.within(shop.name, db.execute):
            db.execute(shop.insert, [order.text])
            tx.reject("no id")
    assert (shop.bodies(), hf.receive(dead_letters, wait=30).text) == ([], "order")


@pytest.mark.parametrize("end", ["rollback", "within again"])
def test_a_commit_is_never_reported_as_a_rollback(
    hf: handfast.Handfast, queue: str, shop: Database, db: Any, end: str
) -> None:
    with pytest.raises(handfast.HandfastError, match="has committed") as raised, hf.transaction() as tx:
        with db.transaction(), tx.within(shop.name, db.execute):
            tx.send(queue, "sent")
        tx.rollback() if end == "rollback" else tx.within(shop.name, db.execute).__enter__()
    assert (type(raised.value), tx.outcome) == (handfast.HandfastError, ("committed", ""))
    assert left(hf, queue) == ["sent"]


def test_a_session_that_has_joined_is_flushed_before_the_prepare(
    hf: handfast.Handfast, databases: Databases, shop: Database, db: Any
) -> None:
    audit = databases("two-phase")
    with engine_of(url(audit)) as engine, Session(engine) as session, hf.transaction() as tx:
        tx.join(audit.name, session)
        with db.transaction(), tx.within(shop.name, db.execute):
            db.execute(shop.insert, ["order"])
            session.add(Booking(body="order"))
    assert shop.bodies() == audit.bodies() == ["order"]


def test_a_timeout_around_the_block_counts(server: Handfast, hf: handfast.Handfast, queue: str, shop: Database) -> None:
    async def main() -> None:
        async def work() -> None:
            async with db.transaction(), tx.within(shop.name, db.execute):
                started.set()
                await asyncio.sleep(600)

        db, started = await psycopg.AsyncConnection.connect(shop.url()), asyncio.Event()
        async with db, handfast.AsyncHandfast(server.url) as client, client.transaction() as tx:
            await tx.receive(queue)
            task = asyncio.ensure_future(work())
            await started.wait()
            await asyncio.wait_for(task, 0.01)

    hf.send(queue, "order")
    with pytest.raises(asyncio.TimeoutError):
        asyncio.run(main())
    assert counts(hf, queue) == (0, 1)


@pytest.mark.parametrize("error", [TimeoutError, asyncio.TimeoutError, KeyboardInterrupt])
def test_closing_sql_that_is_cut_short_returns_the_message(
    hf: handfast.Handfast, queue: str, shop: Database, db: Any, error: type[BaseException]
) -> None:
    def execute(sql: str) -> None:
        db.execute(sql)
        if errors:
            raise errors.pop()

    errors: list[type[BaseException]] = []
    hf.send(queue, "order")
    with pytest.raises((handfast.RolledBack, KeyboardInterrupt)), hf.transaction() as tx:
        order = tx.receive(queue)
        with db.transaction(), tx.within(shop.name, execute):
            db.execute(shop.insert, [order.text])
            errors.append(error)
    assert (shop.bodies(), hf.receive(queue, wait=30).attempts) == ([], 0)


def test_the_block_does_not_start_after_a_rollback_during_the_opening_sql(
    hf: handfast.Handfast, shop: Database, db: Any
) -> None:
    def execute(sql: str) -> None:
        if tx.outcome is None:
            tx.rollback()  # Stands for another thread.
        db.execute(sql)

    tx = hf.transaction()
    with pytest.raises(handfast.HandfastError, match="was ended"), db.transaction(), tx.within(shop.name, execute):
        pytest.fail("the block has started")


@pytest.mark.parametrize("is_asyncio", [False, True])
@pytest.mark.parametrize("has_ended", [False, True])
def test_a_clients_call_that_finds_the_enclosing_transaction_ended_dead_letters(
    server: Handfast,
    hf: handfast.Handfast,
    queue: str,
    dead_letters: str,
    databases: Databases,
    is_asyncio: bool,
    has_ended: bool,
) -> None:
    def begin_body() -> Any:
        if has_ended:
            execute("rollback")  # As MariaDB does to the victim of a deadlock.
        execute(maria.insert, ["later"])
        return execute if has_ended else other.cursor().execute

    async def main() -> None:
        async with handfast.AsyncHandfast(server.url) as client, client.transaction() as tx:
            await tx.receive(queue)
            with rolled_back:
                async with tx.within(maria.name, execute), client.within(maria.name, begin_body()):
                    pass

    maria = databases("mariadb")
    hf.send(queue, "order")
    with closing(maria.connect()) as db, closing(maria.connect()) as other, pytest.raises(handfast.HandfastError):
        db.autocommit(True)
        other.autocommit(True)
        db.begin()
        execute, rolled_back = db.cursor().execute, ExitStack()
        rolled_back.callback(db.rollback)
        if is_asyncio:
            asyncio.run(main())
        with hf.transaction() as tx:
            tx.receive(queue)
            with rolled_back, tx.within(maria.name, execute), hf.within(maria.name, begin_body()):
                pass
    assert hf.receive(dead_letters if has_ended else queue, wait=30).text == "order"
    assert maria.bodies() == ["later"] * has_ended


def test_a_missing_privilege_is_named(hf: handfast.Handfast, shop: Database, db: Any) -> None:
    db.execute("set local role pg_monitor")
    with pytest.raises(handfast.JoinError, match="; grant"):
        hf.within(shop.name, db.execute).__enter__()


def test_wrong_arguments_are_named(hf: handfast.Handfast, shop: Database, db: Any) -> None:
    with pytest.raises(TypeError, match=r"cursor\.execute"):
        hf.within(shop.name, db).__enter__()
    with pytest.raises(handfast.JoinError, match="use AsyncHandfast"):
        hf.within(shop.name, lambda _: asyncio.sleep(0)).__enter__()
