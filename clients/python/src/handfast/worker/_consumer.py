"""One thread or task of a worker: it receives, calls the handler and commits, and backs off during an outage."""

import asyncio
import contextlib
import functools
import inspect
import logging
import random
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from .. import _tracing as tracing
from .._asyncio import AsyncTransaction
from .._blocking import Transaction
from .._clock import monotonic
from .._commit._blame import asked_retry, unwrapped
from .._commit._ending import ask_outcome
from .._connection._session import Server, Session
from .._databases._facts import causes, is_of
from .._io import run
from .._wire import Enlisted, Refusal
from .._work import handled
from ..errors import HandfastError, JoinError, NoMessage, Refused
from ..messages import Received
from . import _django, _peewee
from ._adapter import AdapterCall
from ._chain import Chain
from ._depth import BYTES_MAX, is_lone
from ._group import GroupWork, Sizer
from ._handler import Cancelled, Handler, Reject
from ._hook import Hook, HookScope
from ._joins import HandlerJoins
from ._loop import follow_thread_pools
from ._policy import RECEIVE, Action, Ended, next_action
from ._reports import Reports
from ._runs import Outliving, Runs
from ._work import HandlerWork

log = logging.getLogger("handfast.worker")

# The wait of one receive, which bounds the time to stop. Withdrawing a longer one could count a message as abandoned.
WAIT, WAIT_UNTIL_EMPTY = 1.0, 0.2
# With `until_empty`, it outlasts the wait of a delayed message (P190), so that the queue does not pass for empty.
WAIT_AFTER_DELAY = 5.0
# How long after the transaction's timeout a handler is given up. By then the server has counted the timeout.
GRACE = 1.0
POLL = 0.05
ORMS = ("sqlalchemy", "django")


@dataclass
class Shared:
    """The state that the consumers of a worker share. Each change is atomic, so threads need no lock."""

    until_empty: bool
    wait: float
    """The wait of one receive."""
    raises: bool = False
    """The first failure ends the worker, as a test needs it."""
    note_rollback: Callable[[list[Received]], None] | None = None
    hook: Hook | None = None
    runs: Runs = field(default_factory=Runs)
    outliving: Outliving = field(default_factory=Outliving)
    stopping: threading.Event = field(default_factory=threading.Event)
    error: BaseException | None = None
    last_end: object = field(default_factory=object)
    """Replaced whenever a transaction with messages ends, which may have made other messages available."""
    bytes_ahead: int = BYTES_MAX
    """Each consumer's share of the messages that the worker may receive ahead."""
    unchained: set[Handler] = field(default_factory=set)
    """The handlers that have done something which rules out `prefetch`."""
    sizers: dict[Handler, Sizer] = field(default_factory=dict)
    owners: dict[int, Consumer] = field(default_factory=dict)
    """The consumer of each connection of `join`, by the connection's `id`."""


