"""The calls of a transaction, shared by the blocking and asyncio clients."""

import contextlib
import functools
import os
import threading
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, NoReturn

from . import _tracing as tracing
from . import _wire as wire
from ._arguments import as_batch_size, as_place, as_seconds, as_selector, as_text, as_wanted_key
from ._bodies import ids, stage, whole_body
from ._commit._blame import asked_retry, blame, blame_for
from ._commit._ending import COMMITTED, Ending, tell_rollback
from ._commit._joins import Joins
from ._commit._state import HAS_ENDED, JOIN_MARGIN, Held, Phase, State, ended_early
from ._connection._session import Server, Session, Withdrawn, log
from ._databases._branch import as_level
from ._io import clean_up, run
from ._names import as_queue
from ._orms._orm import MarkedForRollback, Orm, UnreadResults, following_orm, is_same
from ._protection import ENCRYPTION
from ._sends import Outgoing, Sends
from ._within._anchors import SQLITE, Anchor
from ._within._following import Execute, Following, run_sql
from ._within._within import Within
from .errors import HandfastError, JoinError, NoMessage, NotCommitted, Outcome, RequestError, RolledBack
from .keypairs import EncryptTo, Sign
from .messages import Message, Received, received

if TYPE_CHECKING:
    from ._databases._driver import Connection
    from .worker._work import HandlerWork

# The most IDs in one request that discards sends.
DISCARDS_MAX = 1_000
SAVEPOINT = "SAVEPOINT handfast_same"  # Only the transaction that has set a savepoint can release it.

HAS_COMMITTED = "the transaction has committed with its database; do not repeat the work"

Key = str | bytes | None
Receive = wire.Receive | wire.ReceiveMany

# The transaction of the worker's handler that is running, and the handler's thread unless it is a task.
handled: ContextVar[tuple[HandlerWork, threading.Thread | None] | None] = ContextVar("handled", default=None)


def _handler_beside(work: Work) -> HandlerWork | None:
    """The open transaction of the running handler, unless `work` is that or a dependent, which commits nothing."""
    handler, _ = handled.get() or (None, None)
    return None if not handler or handler is work or handler.state.is_over or work.joins.dependent else handler


def _refuse_beside(handler: Work, problem: str, remedy: str) -> NoReturn:
    error = JoinError._misuse(f"{problem}, so each delivery would repeat these rows and sends; {remedy}")
    handler.state.fail("a second transaction", error)
    raise error


async def _check_connection(work: Work, handler: Work, name: str, execute: Execute) -> None:
    """Refuses a `within` on another connection. If its function does not show which, the database is asked."""
    io, branch, (_, thread) = work.state.server.io, handler.joins.branches.get(name), handled.get() or (None, None)
    if is_same(work.connection, branch.driver.connection if branch else handler.connection):
        return
    # The handler's connection may belong to its thread or event loop.
    if thread in (None, threading.current_thread()) and work.state.owner.loop is handler.state.owner.loop:
        with contextlib.suppress(Exception):
            await (branch.execute([SAVEPOINT]) if branch else run_sql(io, handler.execute, [SAVEPOINT]))
            await run_sql(io, execute, [f"RELEASE {SAVEPOINT}"])
            return
    _refuse_beside(handler, "within seems to have another connection", "give it the execute method of the handler's")


