"""Tests the worker with threads and with asyncio, and its command."""

import asyncio
import contextlib
import importlib
import os
import re
import signal
import sqlite3
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING, Any
from unittest import mock
from urllib.parse import urlsplit

import psycopg
import psycopg_pool
import pytest
from conftest import Database, Databases, left, new_queue
from private_servers import Handfast
from proxy import REPORT_OUTCOME
from server_fixtures import Proxies
from stored import eventually

import handfast
from handfast import AsyncTransaction, Received, Transaction
from handfast import _wire as wire
from handfast._connection._session import Call, Session
from handfast.worker import Reject, Worker


@contextlib.contextmanager
def running(worker: Worker) -> Iterator[None]:
    with ThreadPoolExecutor(1) as threads:
        ended = threads.submit(worker.run)
        try:
            yield
        finally:
            worker.stop()
        ended.result()


def errors(hf: handfast.Handfast, dead: str) -> dict[str, str]:
    return {each.text: each.dead_letter.error for each in hf.peek(dead) if each.dead_letter}


@pytest.mark.parametrize(("is_async", "batch"), [(False, 4), (True, None), (True, 4)])
def test_bad_messages_are_dead_lettered_and_the_others_committed(
    server: Handfast, hf: handfast.Handfast, databases: Databases, is_async: bool, batch: int | None
) -> None:
    database, dead, shipments = databases("postgres"), new_queue(hf), new_queue(hf)
    orders = new_queue(hf, dead_letter=dead, max_attempts=2, max_abandoned=3, retry=0.001)
    good = [str(number) for number in range(8)]
    hf.send_many(orders, ["bad", *good[:4], "reject", "raise", "exit", "cancel", *good[4:]])
    raised = {
        "reject": Reject("no id"),
        "raise": KeyError("id"),
        "exit": SystemExit(),
        "cancel": asyncio.CancelledError(),
    }

    def texts(received: Any) -> list[str]:
        found = [each.text for each in (received if batch else [received])]
        for text in raised.keys() & found:
            raise type(raised[text])(*raised[text].args)
        return found

    def book(tx: Transaction, received: Any, db: psycopg.Connection[Any]) -> None:
        for text in texts(received):
            db.execute(database.insert, [text])
            tx.send(shipments, text)

    async def book_async(tx: AsyncTransaction, received: Any, db: psycopg.AsyncConnection[Any]) -> None:
        for text in texts(received):
            await db.execute(database.insert, [text])
            await tx.send(shipments, text)

    url = f"host=127.0.0.1 port={database.port} user=handfast dbname={database.address}"
    driver: Any = psycopg.AsyncConnection if is_async else psycopg.Connection
    worker = Worker(server.url)
    register = worker.handler(orders, concurrency=2, batch=batch, join={database.name: lambda: driver.connect(url)})
    register(book_async if is_async else book)
    with running(worker):
        eventually(lambda: hf.queue(orders).messages == 0)
    assert database.bodies() == sorted(left(hf, shipments)) == good
    found = errors(hf, dead)
    assert "check constraint" in found.pop("bad")
    assert re.fullmatch(r"KeyError: 'id' \(at test_worker.py:\d+\)", found["raise"])
    assert {body: error.partition(" (at test_worker.py:")[0] for body, error in found.items()} == {
        "reject": "no id",
        "raise": "KeyError: 'id'",
        "exit": "RuntimeError: the handler raised SystemExit()",
        "cancel": "RuntimeError: the handler raised CancelledError()",
    }


def test_peewee_resumes_after_a_lost_connection_and_a_late_migration(
    server: Handfast, hf: handfast.Handfast, databases: Databases
) -> None:
    shop, orders, worker = databases("postgres"), new_queue(hf, max_attempts=1, max_abandoned=1), Worker(server.url)
    db = importlib.import_module("playhouse.db_url").connect(shop.url())

    @worker.handler(orders)
    def book(tx: Transaction, order: Received) -> None:
        if order.deliveries == 0:
            db.execute_sql("select pg_terminate_backend(pg_backend_pid())")
        if order.deliveries == 2:
            shop.run("alter table booking add email text")
        with db.atomic(), tx.within(shop.name, db.execute_sql):
            db.execute_sql("insert into booking (body, email) values (%s, '')", [order.text])
        db.close()

    hf.send(orders, "lamp")
    worker.run(until_empty=True)
    assert shop.bodies() == ["lamp"]


