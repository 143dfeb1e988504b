"""The queues as a resource of another transaction manager, with the two-phase methods of PEP 249."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Iterable
from contextlib import AbstractContextManager
from typing import NamedTuple, TypeVar

from . import _wire as wire
from ._arguments import as_bytes
from ._ending import COMMITTED, ROLLED_BACK, UNDECIDED, understood
from ._io import run
from ._session import Server
from ._single import not_retryable_if_done
from ._work import Work
from .errors import HandfastError, Outcome, RequestError, RolledBack
from .messages import Message, Received

A = TypeVar("A", bound=wire.Answer)

# Branches that one answer of `tpc_recover` has.
PAGE = 1_000

CANNOT_COMMIT = Outcome("rolled back", "the queues cannot commit; the branch is rolled back")


class Xid(NamedTuple):
    """The name of a branch: at most 64 bytes for each part."""

    format_id: int
    gtrid: bytes
    bqual: bytes


class Branch:
    """The queues' part of a transaction that another manager leads.

    The manager calls `tpc_begin`, `tpc_prepare` and `tpc_commit` or `tpc_rollback`, as at a connection to a database.
    """

    def __init__(self, server: Server, timeout: float) -> None:
        self.outcome: Outcome | None = None
        """How the last branch has ended, also if its commit was interrupted. `None` before its end."""
        self._server = server
        self._timeout = timeout
        self._work: Work | None = None
        self._xid: Xid | None = None
        # The work has not been ended yet.
        self._is_active = False
        self._process, self._lock = os.getpid(), threading.RLock()

    def xid(self, format_id: int, gtrid: str | bytes, bqual: str | bytes) -> Xid:
        if not 0 <= format_id < 1 << 32:
            raise ValueError(f"format_id must be a number from 0 to {(1 << 32) - 1}, not {format_id}")
        return Xid(format_id, as_bytes("gtrid", gtrid), as_bytes("bqual", bqual))

    def tpc_begin(self, xid: Xid) -> None:
        """Begins a branch. The server rolls it back after the timeout, unless it is prepared by then."""
        xid = self.xid(*xid)
        with self._turn():
            if self._xid is not None:
                raise HandfastError("a branch has begun already; commit it or roll it back")
            work = Work(self._server, self._timeout)
            run(work.start_branch(wire.Xid(*xid)))
            self._work, self._xid, self._is_active, self.outcome = work, xid, True, None

    def receive(self, queue: str, wait: float | None = None) -> Received:
        """Receives the next message, which stays locked until the end. Raises `NoMessage` after `wait` seconds."""
        return run(self._active().receive(queue, wait))

    def send(self, queue: str, message: str | bytes | Message) -> str:
        """Sends a message. Returns its id. It can be received when the branch has committed."""
        return self.send_many(queue, [message])[0]

    def send_many(self, queue: str, messages: Iterable[str | bytes | Message]) -> list[str]:
        """Sends several messages with one request, in their order."""
        return run(self._active().send(queue, messages))

    def tpc_prepare(self) -> None:
        """Makes the work durable. It can be committed or rolled back from here on, whatever happens."""
        with self._turn():
            vote = self._ask(wire.BranchPrepare(self._ended()), wire.Voted).vote
            if vote == wire.Voted.READ_ONLY:
                self._forget(COMMITTED)
            elif vote != wire.Voted.COMMIT:
                self._forget(CANNOT_COMMIT)
                raise RolledBack(CANNOT_COMMIT.reason)

    def tpc_commit(self, xid: Xid | None = None) -> None:
        """Commits the prepared branch, or without `tpc_prepare` in one phase. `xid`: a branch of `tpc_recover`."""
        if xid is not None:
            self._ask(wire.BranchCommit(wire.Xid(*self.xid(*xid))), wire.Done)
            return
        with self._turn():
            if self._is_active:
                self._ask(wire.BranchCommit(self._ended(), one_phase=True), wire.Done)
            elif self._xid is not None:
                self._ask(wire.BranchCommit(wire.Xid(*self._xid)), wire.Done)
            elif self.outcome == CANNOT_COMMIT:
                raise RolledBack(CANNOT_COMMIT.reason)

    def tpc_rollback(self, xid: Xid | None = None) -> None:
        """Rolls the branch back. `xid`: a branch of `tpc_recover`.

        Before `tpc_prepare`, an exception that is being handled counts against the messages as in a transaction.
        """
        if xid is not None and (self.xid(*xid) != self._xid or self._process != os.getpid()):
            self._ask(wire.BranchRollback(wire.Xid(*self.xid(*xid))), wire.Done)
            return
        with self._turn():
            work, own, is_active = self._work, self._xid, self._is_active
            if work is None or own is None:
                return
            ask = wire.BranchRollback(wire.Xid(*own), work.blame_for(sys.exc_info()[1]))
            # After a commit without an answer, only the answer to this request tells the outcome.
            self._forget(self.outcome or ROLLED_BACK)
            if is_active:
                run(work.roll_back_branch(ask))
            else:
                self._ask(ask, wire.Done)
                self.outcome = ROLLED_BACK

    def tpc_recover(self) -> list[Xid]:
        """The prepared branches, each for `tpc_commit(xid)` or `tpc_rollback(xid)`."""
        found: list[Xid] = []
        while True:
            after = wire.Xid(*found[-1]) if found else None
            page = self._ask(wire.BranchRecover(after, PAGE), wire.Branches).xids
            found += [Xid(xid.format_id, xid.gtrid, xid.bqual) for xid in page]
            if not page:
                return found

    def _turn(self) -> AbstractContextManager[object]:
        if self._process != os.getpid():
            if self._xid is not None:
                raise HandfastError("this branch belongs to the process that forked this one; call branch() again")
            self._process, self._lock = os.getpid(), threading.RLock()
        return self._lock

    def _active(self) -> Work:
        work = self._work
        if work is None or not self._is_active:
            raise HandfastError("no branch is active; call tpc_begin(xid)")
        return work

    def _ended(self) -> wire.Xid:
        """Ends the work. From now on the branch belongs to its xid, and no longer to its connection."""
        work = self._active()
        assert self._xid
        xid = wire.Xid(*self._xid)
        run(work.end_branch(xid))
        self._is_active = False
        return xid

    def _forget(self, outcome: Outcome) -> None:
        self._work, self._xid, self._is_active, self.outcome = None, None, False, outcome

    def _ask(self, ask: wire.Ask, kind: type[A]) -> A:
        session = run(self._server.session())
        if isinstance(ask, wire.BranchRollback):
            ask = understood(ask, session)
        is_commit = isinstance(ask, wire.BranchCommit)
        is_own_commit = isinstance(ask, wire.BranchCommit) and self._xid and ask.xid == wire.Xid(*self._xid)
        try:
            return run(session.ask(ask, kind))
        except RequestError as error:
            if is_commit:
                not_retryable_if_done(error, "the commit may have taken effect")
            raise
        except BaseException:
            # The manager's next verb must not overtake this one.
            run(session.settle())
            raise
        finally:
            if is_own_commit and isinstance(session.late_answer(ask), wire.Done):
                self._forget(COMMITTED)
            elif is_own_commit and session.has_sent(ask):
                self.outcome = UNDECIDED
            self._server.keep(session)
