"""The transaction of a handler, which may be part of a chain."""

import asyncio
import contextlib
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from typing import Any

from .. import _wire as wire
from .._clock import monotonic
from .._commit._blame import blame
from .._commit._ending import COMMITTED, Ending
from .._commit._joins import Joins
from .._commit._state import State
from .._connection._session import Server, Session
from .._databases._branch import Branch
from .._databases._driver import Driver
from .._within._anchors import MYSQL, POSTGRES
from .._work import Receive, Work, handled
from ..errors import HandfastError
from ..messages import Received
from ._chain import Chain, Follower
from ._depth import timeout_ahead
from ._handler import Cancelled

OFFLOADED_POLL = 0.05


class HandlerWork(Work):
    """Before it does what no transaction of a chain may do, it rolls back its followers."""

    def __init__(
        self,
        server: Server,
        timeout: float,
        take_session: Callable[[], Awaitable[Session]],
        new_joins: Callable[[State], Joins],
        chain: Chain,
    ) -> None:
        super().__init__(server, timeout, take_session, new_joins)
        self.commits_ahead = False
        """The commit returns when the last resource has committed, and the queues follow."""
        self.is_held = False
        """After a timeout, the server keeps the messages locked until this transaction's rollback."""
        self.trusts_adapter = False
        """The adapter has returned, and that may stand for its database's commit (P157)."""
        self.adapter_driver: Driver | None = None
        """The connection of the adapter while the handler runs, if it is known."""
        self.started_at = 0.0
        self.is_running = False
        """The worker has its messages, and their handler or adapter has not ended."""
        self.is_rejected = False
        self.task: asyncio.Task[object] | None = None
        """The task of an `async` handler, while it is inside that function."""
        self.offloaded: set[Future[Any]] = set()
        """The handler's calls that are running in the event loop's default executor."""
        self.cancelled = threading.Event()
        self._cancellation: wire.Blame | None = None
        self._chain = chain
        self._is_committed_by_handler = False

    @property
    def is_counted(self) -> bool:
        """Whether the rollback has counted against the received messages."""
        return bool(self.ended and self.ended.is_counted)

    @property
    def open_branches(self) -> list[Branch]:
        """The databases at which the transaction may hold locks. Any thread may ask."""
        branches = [] if self.outcome else list(self.joins.branches.values())
        return [branch for branch in branches if not branch.is_ended and not branch.is_given_away()]

    def has_running_calls(self) -> bool:
        """Whether a task or an offloaded call of an `async` handler has outlived it, as after a failed `gather`."""
        tasks = asyncio.all_tasks() - {asyncio.current_task()} if self.state.owner.loop else set()
        return bool(self.offloaded) or any((task.get_context().get(handled) or [None])[0] is self for task in tasks)

    def interrupt(self, reason: str, kind: int = wire.Blame.NONE) -> None:
        """Tells the handler to end, and rules out a commit that has not begun. The first reason gives the blame."""
        if self._cancellation or not self.is_running:
            return
        self._cancellation = wire.Blame(kind, reason)
        self.state.held.has_timed_out = kind != wire.Blame.NONE
        self.state.fail("the handler", Cancelled(reason, is_timeout=self.state.held.has_timed_out))
        if self.state.held.has_timed_out and (driver := self.adapter_driver):
            driver.cut_off()  # At MariaDB and MySQL, nothing else refuses a COMMIT of the handler.
        self.cancelled.set()
        if self.task:
            self.task.cancel()

    def interrupt_if_late(self) -> None:
        if monotonic() - self.started_at >= self.state.timeout:
            self.interrupt(f"no result within the timeout of {self.state.timeout:g} s", wire.Blame.UNKNOWN)

    def raise_if_cancelled(self) -> None:
        self.interrupt_if_late()  # A handler that blocks the event loop also blocks the supervisor.
        if self._cancellation and self.outcome != COMMITTED:
            raise Cancelled(self._cancellation.error, is_timeout=self.state.held.has_timed_out)

    async def leave_handler(self, *, has_failed: bool) -> None:
        """Replaces the result of a cancelled handler. Its task goes on with the next message."""
        task, self.task = self.task, None
        if task and self._cancellation:
            # A commit in the handler postpones a cancellation to the task's next wait.
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(0)
            task.uncancel()
        for branch in self.open_branches if has_failed and self.has_running_calls() else ():
            branch.abort()  # After a rollback, their statements would commit by themselves.
        # The rollback would let another worker start the messages.
        while task and has_failed and self.is_held and self.offloaded:
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(OFFLOADED_POLL)
        self.raise_if_cancelled()

    def blame_for(self, error: BaseException | None) -> wire.Blame:
        if self._cancellation:
            return blame(self._cancellation.error, self._cancellation.kind)
        return super().blame_for(error)

    async def start(self, queue: str, follower: Follower) -> list[Received]:
        """Takes the place of the first receive."""
        state = self.state
        async with state.turn():
            session = state.session = self._chain.session
            assert session
            state.note_begun(wire.Transaction(follower.id))
            self.is_held = follower.is_held
            state.deadline = follower.asked_at + timeout_ahead(state.timeout)
            with state.failing("a receive"):
                return await self._hold(session, queue, follower.messages, None)

    async def _receive(self, session: Session, ask: Receive | wire.ReceiveAt, remote: str | None) -> list[Received]:
        if isinstance(ask, wire.ReceiveAt) or ask.begin is None:
            await self._chain.leave_current("receives more messages")
        else:
            ask.begin.hold, ask.passes_failed = True, self._chain.passes_failed
        return await super()._receive(session, ask, remote)

    def _note_first_receive(self, begun: wire.Begun, answer: wire.Received | wire.ReceivedMany) -> None:
        super()._note_first_receive(begun, answer)
        self.is_held = begun.held

    async def export(self) -> str:
        async with self.state.turn():
            await self.state.enter()
            await self._chain.leave_current("exports its transaction")
        return await super().export()

    async def commit(self) -> None:
        if self.joins.branches and not self.state.is_over:
            error = HandfastError("Handfast commits when the handler returns, so that none of its rows are left out")
            self.state.fail("commit()", error)
            raise error
        self._is_committed_by_handler = True
        await super().commit()

    async def _commit(self, ending: Ending) -> None:
        if self._is_committed_by_handler:
            # The first follower would be blamed for a timeout or a crash in the rest of the handler.
            self._chain.obstacle = self._chain.obstacle or "calls commit()"
            await self._chain.roll_back_followers()
        ending.may_go_ahead, ending.is_held = self.commits_ahead, self.is_held
        if self.joins.within:
            # At SQLite, and perhaps over ODBC, the server's statement would wait for the next transaction's write lock.
            ending.may_go_ahead &= self.trusts_adapter and self.within.kind in (POSTGRES, MYSQL)
        await super()._commit(ending)
