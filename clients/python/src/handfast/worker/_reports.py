"""The transactions of a consumer with an adapter whose outcomes it has yet to learn (P157).

Each of them has used `within` at the same resource, so the server concludes them in order (P127).
"""

from __future__ import annotations

import contextlib
import logging
from collections import deque
from typing import NamedTuple

from .. import _wire as wire
from .._ending import ASKED_FOR, COMMITTED, ask_outcome, known
from .._session import Call, Server, Session
from .._work import Work
from ..errors import HandfastError, Outcome, RequestError
from ._depth import is_lone

log = logging.getLogger("handfast.worker")

UNANSWERED_MAX = 64


class Pending(NamedTuple):
    id: str
    subject: str
    report: Call | None
    """`None` if the transaction has waited for its outcome in vain."""


class Reports:
    """It keeps the consumer's session out of the pool, because the responses arrive there."""

    def __init__(self, server: Server) -> None:
        self.may_go_ahead = False
        """Only after a commit, so that an adapter which never commits holds one message and not 64."""
        self._server = server
        self._session: Session | None = None
        self._pending: deque[Pending] = deque()

    def note_wait(self, seconds: float) -> None:
        """A report ahead would only delay the sends of a lone message."""
        self.may_go_ahead &= not is_lone(seconds)

    def note_end(self, work: Work, subject: str) -> None:
        self.may_go_ahead = work.id is not None and work.outcome == COMMITTED
        if work.id and work.outcome and (work.report or work.outcome.state == "undecided"):
            self._pending.append(Pending(work.id, subject, work.report))

    async def take_session(self) -> Session:
        """Returns the session for the next receive. Raises if an outcome that must precede it is still unknown."""
        await self._collect()
        if not (self._pending and self._session):
            self._release()
            self._session = await self._server.session()
            self._session.give_back = lambda: None
        return self._session

    async def close(self) -> None:
        """Waits for the responses, so that the sent messages are visible when the worker returns."""
        self.may_go_ahead = False
        self._pending = deque(each for each in self._pending if each.report)
        try:
            await self._collect()
        except HandfastError as error:
            log.warning("%s: %s", self._pending[0].subject, error)
        finally:
            self._release()

    async def _collect(self) -> None:
        """Reads the outcomes that have arrived, and waits for those that the consumer may not pass."""
        while self._pending and not self._may_pass(first := self._pending[0]):
            outcome = await self._outcome(first)
            if outcome.state == "undecided":
                raise HandfastError(f"the server has not yet found the outcome of {first.id}")
            self._pending.popleft()
            if outcome != COMMITTED:
                self.may_go_ahead = False
                log.warning("%s has not committed: %s", first.subject, outcome.reason or outcome.state)

    def _may_pass(self, first: Pending) -> bool:
        is_expected = first.report and not first.report.reply and self._session and self._session.is_open
        return bool(is_expected) and self.may_go_ahead and len(self._pending) < UNANSWERED_MAX

    async def _outcome(self, pending: Pending) -> Outcome:
        if pending.report and self._session:
            with contextlib.suppress(RequestError):
                kind = wire.TransactionOutcome
                outcome = known(await self._session.answer_to(pending.report, kind, kind, ASKED_FOR))
                if outcome.state != "undecided":
                    return outcome
        self.may_go_ahead = False
        return await ask_outcome(self._server, pending.id)

    def _release(self) -> None:
        session, self._session = self._session, None
        if session:
            session.give_back = None
            self._server.keep(session)
