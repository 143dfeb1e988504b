"""The transactions that a consumer has received ahead of the one that it works on (C1 to C9).

A follower is started only after its predecessor has committed (C4). After any other result, and whenever the consumer
cannot go on at once, all followers are rolled back without blame.
"""

import contextlib
from collections import deque
from typing import NamedTuple

from .. import _wire as wire
from .._clock import monotonic
from .._commit._ending import ANSWERED_WITHIN, ASKED_FOR, OUTCOME_WAIT
from .._commit._state import State
from .._connection._session import Call, Session
from .._sends import stored_bytes
from ..errors import RequestError
from ._depth import Depth, is_stale, timeout_ahead
from ._handler import Handler


class Follower(NamedTuple):
    id: str
    messages: list[wire.Received]
    asked_at: float
    """The time of the request, which precedes the receive."""
    is_held: bool


class Chain:
    """It keeps their session out of the pool while it has followers, or has asked for some."""

    def __init__(self, handler: Handler, bytes_max: int) -> None:
        self.depth = Depth(handler.prefetch)
        self.session: Session | None = None
        self.resource: str | None = None
        """The one last resource that the transactions may join."""
        self.obstacle = ""
        """What the handler has done that rules out `prefetch`."""
        self.passes_failed = handler.passes_failed
        self._handler = handler
        self._bytes_max = bytes_max
        self._followers: deque[Follower] = deque()
        self._refill: Call | None = None
        self._asked_at = 0.0
        # The transaction that the consumer works on, and the one before it in the chain.
        self._current = self._predecessor = ""

    async def extend(self, state: State) -> None:
        """Asks for more followers if that is due. The response arrives while the handler runs."""
        session, current = state.session, state.id or ""
        assert session
        count, queue = self.depth.refill(len(self._followers)), self._handler.queue
        self._current = current
        if not count:
            return
        held_bytes = sum(stored_bytes(message) for each in self._followers for message in each.messages)
        if (room := self._bytes_max - held_bytes) <= 0:
            return
        self.session, session.give_back = session, lambda: None
        after = self._followers[-1].id if self._followers else current
        begin = wire.Begin(round(timeout_ahead(self._handler.timeout) * 1000), after, hold=True)
        size = min(self._handler.batch or 1, session.server.batch_limits.of(queue))
        ask = wire.ReceiveMany(queue=queue, begin=begin, max=size, transactions=count, bytes_max=room)
        ask.passes_failed = self.passes_failed
        self._asked_at = monotonic()
        with contextlib.suppress(RequestError):  # The current transaction meets the lost connection too.
            self._refill = await session.start(ask)

    async def next(self) -> Follower | None:
        """Takes the follower that is to start now. If there is none, the chain ends."""
        await self._collect()
        has_follower = self._followers and not is_stale(monotonic() - self._followers[0].asked_at)
        if self.session and self.session.is_open and has_follower:
            self._predecessor = self._current
            return self._followers.popleft()
        await self.end()
        return None

    async def leave_current(self, obstacle: str) -> None:
        """Makes the current transaction the only one of its chain, so that it may do whatever any other may."""
        self.obstacle = self.obstacle or obstacle
        await self.roll_back_followers()
        if self.session and self._predecessor:
            ask, self._predecessor = wire.AskOutcome(self._predecessor, round(OUTCOME_WAIT * 1000)), ""
            await self.session.ask(ask, wire.TransactionOutcome, 2 * OUTCOME_WAIT)

    async def end(self) -> None:
        """Rolls back the followers, and returns the session to its pool."""
        try:
            await self.roll_back_followers()
        finally:
            session, self.session, self._predecessor = self.session, None, ""
            if session:
                session.give_back = None
                session.server.keep(session)

    async def _collect(self) -> None:
        if self._refill is None:
            return
        assert self.session
        received: list[wire.ReceivedMany] = []
        # A refusal has changed nothing, and the next ordinary receive reports a lasting one.
        with contextlib.suppress(RequestError):
            if not self.session.is_closed:
                ahead = await self.session.answer_to(self._refill, wire.ReceivedAhead, ANSWERED_WITHIN)
                received = ahead.transactions
        self._refill = None
        self._followers += (
            Follower(each.begun.gtrid, each.messages, self._asked_at, each.begun.held)
            for each in received
            if each.begun
        )
        if not received:
            self.depth.reset()

    async def roll_back_followers(self) -> None:
        """Waits for the server, which would blame the first follower for a disconnect."""
        await self._collect()
        if not self._followers:
            return
        assert self.session
        *others, last = (wire.Rollback(each.id) for each in self._followers)
        self._followers.clear()
        self.depth.reset()
        # The server rolls back the transactions of a lost connection.
        with contextlib.suppress(RequestError):
            for ask in others:
                await self.session.tell(ask)
            await self.session.ask(last, wire.Answer, ASKED_FOR)
