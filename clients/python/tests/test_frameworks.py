"""Runs the worker with the adapters of the README as written, and with faulty ones."""

import asyncio
import contextlib
import re
import threading
from collections.abc import AsyncIterator, Iterator
from typing import Any

import asyncpg
import flask
import flask_sqlalchemy
import peewee
import pytest
from conftest import Database, Databases, Kind, left, new_queue
from django.db import connection, transaction
from private_servers import Handfast
from sqlalchemy import text
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import sessionmaker
from stored import eventually
from test_django import book, configured
from test_readme import README
from test_sqlalchemy import Booking, engine_of, url
from test_worker import running

import handfast
import handfast.django
from handfast import AsyncTransaction, Received, Transaction
from handfast.worker import Reject, RetryAfter, Worker

DB_API = "Any DB-API driver"


def adapter(heading: str, **variables: object) -> Any:
    found = re.search(rf"\n### {heading}\n.*?```python\n(.*?)```", README, re.DOTALL)
    assert found, f"the README has no section {heading}"
    variables.update(contextlib=contextlib, connection=connection, transaction=transaction)
    exec(found[1], variables)
    return variables["adapter"]


@contextlib.contextmanager
def flask_shop(database: Database) -> Iterator[tuple[flask.Flask, Any, Any, Any]]:
    """Gives an application with its database, its model and its SQL function."""
    app = flask.Flask(__name__)
    app.config["SQLALCHEMY_DATABASE_URI"] = url(database)
    db: Any = flask_sqlalchemy.SQLAlchemy(app)
    booking = type("Booking", (db.Model,), {"body": db.Column(db.String, primary_key=True)})
    try:
        yield app, db, booking, lambda sql: db.session.execute(db.text(sql))
    finally:
        with app.app_context():
            db.engine.dispose()


class Shop:
    def __init__(self, hf: handfast.Handfast, *orders: str) -> None:
        self._hf, self._dead, self.shipments = hf, new_queue(hf), new_queue(hf)
        self.orders = new_queue(hf, dead_letter=self._dead, max_attempts=1, max_abandoned=1)
        hf.send_many(self.orders, orders)

    def wait(self) -> None:
        eventually(lambda: self._hf.queue(self.orders).messages == 0)

    def stored(self, database: Database) -> tuple[list[str], ...]:
        """The rows, the shipments and the dead letters."""
        return database.bodies(), sorted(left(self._hf, self.shipments)), sorted(left(self._hf, self._dead))


ORDERS = ("bad", "lamp", "later", "raise", "reject")
STORED = (["lamp", "later"], ["lamp", "later"], ["bad", "raise", "reject"])


def fail_as_told(order: Received) -> None:
    if order.text == "later" and not order.redelivered:
        raise RetryAfter(0)
    if order.text in ("raise", "reject"):
        raise KeyError("id") if order.text == "raise" else Reject("no id")


@contextlib.contextmanager
def library(heading: str, database: Database) -> Iterator[tuple[Any, Any]]:
    """Gives an adapter, and a function that inserts a row with what the handler gets."""
    if heading == "SQLAlchemy":
        with engine_of(url(database)) as engine:
            yield adapter(heading, Session=sessionmaker(engine)), lambda db, body: db.add(Booking(body=body))
    elif heading == "Django":
        with configured(database):
            yield adapter(heading), lambda _, body: book(body)
    elif heading == "Peewee":
        place: dict[str, Any] = {"host": "127.0.0.1", "port": database.port, "user": "handfast"}
        with contextlib.closing(peewee.PostgresqlDatabase(database.address, thread_safe=False, **place)) as made:
            yield adapter(heading, db=made), lambda db, body: db.execute_sql(database.insert, [body])
    else:
        yield adapter(heading, connect=database.connect), lambda db, body: db.cursor().execute(database.insert, [body])


@pytest.mark.parametrize(
    ("heading", "kind"),
    [
        ("SQLAlchemy", "postgres"),
        ("SQLAlchemy", "mariadb"),
        ("Django", "postgres"),
        ("Django", "sqlite"),
        ("Peewee", "postgres"),
        (DB_API, "sqlite"),
    ],
)
def test_a_blocking_adapter(
    server: Handfast, hf: handfast.Handfast, databases: Databases, heading: str, kind: Kind
) -> None:
    database, shop, worker = databases(kind), Shop(hf, *ORDERS), Worker(server.url)
    with library(heading, database) as (adapt, insert):

        @worker.handler(shop.orders, within={database.name: adapt})
        def ship(tx: Transaction, order: Received, db: Any) -> None:
            insert(db, order.text)
            tx.send(shop.shipments, order.text)
            fail_as_told(order)

        worker.run(until_empty=True)
    assert shop.stored(database) == STORED


@pytest.mark.parametrize("kind", ["mariadb", "sqlite"])
def test_a_sessions_commit_stores_nothing(
    server: Handfast, hf: handfast.Handfast, databases: Databases, kind: Kind
) -> None:
    database, shop, worker = databases(kind), Shop(hf, "desk", "lamp"), Worker(server.url)
    with library("SQLAlchemy", database) as (adapt, insert):

        @worker.handler(shop.orders, within={database.name: adapt})
        def ship(tx: Transaction, order: Received, db: Any) -> None:
            insert(db, order.text)
            db.commit() if order.text == "lamp" else db.execute(text("commit"))

        worker.run(until_empty=True)
    assert shop.stored(database) == ([], [], ["desk", "lamp"])


@contextlib.asynccontextmanager
async def async_adapter(heading: str, database: Database) -> AsyncIterator[Any]:
    if heading == "asyncpg":
        async with asyncpg.create_pool(database.url(), min_size=1) as pool:
            yield adapter(heading, pool=pool)
    else:
        engine = create_async_engine(url(database, "postgresql+asyncpg"))
        yield adapter(heading, Session=async_sessionmaker(engine))
        await engine.dispose()


