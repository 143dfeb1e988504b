"""Tests the backend for `django.tasks` with a server and real databases."""

import asyncio
import contextlib
import importlib
import json
import shlex
import sys
import threading
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import django
import pymysql
import pytest
from django import db, http, test, urls
from django.conf import settings
from django.core import checks
from django.core.management import CommandError, call_command
from django.db import migrations, transaction
from django.db.migrations.state import ProjectState
from django.tasks import TaskContext, TaskResult, default_task_backend, signals
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist
from django.test.utils import CaptureQueriesContext
from django.utils import timezone, translation
from private_servers import IS_NIGHTLY, Handfast, free_port
from server_fixtures import Proxies, Registered
from stored import Database, eventually
from tasks_shop import settings as project

import handfast
import handfast.django
from handfast.django_tasks import DeadLettered
from handfast.django_tasks._calls import _declared
from handfast.testing import use_server
from handfast.worker import Cancelled, RetryAfter

pymysql.install_as_MySQLdb()
settings.configure(
    DATABASES={"default": {}, "other": {}},
    INSTALLED_APPS=project.INSTALLED_APPS,
    TASKS=project.TASKS,
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["*"],
    LOGGING_CONFIG=None,
)
django.setup()

from tasks_shop.tasks import book, insert, order, order_async, script, scripted  # noqa: E402

from handfast.django_tasks.models import Lease, OutboxRow, Result  # noqa: E402

urlpatterns: list[object] = []

EACH_DATABASE = pytest.mark.parametrize("shop", ["postgres", "mariadb", "sqlite"], indirect=True)
EACH_DATABASE_AT_NIGHT = EACH_DATABASE if IS_NIGHTLY else pytest.mark.usefixtures("shop")
WITH_OUTBOX = pytest.mark.usefixtures("outbox")
EITHER_WAY = pytest.mark.usefixtures("_either_way")
ZONES = [(kind, each == (kind != "mariadb")) for kind in ("postgres", "mariadb", "sqlite") for each in (True, False)]
AS_BEFORE = {"ATOMIC": False, "MAX_ATTEMPTS": 1, "QUEUE_OPTIONS": {}}


def options(**changes: object) -> Any:
    backend = settings.TASKS["default"]
    return test.override_settings(TASKS={"default": {**backend, "OPTIONS": {**backend["OPTIONS"], **changes}}})


@contextlib.contextmanager
def connected(alias: str, shop: Database) -> Iterator[None]:
    shop.empty()
    engine = "sqlite3" if shop.kind == "sqlite" else "mysql" if shop.is_mariadb else "postgresql"
    db.connections.settings[alias].update(
        ENGINE=f"django.db.backends.{engine}",
        NAME=shop.address,
        HOST="127.0.0.1",
        PORT=shop.port,
        USER="app" if shop.is_mariadb else "handfast",
        OPTIONS={"timeout": 60} if shop.kind == "sqlite" else {},
    )
    db.connections[alias] = db.connections.create_connection(alias)
    with contextlib.closing(db.connections[alias]):
        call_command("migrate", database=alias, verbosity=0)
        shop.run("delete from handfast_tasks_result", "delete from handfast_outbox")
        yield


@pytest.fixture(autouse=True)
def shop(
    request: pytest.FixtureRequest, server: Handfast, registered: Registered, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Database]:
    monkeypatch.setenv("HANDFAST_SERVER", server.url)
    monkeypatch.setattr("handfast.worker.WAIT", 0.1)
    monkeypatch.setattr("handfast.worker.WAIT_UNTIL_EMPTY", 0.1)
    monkeypatch.setattr("handfast.django_tasks._leases.WAIT", 0.02)
    shop = registered(getattr(request, "param", "postgres"), 1)
    with connected("default", shop), options(RESOURCE=shop.name, PREFIX=f"{uuid.uuid4()}."):
        yield shop


@pytest.fixture
def outbox(shop: Database, server: Handfast) -> Iterator[None]:
    server.add(shop.name, "--database", shop.url(), "--outbox", "handfast_outbox")
    with options(OUTBOX=True):
        yield
    server.add(shop.name, "--database", shop.url(), "--no-outbox")


@pytest.fixture(params=["direct", "outbox"] if IS_NIGHTLY else ["outbox"])
def _either_way(request: pytest.FixtureRequest, shop: Database) -> None:
    if request.param == "outbox":
        request.getfixturevalue("outbox")


@pytest.fixture
def hf(server: Handfast) -> Iterator[handfast.Handfast]:
    with handfast.Handfast(server.url) as hf:
        yield hf


def queue_with(hf: handfast.Handfast, failures: int, name: str = "default") -> str:
    queue: str = settings.TASKS["default"]["OPTIONS"]["PREFIX"] + name
    hf.create_queue(queue, max_attempts=failures, max_abandoned=failures, retry=0.001)
    return queue


def work(*results: TaskResult) -> None:
    call_command("handfast_worker", until_empty=True)
    for result in results:
        result.refresh()


def summary(result: TaskResult) -> tuple[str, int, list[type]]:
    result.refresh()
    return result.status, result.attempts, [error.exception_class for error in result.errors]


def write_and_fail(_: TaskContext) -> None:
    order.call("failed")
    raise KeyError("no such article")


@EITHER_WAY
@pytest.mark.parametrize(("shop", "has_zones"), ZONES if IS_NIGHTLY else ZONES[::2], indirect=["shop"])
def test_a_task_runs_and_keeps_its_result(shop: Database, has_zones: bool) -> None:
    value = {"z": ["\0é😀", 1.5, 1 << 70], "a": None}
    with test.override_settings(USE_TZ=has_zones):
        result = book.enqueue("lamp", result=value)
        later = book.using(run_after=timezone.now() + timedelta(minutes=30), priority=7).enqueue("later")
        work(result)
        assert (summary(result), summary(later)) == (("SUCCESSFUL", 1, []), ("READY", 0, []))
        assert (result.return_value, shop.bodies()) == (value, ["lamp"])
        assert result.enqueued_at <= result.started_at == result.last_attempted_at <= result.finished_at
        assert book.get_result(later.id) == later
    for missing in ("", "1", "\0"):
        with pytest.raises(TaskResultDoesNotExist):
            book.get_result(missing)


