"""Enqueues tasks and reads their results. Tasks are declared before apps are loaded, so models are imported late."""

from __future__ import annotations

import contextlib
import functools
import json
import uuid
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any

from django.conf import settings
from django.core import checks
from django.db import connections, transaction
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.base import Task, TaskError, TaskResult, TaskResultStatus
from django.tasks.exceptions import InvalidTask, InvalidTaskBackend, TaskResultDoesNotExist
from django.tasks.signals import task_enqueued
from django.utils import timezone
from django.utils.json import normalize_json

from .._blocking import Handfast, Transaction
from .._connection._target import server_url
from .._databases._facts import is_outage
from .._names import _QUEUE
from .._orms._django import joined
from .._wire import Refusal
from .._work import handled
from ..django import _shared_client, atomic, outside_handler
from ..errors import HandfastError, QueueNotFound, Refused
from ..messages import Message, Received
from ..worker import Worker
from ._calls import Call, find_task
from ._checks import check
from ._options import Options

if TYPE_CHECKING:
    from .models import NewResult, Result

UNSTARTED = dict.fromkeys(("started_at", "last_attempted_at", "finished_at"))
# The server's limit.
DELAY_MAX = timedelta(days=400)


class DeadLettered(HandfastError):
    """The error of a result whose message became a dead letter without an exception, as after a crash or a timeout."""

    __module__ = "handfast.django_tasks"  # Results store this path.


class HandfastBackend(BaseTaskBackend):
    supports_defer = supports_async_task = supports_get_result = supports_priority = True

    @functools.cached_property
    def _options(self) -> Options:
        try:
            return Options(self.options, self.queues)
        except (TypeError, ValueError) as error:
            raise InvalidTaskBackend(f"TASKS[{self.alias!r}]: {error}") from None

    def _task_options(self) -> dict[str, dict[str, Any]]:
        """`TASK_OPTIONS` by each task's present name. It imports them, so a wrong name is refused."""
        found = {}
        for path, own in self._options.tasks.items():
            try:
                task = find_task(path, lambda: True)
                self._options.of(task.queue_name, own)
            except (ImportError, InvalidTask, TypeError, ValueError) as error:
                raise InvalidTaskBackend(f"TASKS[{self.alias!r}]: TASK_OPTIONS[{path!r}]: {error}") from None
            found[task.module_path] = own
        return found

    def check(self, **_: object) -> Iterator[checks.CheckMessage]:
        return check(self)

    def enqueue(self, task: Task, args: Iterable[Any], kwargs: dict[str, Any]) -> TaskResult:
        from .models import NewResult

        self.validate_task(task)
        call = Call(task.module_path, normalize_json(args), normalize_json(kwargs), int(task.priority))
        queue, message, at = self._options.prefix + task.queue_name, call.message(), task.run_after
        if at and timezone.is_naive(at):
            at = timezone.make_aware(at, timezone.get_default_timezone())
        self._check_runnable(task, queue, at)
        stored = call.body(), self.alias, task.queue_name, as_stored(at), timezone.now()
        connection = connections[self._options.database]
        if self._options.has_outbox and not _has_transaction(connection):
            row = NewResult(row_id := str(uuid.uuid4()), row_id, *stored)
            row.insert_with_message(connection, queue, message, at)
        else:
            with self._transaction() as tx:
                row = NewResult(sent := _send(tx, queue, message, at), sent, *stored)
                row.insert(connection)
        result = _result(row, call, task, TaskResultStatus.READY, errors=[], worker_ids=[], **UNSTARTED)
        task_enqueued.send(type(self), task_result=result)
        return result

    def _check_runnable(self, task: Task, queue: str, at: datetime | None) -> None:
        """Raises `InvalidTask` for what the server or a worker would refuse after the caller has committed."""
        if at and at > datetime.now(UTC) + DELAY_MAX:
            raise InvalidTask(f"run_after must be at most {DELAY_MAX.days} days ahead")
        if not _QUEUE.fullmatch(queue):
            raise InvalidTask(f"{queue!r} cannot be the name of a queue")
        find_task(task.module_path, lambda: True)
        if own := self._options.tasks.get(task.module_path):
            try:
                self._options.of(task.queue_name, own)
            except ValueError as error:
                raise InvalidTask(f"{task.module_path} cannot run in the queue {task.queue_name!r}: {error}") from None

    def _transaction(self) -> contextlib.AbstractContextManager[Transaction]:
        """A connection that has joined needs no savepoint, which saves two statements."""
        options = self._options
        outer = joined(connections[options.database])
        if outer and outer.resource == options.resource:
            return contextlib.nullcontext(Transaction(outer.work))
        return atomic(options.resource, using=options.database, timeout=options.defaults.timeout)

    def get_result(self, result_id: str) -> TaskResult:
        """Asks the server about an unfinished task, because a worker that has crashed records nothing."""
        from .models import Result

        using = self._options.database
        # PostgreSQL refuses NUL.
        row = str(result_id).isprintable() and Result.objects.using(using).filter(pk=result_id).first()
        if not row:
            raise TaskResultDoesNotExist(result_id)
        if not row.finished_at and (letter := dead_letter(row.message_id or row.id)):
            row = store_death(using, row.id, letter) or row
        call = Call.parse(row.body)
        return task_result(row, call, find_task(call.task, lambda: not row.is_foreign))

    def worker(self, queues: Iterable[str] = ()) -> Worker:
        """A worker for these queues, or for all of `QUEUES`. Creates those that are missing."""
        from ._worker import TaskWorker

        names = sorted(set(queues) or self.queues)
        if not names:
            raise InvalidTaskBackend(f"the QUEUES of TASKS[{self.alias!r}] are empty, so name the worker's queues")
        if self.queues and (unknown := set(names) - self.queues):
            raise InvalidTaskBackend(f"{min(unknown)!r} is not in the QUEUES of TASKS[{self.alias!r}]")
        return TaskWorker(self, names)


