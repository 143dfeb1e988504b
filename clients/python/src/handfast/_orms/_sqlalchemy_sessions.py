"""Finds the sessions of SQLAlchemy that write on a connection, so that they are flushed before a transaction prepares.

Otherwise their hooks would send too late, and their row locks would not order the messages.
"""

import contextlib
import functools
from collections.abc import Iterator
from contextvars import ContextVar

from sqlalchemy import Connection, Engine, event
from sqlalchemy.orm.session import _sessions
from sqlalchemy.util import greenlet_spawn

from ._orm import Orm

_used: ContextVar[list[Connection] | None] = ContextVar("used", default=None)


@functools.cache
def _listen() -> None:
    def note(connection: Connection, *_: object) -> None:
        if (used := _used.get()) is not None:
            used.append(connection)

    event.listen(Engine, "before_cursor_execute", note)


@contextlib.contextmanager
def noting_connections() -> Iterator[list[Connection]]:
    """Lists the connection of each statement in the block. The SQL function of `within` may hide which it uses."""
    _listen()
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


class Sessions(Orm):
    """The sessions on the connection of `within`."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def flush(self) -> None:
        if self._connection.dialect.is_async:
            await greenlet_spawn(flush_sessions, self._connection)
        else:
            flush_sessions(self._connection)