class Work:
    """A transaction. It begins with its first call. If that is a receive, it exists only if there is a message.

    The `remote` of a call is the resource name of another queue manager, or `None` for the coordinator's own queues.
    """

    _ending_kind = Ending
    execute: Execute  # The function of `within`, once that has been entered.

    def __init__(
        self,
        server: Server,
        timeout: float,
        take_session: Callable[[], Awaitable[Session]] | None = None,
        new_joins: Callable[[State], Joins] = Joins,
    ) -> None:
        self.state = State(server, timeout, take_session or server.session)
        self.joins = new_joins(self.state)
        self.within = Within(self.state, self.joins)
        self.connection: object = None
        """The driver's connection of `within`, as far as its function shows that."""
        self.ended: Ending | None = None
        """The commit or rollback, once it has finished."""
        self.held_up = ""
        """The ID of a message that a receive could not get because of the order (Q75)."""

    @property
    def id(self) -> str | None:
        return self.state.id

    @property
    def outcome(self) -> Outcome | None:
        return self.ended.outcome if self.ended else None

    @functools.cached_property
    def cancelled(self) -> threading.Event:
        return threading.Event()

    @functools.cached_property
    def stopping(self) -> threading.Event:
        return threading.Event()

    async def receive(
        self, queue: str, count: int, wait: float | None, key: Key, selector: str | None, remote: str | None = None
    ) -> list[Received]:
        queue = as_queue("queue", queue)
        with tracing.receive(queue) as span:
            messages = await self.receive_untraced(queue, count, wait, key, selector, remote)
            span.start_with(messages, self.id)
        return messages

    async def receive_untraced(
        self, queue: str, count: int, wait: float | None, key: Key, selector: str | None, remote: str | None = None
    ) -> list[Received]:
        """`queue` is Handfast's name for it."""
        count, wanted, selector = as_batch_size(count), as_wanted_key(key), as_selector(selector)
        if wanted and selector:
            raise ValueError("give either key or selector, not both")
        wait = None if wait is None else as_seconds("wait", wait, may_be_past=True)
        state = self.state
        async with state.turn():
            session, name = (await state.enter(), state.name) if remote is None else await self._begin_at(remote)
            most = min(count, state.server.batch_limits.of(queue))
            ask: wire.Receive | wire.ReceiveMany = wire.Receive(queue=queue)
            if most != 1 or wanted or selector:
                ask = wire.ReceiveMany(queue=queue, max=most, order_key=wanted, selector=selector)
            if name is None:
                # The transaction timeout starts when the first message is received.
                seconds = state.timeout if wait is None else wait
                ask.begin = wire.Begin(state.timeout_ms)
            else:
                seconds = state.seconds_left() if wait is None else min(wait, state.seconds_left())
                ask.transaction = name
            ask.wait_ms = round(seconds * 1000)
            try:
                messages = await self._receive(session, ask, remote)
            except BaseException as error:
                raise await self._receive_failed(session, ask, error)  # noqa: B904
        if not messages:
            which = " for the selector" if selector else "" if key is None else f" with the key {key!r}"
            reason = ", when the transaction's time was up" if wait is not None and seconds < wait else ""
            raise NoMessage(f"no message{which} came to queue {queue} within {seconds:g} s{reason}")
        return messages

    async def receive_at(self, queue: str, place: str, remote: str | None) -> Received:
        ask = wire.ReceiveAt(None, as_queue("queue", queue), as_place("place", place))
        with tracing.receive(ask.queue) as span:
            async with self.state.turn():
                session, ask.transaction = await self._begin_at(remote)
                try:
                    messages = await self._receive(session, ask, remote)
                except BaseException as error:
                    failure = ended_early("a receive") if isinstance(error, Withdrawn) else error
                    # Only a refusal of the request itself has locked no message.
                    self.state.fail("a receive", failure, unless_refused=session.has_sent(ask))
                    raise failure  # noqa: B904
            span.start_with(messages, self.id)
        return messages[0]

    async def _receive(self, session: Session, ask: Receive | wire.ReceiveAt, remote: str | None) -> list[Received]:
        kind = wire.ReceivedMany if isinstance(ask, wire.ReceiveMany) else wire.Received
        answer: wire.Received | wire.ReceivedMany | wire.NoMessage
        answer = await session.ask(ask, (kind, wire.NoMessage), is_wanted=self.state.is_active)
        if isinstance(answer, wire.NoMessage):
            self.held_up = answer.held_up
            return []
        if answer.begun:
            self._note_first_receive(answer.begun, answer)
        batch = [answer] if isinstance(answer, wire.Received) else answer.messages
        return await self._hold(session, ask.queue, batch, remote)

    def _note_first_receive(self, begun: wire.Begun, answer: wire.Received | wire.ReceivedMany) -> None:
        self.state.note_begun(wire.Transaction(begun.gtrid))

    async def _hold(
        self, session: Session, queue: str, batch: list[wire.Received], remote: str | None
    ) -> list[Received]:
        """Notes the messages that the server has locked for this transaction, and fetches their large bodies."""
        held = self.state.held
        for each in batch:
            held.keys[remote, each.queue, each.id] = each.key
            if each.properties and each.properties.extension:
                held.has_ciphertext |= any(header.name == ENCRYPTION for header in each.properties.extension)
            if each.apart_body:
                each.body = await whole_body(session, each)
        if not self.state.is_active():
            raise Withdrawn  # The commit would remove the messages before the caller has worked on them.
        held.bytes += sum(len(each.body) for each in batch)
        held.batch_sizes[queue] = max(len(batch), held.batch_sizes.get(queue, 0))
        return [received(each) for each in batch]

    async def _receive_failed(self, session: Session, ask: Receive, error: BaseException) -> BaseException:
        """Returns the exception to raise. The server may have locked messages that nobody has seen."""
        is_undone = ask.begin is not None and not isinstance(error, HandfastError)
        if isinstance(error, Withdrawn):
            error = ended_early("a receive")
        if is_undone:
            await clean_up(self.state.server.io, error, self._undo_first_receive(session, ask))
        if not is_undone or self.state.session is not None:
            self.state.fail("a receive", error)
        return error

    async def _undo_first_receive(self, session: Session, ask: Receive) -> None:
        """Returns the received messages, if any, to their queue, and resets the transaction to its initial state."""
        try:
            await session.settle_receive(ask)
            answer = session.late_answer(ask)
            begun = answer.begun if isinstance(answer, (wire.Received, wire.ReceivedMany)) else None
            gtrid = begun.gtrid if begun else self.id
            if gtrid:
                await tell_rollback(session, wire.Rollback(gtrid))
        finally:
            self.state.session = self.state.name = self.state.id = None
            self.state.held = Held()
            # A receive that still waits ends with its connection.
            self.state.server.keep(session)

    async def _begin_at(self, remote: str | None) -> tuple[Session, wire.Transaction]:
        """Returns the session and the transaction's name at a queue manager."""
        own = await self.state.begin()
        return own if remote is None else await self.joins.remote(remote)

    async def send(self, outgoing: Outgoing, remote: str | None = None) -> list[str]:
        for orm in self.state.orms if outgoing.once else ():
            await orm.discard_undone()  # The server would take this send for a repetition of an undone one.
        with outgoing.traced() as span:
            sent = await self._send(outgoing, remote)
            span.note(self.id, sent)
        return sent

    async def _send(self, outgoing: Outgoing, remote: str | None) -> list[str]:
        state = self.state
        async with state.turn():
            session, transaction = await self._begin_at(remote)
            sends = self._note_sends(remote)
            # A timeout of the transaction would count against the received messages, and a full queue does not.
            outgoing.give_up_at(state.waits_end())
            await self.joins.send_rows.write(outgoing.as_sent())
            with state.failing("a send"):
                sent = await outgoing.send(session, wire.Send(transaction, once=outgoing.once), state.is_active)
            # The server keeps the first repetition of a committed send too, so a savepoint has to discard it (Q80).
            is_first = not outgoing.once or state.idempotent_sends.setdefault((remote, outgoing.once), sends) is sends
            sends.ids = outgoing.ids if is_first else []
            return sent.ids

    async def send_with_commit(self, outgoing: Outgoing) -> None:
        with outgoing.traced() as span:
            async with self.state.turn():
                await self._buffer(outgoing)
            span.note(self.id)

    async def _buffer(self, outgoing: Outgoing) -> None:
        """Adds messages to those that travel with the commit. The caller has the turn."""
        session, transaction = await self.state.begin()
        sends = self._note_sends(None)
        sends.buffered = outgoing.as_sent()
        await self.joins.send_rows.write(sends.buffered)
        if not self.state.last_sends.add(sends.buffered):
            with self.state.failing("a send"):
                await self.state.last_sends.flush(session, transaction)

    def _note_sends(self, remote: str | None) -> Sends:
        sends = Sends(remote)
        for orm in self.state.orms:
            orm.note_sends(sends)
        return sends

    async def discard(self, calls: Sequence[Sends]) -> None:
        """Removes the messages of these calls from the transaction (Q60)."""
        state = self.state
        async with state.turn():
            undone = set(map(id, calls))
            state.idempotent_sends = {key: it for key, it in state.idempotent_sends.items() if id(it) not in undone}
            for remote, found in state.last_sends.discard(calls).items():
                session, name = (state.session, state.name) if remote is None else await self.joins.remote(remote)
                assert session
                for first in range(0, len(found), DISCARDS_MAX):
                    await session.ask(wire.DiscardSends(name, found[first : first + DISCARDS_MAX]), wire.Done)

    async def cancel(self, queue: str, id: str, remote: str | None = None) -> None:  # noqa: A002
        ask = wire.CancelMessage(None, as_queue("queue", queue), as_text("id", id))
        async with self.state.turn():
            await self._ask_done("a cancel", ask, remote)

    async def move_to(self, message: Received, queue: str, remote: str | None) -> None:
        await self._move(message, wire.MoveMessage(queue=as_queue("queue", queue)), remote)

    async def reject_message(self, message: Received, error: str, remote: str | None) -> None:
        await self._move(message, wire.MoveMessage(rejected=blame(error).error), remote)

    async def _move(self, message: Received, ask: wire.MoveMessage, remote: str | None) -> None:
        async with self.state.turn():
            ask.key, ask.id = self._key_of("message", message, remote), message.id
            await self._ask_done("a move", ask, remote)

    async def reply(
        self, request: Received, message: str | bytes | Message, sign: Sign, encrypt_to: EncryptTo, remote: str | None
    ) -> str | None:
        # The server takes the queue from the request.
        reply = Outgoing("", [message], None, None, None, 0, sign=sign, encrypt_to=encrypt_to)
        async with self.state.turn():
            key = self._key_of("request", request, remote)
            session, transaction = await self._begin_at(remote)
            sends = self._note_sends(remote)
            if not request.response_queue:
                return None
            reply.address_reply(request)
            with self.state.failing("a reply"), reply.traced() as span:
                await self.joins.send_rows.write(reply.as_sent())
                [staged] = await stage(session, reply.as_sent())
                sent = await session.ask(wire.SendReply(transaction, request.id, key, staged), wire.Sent)
                found = sends.ids = ids(sent, 1) if sent.ids else []
                span.note(self.id, found)
            return found[0] if found else None

    def _key_of(self, argument: str, message: Received, remote: str | None) -> wire.MessageKey:
        if not isinstance(message, Received):
            raise TypeError(f"{argument} must be a received message, not {type(message).__name__}")
        if key := self.state.held.keys.get((remote, message.queue, message.id)):
            return key
        where = "" if remote is None else f" from {remote}"
        raise ValueError(f"this transaction has not received the message {message.id}{where}")

    async def _ask_done(self, call: str, ask: wire.CancelMessage | wire.MoveMessage, remote: str | None) -> None:
        session, ask.transaction = await self._begin_at(remote)
        # After a refused move, the commit would consume the message.
        with self.state.failing(call, unless_refused=isinstance(ask, wire.CancelMessage)):
            await session.ask(ask, wire.Done)

    async def begin(self) -> None:
        async with self.state.turn():
            await self.state.begin()

    async def join(self, name: str, connection: Connection | Orm, isolation: str | None = None) -> None:
        as_text("the name of the resource", name)
        level = as_level(isolation)
        async with self.state.turn():
            await self.state.begin()
            # An `Orm` comes from a block of Django, whose start has been checked.
            if (handler := _handler_beside(self)) and not isinstance(connection, Orm):
                _refuse_beside(handler, f"{name} would commit apart from the handler", "use its tx and connection")
            await self.joins.join(name, connection, level, self)

    async def enter_within(self, name: str, execute: Execute, anchor: Anchor | None = None) -> None:
        as_text("the name of the resource", name)
        if not callable(execute):
            raise TypeError("execute must be a function that runs one statement, such as cursor.execute")
        self.execute, handler, failure = execute, _handler_beside(self), None
        if handler and name not in (handler.joins.within, *handler.joins.branches):
            _refuse_beside(handler, f"the handler has not joined {name}", "give it the option within or join")
        try:
            with following_orm(execute, self):
                await self.within.enter(name, execute, anchor)
        except JoinError as error:
            failure = error  # At SQLite, another connection waits for the handler's write lock in vain.
        if handler and (not failure or self.connection is not None or self.within.kind == SQLITE):
            await _check_connection(self, handler, name, execute)
        if failure:
            raise failure
        UnreadResults(self, self.connection)
        self.within.follow_savepoints(name, execute, self.connection, anchor)

    async def check_within(self, execute: Execute, error: Exception) -> None:
        """A worker's group extends this and `enter_within`."""
        await self.within.check(execute, error)

    async def enlist(self, name: str) -> str:
        as_text("the name of the resource", name)
        async with self.state.turn():
            await self.state.begin()
            await self.joins.add_participant(name)
            return f"handfast:{self.id}:{name}"

    async def export(self) -> str:
        async with self.state.turn():
            session, transaction = await self.state.begin()
            self.joins.is_shared = True
            with self.state.failing("an export", unless_refused=True):
                return (await session.ask(wire.ExportTransaction(transaction.gtrid or ""), wire.Exported)).token

    async def commit(self) -> None:
        await self._flush()
        if not await self._end(self._commit):
            raise HandfastError(HAS_ENDED)

    async def flush(self) -> None:
        """The first step at the end of the block. An ORM that is marked for rollback ends the transaction silently."""
        if self.state.orms:
            with contextlib.suppress(MarkedForRollback):
                await self._flush()

    async def _flush(self) -> None:
        """Runs outside of a turn, because the hooks of an ORM may send."""
        state = self.state
        if state.phase >= Phase.PREPARED or state.fault is not None or not state.is_owner():
            return
        try:
            for orm in state.orms:
                await orm.flush()
        except BaseException as error:
            await clean_up(state.server.io, error, self.leave(error))
            raise

    async def _commit(self, ending: Ending) -> None:
        state = self.state
        with tracing.commit(None if self.joins.dependent else self.id) as span:
            try:
                state.check_awaited()
                if state.fault is None:
                    await ending.commit(state.last_sends.messages)
                    return
                error = state.fault.rolled_back("rolled back", self.id)
                await ending.roll_back(error, lambda: self.blame_for(error))
                if ending.outcome.state != "committed":
                    error.is_retryable |= self.within.error is not None and ending.verdict.retryable
                    raise error
            finally:
                span.note(None, outcome=ending.outcome)

    async def roll_back(self, told: wire.Blame) -> None:
        if not await self._end(lambda ending: ending.roll_back(None, lambda: told)):
            raise HandfastError(HAS_ENDED)
        if self.outcome == COMMITTED:
            raise HandfastError(HAS_COMMITTED)

    async def give_back(self) -> None:
        """Rolls back and counts nothing, unless the transaction has ended."""
        await self._end(lambda ending: ending.roll_back(None, wire.Blame))

    async def leave(self, error: BaseException | None) -> None:
        """The end of the block: commits, or rolls back after an exception."""
        if error is None:
            await self.flush()
            if not self.state.is_over or self.state.is_owner():
                await self._end(self._commit)
        elif self.state.is_owner():
            has_failed = isinstance(error, Exception) and not asked_retry(error)
            has_ended = await self._end(
                lambda ending: ending.roll_back(error, lambda: self.blame_for(error)), has_failed=has_failed
            )
            denies_commit = isinstance(error, RolledBack) or (isinstance(error, HandfastError) and error.is_retryable)
            if has_ended and self.outcome == COMMITTED and denies_commit:
                raise HandfastError(HAS_COMMITTED) from error
        elif self.state.owner.process == os.getpid():
            self._abandon()

    @property
    def can_wait(self) -> bool:
        """Whether the caller runs in the transaction's event loop. A finalizer may not."""
        return self.state.server.io.owner().loop is not None and self.state.is_owner()

    def _abandon(self) -> None:
        """Rolls back from outside of the transaction's event loop, as a finalizer does when that loop is gone."""
        state = self.state
        if state.is_over or state.session is None:
            return
        state.advance(Phase.OVER)
        for branch in self.joins.branches.values():
            branch.driver.close()
        for orm in state.orms:
            orm.abandon()
        for remote in self.joins.remotes.values():
            remote.session.close()
        with contextlib.suppress(RequestError), contextlib.closing(state.server.blocking()) as server:
            if self.id:
                run(server.ask(wire.Rollback(self.id), wire.Done, JOIN_MARGIN))
        state.session.close()

    def blame_for(self, error: BaseException | None) -> wire.Blame:
        return blame_for(error, self.state, self.joins, self.within)

    async def _end(self, end: Callable[[Ending], Coroutine[Any, Any, None]], *, has_failed: bool = False) -> bool:
        """Returns false if the transaction had ended before."""
        try:
            has_ended = await self._end_in_turn(end, has_failed=has_failed)
        except BaseException as error:
            if self.state.orms:
                await clean_up(self.state.server.io, error, self._end_orms())
            raise
        await self._end_orms()
        return has_ended

    async def _end_orms(self) -> None:
        if self.state.orms and self.outcome is not None and self.state.is_owner():
            orms, self.state.orms = self.state.orms, []
            async with contextlib.AsyncExitStack() as stack:  # A failing hook of one does not skip the others.
                for orm in orms:
                    stack.callback(orm.run_callbacks)
                for orm in orms:
                    stack.push_async_callback(orm.end, is_committed=self.outcome.state == "committed")

    async def _end_in_turn(self, end: Callable[[Ending], Coroutine[Any, Any, None]], *, has_failed: bool) -> bool:
        state = self.state
        async with state.last_turn():
            if state.is_over:
                return False
            kind = Following if self.within.enlisted else self._ending_kind
            ending = self.within.following or kind(state, self.joins)
            ending.is_database_open = self.joins.is_database_open
            try:
                state.advance(Phase.OVER)
                await end(ending)
            except NotCommitted:
                has_failed = True
                raise
            except BaseException as error:
                await clean_up(state.server.io, error, ending.recover())
                raise
            finally:
                self.ended, state.outer = ending, None
                if state.session and state.fault and state.fault.is_interrupt:
                    state.session.close()  # The server drops the staged bodies then.
                ending.release()
                if self.id:
                    log.debug("transaction %s: %s", self.id, ending.outcome.reason or ending.outcome.state)
                state.server.batch_limits.adjust(state.held.batch_sizes, ending.outcome, has_failed=has_failed)
            return True
