"""Runs a handler in the transaction of an ORM, through the adapter that the application has given for `within`."""

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator
from types import MethodType
from typing import Any, NoReturn, Self

from .._asyncio import AsyncTransaction
from .._blocking import Transaction
from .._databases._driver import Driver, find_driver
from .._databases._facts import is_of
from .._io import clean_up, run
from .._orms._orm import ONLY_ADAPTER_COMMITS, Orm, UnreadResults, connection_of
from .._within._following import Execute
from .._work import handled
from ..errors import EndedByProgram, JoinError
from ._handler import Adapter
from ._work import HandlerWork


class WithoutCommit:
    """Stands for a connection or a cursor of pyodbc, whose methods cannot be replaced."""

    _target: Any

    def __init__(self, target: object, refuse: Callable[[], NoReturn]) -> None:
        vars(self).update(_target=target, commit=refuse)

    def __getattr__(self, name: str) -> Any:
        found = getattr(self._target, name)
        if name in ("cursor", "execute"):
            return MethodType(lambda _, *arguments: WithoutCommit(found(*arguments), self.commit), self._target)
        return found

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self._target, name, value)

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> object:
        return next(self._target)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        """The block of a cursor has no other effect than the commit, which is left out."""
        if not is_of(self._target, ["pyodbc"], "Cursor"):
            (self.rollback if failure else self.commit)()


class AdapterCall:
    """One call of an adapter, which may wrap or swallow its callback's exception, or never call it."""

    def __init__(self, work: HandlerWork, resource: str, handle: Callable[[object], Coroutine[Any, Any, None]]) -> None:
        self._work, work.within.is_guarded = work, True
        self._resource = resource
        self._handle = handle
        self._has_started = self._is_ended_by_handler = self._was_refused = False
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
            with self._guarded(getattr(execute, "__self__", db)):
                await self._handle(WithoutCommit(db, self._refuse) if is_of(db, ["pyodbc"]) else db)
            # After `tx.reject()`, `within` raises only to make the ORM roll back.
            self._is_ended_by_handler = tx.outcome is not None

        if isinstance(tx, Transaction):

            def callback(db: object, execute: Execute) -> None:
                run(watched_callback(db, execute))

            async def watched_callback(db: object, execute: Execute) -> None:
                async with self._watched(db, execute):
                    with tx.within(self._resource, execute):
                        await call(db, execute)

            return callback

        async def async_callback(db: object, execute: Execute) -> None:
            async with self._watched(db, execute), tx.within(self._resource, execute):
                await call(db, execute)

        return async_callback

    def _refuse(self) -> NoReturn:
        self._was_refused = True
        raise EndedByProgram(ONLY_ADAPTER_COMMITS, self._work.id)

    @contextlib.contextmanager
    def _without_commit(self, connection: Any) -> Iterator[None]:
        """Replaces that method for any driver that is written in Python. Other threads may share the object."""

        def commit(*arguments: object, **options: object) -> object:
            handler, _ = handled.get() or (None, None)
            return self._refuse() if handler is self._work else original(connection, *arguments, **options)

        original: Any = getattr(type(connection), "commit", None)
        own = getattr(connection, "__dict__", {}) if original else {}
        own.setdefault("commit", commit)
        try:
            yield
        finally:
            if own.get("commit") is commit:
                del own["commit"]

    @contextlib.contextmanager
    def _guarded(self, owner: object) -> Iterator[None]:
        """Has the ORM and the driver refuse the handler's commit, which fails the handler even if it goes on."""
        # SQLAlchemy may return its connection to a pool at any time, so that gets no guard.
        work, connection = self._work, None if is_of(owner, ["sqlalchemy"]) else connection_of(owner)
        work.connection = connection if work.connection is None else work.connection
        UnreadResults(work, connection)
        driver = work.adapter_driver = find_driver(work.state.server.io, work.within.kind, connection)
        guards: list[Orm | Driver] = [*work.state.orms, *([driver] if driver else [])]
        try:
            with contextlib.ExitStack() as stack:
                stack.enter_context(self._without_commit(None if driver else connection))
                for each in guards:
                    each.guard()
                    stack.callback(each.unguard)
                yield
        except Exception as error:
            work.within.was_closed = bool(driver and driver.is_closed_by_program())
            if driver and driver.has_refused(error):
                raise EndedByProgram(ONLY_ADAPTER_COMMITS, work.id) from error
            raise
        finally:
            work.adapter_driver = None
        if self._was_refused or (driver and driver.was_refused):
            self._refuse()

    @contextlib.asynccontextmanager
    async def _watched(self, db: object, execute: Execute) -> AsyncIterator[None]:
        work, self._has_started = self._work, True
        work.joins.ends_session = is_of(db, ["psycopg2"])  # Its `commit` cannot be replaced.
        try:
            yield
        except BaseException as error:
            if isinstance(error, Exception):
                self._error = self._error or error
            await clean_up(work.state.server.io, error, work.within.undo(execute, is_in_use=work.has_running_calls()))
            raise