class Consumer(ABC):
    def __init__(self, handler: Handler, server: Server, shared: Shared) -> None:
        self.handler = handler
        self.deadline = float("inf")
        """The time by which the application's function that is now running must have returned."""
        self.empty_after: object = None
        """The `last_end` after which a receive has found the queue empty."""
        self.held_up = ""
        """The message that the server has named in its response to that receive (Q75)."""
        self.messages: list[Received] = []
        self.work: HandlerWork | None = None
        self.is_leaving = False
        """It has had to wait for a message's earlier run, and another consumer takes its place."""
        self._server = server
        self._shared = shared
        self._connections: dict[str, Any] = {}
        self._resources: dict[str, Enlisted] = {}
        self._chain = Chain(handler, shared.bytes_ahead)
        self._new_joins = functools.partial(HandlerJoins, self._chain, self._resources)
        self._sizer = shared.sizers.get(handler)
        # The first message of the last transaction that has failed without a count.
        self._failed: str | None = None
        self._wait = shared.wait
        self._delayed_since: float | None = None
        self._call_seconds = 0.0
        # The messages of the current call, which this consumer has entered in `Runs`.
        self._running: list[Received] = []
        self._reports = Reports(server)
        self._hook_scope = HookScope()
        self._report: asyncio.Task[None] | None = None
        self._span = tracing.OFF
        self._is_given_up = False
        # The last transaction's ID and session, while the server may lack its outcome, because it has committed ahead.
        self._unconfirmed: tuple[str, Session] | None = None

    @property
    @abstractmethod
    def is_alive(self) -> bool: ...

    def give_up(self) -> None:
        """Makes the consumer end as soon as it can."""
        self._is_given_up = True

    def report_hang(self) -> None:
        """Enters the hook once more around the timeout, because its first context ends only with the handler."""
        hook, work, messages = self._shared.hook, self.work, self._running or self.messages
        if not (hook and work and work.is_running):
            return

        async def report() -> None:
            try:
                async with HookScope() as scope:
                    await scope.enter(hook, messages)
                    raise Cancelled(f"still running after the timeout of {self.handler.timeout:g} s", is_timeout=True)
            except Cancelled:
                pass
            except Exception:
                log.exception("the hook of %s failed", self.handler.queue)

        if self.handler.is_async:
            self._report = asyncio.create_task(report())
        else:
            threading.Thread(target=run, args=[report()], name="handfast-hook", daemon=True).start()

    @abstractmethod
    async def _transact(self, work: HandlerWork) -> None:
        """Calls `_process` inside the transaction's block."""

    @abstractmethod
    async def _result(self, returned: Any) -> Any:
        """The result of a function that may be `async`."""

    @property
    def subject(self) -> str:
        """Names the current work in the log."""
        if len(self.messages) > 1:
            return f"a {'group' if self._sizer else 'batch'} of {len(self.messages)} messages from {self.handler.queue}"
        return f"message {self.messages[0].id} from {self.handler.queue}" if self.messages else self.handler.queue

    @property
    def _is_wanted(self) -> bool:
        return not self._shared.stopping.is_set() and not self._is_given_up

    @property
    def _is_prefetching(self) -> bool:
        return self.handler.prefetch > 0 and self.handler not in self._shared.unchained

    async def _consume(self) -> None:
        action = RECEIVE
        try:
            while self._is_wanted and not self.is_leaving:
                action = await self._react(action, await self._attempt())
        except BaseException as error:
            if self._is_wanted:
                self._shared.error = self._shared.error or error
        finally:
            await self._chain.end()
            await self._reports.close()
            await self._disconnect()
            if self._shared.stopping.is_set():
                self._server.close()  # A thread that has hung may outlive its worker.

    async def _react(self, last: Action, error: Exception | None) -> Action:
        """Follows the policy after a transaction. `error` is its failure, if that has counted against no message."""
        is_delayed = self.work and self.work.ended and self.work.ended.verdict.delayed
        ended: Ended = "done" if error is None else "delayed" if is_delayed else "outage"
        first = self.messages[0].id if error and self.messages else None
        is_other, self._failed = first not in (None, self._failed), first
        now, until_empty = monotonic(), self._shared.until_empty
        if ended == "delayed" and until_empty:
            self._wait, self._delayed_since = WAIT_AFTER_DELAY, self._delayed_since or now
        elif ended == "done" and self.messages:
            self._delayed_since = None
        delayed_for = now - (self._delayed_since or now)
        action = next_action(last, ended, is_other_message=is_other, delayed_for=delayed_for, until_empty=until_empty)
        if error is None:
            if last.kind == "pause":
                log.info("receiving from %s again", self.handler.queue)
            return action
        is_permanent = isinstance(error, Refused) and error.code in (Refusal.SELECTOR_INVALID, Refusal.NOT_HERE)
        if self._is_wanted and (action.kind == "fail" or is_permanent or self._shared.raises):
            raise error
        pause = action.pause * random.uniform(0.5, 1) if self._is_wanted else 0
        plan = f"; trying again in {pause:.1f} s" if pause else ""
        log.warning("%s: %s: %s%s", self.subject, type(error).__name__, error, plan)
        until = monotonic() + pause
        while self._is_wanted and monotonic() < until:
            await self._server.io.sleep(POLL)
        return action

    @property
    def _group(self) -> GroupWork | None:
        return self.work if isinstance(self.work, GroupWork) and self.work.is_group else None

    def _new_work(self) -> HandlerWork:
        take_session = self._reports.take_session if self.handler.within else self._take_session
        arguments = self._server, self.handler.timeout, take_session, self._new_joins, self._chain
        work = GroupWork(self._sizer, *arguments) if self._sizer else HandlerWork(*arguments)
        # With `until_empty`, the sent messages must be visible before the other consumers look for them.
        work.commits_ahead = not self._shared.until_empty
        work.stopping = self._shared.stopping
        return work

    async def _attempt(self) -> Exception | None:
        """Runs one transaction. Returns its failure if that counted against no message, and so would recur at once."""
        work = self.work = self._new_work()
        self.messages = []
        try:
            await self._connect()
            with tracing.process(self.handler.queue) as self._span:
                try:
                    async with self._hook_scope:
                        await self._transact(work)
                except Exception as error:
                    if not (work.is_rejected and unwrapped(Reject, error)):
                        raise
                finally:
                    self._span.note(None, outcome=work.outcome)
        except Exception as error:
            self.deadline = float("inf")
            await self._chain.end()
            if (group := self._group) and work.outcome and work.outcome.state == "rolled back":
                group.note_failure()
                if not work.is_counted:
                    log.info("%s is repeated singly: %s", self.subject, error)
                    await self._disconnect()
                    return None
            elif work.is_counted and (retry := asked_retry(error)):
                log.info("%s: %s", self.subject, retry)
                return None
            if self._shared.raises:
                raise
            # A thread of the handler may still use a connection, and an outage may have left it in any state.
            await self._disconnect()
            if self.messages and work.outcome and work.outcome.state == "committed":
                log.exception("%s failed after its commit", self.subject)
                return None
            if work.ended and work.ended.verdict.conflict and not work.is_counted:
                log.info("%s is repeated after a conflict: %s", self.subject, error)
                return None
            if not self.messages or not work.is_counted:
                return error
            log.exception("%s failed", self.subject)
            return None
        finally:
            state = work.outcome.state if work.outcome else None
            if self.handler.within:
                self._reports.note_end(work, self.subject)
            elif work.ended and work.ended.unconfirmed_on:
                self._unconfirmed = work.id or "", work.ended.unconfirmed_on
            if work.id and state != "committed":
                self._resources.clear()  # The registration may have changed.
            await self._adjust_chain(work)
            if self.messages:
                self._shared.last_end = object()
                if self._sizer and (state == "committed" or not self._group):
                    self._sizer.note(len(self.messages), self._call_seconds, is_committed=state == "committed")
                # A session would give the next message its cached objects, and commit what this one has left in it.
                await self._disconnect(lambda connection: is_of(connection, ["sqlalchemy"]))
                if self._shared.note_rollback and state != "committed":
                    self._shared.note_rollback(self.messages)
        if not self.messages or work.outcome is None or work.outcome.state == "committed":
            return None
        if not work.is_counted:
            return HandfastError("the handler has not committed, and has given no reason")
        log.warning("%s was rolled back by its handler", self.subject)
        return None

    async def _adjust_chain(self, work: HandlerWork) -> None:
        if self._chain.obstacle and self._is_prefetching:
            self._shared.unchained.add(self.handler)
            log.warning("prefetch is off for %s, because its handler %s", self.handler.queue, self._chain.obstacle)
        if self._is_prefetching and self.messages and work.outcome and work.outcome.state == "committed":
            self._chain.depth.note_commit(monotonic() - work.started_at)
        else:
            self._chain.depth.reset()
            await self._chain.end()

    async def _take_session(self) -> Session:
        """A session keeps the order of its requests. On another, the sends could overtake those of the last commit."""
        session = await self._server.session()
        if self._unconfirmed is None or self._unconfirmed[1] is session:
            return session
        self._server.keep(session)
        if (await ask_outcome(self._server, self._unconfirmed[0])).state == "undecided":
            raise HandfastError(f"the server has not yet found the outcome of {self._unconfirmed[0]}")
        self._unconfirmed = None
        return await self._server.session()

    async def _receive(self, work: HandlerWork) -> list[Received]:
        handler, began = self.handler, monotonic()
        if follower := await self._chain.next():
            return await work.start(handler.queue, follower)
        wait, messages = self._wait, []
        count = self._sizer.size.next if self._sizer else handler.batch or 1
        with contextlib.suppress(NoMessage):
            messages = await work.receive_untraced(handler.queue, count, wait, None, handler.selector)
        self._unconfirmed = None
        if is_lone(monotonic() - began):
            self._chain.depth.reset()
            self._reports.may_go_ahead = False  # That would only delay the sends of a lone message.
        return messages

    async def _process(self, work: HandlerWork, tx: Transaction | AsyncTransaction) -> None:
        handler, last_end = self.handler, self._shared.last_end
        self.messages = await self._receive(work)
        if not self.messages:
            self.held_up, self.empty_after = work.held_up, last_end
            return
        self.empty_after = None
        if self._group and self._sizer and self._sizer.size.singles:
            # The receive began before another group failed, and may have got its messages.
            self.messages = []
            await work.give_back()
            return
        work.started_at, work.is_running = monotonic(), True
        if not self._group:
            self._span.start_with(self.messages, work.id)
            if not self._begin_run(self.messages):
                await self._await_earlier_run(work)
                return
        self.deadline = work.started_at + handler.timeout + GRACE
        try:
            if self._is_prefetching:
                await self._chain.extend(work.state)
            if self._shared.hook and not self._group:
                await self._hook_scope.enter(self._shared.hook, self.messages)
            await self._join(tx)
            if handler.within:
                [(name, adapter)] = handler.within.items()
                await AdapterCall(work, name, functools.partial(self._call, work, tx)).run(adapter, tx, self._result)
                work.trusts_adapter = self._reports.may_go_ahead
            else:
                await self._call(work, tx, *map(self._connections.get, handler.join))
        except Exception as error:
            if not self._group and (rejects := unwrapped(Reject, error)):
                log.warning("%s is rejected: %s", self.subject, rejects[0])
                self._end_run(work)
                await self._result(tx.reject(str(rejects[0])))
                work.is_rejected = True
            raise
        finally:
            self._end_run(work)

    async def _join(self, tx: Transaction | AsyncTransaction) -> None:
        try:
            for name in self.handler.join:
                await self._result(tx.join(name, self._connections[name], isolation=self.handler.isolation))
        except JoinError as error:
            # A wrong option fails for every message, before its handler has any effect. So the backlog waits.
            error._is_misuse = False
            raise

    def _begin_run(self, messages: list[Received]) -> bool:
        self._running = messages if self._shared.runs.begin(messages) else []
        return bool(self._running)

    def _release_run(self, work: HandlerWork) -> None:
        self._shared.runs.end(self._running, list(work.offloaded))
        self._running = []

    def _end_run(self, work: HandlerWork) -> None:
        """Precedes the rollback, after which another consumer may get the messages."""
        if work.is_running:
            self.deadline, work.is_running = float("inf"), False
            self._release_run(work)

    async def _await_earlier_run(self, work: HandlerWork) -> None:
        """Keeps the messages from other workers meanwhile. Then returns them, so that they get a whole timeout."""
        log.warning("%s waits, because its earlier run has not ended", self.subject)
        # The successor of a lone consumer would pass the messages.
        self.is_leaving = self.handler.concurrency > 1 or self.handler.passes_failed
        try:
            while self._is_wanted and self._shared.runs.has_any(self.messages):
                work.raise_if_cancelled()
                await self._server.io.sleep(POLL)
        finally:
            work.is_running = False
        await work.give_back()
        self.messages = []

    async def _call(self, work: HandlerWork, tx: Transaction | AsyncTransaction, *databases: object) -> None:
        _django.guard()
        follow_thread_pools()
        token = handled.set((work, None if self.handler.is_async else threading.current_thread()))
        began = monotonic()
        try:
            if group := self._group:
                await self._call_each(group, tx, databases)
            else:
                received = self.messages[0] if self.handler.batch is None else list(self.messages)
                await self._call_once(work, tx, received, *databases)
            # The flush runs the application's statements and hooks, so the deadline has to cover it.
            await work.flush()
        except Exception, KeyboardInterrupt, GeneratorExit:
            raise
        except BaseException as error:
            if isinstance(error, asyncio.CancelledError) and not self._is_wanted:
                raise
            # An exit or a panic would not count against the message, which could then end every worker in turn.
            raise RuntimeError(f"the handler raised {error!r}") from error
        finally:
            handled.reset(token)
            self._call_seconds = monotonic() - began

    async def _call_once(self, work: HandlerWork, *arguments: object) -> None:
        work.raise_if_cancelled()
        work.task = asyncio.current_task() if self.handler.is_async else None
        try:
            await self._result(self.handler.function(*arguments))
        except Exception, asyncio.CancelledError:
            await self._leave_handler(work, has_failed=True)
            raise
        else:
            await self._leave_handler(work, has_failed=work.cancelled.is_set())
        finally:
            work.task = None

    async def _call_each(self, group: GroupWork, tx: object, databases: tuple[object, ...]) -> None:
        """Only the current message counts as running, so that a call that hangs does not hold up the others."""
        group.begin_calls(databases)
        for message in self.messages:
            await group.begin_call()
            if not self._begin_run([message]):
                raise HandfastError(f"the earlier run of message {message.id} has not ended")
            with tracing.process(self.handler.queue) as span:
                span.start_with(self._running, group.id)
                if self._shared.hook:
                    async with HookScope() as scope:
                        await scope.enter(self._shared.hook, self._running)
                        await self._call_in_group(group, tx, message, *databases)
                else:
                    await self._call_in_group(group, tx, message, *databases)
            self._release_run(group)
        if not self.handler.is_async:
            _django.isolate_callbacks()

    async def _call_in_group(self, group: GroupWork, *arguments: object) -> None:
        """The hook gets the error itself only from the repetition, and so reports it once."""
        try:
            await self._call_once(group, *arguments)
            await group.end_call()
        except Exception as error:
            group.note_failure()
            if isinstance(error, Cancelled):
                raise
            raise Cancelled(f"a call has failed with {error!r}") from error

    async def _leave_handler(self, work: HandlerWork, *, has_failed: bool) -> None:
        # A handler that has succeeded may have left its calls running on purpose.
        self._shared.outliving.add(work.offloaded, monotonic() + GRACE if has_failed else self.deadline)
        await work.leave_handler(has_failed=has_failed)

    async def _connect(self) -> None:
        """Opens the connections before the receive, so that an unreachable database locks no message."""
        for name, connect in self.handler.join.items():
            if name not in self._connections:
                self.deadline = monotonic() + self.handler.timeout + GRACE
                connection = await self._result(connect())
                self.deadline = float("inf")
                # The proxy of an ORM has another connection in each thread.
                if self._shared.owners.setdefault(id(connection), self) is not self and not is_of(connection, ORMS):
                    raise JoinError(f"join[{name!r}] has returned a connection that is in use; open one for each call")
                self._connections[name] = connection

    async def _disconnect(self, is_meant: Callable[[Any], bool] = lambda _: True) -> None:
        for name in [name for name, connection in self._connections.items() if is_meant(connection)]:
            connection = self._connections.pop(name)
            self._shared.owners.pop(id(connection), None)
            try:
                pool = getattr(connection, "_pool", None) or getattr(self.handler.join[name], "__self__", None)
                if getattr(pool, "close_returns", False):
                    connection.pgconn.finish()  # `close` would return it to the pool, in whatever state it is.
                else:
                    await self._result(connection.close())
                # The pools of psycopg replace a connection only once they have it back.
                if put_back := getattr(pool, "putconn", None):
                    await self._result(put_back(connection))
            except Exception as error:
                log.debug("closing the connection to %s failed: %s", name, error)