def test_an_outage_is_waited_out_and_counts_against_no_message(
    server: Handfast, hf: handfast.Handfast, databases: Databases, proxies: Proxies, caplog: pytest.LogCaptureFixture
) -> None:
    database, orders = databases("postgres"), new_queue(hf)
    proxy, opened, seen = proxies(database.port), [], []

    def connect() -> Any:
        opened.append(True)
        if len(opened) < 3:
            raise psycopg.OperationalError("the database is starting up")
        return database.connect(proxy.port)

    worker = Worker(server.url)

    @worker.handler(orders, join={database.name: connect})
    def book(tx: Transaction, order: Received, db: psycopg.Connection[Any]) -> None:
        seen.append((order.attempts, order.abandoned))
        db.execute(database.insert, [order.text])

    proxy.lose_request = b"into booking"
    hf.send(orders, "order")
    with running(worker):
        eventually(lambda: database.bodies() == ["order"])
    assert (seen, len(opened)) == ([(0, 0), (0, 0)], 4)
    assert caplog.text.count("trying again in") == 3


def test_a_report_that_is_lost_after_the_commit_repeats_and_reorders_no_message(
    server: Handfast, hf: handfast.Handfast, databases: Databases, proxies: Proxies
) -> None:
    database, orders, shipments, proxy = databases("postgres"), new_queue(hf), new_queue(hf), proxies(server.port)
    worker, bodies = Worker(f"http://127.0.0.1:{proxy.port}"), list("abc")

    @worker.handler(orders, join={database.name: database.connect})
    def book(tx: Transaction, order: Received, db: psycopg.Connection[Any]) -> None:
        db.execute(database.insert, [order.text])
        tx.send_with_commit(shipments, order.text)

    proxy.lose_request = REPORT_OUTCOME
    hf.send_many(orders, bodies)
    with mock.patch.object(Session, "start", autospec=True, side_effect=Session.start) as start, running(worker):
        eventually(lambda: hf.queue(orders).messages == 0)
    assert database.bodies() == left(hf, shipments) == bodies
    # The order must not depend on how soon the server notices the break.
    asks = [type(call.args[1]) for call in start.call_args_list]
    assert [ask for ask in asks if ask in (wire.Commit, wire.AskOutcome)][:2] == [wire.Commit, wire.AskOutcome]


@pytest.mark.parametrize("close_returns", [False, True])
def test_a_pool_gets_back_the_connections_that_the_worker_replaces(
    server: Handfast, hf: handfast.Handfast, databases: Databases, close_returns: bool
) -> None:
    shop, worker = databases("postgres"), Worker(server.url)
    orders = new_queue(hf, dead_letter=new_queue(hf), max_attempts=1)
    hf.send_many(orders, ["bad", "bad", "good"])
    sessions = set()
    with psycopg_pool.ConnectionPool(shop.url(), min_size=1, timeout=5, open=True, close_returns=close_returns) as pool:

        @worker.handler(orders, join={shop.name: pool.getconn}, isolation="serializable")
        def book(tx: Transaction, order: Received, db: psycopg.Connection[Any]) -> None:
            sessions.add(db.info.backend_pid)
            db.execute(shop.insert, [order.text])
            db.execute("insert into booking values (current_setting('transaction_isolation'))")

        worker.run(until_empty=True)
    assert (shop.bodies(), len(sessions)) == (["good", "serializable"], 3)