def _has_transaction(connection: Any) -> bool:
    """Whether the connection has joined a transaction, or must join that of a handler (O7)."""
    work, _ = handled.get() or (None, None)
    return (work is not None and work.outcome is None) or joined(connection) is not None


def client() -> Handfast:
    return _shared_client(server_url(None))


def _send(tx: Transaction, queue: str, message: Message, at: datetime | None) -> str:
    """Creates a missing queue. That refusal does not roll the transaction back, because the send is made up for."""
    try:
        return tx.send(queue, message, at=at)
    except QueueNotFound as error:
        client().create_queue(queue, exist_ok=True)
        if (state := tx._work.state).fault and state.fault.error is error:
            state.fault = None
        return tx.send(queue, message, at=at)


def find_dead_letter(message_or_row: str) -> Received | None:
    try:
        return client().dead_letter(message_or_row)
    except Refused as error:
        if error.code != Refusal.NOT_FOUND:
            raise
        return None


def dead_letter(message_or_row: str) -> Received | None:
    """Finds none during an outage of the server, so that stored results can still be read."""
    try:
        return find_dead_letter(message_or_row)
    except HandfastError as error:
        if not is_outage(error):
            raise
        return None


def store_death(using: str, result_id: str, letter: Received) -> Result | None:
    """Ends a result whose message is this dead letter, and returns it."""
    from .models import Result

    with outside_handler(), transaction.atomic(using):
        row = Result.locked(using, result_id)
        if row and not row.finished_at and (death := letter.dead_letter):
            row.status, row.finished_at = TaskResultStatus.FAILED.value, as_stored(death.died_at)
            row.pad_attempts(letter.attempts + letter.abandoned)
            row.add_error(DeadLettered, ": ".join(filter(None, (death.reason, death.error))))
            row.store(using)
    return row


def as_stored(moment: datetime | None) -> datetime | None:
    return timezone.make_naive(moment, timezone.get_default_timezone()) if moment and not settings.USE_TZ else moment


def task_result(row: Result, call: Call, task: Task) -> TaskResult:
    result = _result(
        row,
        call,
        task,
        TaskResultStatus(row.status),
        started_at=row.started_at,
        last_attempted_at=row.last_attempted_at,
        finished_at=row.finished_at,
        errors=[TaskError(**error) for error in json.loads(row.errors)],
        worker_ids=json.loads(row.worker_ids),
    )
    object.__setattr__(result, "_return_value", json.loads(row.return_value))
    return result


def _result(row: Result | NewResult, call: Call, task: Task, status: TaskResultStatus, **attempts: Any) -> TaskResult:
    used = {"priority": call.priority, "queue_name": row.queue_name, "run_after": row.run_after, "backend": row.backend}
    return TaskResult(
        task=task if all(getattr(task, name) == value for name, value in used.items()) else task.using(**used),
        id=row.id,
        status=status,
        enqueued_at=row.enqueued_at,
        args=call.args,
        kwargs=call.kwargs,
        backend=row.backend,
        **attempts,
    )
