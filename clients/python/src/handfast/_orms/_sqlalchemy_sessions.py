"""Finds the sessions of SQLAlchemy that write on a connection, so that they are flushed before a transaction prepares.

Otherwise their hooks would send too late, and their row locks would not order the messages. Their savepoints also have
to precede the row of a send (P250).
"""

import contextlib
import weakref
from collections.abc import Collection, Iterator
from contextvars import ContextVar

from sqlalchemy import Connection, Engine, event
from sqlalchemy.orm.session import Session, SessionTransaction, _sessions
from sqlalchemy.util import greenlet_spawn

from .._databases._mysql import COMMITS
from ..errors import EndedByProgram, HandfastError
from ._orm import ONLY_ADAPTER_COMMITS, Orm

_used: ContextVar[list[Connection] | None] = ContextVar("used", default=None)
# The nested transactions that this task has begun, or that had begun when its creator started it.
_entered: ContextVar[Collection[SessionTransaction]] = ContextVar("entered", default=())

BESIDE_NESTED = "another task is inside begin_nested(), whose rollback would undo this send; await that task first"


@event.listens_for(Session, "after_transaction_create")
def _enter(_: Session, transaction: SessionTransaction | None) -> None:
    if transaction and transaction.nested:
        _entered.set(weakref.WeakSet([*_entered.get(), transaction]))


@event.listens_for(Engine, "before_cursor_execute")
def _note(connection: Connection, *_: object) -> None:
    if (used := _used.get()) is not None:
        used.append(connection)


@contextlib.contextmanager
def noting_connections() -> Iterator[list[Connection]]:
    """Lists the connection of each statement in the block. The SQL function of `within` may hide which it uses."""
    used: list[Connection] = []
    with _used.set(used):
        yield used


def _sessions_on(connection: Connection) -> Iterator[Session]:
    """Leaves out a session whose flush has failed."""
    for session in filter(None, [reference() for reference in _sessions.valuerefs()]):
        begun = session.get_transaction()
        if begun and begun.is_active and (session.bind is connection or connection in begun._connections):
            yield session


def flush_sessions(connection: Connection) -> None:
    """Skips a session that is flushing, as when its hook has called `within`."""
    for session in _sessions_on(connection):
        if not session._flushing:
            session.flush()


def set_savepoints(connection: Connection) -> None:
    """`Session.begin_nested()` sets its savepoint only when the session next asks for its connection."""
    for session in _sessions_on(connection):
        if nested := session.get_nested_transaction():
            if connection.dialect.is_async and nested not in _entered.get():
                raise HandfastError(BESIDE_NESTED)
            session.connection({"bind": connection})


def _retire(connection: Connection) -> None:
    """The session may return the connection to its pool now, where MySQL would keep the limits of the script."""
    if connection.dialect.name in ("mysql", "mariadb") and not connection.invalidated:
        connection.connection.invalidate(soft=True)


def _refuse_commit(connection: Connection, _cursor: object = None, sql: str = "COMMIT", *_: object) -> None:
    if COMMITS.fullmatch(sql.encode(errors="replace")):
        _retire(connection)
        connection.connection.rollback()  # After the exception, SQLAlchemy no longer rolls the driver back.
        raise EndedByProgram(ONLY_ADAPTER_COMMITS)


GUARDS = ("commit", _refuse_commit), ("before_cursor_execute", _refuse_commit), ("rollback", _retire)


class Sessions(Orm):
    """The sessions on the connection of `within`."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        for session in _sessions_on(connection) if connection.dialect.is_async else ():
            _enter(session, session.get_nested_transaction())

    def guard(self) -> None:
        for name, listener in GUARDS:
            event.listen(self._connection, name, listener)

    def unguard(self) -> None:
        for name, listener in GUARDS:
            event.remove(self._connection, name, listener)

    async def flush(self) -> None:
        if self._connection.dialect.is_async:
            await greenlet_spawn(flush_sessions, self._connection)
        else:
            flush_sessions(self._connection)

    def execute(self, sql: str) -> object:
        """Works also after a failed flush, when the session refuses statements."""
        run = self._connection.exec_driver_sql
        return greenlet_spawn(run, sql) if self._connection.dialect.is_async else run(sql)

    def execute_in_savepoints(self, sql: str) -> object:
        def execute() -> object:
            set_savepoints(self._connection)
            return self._connection.exec_driver_sql(sql)

        return greenlet_spawn(execute) if self._connection.dialect.is_async else execute()
