"""Cancels or interrupts calls wherever they wait. Each call must have no effect or make its result available."""

import asyncio
import contextlib
import itertools
import signal
import threading
import time
from collections.abc import Callable, Generator, Iterator
from typing import Any

import psycopg
import pytest
from conftest import KINDS, Database, Databases, Kind, counts, left
from private_servers import IS_NIGHTLY, Handfast
from proxy import Proxy
from server_fixtures import Proxies

import handfast


class Interrupter:
    """Interrupts a call while it waits for the answer to its first request, then for its second, and so on."""

    def __init__(self, *proxies: Proxy) -> None:
        self.url = f"http://127.0.0.1:{proxies[0].port}"
        self.interrupt: Callable[[], object] = lambda: signal.pthread_kill(main, signal.SIGUSR1)
        self._requests_left = 0
        main = threading.get_ident()
        for proxy in proxies:
            proxy.before_request = self._count

    def _count(self) -> None:
        self._requests_left -= 1
        if self._requests_left == 0:
            self.interrupt()
            time.sleep(0.05)

    def rounds(self) -> Iterator[str]:
        """Gives a text for each round. Ends after the first round that has no interrupt."""
        for number in itertools.count(1):
            self._requests_left = number
            yield f"{number:02}"
            if self._requests_left > 0:
                self._requests_left = 0
                assert number > 1
                return

    def at_next_request(self) -> None:
        self._requests_left = 1

    def task(self, work: Any) -> asyncio.Future[Any]:
        """Starts a task, which the next interrupt cancels."""
        task: asyncio.Future[Any] = asyncio.ensure_future(work)
        self.interrupt = lambda: task.get_loop().call_soon_threadsafe(task.cancel)
        return task


@pytest.fixture(autouse=True)
def _keyboard() -> Iterator[None]:
    before = signal.signal(signal.SIGUSR1, signal.default_int_handler)
    yield
    signal.signal(signal.SIGUSR1, before)


@contextlib.contextmanager
def interruptible() -> Iterator[None]:
    """Catches the block's interrupt, and ignores one that a slow proxy thread sends after the block has ended."""
    signal.signal(signal.SIGUSR1, signal.default_int_handler)
    with contextlib.suppress(KeyboardInterrupt):
        try:
            yield
        finally:
            signal.signal(signal.SIGUSR1, lambda *_: None)


def check_all_or_nothing(
    hf: handfast.Handfast, queue: str, database: Database, outcome: handfast.Outcome | None, body: str
) -> None:
    assert outcome
    if outcome.state == "committed":
        assert hf.receive(queue, wait=30).text == "shipment"
        assert database.has([body])
        with contextlib.closing(database.connect()) as db:
            db.cursor().execute("delete from booking")
            db.commit()
    else:
        order = hf.receive(queue, wait=30)
        assert (outcome.state, order.text, order.attempts, order.abandoned) == ("rolled back", body, 0, 0)
        assert database.has([])
    assert left(hf, queue) == []