@EACH_DATABASE_AT_NIGHT
@pytest.mark.parametrize("_either_way", ["direct", "outbox"], indirect=True)
@EITHER_WAY
def test_an_enqueue_commits_with_its_request(shop: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    def view(_: object, article: str) -> Any:
        order.call(article)
        order.enqueue(f"second {article}")
        transaction.on_commit(lambda: book.enqueue(f"hook {article}"))
        if article == "desk":
            raise http.Http404
        return http.HttpResponse()

    monkeypatch.setitem(db.connection.settings_dict, "ATOMIC_REQUESTS", True)
    urlpatterns[:] = [urls.path("<article>", view)]
    assert [test.Client().get(path).status_code for path in ("/lamp", "/desk")] == [200, 404]
    work()
    assert shop.bodies() == ["hook lamp", "lamp", "second lamp", "ship lamp", "ship second lamp"]


@EITHER_WAY
def test_a_further_enqueue_takes_one_statement() -> None:
    with transaction.atomic():
        book.enqueue("first")
        with CaptureQueriesContext(db.connection) as queries:
            book.enqueue("second")
    assert len(queries) == 1


@EITHER_WAY
def test_higher_priorities_run_first() -> None:
    with transaction.atomic():
        results = [book.using(priority=each).enqueue(str(each)) for each in (-50, -10, -1, 0, 1, 10, 50, 100)]
    work(*results)
    assert sorted(results, key=lambda result: result.started_at) == results[::-1]


def test_other_tasks_pass_one_that_waits_for_its_retry() -> None:
    script[:] = [raising(RetryAfter(50))]
    postponed, later = scripted.enqueue(), book.enqueue("later")
    work(later)
    postponed.refresh()
    assert (later.status, postponed.is_finished) == ("SUCCESSFUL", False)


@EACH_DATABASE_AT_NIGHT
@EITHER_WAY
def test_a_failure_is_undone_and_retried_until_it_is_a_dead_letter(shop: Database, hf: handfast.Handfast) -> None:
    def note(task_result: TaskResult, **_: object) -> None:
        if task_result.task == scripted:
            seen.append(task_result.status)

    seen: list[str] = []
    for signal in (signals.task_enqueued, signals.task_started, signals.task_finished):
        signal.connect(note)
    queue_with(hf, failures=2)
    script[:] = [write_and_fail, write_and_fail, lambda context: [context.attempt, context.task_result.id]]
    result = scripted.enqueue()
    work()
    assert (summary(result), shop.bodies()) == (("FAILED", 2, [KeyError, KeyError]), [])
    assert "in write_and_fail" in result.errors[0].traceback
    hf.return_dead_letters([result.id])
    work()
    assert (summary(result), result.return_value) == (("SUCCESSFUL", 3, [KeyError, KeyError]), [3, result.id])
    assert seen == ["READY", "RUNNING", "RUNNING", "FAILED", "RUNNING", "SUCCESSFUL"]


def test_a_failure_that_is_stored_after_its_retry_keeps_the_success(monkeypatch: pytest.MonkeyPatch) -> None:
    def succeed(context: TaskContext) -> object:
        transaction.on_commit(committed.set)
        return context.attempt

    def wait(_: str) -> None:
        assert committed.wait(60)

    committed, script[:] = threading.Event(), [write_and_fail, succeed]
    monkeypatch.setattr("handfast.django_tasks._runner.dead_letter", wait)
    result = scripted.enqueue()
    with options(CONCURRENCY=2):
        work()
    assert (summary(result), result.return_value) == (("SUCCESSFUL", 2, [KeyError]), 2)


@EACH_DATABASE_AT_NIGHT
@EITHER_WAY
def test_a_dead_letter_that_no_worker_has_recorded_reads_as_failed(hf: handfast.Handfast) -> None:
    queue, result = queue_with(hf, failures=1), book.enqueue("lamp")
    with pytest.raises(MemoryError), hf.transaction() as tx:
        tx.receive(queue)
        raise MemoryError
    assert summary(result) == summary(result) == ("FAILED", 1, [DeadLettered])
    assert "MemoryError" in result.errors[0].traceback
    hf.return_dead_letters([result.id])
    work()
    assert summary(result) == ("SUCCESSFUL", 2, [DeadLettered])


def raising(error: BaseException) -> Callable[[TaskContext], None]:
    def run(_: TaskContext) -> None:
        insert(type(error).__name__)
        raise error

    return run


def query_a_missing_table(_: TaskContext) -> None:
    with db.connection.cursor() as cursor:
        cursor.execute("select * from missing")


def lose_the_connection(_: TaskContext) -> None:
    db.connection.connection.close()
    insert("never")


@contextlib.contextmanager
def finished() -> Iterator[list[str]]:
    """The status of each result that `task_finished` announces."""

    def note(task_result: TaskResult, **_: object) -> None:
        seen.append(task_result.status)

    seen: list[str] = []
    signals.task_finished.connect(note)
    yield seen
    signals.task_finished.disconnect(note)


@EACH_DATABASE
def test_each_exception_ends_a_task_that_runs_as_before(shop: Database, hf: handfast.Handfast) -> None:
    errors = [KeyError("x"), KeyboardInterrupt(), RetryAfter(0), SystemExit(3)]
    script[:] = [*map(raising, errors), query_a_missing_table]
    if shop.kind != "sqlite":  # Django takes any connection to SQLite for usable.
        script.append(lose_the_connection)
    results = [scripted.enqueue() for _ in script]
    with options(**AS_BEFORE), finished() as seen:
        work()
        assert [summary(each) for each in results[:4]] == [("FAILED", 1, [type(each)]) for each in errors]
        for status, attempts, [kind] in map(summary, results[4:]):
            assert (status, attempts, issubclass(kind, db.Error)) == ("FAILED", 1, True)
        assert (set(shop.bodies()), seen) == ({type(each).__name__ for each in errors}, ["FAILED"] * len(results))
        assert "KeyError: 'x'" in str(hf.dead_letter(results[0].id).dead_letter)
        script[:] = [lambda _: None]
        hf.return_dead_letters([results[0].id])
        work()
    assert summary(results[0]) == ("SUCCESSFUL", 2, [KeyError])


def test_a_task_that_runs_as_before_is_not_ended_before_its_start(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail_once(*_: object) -> None:
        monkeypatch.setattr(Result, "locked", locked)
        raise db.OperationalError("the database is down")

    locked, result = Result.locked, book.enqueue("lamp")
    monkeypatch.setattr(Result, "locked", fail_once)
    with options(**AS_BEFORE):
        work()
    assert summary(result) == ("SUCCESSFUL", 2, [db.OperationalError])


def test_a_result_waits_for_its_database(shop: Database) -> None:
    def job(_: TaskContext) -> None:
        db.connection.close()
        db.connection.settings_dict["PORT"] = free_port()
        threading.Timer(0.2, db.connection.settings_dict.update, kwargs={"PORT": shop.port}).start()

    script[:] = [job]
    result = scripted.enqueue()
    with options(**AS_BEFORE), finished() as seen, running():
        eventually(lambda: seen)
    assert summary(result) == ("SUCCESSFUL", 1, [])


def test_a_crash_repeats_a_task_that_runs_as_before(shop: Database, hf: handfast.Handfast) -> None:
    queue, result = queue_with(hf, failures=20), book.enqueue("lamp")
    with pytest.raises(MemoryError), hf.transaction() as tx:
        tx.receive(queue)
        Result.objects.update(status="RUNNING", worker_ids='["crashed"]', lease=0)
        raise MemoryError
    with options(**AS_BEFORE), finished() as seen, running():
        eventually(lambda: seen)
        assert default_task_backend._options.of("default").timeout == 24 * 3600
    assert (summary(result), shop.bodies()) == (("SUCCESSFUL", 2, []), ["lamp"])


@pytest.mark.parametrize("fails", [False, True])
def test_a_task_that_has_ended_is_not_repeated_after_a_restart(
    shop: Database, server: Handfast, hf: handfast.Handfast, fails: bool
) -> None:
    def job(_: TaskContext) -> None:
        insert("lamp")
        server.kill()
        server.start()
        if fails:
            raise KeyError

    script[:] = [job, job]
    queue, result = queue_with(hf, failures=20), scripted.enqueue()
    with options(**AS_BEFORE), finished() as seen, running():
        eventually(lambda: seen)
        after = book.enqueue("next")
        eventually(lambda: summary(after)[0] == "SUCCESSFUL")
    expected = ("FAILED", 1, [KeyError]) if fails else ("SUCCESSFUL", 1, [])
    assert (summary(result), shop.bodies(), seen) == (expected, ["lamp", "next"], [expected[0], "SUCCESSFUL"])
    with handfast.Handfast(server.url) as again:
        assert not again.peek(queue)


@contextlib.contextmanager
def blocked_task(hf: handfast.Handfast) -> Iterator[TaskResult]:
    """A task that two workers could run, and that goes on until the end of the block. It must run once."""
    may_end = threading.Event()
    script[:] = [lambda _: may_end.wait(60)] * 2
    queue, result = queue_with(hf, failures=20), scripted.enqueue()
    with running(), running():
        eventually(lambda: len(script) == 1)
        try:
            yield result
        finally:
            may_end.set()
        eventually(lambda: not hf.queue(queue).messages and summary(result)[0] == "SUCCESSFUL")


@EACH_DATABASE
def test_a_living_task_keeps_its_lease(
    shop: Database, server: Handfast, hf: handfast.Handfast, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("handfast.django_tasks._leases.RENEWAL", 0.3)
    monkeypatch.setattr("handfast.django_tasks._leases.WAITS_MAX", 10_000)
    with options(**AS_BEFORE), blocked_task(hf) as result:
        server.kill()
        server.start()
        eventually(lambda: Result.objects.get().lease)
        Result.objects.update(lease=5_000)
        eventually(lambda: Result.objects.get().lease < 5_000)
    assert (summary(result), len(script)) == (("SUCCESSFUL", 1, []), 1)


def test_a_timeout_does_not_repeat_a_task_with_one_attempt(
    hf: handfast.Handfast, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("handfast.django_tasks._leases.WAITS_MAX", 10_000)
    # The task's own worker would keep the retry from the other one.
    monkeypatch.setattr("handfast.worker._runs.Runs.begin", lambda *_: True)
    once = {scripted.module_path: {"ATOMIC": False, "MAX_ATTEMPTS": 1}}
    with options(TASK_OPTIONS=once, TIMEOUT=0.5), blocked_task(hf):
        eventually(lambda: Result.objects.get().lease)
    assert len(script) == 1


@pytest.mark.parametrize("shop", ["postgres", "mariadb"], indirect=True)
def test_an_atomic_task_does_not_overlap_its_retry_after_its_timeout(
    hf: handfast.Handfast, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("handfast.django_tasks._leases.WAITS_MAX", 10_000)
    # The task's own worker would keep the retry from the other one.
    monkeypatch.setattr("handfast.worker._runs.Runs.begin", lambda *_: True)
    with options(TIMEOUT=2), blocked_task(hf):
        eventually(lambda: not script or Lease.objects.filter(waits__gt=2))
        assert len(script) == 1
    assert (script, Lease.objects.count()) == ([], 0)


def test_the_lease_of_an_atomic_task_that_has_crashed_expires(shop: Database) -> None:
    result = book.enqueue("lamp")
    Lease.objects.create(id=result.id)
    with finished() as seen, running():
        eventually(lambda: seen)
    assert (summary(result), shop.bodies(), Lease.objects.count()) == (("SUCCESSFUL", 1, []), ["lamp"], 0)


def test_an_atomic_task_adds_one_round_trip_to_a_join(shop: Database, proxies: Proxies) -> None:
    proxy, results = proxies(shop.port), [book.enqueue(str(number), result="{ms}") for number in range(3)]
    db.connection.settings_dict["PORT"] = proxy.port
    work(*results)
    marks = [index for index, request in enumerate(proxy.requests) if b"(gtrid, outcome)" in request]
    assert (marks[-1] - marks[-2], results[0].return_value) == (5, "{ms}")  # Open, lock, the task, close, commit.


def test_a_living_atomic_task_keeps_its_result_locked(server: Handfast, hf: handfast.Handfast) -> None:
    waiting = "select from pg_stat_activity where wait_event_type = 'Lock' and query like '%tasks_result%'"
    with blocked_task(hf), db.connection.cursor() as cursor:
        server.kill()
        server.start()
        eventually(lambda: cursor.execute(waiting).rowcount)
        assert len(script) == 1


def test_tasks_that_run_as_before_share_the_main_thread() -> None:
    def job(_: TaskContext) -> bool:
        return threading.current_thread() is threading.main_thread() and not asyncio.get_event_loop().is_running()

    script[:] = [job] * 3
    results = [scripted.using(queue_name=each).enqueue() for each in ("default", "long")]
    with options(**AS_BEFORE, TASK_OPTIONS={scripted.module_path: {"ATOMIC": True}}):
        work(*results)
    with options(**AS_BEFORE, CONCURRENCY=1):
        work(threaded := scripted.enqueue())
    assert [each.return_value for each in (*results, threaded)] == [True, True, False]


@EACH_DATABASE
@pytest.mark.parametrize("queue", ["default", "long"] if IS_NIGHTLY else ["long"])
def test_a_task_whose_result_was_deleted_does_not_run(shop: Database, hf: handfast.Handfast, queue: str) -> None:
    name = queue_with(hf, 20, queue)
    book.using(queue_name=queue).enqueue("never")
    importlib.import_module("tasks_shop.reports").report.using(queue_name=queue).enqueue()
    del sys.modules["tasks_shop.reports"]
    Result.objects.all().delete()
    work()
    assert (shop.bodies(), Result.objects.count(), hf.queue(name).messages) == ([], 0, 0)


@EACH_DATABASE
@EITHER_WAY
def test_a_due_task_without_a_message_is_sent_again_and_runs_once(
    shop: Database, server: Handfast, hf: handfast.Handfast, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("handfast.django_tasks._resending.IN_TRANSIT", 0)
    queue, away, script[:] = queue_with(hf, failures=1), queue_with(hf, 1, "away"), [raising(KeyError())]
    lost, failing, ended = book.enqueue("lost"), scripted.enqueue(), book.enqueue("never")
    Result.objects.filter(pk=ended.id).update(worker_ids='["whose dead letter was discarded"]')
    eventually(lambda: hf.queue(queue).messages == 3)
    server.run("queue", "move", queue, away)
    later = book.using(run_after=timezone.now() + timedelta(days=1)).enqueue("later")
    Result.objects.filter(pk=later.id).update(run_after=None)  # As for a long retry delay.
    work()
    server.run("queue", "move", away, queue)
    work()
    assert list(map(summary, (lost, failing))) == [("SUCCESSFUL", 1, []), ("FAILED", 1, [KeyError])]
    assert list(map(summary, (ended, later))) == [("FAILED", 1, [DeadLettered]), ("READY", 0, [])]
    assert (shop.bodies(), hf.queue(queue).messages) == (["lost"], 0)


def test_tasks_from_before_the_migration_run_by_their_messages_alone(shop: Database, hf: handfast.Handfast) -> None:
    call_command("migrate", "handfast_tasks", "0002", verbosity=0)
    body = json.dumps({"task": book.module_path, "args": ["lamp"], "kwargs": {}, "priority": 0})
    waiting = hf.send(queue_with(hf, failures=1), body)
    for each in (waiting, "purged"):
        values = f"'{each}', '{body}', 'default', 'default', null, false, 'READY', now(), null, null, null"
        shop.run(f"insert into handfast_tasks_result values ({values}, 'null', '[]', '[]')")
    call_command("migrate", verbosity=0)
    work()
    assert ([book.get_result(each).status for each in (waiting, "purged")], shop.bodies()) == (
        ["SUCCESSFUL", "READY"],
        ["lamp"],
    )


@contextlib.contextmanager
def running(queue: str = "default") -> Iterator[None]:
    worker = default_task_backend.worker([queue])
    with ThreadPoolExecutor() as threads:
        run = threads.submit(worker.run)
        try:
            yield
        finally:
            worker.stop()
        run.result()


def test_a_task_sees_a_stop_and_then_its_cancellation(shop: Database) -> None:
    def job(context: Any) -> None:
        insert(f"stopping: {context.stopping.is_set()}, cancelled: {context.cancelled.is_set()}")
        insert(f"stopping: {context.stopping.wait(60)}, cancelled: {context.cancelled.wait(60)}")

    script[:] = [job, lambda _: "whole"]
    result = scripted.enqueue()
    with options(**AS_BEFORE, GRACE=0.1):
        with running():
            eventually(shop.bodies)
        assert shop.bodies() == ["stopping: False, cancelled: False", "stopping: True, cancelled: True"]
        assert summary(result) == ("READY", 1, [Cancelled])
        work(result)
    assert result.return_value == "whole"


def test_a_timeout_ends_the_last_attempt_of_a_task_that_sees_it() -> None:
    script[:] = [lambda context: context.cancelled.wait(60), lambda _: None]
    result = scripted.enqueue()
    with options(**AS_BEFORE, TIMEOUT=2), finished() as seen, running():
        eventually(lambda: seen)
    assert summary(result) == ("FAILED", 1, [Cancelled])


def test_a_task_overrides_its_queue_and_a_queue_its_backend(shop: Database, hf: handfast.Handfast) -> None:
    def fail(queue: str, **changes: object) -> tuple[int, int]:
        shop.run("delete from booking")
        script[:] = [raising(KeyError())] * 5
        result = scripted.using(queue_name=queue).enqueue()
        changes = {**AS_BEFORE, "QUEUE_OPTIONS": {"long": {"MAX_ATTEMPTS": 2}}, **changes}
        with options(**changes), finished() as seen, running(queue):
            eventually(lambda: seen)
        assert summary(result) == ("FAILED", 5 - len(script), [KeyError] * result.attempts)
        return result.attempts, len(shop.bodies())

    queue_with(hf, 4, "long")
    assert fail("default") == (1, 1)
    assert fail("long") == (2, 2)
    assert fail("long", TASK_OPTIONS={scripted.module_path: {"ATOMIC": True}}) == (2, 0)
    assert fail("long", TASK_OPTIONS={scripted.module_path: {"MAX_ATTEMPTS": 3}}) == (3, 3)
    assert fail("long", TASK_OPTIONS={scripted.module_path: {"MAX_ATTEMPTS": None}}) == (4, 4)


def test_an_atomic_task_uses_no_attempt_for_an_outage(hf: handfast.Handfast) -> None:
    queue_with(hf, failures=20)
    script[:] = [query_a_missing_table, lambda _: insert("bad"), lambda _: None]
    result = scripted.enqueue()
    with options(MAX_ATTEMPTS=1), finished() as seen, running():
        eventually(lambda: seen)
    assert summary(result) == ("FAILED", 2, [db.ProgrammingError, db.IntegrityError])
    assert "MAX_ATTEMPTS" in str(hf.dead_letter(result.id).dead_letter)


@WITH_OUTBOX
def test_an_enqueue_refuses_what_cannot_run(hf: handfast.Handfast) -> None:
    with pytest.raises(InvalidTask, match="400 days"):
        book.using(run_after=timezone.now() + timedelta(401)).enqueue("never")
    with pytest.raises(InvalidTask, match="not declared"):
        django.tasks.task(insert).enqueue("never")
    with options(PREFIX="a,"), pytest.raises(InvalidTask, match="name of a queue"):
        book.enqueue("never")
    grouped = book.using(queue_name="bulk").enqueue("never")
    with options(TASK_OPTIONS={book.module_path: {"ATOMIC": False}}):
        with pytest.raises(InvalidTask, match="COMMIT_EVERY must be 1"):
            grouped.task.enqueue("never")
        work()
    assert "COMMIT_EVERY must be 1" in str(hf.dead_letter(grouped.id).dead_letter)


@pytest.mark.parametrize("queue", ["default", "bulk"])
def test_a_failed_callback_shows_in_its_own_result(shop: Database, queue: str) -> None:
    def with_callback(name: str, *, robust: bool) -> Callable[[TaskContext], None]:
        def run(_: TaskContext) -> None:
            with transaction.atomic():
                book.enqueue("enqueued")
                transaction.on_commit(lambda: insert(name), robust=robust)

        return run

    names = [*"abcd", "bad", "bad", "e"]
    script[:] = [with_callback(name, robust=place == 4) for place, name in enumerate(names)]
    with transaction.atomic():
        results = [scripted.using(queue_name=queue).enqueue() for _ in names]
    work()
    assert list(map(summary, results)) == [("SUCCESSFUL", 1, [db.IntegrityError] * (each == "bad")) for each in names]
    assert shop.bodies() == [*"abcde", *["enqueued"] * len(names)]


def test_a_moved_task_runs_under_its_old_name(hf: handfast.Handfast, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(importlib.import_module("tasks_shop.reports"), "old", scripted, raising=False)
    script[:] = [write_and_fail]
    sent = hf.send(queue_with(hf, failures=20), json.dumps({"task": "tasks_shop.reports.old"}))
    with options(TASK_OPTIONS={scripted.module_path: {"MAX_ATTEMPTS": 1}}):
        work()
    assert summary(scripted.get_result(sent)) == ("FAILED", 1, [KeyError])


def test_a_task_that_hangs_reads_as_failed(shop: Database, hf: handfast.Handfast) -> None:
    def hang(_: TaskContext) -> None:
        insert("never")
        threading.Event().wait(0.6)

    queue, script[:] = queue_with(hf, failures=1), [hang]
    hf.set_queue(queue, dead_letter=(dead := queue_with(hf, 1, "dead")))
    result = scripted.enqueue()
    with options(TIMEOUT=0.5):
        work()
    assert hf.peek(dead, wait=60)
    assert (summary(result)[0], shop.bodies()) == ("FAILED", [])


def test_a_task_cannot_close_or_roll_back_its_connection(shop: Database, hf: handfast.Handfast) -> None:
    def tidy_up(_: TaskContext) -> None:
        insert("lamp")
        db.close_old_connections()

    queue_with(hf, failures=1)
    script[:] = [tidy_up, lambda _: db.connections.close_all(), lambda _: transaction.set_rollback(True)]
    ignored, refused, undone = (scripted.enqueue() for _ in script)
    work(ignored)
    assert (ignored.status, shop.bodies()) == ("SUCCESSFUL", ["lamp"])
    assert summary(refused) == summary(undone) == ("FAILED", 1, [transaction.TransactionManagementError])
    assert "inner atomic block" in undone.errors[0].traceback


def test_a_language_and_a_time_zone_end_with_their_task() -> None:
    script[:] = [
        lambda _: [translation.activate("de"), timezone.activate("Asia/Tokyo")],
        lambda _: [translation.get_language(), timezone.get_current_timezone_name()],
    ]
    first, second = scripted.enqueue(), scripted.enqueue()
    work(first, second)
    assert (first.status, second.return_value) == ("SUCCESSFUL", [settings.LANGUAGE_CODE, settings.TIME_ZONE])


def test_a_result_can_be_read_while_the_server_is_down(monkeypatch: pytest.MonkeyPatch) -> None:
    result = book.enqueue("lamp")
    monkeypatch.setenv("HANDFAST_SERVER", f"http://127.0.0.1:{free_port()}")
    assert summary(result) == ("READY", 0, [])


def test_an_async_task_shares_the_transaction(shop: Database, hf: handfast.Handfast) -> None:
    queue_with(hf, failures=1)
    good, bad = order_async.enqueue("lamp"), order_async.enqueue("bad")
    work(good, bad)
    assert (good.return_value, bad.status, shop.bodies()) == ("lamp", "FAILED", ["lamp", "ship lamp"])


@EITHER_WAY
def test_a_long_job_shows_its_progress_and_survives_a_lost_connection(shop: Database) -> None:
    def look(result: TaskResult) -> str:
        with contextlib.closing(db.connection):
            return summary(result)[0]

    def job(context: TaskContext) -> str:
        db.connection.connection.close()
        with ThreadPoolExecutor() as threads:
            return threads.submit(look, context.task_result).result()

    script[:] = [write_and_fail, job]
    result = scripted.using(queue_name="long").enqueue()
    work()
    assert (summary(result), result.return_value) == (("SUCCESSFUL", 2, [KeyError]), "RUNNING")
    assert shop.bodies() == ["failed", "ship failed"]


@EITHER_WAY
def test_a_group_fails_only_its_bad_task(shop: Database, hf: handfast.Handfast) -> None:
    queue_with(hf, 1, "bulk")
    articles = [*"abcdefg", "bad", *"hij"]
    with transaction.atomic():
        results = {each: order.using(queue_name="bulk").enqueue(each) for each in articles}
    work()
    assert summary(results.pop("bad")) == ("FAILED", 1, [db.IntegrityError])
    assert [summary(each) for each in results.values()] == [("SUCCESSFUL", 1, [])] * 10
    assert shop.bodies() == [*results, *(f"ship {each}" for each in results)]


def test_only_declared_tasks_are_called(shop: Database, hf: handfast.Handfast) -> None:
    queue, task = queue_with(hf, failures=2), book.module_path
    causes: dict[str, object] = {
        "must be an object": [],
        "no other keys": {"task": task, "arguments": []},
        "task must be str": {},
        "args must be list": {"task": task, "args": "x"},
        "priority must be from": {"task": task, "priority": 101},
        "result must be": {"task": task, "result": 1},
        "not declared with @task": {"task": "tasks_shop.tasks.insert", "args": ["never"]},
        "has imported": {"task": "this.s"},
    }
    sent = {cause: hf.send(queue, json.dumps(body)) for cause, body in causes.items()}
    sent["not JSON"] = hf.send(queue, b"\xff")
    good = hf.send(queue, json.dumps({"task": task, "args": ["lamp", 1]}))
    work()
    for cause, each in sent.items():
        assert cause in str(hf.dead_letter(each).dead_letter)
    with pytest.raises(InvalidTask):
        default_task_backend.get_result(sent["has imported"])
    assert (book.get_result(good).return_value, shop.bodies(), "this" in sys.modules) == (1, ["lamp"], False)


@EITHER_WAY
def test_a_task_of_the_next_release_waits_for_its_worker(
    hf: handfast.Handfast, monkeypatch: pytest.MonkeyPatch, server: Handfast
) -> None:
    hf.set_queue(queue := queue_with(hf, failures=20), retry=3600)
    result = importlib.import_module("tasks_shop.reports").report.enqueue()
    monkeypatch.delattr("tasks_shop.reports.report")
    _declared.cache_clear()
    work()
    del sys.modules["tasks_shop.reports"]
    server.run("queue", "retry", queue)
    work()
    assert summary(result) == ("SUCCESSFUL", 3, [InvalidTask, InvalidTask])


def test_values_that_are_not_json_are_refused() -> None:
    with pytest.raises(TypeError):
        book.enqueue({1})
    script[:] = [lambda _: {1}]
    result = scripted.enqueue()
    work()
    assert summary(result) == ("FAILED", 1, [TypeError])


def test_a_backend_follows_its_own_database(shop: Database, registered: Registered) -> None:
    other = registered("sqlite", 1)
    script[:] = [lambda _: insert("never"), handfast.django.outside_handler()(lambda _: insert("lamp"))]
    with connected("other", other), options(DATABASE="other", RESOURCE=other.name):
        for is_undone in (True, False):
            with transaction.atomic("other"):
                result = scripted.enqueue()
                transaction.set_rollback(is_undone, "other")
        work()
        assert (summary(result), shop.bodies()) == (("SUCCESSFUL", 2, [handfast.JoinError]), ["lamp"])


def test_an_atomic_task_reads_where_it_writes() -> None:
    script[:] = [lambda _: Result.objects.all().db] * 2
    results = [scripted.using(queue_name=each).enqueue() for each in ("default", "long")]
    with test.override_settings(DATABASE_ROUTERS=[SimpleNamespace(db_for_read=lambda *_, **__: "other")]):
        work(*results)
    assert [each.return_value for each in results] == ["default", "other"]


@contextlib.contextmanager
def around(messages: list[handfast.Received]) -> Iterator[None]:
    yield
    insert(messages[0].label)


def test_the_applications_hook_encloses_each_task(shop: Database) -> None:
    book.enqueue("lamp")
    with options(AROUND=f"{__name__}.around"):
        work()
    assert shop.bodies() == ["lamp", book.module_path]


@contextlib.contextmanager
def as_tenant(_: list[handfast.Received]) -> Iterator[None]:
    db.connection.cursor().execute("set application_name = acme")
    yield


def test_a_task_that_is_not_atomic_has_the_session_of_its_hook(shop: Database) -> None:
    script[:] = [lambda _: insert(db.connection.connection.info.parameter_status("application_name"))]
    scripted.enqueue()
    with options(**AS_BEFORE, AROUND=f"{__name__}.as_tenant"):
        work()
    assert shop.bodies() == ["acme"]


@EACH_DATABASE_AT_NIGHT
def test_old_results_are_pruned_with_their_dead_letters(shop: Database, hf: handfast.Handfast) -> None:
    queue_with(hf, failures=1)
    _, failed = book.enqueue("finished"), book.enqueue("bad")
    work()
    book.using(run_after=timezone.now() + timedelta(days=1)).enqueue("later")
    Lease.objects.create(id=book.enqueue("waiting").id)
    for flags, count in ([], 0), (["--days=0"], 2), (["--days=0", "--unfinished"], 1):
        assert call_command("handfast_prune", *flags) == f"Results deleted: {count}"
    work()
    assert (shop.bodies(), Lease.objects.count()) == (["finished"], 0)
    with pytest.raises(handfast.Refused):
        hf.dead_letter(failed.id)


@EACH_DATABASE_AT_NIGHT
@WITH_OUTBOX
def test_the_outbox_needs_no_server(shop: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    def migrate(*_: object) -> None:
        results.append(book.enqueue("migration"))

    results: list[TaskResult] = []
    with monkeypatch.context() as down:
        down.setenv("HANDFAST_SERVER", f"http://127.0.0.1:{free_port()}")
        with transaction.atomic():
            transaction.on_commit(lambda: results.append(book.enqueue("hook")))
        with db.connection.schema_editor() as editor:
            migrations.RunPython(migrate).database_forwards("tasks_shop", editor, ProjectState(), ProjectState())
        assert [summary(each) for each in results] == [("READY", 0, [])] * 2
    work(*results)
    assert ([each.status for each in results], shop.bodies()) == (["SUCCESSFUL"] * 2, ["hook", "migration"])


@EACH_DATABASE
def test_no_result_is_stored_without_its_row(shop: Database) -> None:
    shop.run("alter table handfast_outbox rename to away")
    try:
        book.enqueue("without the option")
        with options(OUTBOX=True):
            with pytest.raises(db.Error):
                book.enqueue("never")
            with pytest.raises(CommandError, match=r"run: manage\.py migrate"):
                work()
    finally:
        shop.run("alter table away rename to handfast_outbox")
    assert Result.objects.count() == 1


@EACH_DATABASE
@WITH_OUTBOX
def test_a_row_has_its_time_in_any_zone(hf: handfast.Handfast, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(db.connection.settings_dict, "TIME_ZONE", "Asia/Tokyo")
    with contextlib.closing(db.connection), test.override_settings(TIME_ZONE="Asia/Kolkata"):
        queue, at = queue_with(hf, failures=1), timezone.localtime().replace(microsecond=0) + timedelta(days=1)
        book.using(run_after=at).enqueue("later")
    eventually(lambda: hf.queue(queue).scheduled)
    assert [(each.deliver_at, each.label) for each in hf.peek(f"{queue}+later")] == [(at, book.module_path)]


@pytest.mark.parametrize("shop", ["mariadb"], indirect=True)
@WITH_OUTBOX
def test_a_row_has_its_time_in_the_printed_table(shop: Database, server: Handfast, hf: handfast.Handfast) -> None:
    printed = server.run("resource", "sql", "--outbox", "--product", "mariadb")
    shop.run("rename table handfast_outbox to migrated_outbox", printed)
    try:
        queue, at = queue_with(hf, failures=1), timezone.now().replace(microsecond=0) + timedelta(days=1)
        book.using(run_after=at).enqueue("later")
        eventually(lambda: hf.queue(queue).scheduled)
        assert [each.deliver_at for each in hf.peek(f"{queue}+later")] == [at]
    finally:
        shop.run("drop table handfast_outbox", "rename table migrated_outbox to handfast_outbox")


@WITH_OUTBOX
def test_a_transaction_of_handfast_sends_without_the_outbox(shop: Database, hf: handfast.Handfast) -> None:
    with handfast.django.atomic(shop.name):
        scripted.enqueue()
    script[:] = [lambda _: book.enqueue("by a task").id]
    hf.send(plain := queue_with(hf, 1, "plain"), "lamp")
    worker = default_task_backend.worker()
    worker.handler(plain)(lambda _, message: book.enqueue(message.text))
    worker.run(until_empty=True)
    assert shop.bodies() == ["by a task", "lamp"]
    assert [each.id.count("-") for each in Result.objects.all()] == [1] * 3  # A row's ID has four.


@WITH_OUTBOX
def test_the_arguments_can_exceed_a_message() -> None:
    work(large := book.enqueue("lamp", "x" * 5_000_000))
    assert len(large.return_value) == 5_000_000


@EACH_DATABASE_AT_NIGHT
@WITH_OUTBOX
def test_only_a_row_names_its_result(shop: Database, hf: handfast.Handfast) -> None:
    queue, call = queue_with(hf, failures=1), json.dumps({"task": book.module_path, "args": ["lamp"]})
    later = book.using(run_after=timezone.now() + timedelta(days=1))
    by_row = later.enqueue("later")
    with options(OUTBOX=False):
        by_message = later.enqueue("later")
    sent = hf.send(queue, handfast.Message(call, headers={"handfast-outbox-id": by_row.id}))
    hf.send(queue, json.dumps({"task": book.module_path, "result": by_row.id}))
    shop.run(
        f"insert into handfast_outbox (queue, body) values ('{queue}', '{call}')",
        f"insert into handfast_outbox (id, queue, body) values ('{by_message.id}', '{queue}', '{call}')",
    )
    work()
    assert summary(by_row) == summary(by_message) == ("READY", 0, [])
    assert (book.get_result(sent).status, Result.objects.filter(status="SUCCESSFUL").count()) == ("SUCCESSFUL", 3)


@EACH_DATABASE
def test_a_worker_names_the_command_that_drains_the_table(shop: Database, server: Handfast) -> None:
    with options(OUTBOX=True):
        result = book.enqueue("lamp")
        with options(RESOURCE="new"), pytest.raises(CommandError, match=r"resource add new --.* --outbox"):
            call_command("handfast_worker")
        with pytest.raises(CommandError, match="does not drain") as refusal:
            call_command("handfast_worker")
        server.run(*shlex.split(str(refusal.value).rpartition(": handfast ")[2]))
        work(result)
    server.add(shop.name, "--database", shop.url(), "--no-outbox")
    assert result.status == "SUCCESSFUL"


@EACH_DATABASE_AT_NIGHT
@WITH_OUTBOX
def test_a_worker_refuses_the_outbox_of_another_database(shop: Database, registered: Registered) -> None:
    with connected("other", registered(shop.kind, 2)), options(DATABASE="other"), pytest.raises(CommandError):
        work()


@WITH_OUTBOX
def test_a_worker_does_not_end_quietly_while_rows_wait(hf: handfast.Handfast, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("handfast.django_tasks._outbox.SENT_WITHIN", 0.5)
    hf.set_queue(queue_with(hf, failures=1), closed="sends")
    book.enqueue("lamp")
    with pytest.raises(SystemExit, match="does not send the tasks"):
        work()


def test_a_test_server_drains_the_outbox(tmp_path: Path) -> None:
    shop = Database("tested", "sqlite", 0, str(tmp_path / "test.db"))
    with connected("default", shop), options(RESOURCE="tested", OUTBOX=True), use_server(tmp_path) as server:
        server.add_database("tested", db.connection)
        order.using(queue_name="long").enqueue("lamp")
        server.drain(default_task_backend.worker())
        assert shop.bodies() == ["lamp", "ship lamp"]


@EACH_DATABASE
def test_the_migration_keeps_an_existing_outbox_and_its_rows(shop: Database) -> None:
    shop.run("insert into handfast_outbox (queue, body) values ('orders', 'lamp')")
    for target in ("0001", "0004"):
        call_command("migrate", "handfast_tasks", target, verbosity=0)
        assert [each.body for each in OutboxRow.objects.all()] == ["lamp"]
    assert "CREATE TABLE" in call_command("sqlmigrate", "handfast_tasks", "0002")
    call_command("flush", interactive=False)
    assert not OutboxRow.objects.exists()


@EACH_DATABASE
def test_sqlite_needs_immediate_transactions(shop: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    expected = ["handfast.W001"] if shop.kind == "sqlite" else []
    assert warnings() == warnings(**AS_BEFORE, OUTBOX=True) == expected
    assert warnings(**AS_BEFORE, TASK_OPTIONS={book.module_path: {"ATOMIC": True}}) == expected
    assert warnings(**AS_BEFORE) == []
    monkeypatch.setitem(db.connection.settings_dict["OPTIONS"], "transaction_mode", "immediate")
    assert warnings(OUTBOX=True) == []


def warnings(**changes: object) -> list[str]:
    with options(**changes):
        return [each.id for each in default_task_backend.check()]


def test_wrong_settings_and_arguments_are_named(monkeypatch: pytest.MonkeyPatch) -> None:
    def problems() -> str:
        return " ".join(each.msg for each in checks.run_checks())

    assert not problems()
    call_command("makemigrations", check=True)
    cases: dict[str, dict[str, object]] = {
        "unknown key 'RETRIES'": {"RETRIES": 1},
        "unknown key 'mail'": {"QUEUE_OPTIONS": {"mail": {}}},
        "OUTBOX must be": {"OUTBOX": "handfast_outbox"},
        "ATOMIC must be": {"ATOMIC": "no"},
        "COMMIT_EVERY must be 1": {"COMMIT_EVERY": 2},
        "TIMEOUT": {"TIMEOUT": 0},
        "GRACE": {"GRACE": "20s"},
        "MAX_ATTEMPTS must be from 1": {"TASK_OPTIONS": {book.module_path: {"MAX_ATTEMPTS": 0}}},
        "unknown key 'TIMEOUT'": {"TASK_OPTIONS": {book.module_path: {"TIMEOUT": 1}}},
        "'tasks_shop.tasks.boook' is not declared": {"TASK_OPTIONS": {"tasks_shop.tasks.boook": {}}},
        "No module named 'missing'": {"TASK_OPTIONS": {"missing.book": {}}},
        "the database 'missing'": {"DATABASE": "missing"},
    }
    for text, changes in cases.items():
        with options(**changes):
            assert text in problems()
    with test.override_settings(INSTALLED_APPS=[]):
        assert "INSTALLED_APPS" in problems()
    with pytest.raises(CommandError, match="'mail' is not in the QUEUES"):
        call_command("handfast_worker", "mail")
    monkeypatch.setitem(db.connection.settings_dict, "AUTOCOMMIT", False)
    assert "AUTOCOMMIT" in problems()
