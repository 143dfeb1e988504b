"""A connection of `sqlite3`. An authorizer is its guard, because the script's needs foreign keys to be on."""

import contextlib
import sqlite3
from collections.abc import Sequence
from typing import Any

from .._clock import monotonic
from .._wire import Script
from ._driver import Driver, StillRunning
from ._facts import error_number


class Sqlite(Driver):
    connection: sqlite3.Connection
    # The program's `autocommit` and `isolation_level`, while `enter` has replaced them.
    _modes: tuple[Any, Any] | None = None
    _is_guarded = _is_in_script = False

    def misuse(self) -> str:
        is_always_open = not self.is_closed() and self.connection.autocommit is False
        return "is never outside of a transaction; leave out autocommit=False" if is_always_open else ""

    async def is_in_transaction(self, script: Script, within: float) -> bool:
        return self.connection.in_transaction

    async def enter(self, begin: Sequence[str], within: float) -> Sequence[str]:
        """The authorizer misses a cached statement, but not the BEGIN that precedes it in this mode."""
        connection = self.connection
        self._modes = connection.autocommit, connection.isolation_level
        connection.autocommit, connection.isolation_level = sqlite3.LEGACY_TRANSACTION_CONTROL, "DEFERRED"
        return begin

    def guard(self) -> None:
        self._is_guarded = True
        self.connection.set_authorizer(self._authorize)

    def _authorize(self, action: int, operation: str | None, *_: object) -> int:
        is_refused = action == sqlite3.SQLITE_TRANSACTION and operation != "ROLLBACK"
        if (is_refused or not self.connection.in_transaction) and not self._is_in_script:
            self.was_refused = True
            return sqlite3.SQLITE_DENY
        return sqlite3.SQLITE_OK

    def unguard(self) -> None:
        with contextlib.suppress(sqlite3.ProgrammingError):  # It is closed, or belongs to another thread.
            if self._is_guarded:
                self._is_guarded = False
                self.connection.set_authorizer(None)
            if self._modes and not self.connection.in_transaction:  # Turning autocommit on would commit.
                (self.connection.autocommit, self.connection.isolation_level), self._modes = self._modes, None

    def is_closed(self) -> bool:
        try:
            self.connection.in_transaction  # noqa: B018
        except sqlite3.ProgrammingError:
            return True
        return False

    def close(self) -> None:
        with contextlib.suppress(sqlite3.ProgrammingError):  # Only its own thread can close it.
            self.connection.close()

    async def run(self, statements: Sequence[str], within: float) -> None:
        """Retries while the database is locked. SQLite's busy wait would block all tasks, including the lock holder."""
        until, cursor = monotonic() + within, self.connection.cursor()
        cursor.row_factory, self._is_in_script = None, True
        [(timeout,)] = cursor.execute("PRAGMA busy_timeout")
        cursor.execute("PRAGMA busy_timeout = 0")
        try:
            for statement in statements:
                await self._run_one(cursor, statement, until)
        finally:
            cursor.execute(f"PRAGMA busy_timeout = {timeout}").close()
            self._is_in_script = False

    async def _run_one(self, cursor: sqlite3.Cursor, statement: str, until: float) -> None:
        pause = 0.001
        while True:
            try:
                cursor.execute(statement).fetchall()
            except sqlite3.OperationalError as error:
                if "SQL statements in progress" in str(error):
                    raise StillRunning from None
                # BUSY leaves the transaction open and whole (P15).
                if error_number(error) != sqlite3.SQLITE_BUSY or monotonic() >= until:
                    raise
            else:
                return
            await self.io.sleep(pause)
            pause = min(2 * pause, 0.05)
