"""Runs tasks as the handlers of a worker.

The result decides whether a delivery runs its task. A running task has locked it, or has a lease on it.
An atomic task's success is stored in the message's transaction, another task's before it, and a failure after it.
"""

import contextlib
import functools
import json
import math
import threading
import traceback
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, NoReturn

from django import db
from django.db import transaction
from django.tasks.base import Task, TaskContext, TaskResult, TaskResultStatus
from django.tasks.exceptions import InvalidTask
from django.tasks.signals import task_finished, task_started
from django.utils import timezone, translation
from django.utils.json import normalize_json

from .._blocking import Transaction
from .._clock import monotonic
from .._databases._facts import causes, is_of
from ..django import outside_handler
from ..errors import HandfastError
from ..messages import Received
from ..worker import Cancelled, Reject, RetryAfter
from ..worker._consumer import log
from ..worker._django import close_broken_and_pooled
from . import _leases as leases
from ._backend import DeadLettered, HandfastBackend, as_stored, dead_letter, task_result
from ._calls import Call, find_task
from ._options import RunOptions
from ._outbox import own_id
from .models import Result

# The attempt that the worker's hook encloses in this thread.
_attempt: ContextVar[Attempt | None] = ContextVar("attempt", default=None)


@dataclass(frozen=True, slots=True, kw_only=True)
class Context(TaskContext):
    """Django's context, with the events of a worker's transaction."""

    stopping: threading.Event
    _watch: Callable[[], threading.Event]

    @property
    def cancelled(self) -> threading.Event:
        return self._watch()


@contextlib.contextmanager
def around(hook: Callable[..., Any], messages: list[Received]) -> Iterator[None]:
    """The worker's hook, which encloses the application's."""
    try:
        with hook(messages):
            try:
                yield
            except Exception as error:
                if attempt := _attempt.get():
                    attempt.store_failure(error)
                raise
    finally:
        if (attempt := _attempt.get()) and attempt.renewal:
            attempt.renewal.stop()
            db.close_old_connections()  # As after a request. Any earlier, it would undo the hook's settings.
        _attempt.set(None)


@contextlib.contextmanager
def _kept_open(connection: Any) -> Iterator[None]:
    """In a transaction, `close_old_connections` takes any connection for unusable. Its loss would look like an outage.

    `close` cannot be ignored, because a fork may follow it.
    """

    def refuse() -> None:
        remedy = "remove the call, or set ATOMIC to False for the task"
        raise transaction.TransactionManagementError(f"a task cannot close the connection of its transaction; {remedy}")

    methods, own = {"close": refuse, "close_if_unusable_or_obsolete": lambda: None}, vars(connection)
    replaced = {name: own[name] for name in methods if name in own}
    own.update(methods)
    try:
        yield
    finally:
        for name in methods:
            del own[name]
        own.update(replaced)


def _add_error(row: Result, error: BaseException) -> None:
    row.add_error(type(error), "".join(traceback.format_exception(type(error), error, error.__traceback__)))