@pytest.mark.parametrize(
    ("kind", "is_asyncio"),
    list(itertools.product(KINDS, [False, True])) if IS_NIGHTLY else [("two-phase", False), ("mariadb-multi", True)],
)
def test_an_interrupted_transaction_tells_its_outcome_and_counts_nothing(
    server: Handfast,
    hf: handfast.Handfast,
    queue: str,
    databases: Databases,
    proxies: Proxies,
    kind: Kind,
    is_asyncio: bool,
) -> None:
    database = databases(kind)
    to_database = proxies(database.port)
    interrupter = Interrupter(proxies(server.port), to_database)

    @contextlib.contextmanager
    def uninterrupted() -> Iterator[None]:
        """The driver's own waits are not under test."""
        count, to_database.before_request = to_database.before_request, lambda: None
        yield
        to_database.before_request = count

    def insert(db: Any, body: str) -> None:
        with uninterrupted():
            db.cursor().execute(database.insert, [body])

    def blocking(db: Any) -> handfast.Outcome | None:
        with handfast.Handfast(interrupter.url) as far, interruptible(), far.transaction() as tx:
            order = tx.receive(queue)
            tx.join(database.name, db)
            insert(db, order.text)
            tx.send(queue, "shipment")
        return tx.outcome

    async def in_a_task(db: Any) -> handfast.Outcome | None:
        async def work() -> None:
            async with tx:
                order = await tx.receive(queue)
                await tx.join(database.name, db)
                insert(db, order.text)
                await tx.send(queue, "shipment")

        async with handfast.AsyncHandfast(interrupter.url) as far:
            tx = far.transaction()
            with contextlib.suppress(asyncio.CancelledError):
                await interrupter.task(work())
            return tx.outcome

    for body in interrupter.rounds():
        hf.send(queue, body)
        with uninterrupted():
            db = database.connect(to_database.port)
        outcome = asyncio.run(in_a_task(db)) if is_asyncio else blocking(db)
        check_all_or_nothing(hf, queue, database, outcome, body)
        with uninterrupted(), contextlib.suppress(Exception):  # An interrupt may have closed it.
            db.close()
            time.sleep(0.02)


def book_within(
    interrupter: Interrupter, queue: str, shop: Database, last_step: Callable[[], list[str]], *, is_asyncio: bool
) -> handfast.Outcome | None:
    """Books an order as a framework does, and catches an interrupt. `last_step` gives the block's last statements."""

    async def work(tx: handfast.AsyncTransaction, db: Any) -> None:
        async with tx:
            order = await tx.receive(queue)
            async with db.transaction(), tx.within(shop.name, db.execute):
                await db.execute(shop.insert, [order.text])
                await tx.send(queue, "shipment")
                for statement in last_step():
                    with contextlib.suppress(psycopg.DataError):
                        await db.execute(statement)

    async def main() -> handfast.Outcome | None:
        db = await psycopg.AsyncConnection.connect(shop.url(), autocommit=True)
        async with db, handfast.AsyncHandfast(interrupter.url) as far:
            tx = far.transaction()
            with contextlib.suppress(asyncio.CancelledError):
                await interrupter.task(work(tx, db))
            return tx.outcome

    if is_asyncio:
        return asyncio.run(main())
    db = psycopg.connect(shop.url(), autocommit=True)
    with db, handfast.Handfast(interrupter.url) as far, interruptible(), far.transaction() as tx:
        order = tx.receive(queue)
        with db.transaction(), tx.within(shop.name, db.execute):
            db.execute(shop.insert, [order.text])
            tx.send(queue, "shipment")
            for statement in last_step():
                with contextlib.suppress(psycopg.DataError):
                    db.execute(statement)
    return tx.outcome


@pytest.mark.parametrize("is_asyncio", [False, True])
def test_an_interrupted_within_tells_its_outcome_and_counts_nothing(
    server: Handfast, hf: handfast.Handfast, queue: str, databases: Databases, proxies: Proxies, is_asyncio: bool
) -> None:
    shop, interrupter = databases("postgres"), Interrupter(proxies(server.port))
    for body in interrupter.rounds():
        hf.send(queue, body)
        outcome = book_within(interrupter, queue, shop, list, is_asyncio=is_asyncio)
        check_all_or_nothing(hf, queue, shop, outcome, body)


@pytest.mark.usefixtures("no_retry_delay")
@pytest.mark.parametrize("is_asyncio", [False, True])
@pytest.mark.parametrize("has_row", [False, True])
def test_an_interrupted_prepare_dead_letters_only_if_rows_could_repeat(
    server: Handfast,
    hf: handfast.Handfast,
    queue: str,
    dead_letters: str,
    databases: Databases,
    proxies: Proxies,
    has_row: bool,
    is_asyncio: bool,
) -> None:
    def slip() -> list[str]:
        interrupter.at_next_request()
        return ["rollback", "insert into booking values ('alone')"] if has_row else ["select 1 / 0"]

    shop, interrupter = databases("postgres"), Interrupter(proxies(server.port))
    hf.send(queue, "order")
    book_within(interrupter, queue, shop, slip, is_asyncio=is_asyncio)
    assert hf.receive(dead_letters if has_row else queue, wait=30).text == "order"
    assert shop.bodies() == (["alone"] if has_row else [])


