"""A connection of psycopg2. Its `rollback()` does nothing unless it has sent the BEGIN itself."""

import contextlib
import functools
import weakref
from collections.abc import Callable, Sequence
from typing import Any

import psycopg2
from psycopg2 import extensions

from .._wire import Script
from ..errors import EndedByProgram
from ._driver import REFUSED, Driver

# The value of `connection.closed` after `close()`, and after a loss.
CLOSED, LOST = 1, 2

# The methods of a cursor that can write.
STATEMENTS = ("execute", "executemany", "callproc", "copy_from", "copy_expert")

_guarded: weakref.WeakSet[extensions.connection] = weakref.WeakSet()


@functools.lru_cache(64)
def _guarding(factory: Any) -> type:
    """A class of cursors like `factory`, which run nothing on a guarded connection whose transaction has ended."""

    def checked(method: Callable[..., object]) -> Callable[..., object]:
        def run(cursor: extensions.cursor, *arguments: object, **options: object) -> object:
            if cursor.connection in _guarded and _is_idle(cursor.connection):
                raise EndedByProgram(REFUSED)
            return method(cursor, *arguments, **options)

        return run

    return type(factory.__name__, (factory,), {name: checked(getattr(factory, name)) for name in STATEMENTS})


def _is_idle(connection: extensions.connection) -> bool:
    return connection.get_transaction_status() == extensions.TRANSACTION_STATUS_IDLE


class Psycopg2(Driver):
    connection: extensions.connection
    tracks_transaction = True
    # The program's `autocommit` and `readonly`, while `enter` has replaced them.
    _modes: tuple[bool, bool | None] | None = None
    # The program's `cursor_factory` and its replacement.
    _factories: tuple[Any, Any] | None = None
    _is_closed_here = False

    def misuse(self) -> str:
        return "is asynchronous; use psycopg 3 or asyncpg for that" if self.connection.async_ else ""

    async def is_in_transaction(self, script: Script, within: float) -> bool:
        return not _is_idle(self.connection)

    async def enter(self, begin: Sequence[str], within: float) -> Sequence[str]:
        """Only the joined transaction can write, and none that psycopg2 begins after its end."""
        modes = self.connection.autocommit, self.connection.readonly
        await self.io.call(lambda: setattr(self.connection, "autocommit", False))
        self._modes, self.connection.readonly = modes, True
        return [] if modes[1] else ["SET TRANSACTION READ WRITE"]

    def guard(self) -> None:
        """psycopg2 misses a COMMIT or ROLLBACK in SQL, and then begins no transaction for the next statement."""
        own: Any = self.connection.cursor_factory
        if isinstance(factory := own or extensions.cursor, type):
            self._factories = own, _guarding(factory)
            self.connection.cursor_factory = self._factories[1]
        _guarded.add(self.connection)

    def unguard(self) -> None:
        self.was_refused |= self.connection in _guarded and self._has_failed_to_commit()
        _guarded.discard(self.connection)
        factories, self._factories = self._factories, None
        if factories and self.connection.cursor_factory is factories[1]:
            self.connection.cursor_factory = factories[0]
        # psycopg2 refuses inside a transaction, so `leave` comes back here.
        if self._modes and self.connection.status == extensions.STATUS_READY and not self.connection.closed:
            self.connection.readonly = self._modes[1]

    def _has_failed_to_commit(self) -> bool:
        """Tells a session that PostgreSQL's guard has ended from an outage, which leaves psycopg2 in a transaction."""
        db = self.connection
        if db.closed:
            return db.closed == LOST and db.status == extensions.STATUS_READY and not db.autocommit
        return _is_idle(db) and "commit before Handfast" in (db.info.error_message or "")

    async def leave(self, within: float) -> None:
        def leave() -> None:
            self.connection.rollback()
            if not _is_idle(self.connection):  # The adopted transaction was begun by a statement, under autocommit.
                extensions.cursor(self.connection).execute("ROLLBACK")
            if modes:
                self.connection.readonly, self.connection.autocommit = modes[1], modes[0]

        modes, self._modes = self._modes, None
        await self.io.call(leave)

    def has_autocommitted(self) -> bool:
        return self.connection.status == extensions.STATUS_BEGIN and _is_idle(self.connection)

    def is_closed(self) -> bool:
        return bool(self.connection.closed)

    def is_closed_by_program(self) -> bool:
        return self.connection.closed == CLOSED and not self._is_closed_here

    def fileno(self) -> int:
        return self.connection.fileno()

    def close(self) -> None:
        self._is_closed_here = True
        with contextlib.suppress(psycopg2.Error):
            self.connection.close()

    async def run(self, statements: Sequence[str], within: float) -> None:
        try:
            await self.io.call(lambda: extensions.cursor(self.connection).execute("; ".join(statements)))
        except BaseException as error:
            if not getattr(error, "pgcode", None):
                self.close()
            raise
