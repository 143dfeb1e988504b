"""Runs the server's script for a database that has joined a transaction."""

from __future__ import annotations

import contextlib
import functools
import logging
import math
import os
import threading
import weakref
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal, get_args

from .._clock import monotonic
from .._io import clean_up
from .._wire import DatabaseError, Resource, Script
from ..errors import JoinError
from ._driver import StillRunning, driver_of

if TYPE_CHECKING:
    from .._commit._state import State

# The time limit of a deciding COMMIT or a PREPARE. If a client does not report within 30 s, the coordinator fences
# its transaction.
COMMIT_WITHIN = 20.0

# The work at a database ends so long after the transaction's timeout, which the server has counted by then.
CUT_OFF_GRACE = 1.0
CUT_OFF_POLL = 0.5

log = logging.getLogger("handfast")

Isolation = Literal["read committed", "repeatable read", "serializable"]

# The branch that each connection joined last, by the connection's `id`. A pool may lend it out again too early.
_users: weakref.WeakValueDictionary[int, Branch] = weakref.WeakValueDictionary()


@dataclass
class Joining:
    """A transaction that joins a database."""

    state: State
    resource: Resource
    script: Script
    script_without_xa: Script | None = None
    level: str | None = None
    """The isolation level that the program has asked for, in SQL."""
    is_marked: bool = False
    """The early marker row has been inserted."""

    def __post_init__(self) -> None:
        self.io, self.name = self.state.server.io, self.resource.name
        self.is_last = bool(self.script.commit)
        """Its commit is the decision of the whole transaction (P11)."""
        self.has_early_marker = bool(self.script.mark)
        """The server expects the marker row before the work, and so sees any commit."""

    @property
    def gtrid(self) -> str:
        """The 40 bytes of the transaction's ID in hexadecimal, as marker rows have them."""
        coordinator, incarnation, epoch, sequence = (self.state.id or "").split("-")
        return f"{coordinator}{incarnation}{int(epoch):016x}{int(sequence):016x}"

    def fill(self, statements: Sequence[str]) -> list[str]:
        gtrid, ms = self.gtrid, str(int(self.state.seconds_left() * 1000))
        return [
            each.replace("{gtrid}", gtrid).replace("{ms}", ms).replace("{level}", self.level or "")
            for each in statements
            if self.level or "{level}" not in each
        ]


