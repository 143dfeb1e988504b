"""Lets a session or connection of SQLAlchemy 2 join a transaction.

SQLAlchemy rolls back at `rollback()`, `close()` and a failed flush. It then returns the connection to its pool, and
takes another for the next statement. So the branch ends at SQLAlchemy's events `rollback` and `commit`, before the
driver is called, and every later statement is refused until the Handfast transaction has ended.
"""

import contextlib
import weakref
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, TypeVar

from sqlalchemy import Connection, TwoPhaseTransaction, event, exc, text
from sqlalchemy.orm import Session

from .._databases._branch import Branch, Joining
from .._databases._facts import is_of
from .._io import Blocking, run
from ..errors import EndedByProgram, JoinError, RolledBack
from ._orm import PREPARED, Orm, wait_for_rows
from ._sqlalchemy_sessions import flush_sessions, set_savepoints

if TYPE_CHECKING:
    from .._work import Work

T = TypeVar("T")

LEAVE_IT = (
    "leave commit(), rollback() and close() to the end of the transaction's block; "
    "use flush() to write, and begin_nested() to go on after an error; "
    "to commit yourself, use within in place of join"
)

_joined: weakref.WeakSet[Connection] = weakref.WeakSet()


class Sqlalchemy(Orm):
    _branch: Branch
    _connection: Connection

    def __init__(self, given: Any, work: Work) -> None:
        if is_of(given, ["sqlalchemy"], "scoped_session", "async_scoped_session"):
            given = given()
        self._given = given
        self._work = work
        # Importing `sqlalchemy.ext.asyncio` needs greenlet.
        self._is_async = is_of(given, ["sqlalchemy"], "AsyncSession", "AsyncConnection")
        self._target: Session | Connection = given
        if self._is_async:
            self._target = given.sync_session if hasattr(given, "sync_session") else given.sync_connection
        self._listeners: list[tuple[object, str, Callable[..., None]]] = []
        # The call by which SQLAlchemy has ended the transaction.
        self._ended_by: str | None = None
        self._was_lost = self._is_flushed = False

    async def join(self, joining: Joining) -> Branch:
        given = f"the {type(self._given).__name__} given for {joining.name}"
        if self._is_async == isinstance(joining.io, Blocking):
            remedy = "use AsyncHandfast" if self._is_async else "use Handfast, or an AsyncSession or AsyncConnection"
            raise JoinError._misuse(f"{given} {'belongs to asyncio' if self._is_async else 'blocks'}; {remedy}")
        connection = self._connection = await self._call(lambda: self._check_out(given))
        self._dbapi: Any = connection.connection.dbapi_connection
        try:
            await self._call(self._begin)
            self._branch = await Branch(joining, connection.connection.driver_connection).join(may_adopt=True)
        except GeneratorExit:
            raise
        except BaseException:
            # The branch has rolled back the work that came before the join.
            await self._call(lambda: self._close(self._target.rollback))
            raise
        _joined.add(connection)
        self._branch.is_disowned = lambda: connection.invalidated or connection.closed
        self._branch.set_savepoints = lambda: self._call(lambda: set_savepoints(connection))
        self._listen(connection, "commit", self._on_commit)
        self._listen(connection, "rollback", lambda _: self._end_branch("rollback(), close() or a failed flush"))
        self._listen(connection, "before_cursor_execute", self._on_statement)
        if isinstance(self._target, Session):
            self._transaction = self._target.get_transaction()
            self._listen(self._target, "after_begin", self._on_connection)
        return self._branch

    def _check_out(self, given: str) -> Connection:
        target = self._target
        if target is None or (isinstance(target, Connection) and target.closed):
            raise JoinError(f"{given} is not open")
        if target.in_nested_transaction():
            raise JoinError._misuse(f"{given} is inside begin_nested(); join before it")
        try:
            if isinstance(target, Connection):
                connection = target
            else:
                if not target.in_transaction():
                    target.begin()
                connection = target.connection()
            connection.connection  # noqa: B018
        except exc.InvalidRequestError as error:
            raise JoinError(f"{given} cannot be used: {error}") from error
        if connection in _joined:
            raise JoinError._misuse(f"{given} has joined a transaction already")
        if connection.in_nested_transaction() or isinstance(connection.get_transaction(), TwoPhaseTransaction):
            raise JoinError._misuse(f"{given} is inside a savepoint or a two-phase transaction of SQLAlchemy")
        begun = target.get_transaction() if isinstance(target, Session) else None
        if begun and any(other is not connection for other, *_ in begun._connections.values()):
            # The session would commit there by itself, after the transaction.
            raise JoinError._misuse(
                f"{given} is inside a transaction at another of its binds; commit or roll back first"
            )
        return connection

    def _begin(self) -> None:
        """Without a transaction of its own, SQLAlchemy has no events at `commit()` and `rollback()`."""
        if not self._connection.in_transaction():
            self._connection.begin()
        driver: Any = self._connection.connection.driver_connection
        if is_of(driver, ["asyncpg"]) and not driver.is_in_transaction():
            # SQLAlchemy begins asyncpg's transaction with the first statement, and refuses if another is open. After a
            # query, the isolation level could not be set.
            self._connection.exec_driver_sql("SHOW transaction_isolation")

    def _listen(self, target: object, name: str, listener: Callable[..., None]) -> None:
        event.listen(target, name, listener)
        self._listeners.append((target, name, listener))

    def _on_commit(self, _: object) -> None:
        self._end_branch("commit()")
        # After this exception SQLAlchemy no longer rolls the driver back.
        with contextlib.suppress(Exception):
            self._dbapi.rollback()
        raise self._ended()

    def _end_branch(self, call: str) -> None:
        if self._ended_by is not None or self._branch.is_ended:
            return
        self._ended_by = call
        self._was_lost = self._connection.invalidated
        if self._is_async:
            self._dbapi.run_async(lambda _: self._branch.end_by_rollback())
        else:
            run(self._branch.end_by_rollback())

    def _on_connection(self, _session: object, _transaction: object, connection: Connection) -> None:
        if connection is not self._connection:
            self._listen(connection, "before_cursor_execute", self._on_statement)

    def _on_statement(self, connection: Connection, *_: object) -> None:
        if self._ended_by is not None:
            raise self._ended()
        if connection is not self._connection:
            remedy = "use another session for the other database"
            raise exc.InvalidRequestError(f"this session has joined a transaction as {self._branch.name}; {remedy}")

    def _ended(self) -> RolledBack:
        name = self._branch.name
        if self._ended_by is None or self._was_lost or self._branch.is_lost:
            return RolledBack(
                f"rolled back: SQLAlchemy has lost or invalidated its connection to {name}", self._work.id
            )
        return EndedByProgram(
            f"the transaction at {name} is rolled back after {self._ended_by}; {LEAVE_IT}", self._work.id
        )

    async def end_call(self) -> None:
        if self._ended_by is not None or self._connection.invalidated:
            raise self._ended()

    async def flush(self) -> None:
        if self._ended_by is None and isinstance(self._target, Connection):
            await self._call(lambda: flush_sessions(self._connection))
        if self._ended_by is None and not self._connection.invalidated and isinstance(self._target, Session):
            if self._transaction is None or self._target.get_transaction() is not self._transaction:
                # A session leaves the transaction of its connection open if another object has begun that.
                self._ended_by = "commit() or close()"
            elif not self._is_flushed:
                # The first half of `commit()`. Unlike `flush()`, it runs the `before_commit` hooks, which may write,
                # and `commit()` does not run them again.
                await self._call(self._transaction._prepare_impl)
                self._is_flushed = True
        if self._ended_by is not None or self._connection.invalidated:
            raise self._ended()

    async def end(self, *, is_committed: bool) -> None:
        def is_prepared(name: str) -> bool:
            return self._connection.scalar(text(PREPARED.format(":name")), {"name": name}) is not None

        self.abandon()
        if is_committed:
            with contextlib.suppress(exc.DBAPIError, OSError):
                await wait_for_rows(self._branch, lambda name: self._call(lambda: is_prepared(name)))
        await self._call(lambda: self._close(self._target.commit if is_committed else self._target.rollback))

    def _close(self, end: Callable[[], None]) -> None:
        """Ends SQLAlchemy's transaction, which has no work left. A failure means that the connection is lost."""
        try:
            end()
        except exc.DBAPIError, exc.PendingRollbackError, OSError:
            self._target.invalidate()
            self._target.rollback()

    def abandon(self) -> None:
        _joined.discard(self._connection)
        while self._listeners:
            event.remove(*self._listeners.pop())

    async def _call(self, function: Callable[[], T]) -> T:
        result: T = await self._given.run_sync(lambda _: function()) if self._is_async else function()
        return result
