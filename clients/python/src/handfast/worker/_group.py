"""The transaction of a handler with `commit_every`. If it receives several messages, their calls form a group.

A group commits after all of its calls have returned. Otherwise it rolls back without blame, and its messages run
singly. To the server it is a batch.
"""

import functools
import logging
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any, NoReturn

from .. import _wire as wire
from .._bodies import ids
from .._clock import monotonic
from .._commit._blame import blame_for
from .._connection._session import Session
from .._databases._facts import is_of
from .._orms._orm import DJANGO, Orm
from .._sends import Outgoing
from .._within._anchors import POSTGRES, Anchor
from .._within._following import Execute, run_sql
from .._work import Receive
from ..errors import EndedByProgram, HandfastError, RolledBack
from ..messages import Received
from ._policy import LOCK_TIMEOUT_MS, GroupSize, may_have_timed_out, next_group_size
from ._sqlalchemy import SharedTransaction, is_of_sqlalchemy
from ._work import HandlerWork

if TYPE_CHECKING:
    from .._databases._driver import Connection

log = logging.getLogger("handfast.worker")

IDS_PER_MESSAGE = 4

LIMIT_LOCK_WAITS = (
    f"SELECT pg_catalog.set_config('lock_timeout', '{LOCK_TIMEOUT_MS}', true) "
    f"WHERE CAST(pg_catalog.current_setting('lock_timeout') AS interval) NOT BETWEEN '1 ms' AND '{LOCK_TIMEOUT_MS} ms'"
)


class Sizer:
    """The consumers of a handler share it without a lock. An update that is lost only delays the adjustment."""

    def __init__(self, most: int, timeout: float) -> None:
        self.size = GroupSize(most, timeout)

    def note(self, calls: int, seconds: float, *, is_committed: bool) -> None:
        now = monotonic()
        self.size = next_group_size(self.size, calls, seconds, now, is_committed=is_committed)