def test_a_second_interrupt_of_a_prepare_returns_the_message(
    server: Handfast, hf: handfast.Handfast, queue: str, databases: Databases, proxies: Proxies
) -> None:
    def interrupt_twice() -> None:
        for _ in range(2):
            interrupt()
            time.sleep(0.05)

    def last_step() -> list[str]:
        interrupter.at_next_request()
        return []

    shop, interrupter = databases("postgres"), Interrupter(proxies(server.port))
    interrupt, interrupter.interrupt = interrupter.interrupt, interrupt_twice
    hf.send(queue, "order")
    check_all_or_nothing(hf, queue, shop, book_within(interrupter, queue, shop, last_step, is_asyncio=False), "order")


def test_a_cancelled_receive_or_send_has_no_effect_or_returns(
    server: Handfast, hf: handfast.Handfast, queue: str, proxies: Proxies
) -> None:
    interrupter = Interrupter(proxies(server.port))
    large = "x" * 300_000

    async def main() -> None:
        for body in interrupter.rounds():
            hf.send(queue, body + large)
            async with handfast.AsyncHandfast(interrupter.url) as far:
                try:
                    order = await interrupter.task(far.receive(queue))
                except asyncio.CancelledError:
                    order = hf.receive(queue, wait=0)
            assert (order.text, order.abandoned, left(hf, queue)) == (body + large, 0, [])
        for _ in interrupter.rounds():
            async with handfast.AsyncHandfast(interrupter.url) as far:
                with contextlib.suppress(asyncio.CancelledError):
                    sent = await interrupter.task(far.send(queue, large))
                    assert hf.receive(queue, wait=0).id == sent
            assert left(hf, queue) == []

    asyncio.run(main())


@pytest.mark.parametrize("is_first_call", [True, False])
@pytest.mark.parametrize("is_asyncio", [False, True])
def test_an_interrupted_batch_returns_to_its_queue_and_counts_nothing(
    server: Handfast, hf: handfast.Handfast, queue: str, proxies: Proxies, is_asyncio: bool, is_first_call: bool
) -> None:
    """The program catches the interrupt and commits, which must not consume messages that it has not seen."""
    interrupter = Interrupter(proxies(server.port))
    bodies = ["small", "x" * 300_000, "y" * 300_000]
    seen: list[handfast.Received] = []

    def blocking() -> handfast.Outcome | None:
        ended = contextlib.suppress(KeyboardInterrupt, handfast.RolledBack)
        with handfast.Handfast(interrupter.url) as far, ended, far.transaction() as tx:
            if not is_first_call:
                tx.send_many(queue, [])
            with contextlib.suppress(KeyboardInterrupt):
                seen.extend(tx.receive_many(queue, 100))
        return tx.outcome

    async def in_a_task() -> handfast.Outcome | None:
        async with handfast.AsyncHandfast(interrupter.url) as far:
            with contextlib.suppress(handfast.RolledBack):
                async with far.transaction() as tx:
                    with contextlib.suppress(asyncio.CancelledError):
                        if not is_first_call:
                            await interrupter.task(tx.send_many(queue, []))
                        seen.extend(await interrupter.task(tx.receive_many(queue, 100)))
        return tx.outcome

    for _ in interrupter.rounds():
        hf.send_many(queue, bodies)
        seen.clear()
        outcome = asyncio.run(in_a_task()) if is_asyncio else blocking()
        if not seen or outcome != ("committed", ""):
            seen[:] = [hf.receive(queue, wait=30) for _ in bodies]
        assert [(each.text, each.abandoned) for each in seen] == [(body, 0) for body in bodies]
        assert left(hf, queue) == []


