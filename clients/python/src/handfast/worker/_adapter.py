"""Runs a handler in the transaction of an ORM, through the adapter that the application has given for `within`."""

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator
from typing import Any

from .._asyncio import AsyncTransaction
from .._blocking import Transaction
from .._databases._driver import Driver, find_driver
from .._databases._facts import is_of
from .._io import clean_up, run
from .._orms._orm import ONLY_ADAPTER_COMMITS, Orm
from .._within._following import Execute
from ..errors import EndedByProgram, JoinError
from ._handler import Adapter
from ._work import HandlerWork


class AdapterCall:
    """One call of an adapter, which may wrap or swallow its callback's exception, or never call it."""

    def __init__(self, work: HandlerWork, resource: str, handle: Callable[[object], Coroutine[Any, Any, None]]) -> None:
        self._work, work.within.is_guarded = work, True
        self._resource = resource
        self._handle = handle
        self._has_started = self._is_ended_by_handler = False
        self._error: Exception | None = None

    async def run(
        self, adapter: Adapter, tx: Transaction | AsyncTransaction, result: Callable[[object], Awaitable[object]]
    ) -> None:
        """Raises the callback's first exception. A failure before the callback counts against no message."""
        try:
            await result(adapter(self._callback(tx)))
        except Exception as error:
            if not self._has_started:
                raise JoinError(f"the adapter of {self._resource} failed before its callback: {error!r}") from error
            self._error = self._error or error
        if not self._has_started:
            raise JoinError(f"the adapter of {self._resource} has not called, or not awaited, its callback")
        if self._error and not self._is_ended_by_handler:
            raise self._error

    def _callback(self, tx: Transaction | AsyncTransaction) -> Callable[[Any, Execute], Any]:
        async def call(db: object, execute: Execute) -> None:
            with self._guarded(execute):
                await self._handle(db)
            # After `tx.reject()`, `within` raises only to make the ORM roll back.
            self._is_ended_by_handler = tx.outcome is not None

        if isinstance(tx, Transaction):

            def callback(db: object, execute: Execute) -> None:
                run(watched_callback(db, execute))

            async def watched_callback(db: object, execute: Execute) -> None:
                async with self._watched(execute):
                    with tx.within(self._resource, execute):
                        await call(db, execute)

            return callback

        async def async_callback(db: object, execute: Execute) -> None:
            async with self._watched(execute), tx.within(self._resource, execute):
                await call(db, execute)

        return async_callback

    @contextlib.contextmanager
    def _guarded(self, execute: Execute) -> Iterator[None]:
        """Has the ORM refuse the handler's commit, or else the driver if `execute` is a method of one."""
        work, owner = self._work, getattr(execute, "__self__", None)
        connection = None if is_of(owner, ["sqlalchemy"]) else getattr(owner, "connection", owner)
        driver = find_driver(work.state.server.io, work.within.kind, connection)
        work.adapter_driver = driver
        guards: list[Orm | Driver] = [*work.state.orms, *([driver] if driver else [])]
        try:
            for each in guards:
                each.guard()
            yield
        except Exception as error:
            if driver and driver.has_refused(error):
                raise EndedByProgram(ONLY_ADAPTER_COMMITS, work.id) from error
            raise
        finally:
            work.adapter_driver = None
            for each in guards:
                each.unguard()

    @contextlib.asynccontextmanager
    async def _watched(self, execute: Execute) -> AsyncIterator[None]:
        work, self._has_started = self._work, True
        try:
            yield
        except BaseException as error:
            if isinstance(error, Exception):
                self._error = self._error or error
            await clean_up(work.state.server.io, error, work.within.undo(execute, is_in_use=work.has_running_calls()))
            raise
