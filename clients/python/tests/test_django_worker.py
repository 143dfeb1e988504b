"""Tests handlers that use Django's connections, also through code that they share with views."""

import contextlib
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest
from asgiref.sync import sync_to_async
from conftest import Databases, left, new_queue
from django import db
from django.db import transaction
from private_servers import Handfast
from server_fixtures import Proxies
from test_django import book, configured

import handfast
import handfast.django
from handfast import AsyncTransaction, Received, Transaction
from handfast.worker import Worker


def forget_connection() -> None:
    """The thread of `sync_to_async` outlives a test, and would keep the connection with its settings."""
    db.connection.close()
    del db.connections["default"]


def test_atomic_shares_the_transaction_of_the_handler(
    server: Handfast, hf: handfast.Handfast, databases: Databases, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HANDFAST_SERVER", server.url)
    shop, dead, shipments, audit = databases("postgres"), new_queue(hf), new_queue(hf), new_queue(hf)
    orders = new_queue(hf, dead_letter=dead, max_abandoned=2, retry=0.001)
    hf.send_many(orders, ["fails", "good"])
    worker = Worker()

    def ship(text: str) -> None:
        with handfast.django.atomic(shop.name) as tx:
            book(text)
            tx.send(shipments, text)

    @worker.handler(orders)
    def handle(_: Transaction, order: Received) -> None:
        with handfast.django.atomic(shop.name, client=hf) as own:
            own.send(audit, order.text)
        ship(order.text)
        transaction.on_commit(lambda: ship("hook"))
        if order.text == "fails":
            raise KeyError

    with configured(shop):
        worker.run(until_empty=True)
    assert (shop.bodies(), left(hf, shipments), left(hf, dead)) == (["good", "hook"], ["good", "hook"], ["fails"])
    assert sorted(left(hf, audit)) == ["fails", "fails", "good"]


@pytest.mark.parametrize("is_async", [False, True])
def test_atomic_is_refused_where_it_cannot_share_the_transaction(
    server: Handfast, hf: handfast.Handfast, databases: Databases, monkeypatch: pytest.MonkeyPatch, is_async: bool
) -> None:
    monkeypatch.setenv("HANDFAST_SERVER", server.url)
    shop, orders, worker = databases("postgres"), new_queue(hf), Worker()
    hf.send(orders, "order")

    def handle(_: object, order: Received) -> None:
        try:
            with transaction.atomic(), handfast.django.atomic(shop.name):
                book(order.text)
        except handfast.JoinError as error:
            refusals.append(str(error))
        finally:
            forget_connection()

    async def handle_async(tx: object, order: Received) -> None:
        await sync_to_async(handle)(tx, order)

    refusals: list[str] = []
    worker.handler(orders)(handle_async if is_async else handle)
    with configured(shop):
        worker.run(until_empty=True)
    [refusal] = refusals
    assert ("another thread" if is_async else "before that block") in refusal
    assert shop.bodies() == []


@pytest.mark.parametrize("is_async", [False, True])
def test_a_lost_connection_that_has_not_joined_is_replaced(
    server: Handfast, hf: handfast.Handfast, databases: Databases, proxies: Proxies, is_async: bool
) -> None:
    shop, orders, worker = databases("postgres"), new_queue(hf), Worker(server.url)
    proxy = proxies(shop.port)
    proxy.lose_request = b"booking"
    hf.send(orders, "order")

    @handfast.django.outside_handler()
    def handle(_: Transaction, order: Received) -> None:
        book(order.text)

    async def handle_async(_: AsyncTransaction, order: Received) -> None:
        with handfast.django.outside_handler():
            await sync_to_async(book)(order.text)
        await sync_to_async(forget_connection)()

    worker.handler(orders)(handle_async if is_async else handle)
    with configured(shop, PORT=proxy.port):
        worker.run(until_empty=True)
    assert (shop.bodies(), left(hf, orders)) == (["order"], [])


def test_a_write_beside_the_transaction_fails_the_handler(
    server: Handfast, hf: handfast.Handfast, databases: Databases
) -> None:
    shop, other, dead, worker = databases("postgres"), databases("sqlite"), new_queue(hf), Worker(server.url)
    orders = new_queue(hf, dead_letter=dead, max_failures=1)
    statements = {
        "before": "/* a comment */ INSERT INTO booking VALUES ('never')",
        "nested": "with gone as (delete from booking returning 1) select * from gone",
        "reads": "with inserted as (select * from booking for update) select * from inserted",
    }
    hf.send_many(orders, [*statements, "routed", "long job", "thread"])

    @worker.handler(orders)
    def handle(tx: Transaction, order: Received) -> None:
        with contextlib.suppress(handfast.JoinError), db.connection.cursor() as cursor:
            cursor.execute(statements.get(order.text, "select 1"))
        if order.text == "long job":
            with handfast.django.outside_handler():
                book("progress")
        tx.join(shop.name, db.connection)
        if order.text == "thread":
            with ThreadPoolExecutor(1) as threads:
                threads.submit(book, "never")
                threads.submit(db.connections.close_all)
        with transaction.atomic("other"):
            book(order.text, "other" if order.text == "routed" else "default")

    with configured(shop), configured(other, "other"):
        worker.run(until_empty=True)
    assert (shop.bodies(), other.bodies()) == (["long job", "progress", "reads"], [])
    assert left(hf, dead) == ["before", "nested", "routed", "thread"]


def test_a_refused_send_fails_the_handler_of_an_adapter(
    server: Handfast, hf: handfast.Handfast, databases: Databases
) -> None:
    shop, orders, worker = databases("postgres"), new_queue(hf), Worker(server.url)
    shipments = [new_queue(hf), "missing"]
    hf.send(orders, "order")

    def adapter(callback: Callable[..., None]) -> None:
        with transaction.atomic(), db.connection.cursor() as cursor:
            callback(db.connection, cursor.execute)

    @worker.handler(orders, within={shop.name: adapter})
    def handle(*_: object) -> None:
        book(queue := shipments.pop())
        with contextlib.suppress(handfast.QueueNotFound), handfast.django.atomic(shop.name) as tx:
            tx.send(queue, "shipment")

    expected = shipments[:1]
    with configured(shop):
        worker.run(until_empty=True)
    assert shop.bodies() == expected


def test_more_threads_than_pooled_connections(server: Handfast, hf: handfast.Handfast, databases: Databases) -> None:
    shop, orders, worker = databases("postgres"), new_queue(hf), Worker(server.url)
    hf.send_many(orders, ["1", "2"])
    both_received, failures = threading.Barrier(2), []

    @worker.handler(orders, concurrency=2)
    def handle(tx: Transaction, order: Received) -> None:
        with contextlib.suppress(threading.BrokenBarrierError):
            both_received.wait(30)
        both_received.abort()
        try:
            tx.join(shop.name, db.connection)
        except db.Error as error:
            failures.append(error)
            raise
        book(order.text)

    with configured(shop, OPTIONS={"pool": {"min_size": 1, "max_size": 1, "timeout": 20}}):
        worker.run(until_empty=True)
    assert (shop.bodies(), failures) == (["1", "2"], [])
