"""Finds the sessions of SQLAlchemy that write on a connection, so that they are flushed before a transaction prepares.

Otherwise their hooks would send too late, and their row locks would not order the messages.
"""

import contextlib
from collections.abc import Iterator
from contextvars import ContextVar

from sqlalchemy import Connection, Engine, event
from sqlalchemy.orm.session import _sessions
from sqlalchemy.util import greenlet_spawn

from .._databases._mysql import COMMITS
from ..errors import EndedByProgram
from ._orm import ONLY_ADAPTER_COMMITS, Orm

_used: ContextVar[list[Connection] | None] = ContextVar("used", default=None)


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


def flush_sessions(connection: Connection) -> None:
    """Skips a session that is flushing, as when its hook has called `within`, and one whose flush has failed."""
    for session in filter(None, [reference() for reference in _sessions.valuerefs()]):
        begun = session.get_transaction()
        is_bound = begun and begun.is_active and (session.bind is connection or connection in begun._connections)
        if is_bound and not session._flushing:
            session.flush()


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
