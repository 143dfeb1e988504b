"""Runs the guide for long jobs and the setup for Sentry as written, and tests what only Python's cancellation has."""

import asyncio
import contextlib
import io
import os
import re
import subprocess
import sys
import threading
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import psycopg
import pytest
from conftest import Databases, counts, left, new_queue
from private_servers import IS_NIGHTLY, Handfast
from server_fixtures import Proxies
from stored import eventually

import handfast
from handfast import AsyncTransaction, Message, Received
from handfast.worker import Cancelled, Worker
from handfast.worker._runs import OUTLIVING_MAX


def blocks(guide: str, language: str) -> list[str]:
    text = (Path(__file__).parents[3] / "docs" / "guides" / guide).read_text("utf-8")
    return re.findall(rf"```{language}\n(.*?)```", text, re.DOTALL)


def test_the_jobs_of_the_guide(
    server: Handfast, hf: handfast.Handfast, databases: Databases, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop, seen, guide = databases("postgres"), list[str](), dict[str, Any]()
    for name, value in {"HANDFAST_SERVER": server.url, "DATABASE_URL": shop.url(), "API_URL": "api"}.items():
        monkeypatch.setenv(name, value)
    for name in ("reports", "report-pages", "finished-reports"):
        hf.create_queue(name, order="strict")

    def api(url: str, timeout: float) -> io.BytesIO:
        """Report 1 fails once, and a user cancels report 2."""
        _, report, page = url.split("/")
        [(fetched,)] = db.execute("select fetched from report where id = %s for update nowait", [report])
        seen.append(f"{report}.{fetched}")
        if seen == ["1.0", "1.1"]:
            raise ConnectionResetError("the API is down")
        db.execute("update report set is_cancelled = (id = 2) where id = %s", [report])
        return io.BytesIO(page.encode())

    exec("".join(blocks("long-jobs.md", "python")).replace('"shop"', repr(shop.name)), guide)
    guide["urlopen"] = api
    shop.run(*blocks("long-jobs.md", "sql"), "insert into report values (1, 2), (2, 2), (3, 2)")
    with psycopg.connect(shop.url(), autocommit=True) as db:
        hf.send_many("reports", ["1", "2"])
        guide["worker"].run(until_empty=True)
        hf.send("report-pages", Message.json({"report": 3, "page": 0}))
        guide["worker"].run(until_empty=True)
        assert seen == ["1.0", "1.1", "1.0", "1.1", "2.0", "3.0", "3.1"]
        assert list(db.execute("select result from report order by id")) == [("01",), (None,), ("01",)]
        assert list(db.execute("select report, error from report_failure")) == [(1, "the API is down")]
    assert (left(hf, "finished-reports"), left(hf, "reports")) == (["1"], [])


WITH_SENTRY = """
import sys, sentry_sdk
from handfast.worker import Worker

class Printing(sentry_sdk.transport.Transport):
    def capture_envelope(self, envelope):
        if event := envelope.get_event():
            print(event["exception"]["values"][-1]["type"], event.get("user"))

sentry_sdk.init("http://key@127.0.0.1/1", transport=Printing, auto_enabling_integrations=False)
worker = Worker(grace=0)
exec(sys.argv[2])

@worker.handler(sys.argv[1])
def handle(tx, message):
    if message.text == "ann":
        sentry_sdk.set_user({"id": "ann"})
    if message.text == "deploy":
        worker.stop()
        tx.cancelled.wait()
    raise RetryAfter(3600) if message.text == "later" else KeyError()

worker.run(until_empty=True)
"""


def test_sentry_gets_each_failure_in_its_own_scope(server: Handfast, hf: handfast.Handfast) -> None:
    orders = new_queue(hf, dead_letter=new_queue(hf), max_failures=1)
    hf.send_many(orders, ["ann", "later", "nobody", "deploy"])
    [setup] = [block for block in blocks("workers.md", "python") if "sentry_sdk" in block]
    command, environment = [sys.executable, "-c", WITH_SENTRY, orders, setup], {"HANDFAST_SERVER": server.url}
    events = subprocess.check_output(command, env={**os.environ, **environment}, text=True)
    assert events.splitlines() == ["KeyError {'id': 'ann'}", "KeyError None"]


def test_a_cancelled_task_commits_nothing_whatever_it_and_its_hook_suppress(
    server: Handfast, hf: handfast.Handfast, queue: str
) -> None:
    worker, seen = Worker(server.url, grace=0), list[object]()

    @worker.around
    @contextlib.asynccontextmanager
    async def swallow(messages: list[Received]) -> AsyncIterator[None]:
        try:
            yield
        except Exception as error:
            seen.append(type(error))

    @worker.handler(queue)
    async def handle(tx: AsyncTransaction, message: Received) -> None:
        worker.stop()
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        seen.append(tx.cancelled.is_set())
        await tx.commit()

    hf.send(queue, "job")
    worker.run()
    assert (seen, counts(hf, queue)) == ([True, Cancelled], (0, 0))


def test_a_timeout_during_a_tasks_own_commit_does_not_end_the_worker(
    server: Handfast, hf: handfast.Handfast, proxies: Proxies
) -> None:
    dead, worker, proxy = new_queue(hf), Worker(server.url), proxies(server.port)
    jobs = new_queue(hf, dead_letter=dead, max_failures=1)

    @worker.handler(jobs, timeout=1)
    async def handle(tx: AsyncTransaction, message: Received) -> None:
        async with handfast.AsyncHandfast(proxy.url) as client, client.transaction() as own:
            await own.send(new_queue(hf), "progress")
            proxy.before_request = lambda: eventually(tx.cancelled.is_set)

    hf.send(jobs, "job")
    worker.run(until_empty=True)
    assert hf.receive(dead, wait=60).text == "job"


def test_a_handler_is_cancelled_while_the_server_stays_down(
    own_server: Handfast, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("handfast.worker._cancellation.CHECK_INTERVAL", 0.1)
    worker, seen = Worker(own_server.url), []

    @worker.handler("jobs", timeout=600)
    def handle(tx: handfast.Transaction, message: Received) -> None:
        own_server.kill()
        seen.append(tx.cancelled.wait(60))
        worker.stop()

    own_server.run("queue", "create", "jobs")
    own_server.run("send", "jobs", "job")
    worker.run()
    assert seen == [True]


def test_a_blocked_event_loop_is_not_taken_for_a_silent_server(
    server: Handfast, hf: handfast.Handfast, queue: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("handfast.worker._cancellation.CHECK_INTERVAL", 1 if IS_NIGHTLY else 0.3)
    worker, steps = Worker(server.url), new_queue(hf)

    @worker.handler(queue, timeout=600)
    async def handle(tx: AsyncTransaction, message: Received) -> None:
        worker.stop()
        for _ in range(9):
            time.sleep(1.1 if IS_NIGHTLY else 0.35)
            await tx.send(steps, "step")

    hf.send(queue, "job")
    worker.run()
    eventually(lambda: len(hf.peek(steps)) == 9)


@pytest.mark.parametrize("order", ["queue", *(["strict"] if IS_NIGHTLY else [])])
def test_an_offloaded_call_does_not_overlap_its_retry(server: Handfast, hf: handfast.Handfast, order: str) -> None:
    worker, jobs, seen = Worker(server.url), new_queue(hf, order=order, retry=0.001), list[str]()

    def mail(tx: AsyncTransaction) -> None:
        seen.append("start")
        if len(seen) == 1:
            tx.cancelled.wait(60)
            time.sleep(1.5)
        else:
            worker.stop()
        seen.append("end")

    @worker.handler(jobs, timeout=4)
    async def handle(tx: AsyncTransaction, message: Received) -> None:
        await asyncio.to_thread(mail, tx)

    hf.send(jobs, "job")
    worker.run()
    assert seen == ["start", "end", "start", "end"]


@pytest.mark.parametrize("order", ["strict", "queue"])
def test_a_retry_waits_for_the_offloaded_call_of_a_failed_handler(
    server: Handfast, hf: handfast.Handfast, caplog: pytest.LogCaptureFixture, order: str
) -> None:
    worker, jobs, seen = Worker(server.url), new_queue(hf, order=order, retry=0.001), list[str]()
    retried = threading.Event()

    def mail() -> None:
        retried.wait(1.5)
        seen.append("end")

    @worker.handler(jobs, timeout=600)
    async def handle(tx: AsyncTransaction, message: Received) -> None:
        seen.append("start")
        if len(seen) == 1:
            await asyncio.wait_for(asyncio.shield(asyncio.to_thread(mail)), 0.01)
        retried.set()
        worker.stop()

    hf.send(jobs, "job")
    worker.run()
    assert seen == ["start", "end", "start"]
    # A message that stays locked is not received meanwhile.
    assert order == "queue" or "its earlier run" not in caplog.text


HANGING = """
import asyncio, os, signal, time
from handfast.worker import Worker

worker = Worker()

@worker.handler(os.environ["QUEUE"], timeout=2)
async def handle(tx, message):
    if message.json()["stops"]:
        signal.raise_signal(signal.SIGTERM)
    await asyncio.gather(*(asyncio.to_thread(time.sleep, 600) for _ in range(message.json()["calls"])))
"""


@pytest.mark.parametrize(
    ("order", "job"),
    [
        ("strict", {"calls": 1, "stops": False}),
        *([("strict", {"calls": 1, "stops": True})] if IS_NIGHTLY else []),
        ("queue", {"calls": 1, "stops": True}),
        ("queue", {"calls": OUTLIVING_MAX + 1, "stops": False}),
    ],
)
def test_an_offloaded_call_that_hangs_ends_the_process(
    server: Handfast, hf: handfast.Handfast, tmp_path: Path, order: str, job: dict[str, int]
) -> None:
    jobs = new_queue(hf, order=order)
    hf.send(jobs, Message.json(job))
    (tmp_path / "jobs.py").write_text(HANGING)
    command = [sys.executable, "-m", "handfast.worker", "jobs"]
    variables = {**os.environ, "HANDFAST_SERVER": server.url, "QUEUE": jobs}
    ended = subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, timeout=60, check=False)
    assert ended.returncode == 1
    assert b"restart the worker" in ended.stderr


def test_a_hook_that_cannot_work_is_refused_at_the_start(server: Handfast) -> None:
    def bare(messages: object) -> Iterator[None]:
        yield

    @contextlib.asynccontextmanager
    async def awaited(messages: object) -> AsyncIterator[None]:
        yield

    for hook, named in [(bare, "contextmanager"), (awaited, "async handlers"), (lambda: None, "must take")]:
        worker: Any = Worker(server.url)
        worker.handler("jobs")(lambda tx, message: None)
        worker.around(hook)
        with pytest.raises(TypeError, match=named):
            worker.run(until_empty=True)


def test_a_late_join_names_the_timeout(hf: handfast.Handfast, queue: str, databases: Databases) -> None:
    shop, late = databases("postgres"), pytest.raises(handfast.JoinError, match=r"its timeout of 0\.1 s")
    hf.send(queue, "job")
    with shop.connect() as db, late as raised, hf.transaction(timeout=0.1) as tx:
        tx.receive(queue, wait=60)
        eventually(lambda: not tx._work.state.seconds_left())
        tx.join(shop.name, db)
    assert not raised.value.is_retryable
