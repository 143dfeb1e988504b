"""A connection of psycopg2. Its `rollback()` does nothing unless it has sent the BEGIN itself."""

import contextlib
from collections.abc import Sequence

import psycopg2
from psycopg2 import extensions

from .._wire import Script
from ._driver import Driver

# The value of `connection.closed` after `close()`. A lost connection has 2.
CLOSED = 1


class Psycopg2(Driver):
    connection: extensions.connection
    tracks_transaction = True
    # The program's `autocommit` and `readonly`, while `enter` has replaced them.
    _modes: tuple[bool, bool | None] | None = None
    _is_closed_here = False

    def misuse(self) -> str:
        return "is asynchronous; use psycopg 3 or asyncpg for that" if self.connection.async_ else ""

    async def is_in_transaction(self, script: Script, within: float) -> bool:
        return not self._is_idle()

    def _is_idle(self) -> bool:
        return self.connection.get_transaction_status() == extensions.TRANSACTION_STATUS_IDLE

    async def enter(self, begin: Sequence[str], within: float) -> Sequence[str]:
        """Only the joined transaction can write, and none that psycopg2 begins after its end."""
        modes = self.connection.autocommit, self.connection.readonly
        await self.io.call(lambda: setattr(self.connection, "autocommit", False))
        self._modes, self.connection.readonly = modes, True
        return [] if modes[1] else ["SET TRANSACTION READ WRITE"]

    def unguard(self) -> None:
        # psycopg2 refuses inside a transaction, so `leave` comes back here.
        if self._modes and self.connection.status == extensions.STATUS_READY and not self.connection.closed:
            self.connection.readonly = self._modes[1]

    async def leave(self, within: float) -> None:
        def leave() -> None:
            self.connection.rollback()
            if not self._is_idle():  # The adopted transaction was begun by a statement, under autocommit.
                extensions.cursor(self.connection).execute("ROLLBACK")
            if modes:
                self.connection.readonly, self.connection.autocommit = modes[1], modes[0]

        modes, self._modes = self._modes, None
        await self.io.call(leave)

    def has_autocommitted(self) -> bool:
        return self.connection.status == extensions.STATUS_BEGIN and self._is_idle()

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