def test_until_empty_raises_an_error_that_persists(server: Handfast, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("handfast.worker._policy.PAUSE_MAX", 0)
    worker = Worker(server.url)
    worker.handler("missing")(lambda tx, message: None)
    before = signal.getsignal(signal.SIGINT)
    with pytest.raises(handfast.QueueNotFound):
        worker.run(until_empty=True)
    assert signal.getsignal(signal.SIGINT) is before


def test_a_cancelled_worker_finishes_its_transaction(server: Handfast, hf: handfast.Handfast) -> None:
    orders, worker = new_queue(hf), Worker(server.url)
    hf.send_many(orders, ["first", "second"])

    async def main() -> None:
        @worker.handler(orders)
        async def handle(tx: AsyncTransaction, order: Received) -> None:
            serving.cancel()
            await asyncio.sleep(0.1)

        serving = asyncio.create_task(worker.serve())
        with pytest.raises(asyncio.CancelledError):
            await serving

    asyncio.run(main())
    assert left(hf, orders) == ["second"]


def test_a_coroutine_that_nobody_awaits_consumes_no_message(server: Handfast, hf: handfast.Handfast) -> None:
    dead, worker = new_queue(hf), Worker(server.url)
    orders = new_queue(hf, dead_letter=dead, max_abandoned=1)
    worker.handler(orders)(lambda tx, order: asyncio.sleep(0))
    hf.send(orders, "order")
    worker.run(until_empty=True)
    eventually(lambda: "async def" in errors(hf, dead).get("order", ""))


def test_annotations_may_name_types_that_only_a_type_checker_imports() -> None:
    if TYPE_CHECKING:
        from handfast import Received as Order

    def handle(tx: Transaction, order: Order) -> None: ...

    def hook(orders: list[Order]) -> contextlib.nullcontext[None]:
        return contextlib.nullcontext()

    worker = Worker()
    assert worker.handler("orders")(handle) is handle
    assert worker.around(hook) is hook


def test_a_wrong_registration_is_named() -> None:
    def handle(tx: Transaction, message: Received) -> None: ...

    def generate(tx: Transaction, message: Received) -> Iterator[None]:
        yield

    worker: Any = Worker()
    with pytest.raises(handfast.HandfastError, match="no handler"):
        worker.run()
    worker.handler("taken")(handle)
    with contextlib.closing(sqlite3.connect(":memory:")) as db:
        for named, register in [
            ("name of a queue", lambda: worker.handler(handle)),
            ("has a handler already", lambda: worker.handler("taken")(handle)),
            ("generator", lambda: worker.handler("q")(generate)),
            ("concurrency must be from 1", lambda: worker.handler("q", concurrency=0)(handle)),
            ("batch must be a whole number", lambda: worker.handler("q", batch=True)(handle)),
            ("prefetch must be from 0 to 64", lambda: worker.handler("q", prefetch=65)(handle)),
            ("prefetch must be from 0 to 64", lambda: worker.handler("q", prefetch=-1)(handle)),
            ("prefetch must be a whole number", lambda: worker.handler("q", prefetch=True)(handle)),
            ("timeout must be more", lambda: worker.handler("q", timeout=0)(handle)),
            ("isolation applies to", lambda: worker.handler("q", isolation="serializable")(handle)),
            ("join must be a dict", lambda: worker.handler("q", join="ledger")(handle)),
            ("function that opens", lambda: worker.handler("q", join={"ledger": db})(handle)),
            (r"\(tx, message, ledger\)", lambda: worker.handler("q", join={"ledger": lambda: db})(handle)),
        ]:
            with pytest.raises((TypeError, ValueError), match=named):
                register()  # type: ignore[no-untyped-call]


TASKS = """
import os, sys
from handfast.worker import Worker

worker = Worker()

@worker.handler(os.environ["QUEUE"])
def handle(tx, message):
    print(message.text, flush=True)
    sys.stdin.readline()
"""


def test_a_second_signal_ends_the_command(server: Handfast, hf: handfast.Handfast, tmp_path: Path) -> None:
    orders = new_queue(hf)
    hf.send_many(orders, ["first", "second"])
    (tmp_path / "tasks.py").write_text(TASKS)
    command, pipe = [sys.executable, "-m", "handfast.worker", "tasks"], subprocess.PIPE
    environment = {**os.environ, "HANDFAST_SERVER": server.url, "QUEUE": orders}
    with subprocess.Popen(command, cwd=tmp_path, env=environment, stdin=pipe, stdout=pipe, stderr=pipe) as process:
        assert process.stdout
        assert process.stderr
        try:
            assert process.stdout.readline() == b"first\n"
            process.terminate()
            assert any(b"finishing" in line for line in process.stderr)
            process.terminate()
            assert process.wait(60) == -signal.SIGTERM
            eventually(lambda: len(hf.peek(orders)) == 2)
        finally:
            process.kill()


@pytest.mark.parametrize(
    ("target", "said"),
    [("missing.tasks", "no module"), ("tasks.py", "not the name"), ("json", "no Worker"), ("two", "two:NAME")],
)
def test_the_command_names_a_wrong_target(
    target: str, said: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    from handfast.worker.__main__ import main

    (tmp_path / "two.py").write_text("from handfast.worker import Worker\na, b = Worker(), Worker()\n")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "argv", ["worker", target])
    with pytest.raises(SystemExit, match="2"):
        main()
    assert said in capsys.readouterr().err


def test_a_worker_enlists_its_database_once_unless_another_one_joins(
    server: Handfast, hf: handfast.Handfast, databases: Databases, monkeypatch: pytest.MonkeyPatch
) -> None:
    ledger, audit, orders = databases("postgres"), databases("two-phase"), new_queue(hf)
    worker, enlisted, start = Worker(server.url), [], Session.start

    async def note(session: Session, ask: wire.Ask) -> Call:
        if isinstance(ask, wire.Enlist):
            enlisted.append(ask.resource)
        return await start(session, ask)

    @worker.handler(orders, join={ledger.name: ledger.connect})
    def book(tx: Transaction, order: Received, db: psycopg.Connection[Any]) -> None:
        db.execute(ledger.insert, [order.text])
        if order.text == "c":
            tx.join(audit.name, other)
            other.execute(audit.insert, [order.text])

    monkeypatch.setattr(Session, "start", note)
    hf.send_many(orders, ["a", "b", "c", "d"])
    with audit.connect() as other:
        worker.run(until_empty=True)
    assert enlisted == [ledger.name, ledger.name, audit.name]
    assert ledger.has(["a", "b", "c", "d"])
    assert audit.has(["c"])


@pytest.mark.parametrize("second", ["good", "bad"])
def test_work_at_a_database_that_is_no_longer_registered_neither_commits_nor_counts(
    server: Handfast, hf: handfast.Handfast, postgres: str, second: str
) -> None:
    name, port = new_queue(hf), urlsplit(postgres).port or 0
    old, new = (Database(name, "postgres", port, f"{age}_{second}") for age in ("old", "new"))
    orders, worker, used, seen = new_queue(hf), Worker(server.url), [old], []
    with psycopg.connect(postgres, autocommit=True) as admin:
        for each, column in ((old, "body text check (body <> 'bad')"), (new, "body text")):
            admin.execute(f"create database {each.address}")
            each.run(f"create table booking ({column})")

    @worker.handler(orders, join={name: lambda: used[-1].connect()})
    def book(tx: Transaction, order: Received, db: psycopg.Connection[Any]) -> None:
        seen.append((order.text, order.attempts, order.abandoned))
        db.execute(old.insert, [order.text])

    def is_removed() -> bool:
        with contextlib.suppress(AssertionError):  # The server may still be deleting the marker row.
            server.run("resource", "remove", name)
        return all(each["name"] != name for each in server.resources())

    server.add(name, "--database", old.url())
    hf.send(orders, "first")
    with running(worker):
        eventually(lambda: hf.queue(orders).messages == 0)
        eventually(is_removed)
        server.add(name, "--database", new.url())
        used.append(new)
        hf.send(orders, second)
        eventually(lambda: hf.queue(orders).messages == 0)
    assert seen == [("first", 0, 0), (second, 0, 0), (second, 0, 0)]
    assert (old.bodies(), new.bodies()) == (["first"], [second])