def test_a_postponed_cancellation_ends_the_task(
    server: Handfast, hf: handfast.Handfast, queue: str, proxies: Proxies
) -> None:
    proxy = proxies(server.port)
    interrupter = Interrupter(proxy)
    sent: list[str] = []

    async def produce(far: handfast.AsyncHandfast) -> None:
        for _ in range(3):
            sent.append(await far.send(queue, "order"))

    async def main() -> None:
        async with handfast.AsyncHandfast(interrupter.url) as far:
            await far.send(queue, "first")
            next(interrupter.rounds())
            with pytest.raises(asyncio.CancelledError):
                await interrupter.task(produce(far))
            assert len(sent) == 1
            async with asyncio.timeout(None) as timeout:
                loop = asyncio.get_running_loop()
                interrupter.interrupt = lambda: loop.call_soon_threadsafe(timeout.reschedule, 0)
                next(interrupter.rounds())
                sent.append(await far.send(queue, "order"))
            await asyncio.sleep(0.01)

    asyncio.run(main())
    assert len(left(hf, queue)) == 1 + len(sent)


@pytest.mark.parametrize("is_closed", [False, True])
def test_an_interrupted_receive_loses_no_message(
    server: Handfast, hf: handfast.Handfast, queue: str, proxies: Proxies, is_closed: bool
) -> None:
    interrupter = Interrupter(proxies(server.port))
    for body in interrupter.rounds():
        hf.send(queue, body, key="customer")
        with handfast.Handfast(interrupter.url) as far:
            try:
                order = far.receive(queue)
            except KeyboardInterrupt:
                if is_closed:
                    far.close()
                order = (hf if is_closed else far).receive(queue, wait=0)
        assert (order.text, order.key, order.abandoned, left(hf, queue)) == (body, "customer", 0, [])


def test_an_interrupted_send_or_branch_tells_its_result(
    server: Handfast, hf: handfast.Handfast, queue: str, proxies: Proxies
) -> None:
    interrupter = Interrupter(proxies(server.port))
    for body in interrupter.rounds():
        with handfast.Handfast(interrupter.url) as far:
            try:
                ids = far.send_many(queue, [body])
            except KeyboardInterrupt as interrupt:
                ids = getattr(interrupt, "handfast_ids", [])
        assert [hf.receive(queue, wait=0).id for _ in ids] == ids
        assert left(hf, queue) == []
    for body in interrupter.rounds():
        hf.send(queue, body)
        with handfast.Handfast(interrupter.url) as far:
            branch = far.branch()
            try:
                branch.tpc_begin(branch.xid(7, queue, body))
                branch.receive(queue)
                branch.tpc_prepare()
                branch.tpc_commit()
            except KeyboardInterrupt:
                branch.tpc_rollback()
        if branch.outcome != ("committed", ""):
            assert counts(hf, queue) == (0, 0)
        assert left(hf, queue) == []


def test_a_closed_generator_and_the_end_of_a_loop_count_nothing(
    server: Handfast, hf: handfast.Handfast, queue: str
) -> None:
    def orders() -> Generator[handfast.Received]:
        with hf.transaction() as tx:
            yield tx.receive(queue)

    async def main() -> None:
        async def work() -> None:
            async with handfast.AsyncHandfast(server.url) as hf, hf.transaction() as tx:
                await tx.receive(queue)
                has_received.set()
                await asyncio.sleep(600)

        has_received = asyncio.Event()
        tasks.append(asyncio.ensure_future(work()))
        await has_received.wait()

    tasks: list[object] = []
    hf.send(queue, "order")
    next(orders())
    asyncio.run(main())
    assert counts(hf, queue) == (0, 0)