class Attempt:
    def __init__(self, backend: HandfastBackend, queue: str, worker: str, tx: Transaction, message: Received) -> None:
        try:
            self._call = Call.parse(message.body)
        except ValueError as error:
            raise Reject(f"the message is not a task: {error}") from None
        self._backend, self._queue, self._worker, self._tx, self._message = backend, queue, worker, tx, message
        self._using = backend._options.database
        self._connection = db.connections[self._using]
        self._started_at = timezone.now()
        self._task: Task | None = None
        # The attempt's place in the stored `worker_ids`, once it has committed one.
        self._place: int | None = None
        self._id = self._call.result or own_id(message)
        self._counted = message.attempts + message.abandoned
        # What the task has raised. The worker may get a `Reject` for it, or wrap it.
        self._error: BaseException | None = None
        self._is_last = False
        # Earlier attempts have ended the task, so this delivery only disposes of its message.
        self._is_over = False
        self._watches_cancellation = False
        self._is_waiting = False
        self.renewal: leases.Renewal | None = None

    def run(self, options_of: Callable[[str, str], RunOptions]) -> None:
        _attempt.set(self)
        try:
            task = self._task = find_task(self._call.task, self._was_enqueued)
        except ImportError, InvalidTask:
            self._join()
            if self._lock_if_runnable():
                raise  # The task is retried, because a worker of the next release may know it.
            return
        options = options_of(self._queue, task.module_path)
        if options.is_atomic:
            self._run_atomically(task, options.max_attempts or math.inf)
        else:
            with outside_handler():
                self._run_in_autocommit(task, options.max_attempts or math.inf)
            self._join()  # This lets the server find the tasks whose commits a restore has lost.

    def _run_atomically(self, task: Task, max_attempts: float) -> None:
        """Only the server knows which failures count. So the delivery after the last may be the one that rejects."""
        self._join()
        if not self._lock_if_runnable():
            return
        if self._counted >= max_attempts:
            self._give_up()
        self._is_last = self._counted + 1 >= max_attempts
        self._connection.on_commit(self._announce_end)
        earlier_callbacks = len(self._connection.run_on_commit)
        self._enter(self._row)
        if fault := self._tx._work.state.fault:  # The wait for the lock has outlasted the transaction.
            raise fault.error
        with (
            self._rejecting_last(unless=(db.Error, HandfastError, RetryAfter)),
            _kept_open(self._connection),
            leases.held(self._connection, self._id, self._tx._work.state.deadline),
        ):
            value = self._call_task(task)
        self._watch_callbacks(earlier_callbacks)
        self._succeed(value)
        self._store_with_commit()

    def _store_with_commit(self) -> None:
        """Saves the round trip where it can. The later tasks of a group must see the result."""
        if self._connection.needs_rollback:
            problem = "the task has called set_rollback(True), or has caught an error of its database"
            raise transaction.TransactionManagementError(f"{problem}; do that in an inner atomic block")
        work = self._tx._work
        branch = work.joins.branches[self._backend._options.resource]
        if self._connection.vendor == "postgresql" and branch.is_last and not work.state.held.run_singly:
            branch.last_writes.append(self._row.as_update(self._connection))
        else:
            self._row.store(self._using)

    def _run_in_autocommit(self, task: Task, max_attempts: float) -> None:
        """The result commits before the message, so that a task which has ended is not repeated if that is lost."""
        with transaction.atomic(self._using, savepoint=False):
            if not self._lock_if_runnable():
                return
            if self._row.status == TaskResultStatus.FAILED and not self._row.finished_at:
                self._give_up()
            place, self._row.lease = self._enter(self._row), 0
            self._row.store(self._using)
        self._place, self._is_last = place, place + 1 >= max_attempts
        self.renewal = leases.Renewal(self._connection, self._id)
        with self._rejecting_last(unless=()):
            value = self._call_task(task)
            if self._watches_cancellation and self._tx.cancelled.is_set():
                return  # The task may have ended early, and the worker rolls back.
            self._await_database()
            with transaction.atomic(self._using, savepoint=False):
                self._enter(self._lock() or self._row)
                self._succeed(value)
                self._row.store(self._using)
            self._is_over = True
            self._announce_end()

    def _await_database(self) -> None:
        """An attempt whose end is not stored counts as crashed. Its connection may have been idle for hours."""
        if self._connection.connection and not self._connection.is_usable():
            self._connection.close()
        while True:
            try:
                self._connection.ensure_connection()
            except db.OperationalError as error:
                log.warning("the result of task %s waits for its database: %s", self._id, error)
                if self._tx.stopping.wait(1):
                    raise
            else:
                return

    def _lock_if_runnable(self) -> bool:
        """Locks the result, and returns whether its task is to run. Postpones the message while another run lives."""
        began, row = monotonic(), self._lock()
        if monotonic() - began > leases.POLL:
            row = self._lock()  # The statement has read the leases before its wait for the lock.
        if row is None or row.status == TaskResultStatus.SUCCESSFUL:
            self._is_over = True
        elif row.has_lease_row or self._is_leased_to_another(row):
            self._is_waiting = True
            raise RetryAfter(leases.WAIT)
        return not self._is_over

    def _is_leased_to_another(self, row: Result) -> bool:
        return self._place is None and row.lease is not None and row.lease < leases.WAITS_MAX

    def _give_up(self) -> NoReturn:
        self._is_over = True
        errors = [each["traceback"].rstrip().rpartition("\n")[2] for each in json.loads(self._row.errors)]
        raise Reject(": ".join(["the task has reached MAX_ATTEMPTS", *errors[-1:]]))

    @contextlib.contextmanager
    def _rejecting_last(self, *, unless: tuple[type[Exception], ...]) -> Iterator[None]:
        """Turns an exception of the last attempt into `Reject`, unless it is or wraps one of these."""
        try:
            yield
        except BaseException as error:
            self._error = self._error or error
            is_left = isinstance(error, Reject) or any(isinstance(each, unless) for each in causes(error, None))
            if self._is_last and not is_left:
                raise Reject(f"{type(error).__name__}: {error}") from error
            raise

    def _join(self) -> None:
        self._tx.join(self._backend._options.resource, self._connection)

    def _call_task(self, task: Task) -> str:
        result = self._result(task)
        task_started.send(type(self._backend), task_result=result)
        context = Context(task_result=result, stopping=self._tx.stopping, _watch=self._watch_cancellation)
        try:
            value = task.call(*([context] if task.takes_context else []), *result.args, **result.kwargs)
        finally:
            # The thread's next task may be another user's.
            translation.deactivate()
            timezone.deactivate()
        try:
            return json.dumps(normalize_json(value))
        except (TypeError, ValueError) as error:
            self._error = error
            raise Reject(f"the return value of {task.module_path} is not JSON: {error}") from error

    def _watch_cancellation(self) -> threading.Event:
        self._watches_cancellation = True
        return self._tx.cancelled

    def _watch_callbacks(self, start: int) -> None:
        """Wraps the task's `on_commit` callbacks. Handfast recognizes its own by their identity."""
        callbacks = self._connection.run_on_commit
        callbacks[start:] = [
            (savepoints, each if is_of(each, ["handfast"]) else self._watched(each), *rest)
            for savepoints, each, *rest in callbacks[start:]
        ]

    def _watched(self, callback: Callable[[], object]) -> Callable[[], None]:
        """Returns no `partial`, because Django 6.0 needs the `__qualname__` of a robust callback that fails."""

        @functools.wraps(callback)
        def run() -> None:
            try:
                callback()
            except Exception as error:
                close_broken_and_pooled()
                with self._logging_loss(), self._updating() as row:
                    if row:
                        _add_error(row, error)
                raise

        return run

    def _succeed(self, value: str) -> None:
        row = self._row
        row.status, row.finished_at, row.return_value = TaskResultStatus.SUCCESSFUL.value, timezone.now(), value
        row.lease = None

    def store_failure(self, error: Exception) -> None:
        """Without an outcome the task has failed its group, and fails again alone."""
        if not self._tx.outcome or self._tx.outcome.state == "committed":
            return
        try:
            is_dead = dead_letter(self._message.id) is not None
        except HandfastError:
            is_dead = False  # `get_result` asks again.
        has_failed = self._error is not None or (isinstance(error, Cancelled) and error.is_timeout)
        is_final = isinstance(error, Reject) or (self._place is not None and self._is_last and has_failed)
        with self._logging_loss():
            if self.renewal:
                self._await_database()
            if self._is_waiting:
                leases.count_wait(self._using, self._id)
            with self._updating() as row:
                if row and self._is_leased_to_another(row):
                    row.lease += self._is_waiting
                    return
                if not row or self._is_waiting:
                    return
                if not self._is_over:
                    place = self._enter(row)
                    _add_error(row, error if isinstance(error, Cancelled) else self._error or error)
                    is_latest = row.status == TaskResultStatus.RUNNING and place == len(json.loads(row.worker_ids)) - 1
                elif is_latest := is_dead and not row.finished_at:
                    row.pad_attempts(self._counted)
                    if row.errors == "[]":
                        row.add_error(DeadLettered, str(error))
                if is_latest:
                    row.status = (TaskResultStatus.FAILED if is_dead or is_final else TaskResultStatus.READY).value
                    row.finished_at, row.lease = timezone.now() if is_dead else None, None
            if is_latest and is_dead:
                self._announce_end()

    @contextlib.contextmanager
    def _logging_loss(self) -> Iterator[None]:
        """Encloses the storing of an error, whose own failure must not replace that error."""
        try:
            yield
        except db.Error as failure:
            log.warning("the error of task %s is missing from its result: %s", self._id, failure)
        finally:
            close_broken_and_pooled()

    def _announce_end(self) -> None:
        if self._task:
            task_finished.send_robust(type(self._backend), task_result=self._result(self._task))

    def _result(self, task: Task) -> TaskResult:
        return task_result(self._row, self._call if self._call.result is None else Call.parse(self._row.body), task)

    def _lock(self) -> Result | None:
        """Locks the result and loads it into `_row`, unless it was deleted or has another message."""
        row = Result.locked(self._using, self._id)
        if row is None:
            # The insert waits for a result that a two-phase database has yet to commit.
            with transaction.atomic(self._using):
                Result.objects.using(self._using).bulk_create([self._new_row()], ignore_conflicts=True)
                row = Result.locked(self._using, self._id)
                transaction.set_rollback(not (row and self._owns(row)), self._using)
        if not (row and self._owns(row)):
            return None
        self._row = row
        return row

    def _owns(self, row: Result) -> bool:
        """An attempt that has started keeps its result, even if the task has been sent again since."""
        if self._call.result is None or row.message_id is None:
            return self._call.result is None and row.message_id is None
        return self._place is not None or row.message_id == own_id(self._message)

    @contextlib.contextmanager
    def _updating(self) -> Iterator[Result | None]:
        with transaction.atomic(self._using, savepoint=False):
            row = self._lock()
            yield row
            if row:
                row.store(self._using)

    def _enter(self, row: Result) -> int:
        """A retry may have been stored before this attempt's failure. It has then left an empty place for it."""
        place = self._place
        if place is None:
            place = self._message.attempts + self._message.abandoned
            workers = row.pad_attempts(place + 1)
            # The server counts no outage, and counts anew after the return of a dead letter.
            was_dead = row.status == TaskResultStatus.FAILED and row.finished_at and row.finished_at < self._started_at
            if workers[place] or was_dead:
                place = len(workers)
        workers = row.pad_attempts(place + 1)
        workers[place] = self._worker
        row.worker_ids, row.started_at = json.dumps(workers), min(row.started_at or self._started_at, self._started_at)
        if place == len(workers) - 1 and row.status != TaskResultStatus.SUCCESSFUL:
            row.status, row.last_attempted_at, row.finished_at = TaskResultStatus.RUNNING.value, self._started_at, None
        return place

    def _new_row(self) -> Result:
        """The result of a message that `enqueue` has not sent."""
        return Result(
            id=self._id,
            body=self._call.body(),
            backend=self._backend.alias,
            queue_name=self._queue,
            run_after=as_stored(self._message.deliver_at),
            enqueued_at=as_stored(self._message.sent_at),
            is_foreign=True,
        )

    def _was_enqueued(self) -> bool:
        row = Result.objects.using(self._using).filter(pk=self._id, is_foreign=False).first()
        return row is not None and Call.parse(row.body).task == self._call.task
