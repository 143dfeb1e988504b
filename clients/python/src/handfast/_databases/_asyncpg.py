"""A connection of asyncpg, which may be lent by a pool.

The branch begins with `connection.transaction()`, so that the program's own `transaction()` blocks become savepoints.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

import asyncpg

from .._io import Blocking, Io
from .._wire import Script
from ..errors import EndedByProgram
from ._driver import REFUSED, Driver, StillRunning

# The methods of asyncpg's protocol that run a statement, also a prepared one.
STATEMENTS = frozenset(("query", "bind_execute", "bind_execute_many", "copy_in", "copy_out"))


class GuardedProtocol:
    """Stands for the protocol of a connection, and calls `check` before each statement."""

    def __init__(self, protocol: Any, check: Callable[[], None]) -> None:
        self.original, self._check = protocol, check

    def __getattr__(self, name: str) -> Any:
        if name in STATEMENTS:
            self._check()
        return getattr(self.original, name)


class Asyncpg(Driver):
    tracks_transaction = True
    # It is `None` if the branch has adopted a transaction, whose owner ends it.
    _transaction: Any = None
    _guard: GuardedProtocol | None = None
    _is_in_script = False

    def __init__(self, io: Io, connection: Any) -> None:
        super().__init__(io, _behind(connection))
        self._given = connection

    def misuse(self) -> str:
        return "belongs to asyncio; use AsyncHandfast" if isinstance(self.io, Blocking) else ""

    async def is_in_transaction(self, script: Script, within: float) -> bool:
        return bool(self.connection.is_in_transaction())

    async def enter(self, begin: Sequence[str], within: float) -> Sequence[str]:
        self._transaction = self.connection.transaction()
        await self._attempt(self._transaction.start, within)
        return []

    async def leave(self, within: float) -> None:
        if self._transaction is not None:
            await self._attempt(self._transaction.rollback, within)

    def guard(self) -> None:
        """Once the transaction has ended, each statement would commit by itself."""
        connection, releases = self.connection, self.connection._pool_release_ctr

        def check() -> None:
            is_programs = not self._is_in_script and connection._pool_release_ctr == releases
            if is_programs and not connection.is_in_transaction():
                raise EndedByProgram(REFUSED)

        connection._protocol = self._guard = GuardedProtocol(connection._protocol, check)

    def unguard(self) -> None:
        if self._guard and self.connection._protocol is self._guard:
            self.connection._protocol = self._guard.original

    async def wait_until_free(self) -> None:
        if self.connection is not None and self.connection._stmt_exclusive_section._acquired:
            raise StillRunning

    def is_interrupted(self) -> bool:
        return not self.is_closed() and bool(self.connection._protocol._is_cancelling())

    def is_closed(self) -> bool:
        return self.connection is None or bool(self.connection.is_closed())

    def is_closed_by_program(self) -> bool:
        """Whether the connection is back in its pool. asyncpg does not tell a closed connection from a lost one."""
        return _behind(self._given) is None and not self.is_closed()

    def fileno(self) -> int:
        return int(self.connection._transport.get_extra_info("socket").fileno())

    def close(self) -> None:
        if not self.is_closed() and not self.is_closed_by_program():
            self.connection.terminate()

    async def run(self, statements: Sequence[str], within: float) -> None:
        await self._attempt(lambda: self.connection.execute("; ".join(statements)), within)

    async def _attempt(self, call: Callable[[], Awaitable[object]], within: float) -> None:
        timer = asyncio.get_running_loop().call_later(within, self.close)
        self._is_in_script = True
        try:
            await call()
        except BaseException as error:
            if not getattr(error, "severity_en", None):
                self.close()
            if "another operation is in progress" in str(error):
                raise StillRunning from None
            raise
        finally:
            self._is_in_script = False
            timer.cancel()


def _behind(connection: Any) -> Any:
    """The connection behind a pool's proxy, or `None` once the pool has taken it back."""
    return connection._con if isinstance(connection, asyncpg.pool.PoolConnectionProxy) else connection