class Branch:
    """`finish`, `commit` and `execute` raise the driver's errors, which the server judges (P170)."""

    def __init__(self, joining: Joining, connection: object) -> None:
        self.joining, self.name, self.is_last = joining, joining.name, joining.is_last
        self.driver = driver_of(joining.io, joining.resource, connection)
        self.is_ended = False
        """Handfast has committed, prepared or rolled back there, and the connection is the program's again."""
        self.is_lost = False
        """The database did not answer the rollback."""
        self.was_interrupted = False
        """The rollback has found a statement cancelled or failed, or an ORM has discarded the connection for that."""
        self.has_autocommitted = False
        """The rollback has found that rows may be stored."""
        self.is_disowned: Callable[[], bool] = lambda: False
        """Whether the ORM that lent the connection has closed it or has returned it to its pool."""
        self._state, self._script = joining.state, joining.script
        self._is_joined = self._is_closing = self._is_left_busy = False
        self._key = id(self.driver.connection)
        self._process, self._cut_off_at, self._cutting = os.getpid(), math.inf, threading.Lock()

    @property
    def _patience(self) -> float:
        """The seconds for which a statement of the script may wait."""
        left = COMMIT_WITHIN if self._is_joined else self._state.waits_end() - monotonic()
        return max(0.1, min(COMMIT_WITHIN, left))

    async def execute(self, statements: Sequence[str]) -> None:
        if filled := self.joining.fill(statements):
            try:
                await self.driver.run(filled, self._patience)
            except StillRunning:
                self._is_left_busy = True
                raise

    async def start(self, *, may_adopt: bool) -> None:
        if misuse := self.driver.misuse():
            raise JoinError._misuse(f"the connection given for {self.name} {misuse}")
        if self.driver.is_closed():
            raise JoinError(f"the connection given for {self.name} is closed")
        async with self._opening():
            is_adopted = await self.driver.is_in_transaction(self._script, self._patience)
        if is_adopted and not may_adopt:
            state = "is inside a transaction, which a SELECT may have opened as well"
            raise JoinError._misuse(
                f"the connection given for {self.name} {state}; commit or roll back first, or use within"
            )
        if self._script.xa and (is_adopted or self.joining.is_marked):
            if not self.joining.script_without_xa:
                state = "is inside a transaction, which MySQL cannot prepare"
                raise JoinError._misuse(
                    f"the connection given for {self.name} {state}; join before the first statement"
                )
            self._script = self.joining.script_without_xa
        if previous := _users.get(self._key):
            previous.driver.unguard()
        _users[self._key] = self
        try:
            async with self._opening():
                await self._open(is_adopted=is_adopted)
        except BaseException as error:
            await clean_up(self.joining.io, error, self.end_by_rollback())
            raise

    async def _open(self, *, is_adopted: bool) -> None:
        script, joining = self._script, self.joining
        for setting in script.settings:
            with contextlib.suppress(Exception):
                await self.execute([setting])
        begin: Sequence[str] = []
        if not is_adopted:
            joining.level = joining.level or self.driver.isolation_level()
            begin = await self.driver.enter(script.begin, self._patience)
        await self.execute([*begin, *script.open, *(script.find_mark if joining.is_marked else script.mark)])
        self.driver.guard()
        self._is_joined, self._cut_off_at = True, self._state.deadline + CUT_OFF_GRACE
        _watch_timers(self._process)

    async def mark_early(self) -> None:
        """Inserts the early marker row into the open transaction, which has not joined yet."""
        async with self._opening():
            await self.execute(self._script.mark)

    @contextlib.asynccontextmanager
    async def _opening(self) -> AsyncIterator[None]:
        try:
            yield
        except Exception as error:
            verdict = await self._state.classify(self._state.describe(error, DatabaseError.OPEN, self.name))
            text = f"{self.name} cannot be used: {str(error).strip()}{verdict.advice and f'; {verdict.advice}'}"
            raise JoinError(text, is_retryable=verdict.retryable) from error

    def has_connection(self, connection: object) -> bool:
        return id(connection) == self._key

    def is_given_away(self) -> bool:
        """Whether the program has closed the connection, or has let it join another transaction."""
        return _users.get(self._key) is not self or self.is_disowned() or self.driver.is_closed_by_program()

    async def finish(self) -> None:
        """Ends the work. A two-phase database prepares, perhaps also after an error. The coordinator finds out (P8)."""
        if await self.driver.is_in_use():
            raise StillRunning
        self._is_closing = True
        await (self.execute(self._script.close) if self.is_last else self._end(self._script.close))

    async def commit(self, probes: Sequence[str]) -> None:
        """Commits at the last resource, after the coordinator's `go`. After an error, only the server can tell."""
        await self._end([*probes, *self._script.commit])

    async def _end(self, statements: Sequence[str]) -> None:
        self.driver.unguard()
        await self.execute([*statements, *(self._script.begin if self.driver.tracks_transaction else ())])
        try:
            await self.driver.leave(self._patience)
        except Exception:
            self.driver.close()
        self.is_ended = True

    async def end_by_rollback(self) -> None:
        if self.is_ended:
            return
        if self.is_given_away():
            self.was_interrupted = self.is_disowned()  # An ORM rolls back before it lets go of a connection.
        else:
            self.was_interrupted = self.driver.is_interrupted()
            self.has_autocommitted = self._is_joined and not self._is_closing and self.driver.has_autocommitted()
            if await self.driver.is_in_use():
                self.driver.close()
            else:
                await self._roll_back()
        self.is_ended = True

    async def _roll_back(self) -> None:
        self.driver.unguard()
        for statement in self._script.undo:
            try:
                await self.execute([statement])
            except Exception as error:
                self._state.undo_errors += self._state.describe(error, DatabaseError.ROLL_BACK, self.name)
        try:
            await self._end(self._script.roll_back)
        except Exception:
            self.is_lost = not self._is_left_busy
            self.driver.close()

    def release(self) -> None:
        if _users.get(self._key) is self:
            _users.pop(self._key, None)
            self.driver.unguard()

    def abort(self) -> None:
        """Takes the place of the rollback. A connection without a socket is closed."""
        self.is_ended = True
        if not self.driver.cut_off():
            self.driver.close()

    def stop_timer(self) -> None:
        """Precedes the end. Afterwards the connection is either lost or left alone."""
        with self._cutting:
            self._cut_off_at = math.inf

    def cut_off_if_late(self) -> None:
        """The database limits each statement and each pause, but not their sum."""
        if self._process != os.getpid():  # A forked child leaves the connections of its parent alone.
            return
        with self._cutting, contextlib.suppress(Exception):
            if monotonic() >= self._cut_off_at and not self.is_given_away() and self.driver.cut_off():
                self._cut_off_at = math.inf
                log.warning("transaction %s has timed out; ending its session at %s", self._state.id, self.name)


@functools.cache
def _watch_timers(process: int) -> None:
    """Starts one thread in each process. It is no task, because a statement may block the event loop."""

    def look() -> None:
        for branch in filter(None, [reference() for reference in _users.valuerefs()]):
            branch.cut_off_if_late()

    def watch(never: threading.Event) -> None:
        while not never.wait(CUT_OFF_POLL):
            look()

    threading.Thread(target=watch, args=[threading.Event()], name=f"handfast-timeouts-{process}", daemon=True).start()


async def join(joining: Joining, connection: object, *, may_adopt: bool = False) -> Branch:
    """`may_adopt`: an open transaction becomes the branch. The caller knows that no savepoint is open in it."""
    branch = Branch(joining, connection)
    await branch.start(may_adopt=may_adopt)
    return branch


def as_level(isolation: object) -> str | None:
    """The isolation level in SQL."""
    if isolation is not None and isolation not in get_args(Isolation):
        raise ValueError(f"isolation must be {' or '.join(map(repr, get_args(Isolation)))}, not {isolation!r}")
    return None if isolation is None else str(isolation).upper()