class GroupWork(HandlerWork):
    def __init__(self, sizer: Sizer, *arguments: Any) -> None:
        """The other arguments are those of `HandlerWork`."""
        super().__init__(*arguments)
        self._sizer = sizer
        self._calls_begun = 0
        self._first_call_at = self._last_call_at = 0.0
        self._has_failed = self._limits_lock_waits = self._is_within_sqlalchemy = False
        # The IDs that the receive has reserved for sends, and that none has used.
        self._reserved_ids: list[str] = []
        # The last buffered send of the earlier calls.
        self._earlier_send: wire.NewMessage | None = None
        self._joined: dict[str, object] = {}
        # For each PostgreSQL whose lock waits are not yet limited, the function that runs statements there.
        self._unlimited: list[Callable[[list[str]], Awaitable[object]]] = []
        self._sqlalchemy: list[SharedTransaction] = []

    @property
    def is_group(self) -> bool:
        return self.state.held.run_singly

    def begin_calls(self, databases: tuple[object, ...]) -> None:
        self._first_call_at = monotonic()
        self._sqlalchemy = [SharedTransaction(each) for each in databases if is_of_sqlalchemy(each)]

    async def begin_call(self) -> None:
        if self._calls_begun:
            if (seconds := monotonic() - self._first_call_at) > self._sizer.size.work_max:
                raise HandfastError(f"{self._calls_begun} calls have taken {seconds:.1f} s")
            while self._unlimited:
                await self._unlimited.pop()([LIMIT_LOCK_WAITS])
                self._limits_lock_waits = True
        self._calls_begun += 1
        self._last_call_at = monotonic()

    async def end_call(self) -> None:
        """Raises what would have failed the call's own commit, even if the handler has caught it."""
        self.state.check_awaited()
        if self._limits_lock_waits and may_have_timed_out(seconds := monotonic() - self._last_call_at):
            raise HandfastError(f"a call has taken {seconds:.1f} s, and may have caught the group's lock timeout")
        if self._is_within_sqlalchemy and not self._sqlalchemy:
            self._turn_off("its adapter does not pass SQLAlchemy's session, which must be flushed after each call")
        for each in self._sqlalchemy:
            if each.has_commit_listener:
                self._turn_off("its session has a listener of before_commit or after_commit")
            await each.end_call()
        for orm in self.state.orms:
            await orm.end_call()
        if self.state.fault:
            raise self.state.fault.rolled_back("rolled back", self.id)
        self._earlier_send = next(reversed(self._buffered), None)

    def _turn_off(self, reason: str) -> NoReturn:
        self._sizer.size = self._sizer.size._replace(most=1)
        log.warning("commit_every is off for %s, because %s", ", ".join(self.state.held.batch_sizes), reason)
        raise HandfastError(reason)

    def note_failure(self) -> None:
        """If this precedes the rollback, no other consumer of the handler takes the messages as a group."""
        if self.is_group and not self._has_failed:
            self._has_failed = True
            seconds = monotonic() - self._first_call_at if self._first_call_at else 0
            self._sizer.note(sum(self.state.held.batch_sizes.values()), seconds, is_committed=False)

    def _refuse(self, call: str) -> None:
        """The call would end the transaction for other messages, or share with them what its handler has opened."""
        if self._calls_begun and not self.state.is_over:
            error = HandfastError(f"{call} needs a transaction of its own, so the handler will be called again")
            self.state.fail(call, error)
            raise error

    async def _receive(self, session: Session, ask: Receive | wire.ReceiveAt, remote: str | None) -> list[Received]:
        self._refuse("a receive")
        if self.id or not isinstance(ask, wire.ReceiveMany):
            return await super()._receive(session, ask, remote)
        ask.ids_per_message = IDS_PER_MESSAGE
        messages = await super()._receive(session, ask, remote)
        self.state.held.run_singly = len(messages) > 1
        return messages

    def _note_first_receive(self, begun: wire.Begun, answer: wire.Received | wire.ReceivedMany) -> None:
        super()._note_first_receive(begun, answer)
        if isinstance(answer, wire.ReceivedMany) and answer.reserved_ids:
            self._reserved_ids = ids(wire.Sent([answer.reserved_ids]), answer.reserved_ids.count)

    async def commit(self) -> None:
        self._refuse("commit()")
        await super().commit()

    async def roll_back(self, told: wire.Blame) -> None:
        self._refuse("a rollback")
        await super().roll_back(told)

    async def enlist(self, name: str) -> str:
        self._refuse("enlist()")
        return await super().enlist(name)

    async def export(self) -> str:
        self._refuse("export()")
        return await super().export()

    async def join(self, name: str, connection: Connection | Orm, isolation: str | None = None) -> None:
        """Django's connection outlasts a call, so each call may join it. Only the first of them has an effect."""
        if not self.is_group:
            return await super().join(name, connection, isolation)
        alias = getattr(connection, "alias", None) if is_of(connection, ["django"], *DJANGO) else None
        if alias is None:
            self._refuse("join()")
        elif name in self._joined and not self.state.is_over:
            if self._joined[name] == (alias, isolation):
                return None
            self._refuse("join() with other arguments")
        await super().join(name, connection, isolation)
        self._joined[name] = alias, isolation
        if (branch := self.joins.branches[name]).joining.resource.kind.startswith("postgres"):
            self._unlimited.append(branch.execute)
        return None

    async def enter_within(self, name: str, execute: Execute, anchor: Anchor | None = None) -> None:
        self._refuse("within()")
        await super().enter_within(name, execute, anchor)
        if self.within.kind == POSTGRES:
            self._unlimited.append(functools.partial(run_sql, self.state.server.io, execute))
        self._is_within_sqlalchemy = is_of_sqlalchemy(getattr(execute, "__self__", None))

    async def check_within(self, execute: Execute, error: Exception) -> None:
        """If an earlier call has ended the database's transaction, the rows since then may be stored (P129).

        A deadlock or a failed flush also ends it and leaves the connection usable, but is no reason to reject.
        """
        await super().check_within(execute, error)
        if self._calls_begun < 2 or not all(each.is_open for each in self._sqlalchemy):
            return
        told = blame_for(error, self.state, self.joins, self.within)
        if told.kind == wire.Blame.OUTAGE or (await self.state.classify(told.causes)).retryable:
            return
        self.within.fail(error)
        try:
            await self.within.leave(execute)
        except RolledBack as failure:
            if isinstance(failure, EndedByProgram):
                raise

    async def _send(self, outgoing: Outgoing, remote: str | None) -> list[str]:
        """With reserved IDs, the messages travel with the commit."""
        if self.is_group and remote is None and not (outgoing.waits or outgoing.once):
            async with self.state.turn():
                messages = outgoing.as_sent()
                if 0 < len(messages) <= len(self._reserved_ids) and self._count_preceding() == len(self._buffered):
                    for message in messages:
                        message.reserved_id = self._reserved_ids.pop(0)
                    await self._buffer(outgoing)
                    return [each.reserved_id for each in messages[: outgoing.per_queue]]
        if self.is_group:
            outgoing.give_up_at(0)  # The group itself may hold the capacity that the send would wait for.
        return await super()._send(outgoing, remote)

    @property
    def _buffered(self) -> list[wire.NewMessage]:
        return self.state.last_sends.messages

    def _count_preceding(self) -> int:
        """The buffered sends that a `send` must follow: all but the current call's `send_with_commit`."""
        sends, count = self._buffered, len(self._buffered)
        while count and not sends[count - 1].reserved_id and sends[count - 1] is not self._earlier_send:
            count -= 1
        return count

    async def _begin_at(self, remote: str | None) -> tuple[Session, wire.Transaction]:
        """Precedes each send, reply and move that makes its own request, and keeps it behind the buffered sends."""
        if remote is not None:
            self._refuse("another queue manager")
        session, transaction = await super()._begin_at(remote)
        if self.is_group and (count := self._count_preceding()):
            with self.state.failing("a send"):
                await self.state.last_sends.flush(session, transaction, count)
        return session, transaction
