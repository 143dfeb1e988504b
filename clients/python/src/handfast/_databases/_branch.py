"""Runs the server's script for a database that has joined a transaction."""

import contextlib
import logging
import math
import os
import threading
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Literal, Self, get_args

from .._clock import monotonic, repeat
from .._io import clean_up
from .._wire import DatabaseError, Resource, Script
from ..errors import EndedByProgram, JoinError
from ._driver import REFUSED, StillRunning, driver_of
lazy from .._commit._state import State

# The time limit of a deciding COMMIT or a PREPARE. If a client does not report within 30 s, the coordinator fences
# its transaction.
COMMIT_WITHIN = 20.0

# The work at a database ends so long after the transaction's timeout, which the server has counted by then.
CUT_OFF_GRACE = 1.0
CUT_OFF_POLL = 0.5

log = logging.getLogger("handfast")

Isolation = Literal["read committed", "repeatable read", "serializable"]
Run = Callable[[Sequence[str]], Awaitable[object]]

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
        self.set_savepoints: Callable[[], Awaitable[None]] | None = None
        """Makes an ORM set the savepoints that it has postponed until its next statement."""
        self.last_writes: list[str] = []
        """Statements that travel with the script's `close` at a last resource, which saves their round trip."""
        self._state, self._script = joining.state, joining.script
        self._is_joined = self._is_closing = self._is_left_busy = False
        self._key = id(self.driver.connection)
        self._process, self._cut_off_at, self._cutting = os.getpid(), math.inf, threading.Lock()

    @property
    def _patience(self) -> float:
        """The seconds for which a statement of the script may wait."""
        left = COMMIT_WITHIN if self._is_joined else self._state.waits_end() - monotonic()
        return max(0.1, min(COMMIT_WITHIN, left))

    async def execute(self, statements: Sequence[str], verbatim: Sequence[str] = ()) -> None:
        if filled := [*verbatim, *self.joining.fill(statements)]:
            try:
                await self.driver.run(filled, self._patience)
            except StillRunning:
                self._is_left_busy = True
                raise

    async def join(self, *, may_adopt: bool = False) -> Self:
        """`may_adopt`: an open transaction becomes the branch. The caller knows that no savepoint is open in it."""
        given = f"the connection given for {self.name}"
        if misuse := self.driver.misuse():
            raise JoinError._misuse(f"{given} {misuse}")
        if self.driver.is_closed():
            raise JoinError(f"{given} is closed")
        async with opening(self._state, self.name):
            is_adopted = await self.driver.is_in_transaction(self._script, self._patience)
        if is_adopted and not may_adopt:
            state = "is inside a transaction, which a SELECT may have opened as well"
            raise JoinError._misuse(f"{given} {state}; commit or roll back first, or use within")
        if self._script.xa and (is_adopted or self.joining.is_marked):
            if not self.joining.script_without_xa:
                state = "is inside a transaction, which MySQL cannot prepare"
                raise JoinError._misuse(f"{given} {state}; join before the first statement")
            self._script = self.joining.script_without_xa
        if previous := _users.get(self._key):
            previous.driver.unguard()
        _users[self._key] = self
        try:
            async with opening(self._state, self.name):
                await self._open(is_adopted=is_adopted)
        except BaseException as error:
            await clean_up(self.joining.io, error, self.end_by_rollback())
            raise
        return self

    async def _open(self, *, is_adopted: bool) -> None:
        script = self._script
        await run_each(self.execute, script.settings)
        begin = [] if is_adopted else await self.driver.enter(script.begin, self._patience)
        await self.execute([*begin, *script.open, *(script.find_mark if self.joining.is_marked else script.mark)])
        self.driver.guard()
        self._is_joined, self._cut_off_at = True, self._state.deadline + CUT_OFF_GRACE
        repeat(_cut_off_late, CUT_OFF_POLL)

    async def mark_early(self) -> None:
        """Inserts the early marker row into the open transaction, which has not joined yet."""
        async with opening(self._state, self.name):
            await self.execute(self._script.mark)

    @property
    def send_sql(self) -> Sequence[str]:
        return self._script.send

    async def write_row(self, statements: Sequence[str]) -> None:
        """Runs between the program's own statements."""
        await self.driver.wait_until_free()
        if self.set_savepoints:
            await self.set_savepoints()
        await self.driver.run_between(self.joining.fill(statements), self._patience)

    def is_given_away(self) -> bool:
        """Whether the program has closed the connection, or has let it join another transaction."""
        return _users.get(self._key) is not self or self.is_disowned() or self.driver.is_closed_by_program()

    async def finish(self) -> None:
        """Ends the work. A two-phase database prepares, perhaps also after an error. The coordinator finds out (P8)."""
        if await self.driver.is_in_use():
            raise StillRunning
        if self.driver.was_refused:
            raise EndedByProgram(REFUSED)
        self._is_closing = True
        await (self.execute(self._script.close, self.last_writes) if self.is_last else self._end(self._script.close))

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
        await undo(self._state, self.name, self.execute, self._script)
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


def _cut_off_late() -> None:
    """Runs in a thread, because a statement may block the event loop."""
    for branch in filter(None, [reference() for reference in _users.valuerefs()]):
        branch.cut_off_if_late()


@contextlib.asynccontextmanager
async def opening(state: State, name: str, remedy: str = "") -> AsyncIterator[None]:
    """Turns a failure of the SQL that opens a join or a `within` into a `JoinError`. `remedy`: for a lasting one."""
    try:
        yield
    except JoinError:
        raise
    except Exception as error:
        verdict = await state.classify(state.describe(error, DatabaseError.OPEN, name))
        advice = verdict.advice or ("" if verdict.retryable else remedy)
        text = f"{name} cannot be used: {str(error).strip()}{advice and f'; {advice}'}"
        raise JoinError(text, is_retryable=verdict.retryable) from error


async def run_each(run: Run, statements: Sequence[str]) -> list[Exception]:
    """Goes on after errors, and returns them."""
    errors = []
    for statement in statements:
        try:
            await run([statement])
        except Exception as error:
            errors.append(error)
    return errors


async def undo(state: State, name: str, run: Run, script: Script) -> None:
    for error in await run_each(run, script.undo):
        state.undo_errors += state.describe(error, DatabaseError.ROLL_BACK, name)


def as_level(isolation: object) -> str | None:
    """The isolation level in SQL."""
    if isolation is not None and isolation not in get_args(Isolation):
        raise ValueError(f"isolation must be {' or '.join(map(repr, get_args(Isolation)))}, not {isolation!r}")
    return None if isolation is None else str(isolation).upper()
