"""Tests that nothing which one message leaves behind in a worker affects the next: locks, objects or exceptions."""

import multiprocessing
import signal
import threading
from typing import Any

import pytest
from conftest import Databases, new_queue
from private_servers import Handfast
from sqlalchemy import create_engine, event, text
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session, sessionmaker
from sqlalchemy.pool import NullPool
from stored import eventually
from test_sqlalchemy import Booking, url
from test_worker import running

import handfast
from handfast import AsyncTransaction, Received, Transaction
from handfast.worker import Worker


def test_a_thread_that_hangs_with_the_lock_of_sqlite_ends_the_worker(
    server: Handfast, hf: handfast.Handfast, databases: Databases
) -> None:
    shop, orders, worker, released = databases("sqlite"), new_queue(hf), Worker(server.url), threading.Event()
    worker.handler(orders, timeout=0.5, join={shop.name: shop.connect})(lambda *_: released.wait())
    hf.send(orders, "order")
    timer = threading.Timer(60, worker.stop)
    timer.start()
    try:
        with pytest.raises(handfast.HandfastError, match=f"write lock of {shop.name}"):
            worker.run()
    finally:
        timer.cancel()
        released.set()
    eventually(lambda: all(orders not in each.name for each in threading.enumerate()))


def test_a_flush_that_hangs_blocks_no_other_message(
    server: Handfast, hf: handfast.Handfast, databases: Databases
) -> None:
    shop, worker, released = databases("postgres"), Worker(server.url), threading.Event()
    orders = new_queue(hf, dead_letter=new_queue(hf), max_abandoned=1)
    sessions = sessionmaker(create_engine(url(shop), poolclass=NullPool))

    @worker.handler(orders, timeout=0.5, join={shop.name: sessions})
    def book(tx: Transaction, order: Received, session: Session) -> None:
        if order.text == "hangs":
            event.listen(session, "before_commit", lambda _: released.wait())

    hf.send_many(orders, ["hangs", "next"])
    with running(worker):
        try:
            eventually(lambda: hf.queue(orders).messages == 0)
        finally:
            released.set()


def test_a_session_keeps_nothing_for_the_next_message(
    server: Handfast, hf: handfast.Handfast, databases: Databases
) -> None:
    shop, orders, worker = databases("postgres"), new_queue(hf, dead_letter=new_queue(hf)), Worker(server.url)
    engine = create_async_engine(url(shop, "postgresql+asyncpg"), poolclass=NullPool)
    # The list keeps the objects alive, as the reference cycles of relationships do.
    found: list[Booking | None] = []

    @worker.handler(orders, join={shop.name: async_sessionmaker(engine, expire_on_commit=False)})
    async def book(tx: AsyncTransaction, order: Received, session: Any) -> None:
        found.append(await session.get(Booking, "row"))
        if order.text == "delete":
            await session.execute(text("delete from booking"))
            return
        if order.text == "reject":
            await tx.reject("no id")
        session.add(Booking(body=order.text))

    hf.send_many(orders, ["row", "delete", "last", "reject", "more"])
    worker.run(until_empty=True)
    assert [each is not None for each in found] == [False, True, False, False, False]
    assert shop.bodies() == ["last", "more"]


def test_an_exception_after_the_commit_is_no_outage(
    server: Handfast, hf: handfast.Handfast, caplog: pytest.LogCaptureFixture
) -> None:
    orders, worker = new_queue(hf), Worker(server.url)

    @worker.handler(orders)
    def handle(tx: Transaction, order: Received) -> None:
        tx.commit()
        raise KeyError

    hf.send_many(orders, list("abcdef"))
    worker.run(until_empty=True)
    assert (hf.queue(orders).messages, caplog.text.count("failed after its commit")) == (0, 6)


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_sigterm_ends_a_process_that_a_handler_has_forked(server: Handfast, hf: handfast.Handfast) -> None:
    orders, worker, forks, codes = new_queue(hf), Worker(server.url), multiprocessing.get_context("fork"), []

    @worker.handler(orders)
    def handle(tx: Transaction, order: Received) -> None:
        child = forks.Process(target=signal.raise_signal, args=[signal.SIGTERM])
        child.start()
        child.join()
        codes.append(child.exitcode)

    hf.send(orders, "order")
    worker.run(until_empty=True)
    assert codes == [-signal.SIGTERM]