class ThreadConsumer(Consumer):
    def __init__(self, handler: Handler, server: Server, shared: Shared) -> None:
        super().__init__(handler, server, shared)
        # A daemon, so that a handler that hangs does not keep the process from exiting.
        name = f"handfast-{handler.queue}"
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)
        self._thread.start()

    def _run(self) -> None:
        try:
            run(self._consume())
        finally:
            _django.close_all()

    @property
    def is_alive(self) -> bool:
        return self._thread.is_alive()

    async def _transact(self, work: HandlerWork) -> None:
        try:
            with Transaction(work) as tx:
                await self._process(work, tx)
        except Exception as error:
            _peewee.close_after_outage(error, is_counted=work.is_counted)
            raise
        finally:
            _django.close_broken_and_pooled()

    async def _result(self, returned: Any) -> Any:
        if inspect.iscoroutine(returned) or inspect.isgenerator(returned):
            returned.close()
            raise TypeError(f"{returned.__qualname__} would not run; define the handler with async def, without yield")
        return returned


class TaskConsumer(Consumer):
    def __init__(self, handler: Handler, server: Server, shared: Shared) -> None:
        super().__init__(handler, server, shared)
        self._task = asyncio.create_task(self._consume(), name=f"handfast-{handler.queue}")

    @property
    def is_alive(self) -> bool:
        return not self._task.done()

    def give_up(self) -> None:
        super().give_up()
        # A second cancellation would interrupt the handler's cleanup.
        if not (self.work and self.work.task and self.work.cancelled.is_set()):
            self._task.cancel()

    async def _transact(self, work: HandlerWork) -> None:
        try:
            async with AsyncTransaction(work) as tx:
                await self._process(work, tx)
        except Exception as error:
            if any(is_of(cause, ["django"], "Error") for cause in causes(error, None)):
                await _django.close_broken_of_async_queries()
            raise

    async def _result(self, returned: Any) -> Any:
        return await returned if inspect.isawaitable(returned) else returned
