"""Writes a row for each send into the transaction of each database, so that a savepoint undoes the send (P250).

The server leaves out a message whose row has not committed. So a row is written before its send returns, a failed write
dooms the transaction, and no write may disturb a result that the program is reading.
"""

import contextlib
import dis
import functools
import inspect
from collections.abc import Callable, Sequence
from types import CodeType
from typing import Any

from .. import _wire as wire
from .._databases._driver import SUPPORTED, StillRunning, find_driver
from .._databases._facts import is_of
from .._databases._mysql import is_unbuffered
from .._io import Io
from .._within._following import Execute, run_sql
from ..errors import HandfastError, RolledBack
lazy from .._databases._branch import Branch, Run
lazy from .._within._anchors import Anchor
lazy from ._state import State

BUSY = "a statement is running or has unread rows; read the rows first, and do not send during a statement or a COPY"


class SendRows:
    def __init__(self, state: State, branches: dict[str, Branch]) -> None:
        self._state, self._branches = state, branches
        self._databases: dict[str, tuple[Sequence[str], Run]] = {}
        self._written: dict[str, wire.SendRows] = {}
        self._count = 0
        self.was_refused = False
        """A write has failed for another reason than an outage, such as the end of the database's transaction."""

    @property
    def written(self) -> list[wire.SendRows]:
        return list(self._written.values())

    def add(self, name: str, statements: Sequence[str], run: Run) -> None:
        """From now on, each send has a row at this database."""
        if statements:
            self._databases[name] = statements, run

    async def write(self, messages: list[wire.NewMessage]) -> None:
        """Writes one row for these messages. The caller has the turn."""
        # Such a connection may have another user by now, and the commit reports that.
        if not self._databases or any(each.is_ended or each.is_given_away() for each in self._branches.values()):
            return
        number = self._count = self._count + 1
        for name, (statements, run) in self._databases.items():
            self._written.setdefault(name, wire.SendRows(name, number)).last = self._count
            await self._run(name, run, [each.replace("{row}", f"{number:08x}") for each in statements])
        for message in messages:
            message.send_row = number

    async def _run(self, name: str, run: Run, statements: list[str]) -> None:
        """Raises the driver's own error, as a statement of the program would."""
        state = self._state
        with state.failing("a send"):
            try:
                await run(statements)
            except StillRunning:
                raise HandfastError(f"a send needs the connection to {name}, where {BUSY}") from None
            except HandfastError:
                raise
            except Exception as error:
                failure = RolledBack(f"{name} has failed: {str(error).strip()}", state.id, is_retryable=False)
                failure.__cause__ = error
                state.fail("a send", failure)
                facts = state.describe(error, wire.DatabaseError.WORK, name)
                failure.is_retryable = (await state.classify(facts)).retryable
                self.was_refused = not failure.is_retryable
                raise


class WithinRows:
    """Runs statements in the transaction of `within`, but not on the program's cursor.

    `connection`: the driver's, if it is known. `execute_in_orm` replaces the program's function, which may flush.
    """

    def __init__(
        self, io: Io, execute: Execute, connection: Any, execute_in_orm: Execute | None, anchor: Anchor | None
    ) -> None:
        self._io, self._execute, self._anchor = io, execute_in_orm or execute, anchor
        owner = None if execute_in_orm else _owner(execute)
        if _is_cursor(owner):
            # The `connection` of aiosqlite's cursor belongs to another thread.
            found = (getattr(owner, name, None) for name in ("_conn", "connection", "_connection"))
            connection = next((each for each in found if each is not None), None)
        self._connection: Any = owner if connection is None else connection
        # Peewee would take the connection of the thread that sends.
        self._needs_cursor = connection is not None and (_is_cursor(owner) or is_of(owner, ["peewee"]))

    async def __call__(self, statements: Sequence[str]) -> None:
        if is_unbuffered(self._connection):
            raise StillRunning
        for driver in filter(None, (find_driver(self._io, kind, self._connection) for kind in SUPPORTED)):
            await driver.wait_until_free()
        await (self._anchor.write_row(statements, self._run) if self._anchor else self._run(statements))

    async def _run(self, statements: Sequence[str]) -> None:
        if not self._needs_cursor:
            await run_sql(self._io, self._execute, statements)
            return
        cursor: Any = await _result(self._connection.cursor)
        try:
            await run_sql(self._io, cursor.execute, statements)
        finally:
            await _result(cursor.close)


def _owner(execute: Any) -> object:
    """The object whose method this is, or else the only cursor or connection that the function names."""
    if not inspect.isfunction(execute):
        return getattr(execute, "__self__", None)
    named = [execute.__globals__.get(name) for name in _globals_of(execute.__code__)]
    for cell in execute.__closure__ or ():
        with contextlib.suppress(ValueError):  # The variable has no value yet.
            named.append(cell.cell_contents)
    packages = [package for each in SUPPORTED.values() for package in each]
    found = [each for each in named if _is_cursor(each)]
    found = found or [each for each in named if is_of(each, packages, "Connection", "AsyncConnection")]
    return found[0] if len(found) == 1 else None


@functools.lru_cache(64)
def _globals_of(code: CodeType) -> set[str]:
    return {each.argval for each in dis.get_instructions(code) if each.opname == "LOAD_GLOBAL"}


def _is_cursor(value: object) -> bool:
    """Asks the class, because a proxy may resolve its target for any attribute."""
    kind = type(value)
    return is_of(value, ["django"], "CursorWrapper") or (hasattr(kind, "fetchmany") and hasattr(kind, "execute"))


async def _result(call: Callable[[], object]) -> object:
    result = call()
    return await result if inspect.isawaitable(result) else result
