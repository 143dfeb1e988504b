"""A connection of psycopg 3. Its libpq wrapper runs the script, for blocking and asynchronous connections alike."""

import asyncio
import contextlib
import inspect
from collections.abc import AsyncIterator, Sequence
from typing import Any

import psycopg
from psycopg import pq

from .._clock import monotonic
from .._wire import Script
from ._driver import Driver, StillRunning

Status = pq.TransactionStatus

# The seconds for which a send waits for the connection's lock, and at most if another task awaits the database.
FREE_WITHIN, ANSWERED_WITHIN = 2.0, 20.0


class Psycopg(Driver):
    connection: psycopg.Connection[Any] | psycopg.AsyncConnection[Any]
    # The program's `autocommit` and `read_only`, while the guard has replaced them.
    _modes: tuple[bool, bool | None] | None = None
    _has_failed = _has_begun_anew = False

    def misuse(self) -> str:
        return "is in pipeline mode; enter the pipeline after join" if self._is_in_pipeline() else ""

    def _is_in_pipeline(self) -> bool:
        return not self.is_closed() and bool(self.connection.pgconn.pipeline_status)

    async def is_in_transaction(self, script: Script, within: float) -> bool:
        return self.connection.pgconn.transaction_status != Status.IDLE

    async def enter(self, begin: Sequence[str], within: float) -> Sequence[str]:
        """Keeps the isolation level that the program has set in the driver, unless `open` names another."""
        level = self.connection.isolation_level
        return begin if level is None else [f"BEGIN ISOLATION LEVEL {level.name.replace('_', ' ')}"]

    def guard(self) -> None:
        """Once the transaction has ended, psycopg begins a read-only one for the next statement."""
        self._modes = self.connection.autocommit, self.connection.read_only
        self._set_modes(False, True)

    def unguard(self) -> None:
        if self._modes:
            self._has_failed, self._has_begun_anew = self.is_interrupted(), bool(self.connection._begin_statement)
            self._set_modes(*self._modes)
            self._modes = None

    def has_refused(self, error: BaseException) -> bool:
        return self._has_begun_anew and isinstance(error, psycopg.errors.ReadOnlySqlTransaction)

    def _set_modes(self, autocommit: bool, read_only: bool | None) -> None:
        """The public setters refuse inside a transaction."""
        connection = self.connection
        connection._autocommit, connection._read_only, connection._begin_statement = autocommit, read_only, b""

    async def leave(self, within: float) -> None:
        """Drops the prepared statements, as psycopg's own rollback does. A change of the schema may have broken one."""
        if self._has_failed and self.connection._prepared.clear():
            self.connection._prepared._to_flush.clear()
            await self.run(["DEALLOCATE ALL"], within)

    async def is_in_use(self) -> bool:
        lock, pgconn = self.connection.lock, self.connection.pgconn
        if isinstance(lock, asyncio.Lock) and not lock.locked():
            await self.io.sleep(0)  # The lock is free for a moment on its way to the next task.
        return lock.locked() or pgconn.transaction_status == Status.ACTIVE or self._is_in_pipeline()

    @contextlib.asynccontextmanager
    async def _locked(self) -> AsyncIterator[None]:
        """The caller itself holds the lock if it is inside `stream()` or `copy()`."""
        lock, until = self.connection.lock, monotonic() + ANSWERED_WITHIN
        while isinstance(lock, asyncio.Lock):
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(lock.acquire(), FREE_WITHIN)
                break
            if not self.connection.pgconn.is_busy() or monotonic() >= until:
                raise StillRunning
        if not isinstance(lock, asyncio.Lock) and not lock.acquire(timeout=FREE_WITHIN):
            raise StillRunning
        try:
            yield
        finally:
            lock.release()

    async def wait_until_free(self) -> None:
        if self.connection.lock.locked():
            async with self._locked():
                pass

    async def run_between(self, statements: Sequence[str], within: float) -> None:
        if not self._is_in_pipeline():
            async with self._locked():
                return await self.run(statements, within)
        for sql in statements:
            if inspect.isawaitable(result := self.connection.execute(sql.encode(), prepare=False)):
                await result
        return None

    def is_interrupted(self) -> bool:
        return self.connection.pgconn.transaction_status == Status.INERROR

    def is_closed(self) -> bool:
        return self.connection.closed

    def is_closed_by_program(self) -> bool:
        return self.connection.closed and not self.connection.broken

    def fileno(self) -> int:
        return self.connection.pgconn.socket

    def close(self) -> None:
        self.connection.pgconn.finish()

    async def run(self, statements: Sequence[str], within: float) -> None:
        pgconn, until, encoding = self.connection.pgconn, monotonic() + within, self.connection.info.encoding
        failed = None
        try:
            pgconn.send_query("; ".join(statements).encode(encoding))
            while pgconn.flush():
                await self.io.wait_for_socket(pgconn.socket, is_writing=True, within=until - monotonic())
                pgconn.consume_input()
            while True:
                while pgconn.is_busy():
                    await self.io.wait_for_socket(pgconn.socket, is_writing=False, within=until - monotonic())
                    pgconn.consume_input()
                if (result := pgconn.get_result()) is None:
                    break
                if result.status == pq.ExecStatus.FATAL_ERROR:
                    failed = failed or result
        except BaseException as error:
            self.close()
            # The database says why it ends a session.
            if not (failed and isinstance(error, psycopg.Error)):
                raise
        if failed and not failed.error_field(pq.DiagnosticField.SQLSTATE):
            raise psycopg.OperationalError(failed.error_message.decode(encoding, "replace"))
        if failed:
            raise psycopg.errors.error_from_result(failed, encoding)