@pytest.mark.parametrize("heading", ["SQLAlchemy with asyncio", "asyncpg"])
def test_an_async_adapter(server: Handfast, hf: handfast.Handfast, databases: Databases, heading: str) -> None:
    database, shop, worker = databases("postgres"), Shop(hf, *ORDERS), Worker(server.url)

    async def ship(tx: AsyncTransaction, order: Received, db: Any) -> None:
        if heading == "asyncpg":
            await db.execute("insert into booking values ($1)", order.text)
        else:
            db.add(Booking(body=order.text))
        await tx.send(shop.shipments, order.text)
        fail_as_told(order)

    async def main() -> None:
        async with async_adapter(heading, database) as adapt:
            worker.handler(shop.orders, within={database.name: adapt}, concurrency=2)(ship)
            await worker.serve(until_empty=True)

    asyncio.run(main())
    assert shop.stored(database) == STORED


def test_djangos_atomic_is_a_savepoint_of_the_adapters_transaction(
    server: Handfast, hf: handfast.Handfast, databases: Databases
) -> None:
    database, shop, worker = databases("postgres"), Shop(hf, "lamp", "raise"), Worker(server.url)

    def ship(text: str) -> None:
        with handfast.django.atomic(database.name) as tx:
            book(text)
            tx.send(shop.shipments, text)

    @worker.handler(shop.orders, within={database.name: adapter("Django")})
    def handle(_tx: Transaction, order: Received, _db: object) -> None:
        with contextlib.suppress(KeyError), transaction.atomic():
            ship("undone")
            raise KeyError
        ship(order.text)
        fail_as_told(order)

    with configured(database):
        worker.run(until_empty=True)
    eventually(lambda: hf.peek(shop.shipments))
    assert shop.stored(database) == (["lamp"], ["lamp"], ["raise"])


def test_an_adapter_that_hides_errors_changes_no_result(
    server: Handfast, hf: handfast.Handfast, databases: Databases
) -> None:
    database, shop, worker = databases("postgres"), Shop(hf, *ORDERS), Worker(server.url)

    def hide(callback: object) -> None:
        with contextlib.suppress(Exception):
            adapter(DB_API, connect=database.connect)(callback)

    @worker.handler(shop.orders, within={database.name: hide})
    def ship(tx: Transaction, order: Received, db: Any) -> None:
        db.execute(database.insert, [order.text])
        tx.send(shop.shipments, order.text)
        if order.text == "reject":
            tx.reject("no id")
        else:
            fail_as_told(order)

    with running(worker):
        shop.wait()
    assert shop.stored(database) == STORED


@pytest.mark.parametrize(("adapt", "error"), [(lambda _: None, "has not called"), (lambda _: 1 / 0, "ZeroDivision")])
def test_an_adapter_that_does_not_reach_its_callback_counts_against_no_message(
    server: Handfast, hf: handfast.Handfast, monkeypatch: pytest.MonkeyPatch, adapt: Any, error: str
) -> None:
    monkeypatch.setattr("handfast.worker._policy.FAILURES_MAX", 1)
    shop, worker = Shop(hf, "lamp"), Worker(server.url)
    worker.handler(shop.orders, within={"shop": adapt})(lambda *_: None)
    with pytest.raises(handfast.JoinError, match=error):
        worker.run(until_empty=True)
    assert hf.receive(shop.orders).abandoned == 0


def test_the_next_receive_waits_for_the_outcome(
    server: Handfast,
    hf: handfast.Handfast,
    databases: Databases,
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("handfast._commit._ending.OUTCOME_WAIT", 0.5)
    database, shop, worker = databases("postgres"), Shop(hf, "first", "second"), Worker(server.url)
    handled: list[str] = []
    with database.connect() as db:

        def commit_all_but_the_first(callback: Any) -> None:
            callback(db, db.execute)
            if len(handled) > 1:
                db.commit()

        worker.handler(shop.orders, within={database.name: commit_all_but_the_first})(
            lambda _tx, order, _db: handled.append(order.text)
        )
        with running(worker):
            eventually(lambda: "has not yet found the outcome" in caplog.text)
            assert handled == ["first"]
            db.commit()
            shop.wait()
    assert handled == ["first", "second"]


def test_a_thread_that_hangs_in_the_transaction_ends_the_worker(server: Handfast, hf: handfast.Handfast) -> None:
    shop, worker, released = Shop(hf, "lamp"), Worker(server.url), threading.Event()
    worker.handler(shop.orders, within={"shop": lambda _: released.wait()}, timeout=0.1)(lambda *_: None)
    with pytest.raises(handfast.HandfastError, match="hangs in its transaction at shop"):
        worker.run()
    released.set()


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ({"within": print}, "dict with one database"),
        ({"within": {"a": print, "b": print}}, "dict with one database"),
        ({"within": {"a": sessionmaker()}}, "takes a callback"),
        ({"within": {"a": asyncio.sleep}}, "both be async"),
        ({"within": {"a": print}, "join": {"b": print}}, "join or within"),
        ({"within": {"a": print}, "isolation": "serializable"}, "the adapter sets it"),
        ({"within": {"a": print}, "prefetch": 2}, "prefetch or within"),
        ({"selector": "a = 1", "prefetch": 2}, "prefetch or selector"),
        ({"selector": " "}, "selector must not be empty"),
    ],
)
def test_bad_options_are_refused(options: dict[str, Any], error: str) -> None:
    with pytest.raises((TypeError, ValueError), match=error):
        Worker().handler("orders", **options)(lambda *_: None)
