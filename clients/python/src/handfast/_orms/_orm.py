"""The interface of an ORM that joins a transaction.

An ORM buffers changes, keeps its own record of the transaction, and commits, rolls back and returns connections to
their pool by itself. The branch runs on the driver's connection underneath, and this object keeps the ORM in step.
"""

import contextlib
import sys
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterator
from typing import TYPE_CHECKING, Any

from .._clock import monotonic
from .._databases._branch import COMMIT_WITHIN, Branch, Joining
from .._databases._facts import is_answered, is_of
from .._databases._mysql import read_results
from ..errors import JoinError, RolledBack

if TYPE_CHECKING:
    from .._sends import Sends
    from .._work import Work

SQLALCHEMY = ("Session", "AsyncSession", "Connection", "AsyncConnection", "scoped_session", "async_scoped_session")
DJANGO = ("ConnectionProxy", "BaseDatabaseWrapper")

ONLY_ADAPTER_COMMITS = "a handler cannot commit or roll back in within; leave that to its adapter, and flush to write"

PREPARED = "SELECT 1 FROM pg_catalog.pg_prepared_xacts WHERE gid = {}"
# Most users of MySQL may not list prepared transactions. This fails while one holds its marker row (P50).
LOCK_MARKER = "SELECT 1 FROM {}.handfast_outcome WHERE gtrid = X'{{gtrid}}' FOR SHARE NOWAIT"


class MarkedForRollback(RolledBack):
    """The program has asked its ORM for a rollback. The end of the transaction's block does not raise this."""


class Orm(ABC):
    async def join(self, joining: Joining) -> Branch:
        """Begins the branch on the ORM's connection. An ORM inside `within` has none."""
        raise NotImplementedError

    def guard(self) -> None:  # noqa: B027
        """Refuses a commit until `unguard`, while a worker's handler runs inside `within`."""

    def unguard(self) -> None:  # noqa: B027
        """The handler has returned, and its adapter may commit."""

    def note_call(self) -> None:  # noqa: B027
        """The program is about to receive, send or join."""

    def note_sends(self, sends: Sends) -> None:  # noqa: B027
        """The last call only sends, so a savepoint can undo it."""

    def note_begin(self) -> None:  # noqa: B027
        """The transaction has begun at the server."""

    async def discard_undone(self) -> object:  # noqa: B027
        """Discards the sends of the savepoints that have rolled back so far."""

    async def end_call(self) -> None:
        """Like `flush`, but another call of a worker's handler may follow in this transaction."""
        await self.flush()

    @abstractmethod
    async def flush(self) -> None:
        """Writes buffered changes before the commit. An exception rolls the transaction back."""

    async def end(self, *, is_committed: bool) -> None:  # noqa: B027
        """Ends the ORM's transaction, after the branch has ended. The ORM's hooks may raise any exception."""

    def run_callbacks(self) -> None:  # noqa: B027
        """Runs what the program has left for after the commit, once every joined ORM is usable again."""

    def abandon(self) -> None:  # noqa: B027
        """Lets go of the ORM without any I/O, because the transaction's event loop is gone."""


class UnreadResults(Orm):
    """At MySQL, a procedure's error can follow its first result. It must not pass for that of the commit."""

    def __init__(self, work: Work, connection: Any) -> None:
        self._work, self._db = work, connection
        if is_of(connection, ["pymysql", "MySQLdb"], "Connection"):
            work.state.orms.append(self)

    async def flush(self) -> None:
        try:
            if not any(each.is_given_away() for each in self._work.joins.branches.values()):
                await self._work.state.server.io.call(lambda: read_results(self._db))
        except Exception as error:
            if is_answered(error):  # The commit reports a lost or busy connection.
                raise


def orm_of(connection: object, work: Work) -> Orm | None:
    """Each of these modules imports its ORM, which need not be installed."""
    if isinstance(connection, Orm):
        return connection
    if is_of(connection, ["sqlalchemy"], *SQLALCHEMY):
        if (version := sys.modules["sqlalchemy"].__version__).startswith("1."):
            raise JoinError._misuse(
                f"a {type(connection).__name__} of SQLAlchemy {version} cannot join; use SQLAlchemy 2"
            )
        from ._sqlalchemy import Sqlalchemy

        return Sqlalchemy(connection, work)
    if is_of(connection, ["django"], *DJANGO):
        from ._django import Outermost

        return Outermost(connection, work)
    return None


def connection_of(owner: Any) -> Any:
    """The driver's connection that `owner` is, or that it uses as a cursor or an ORM. Of a session it is unknown."""
    if is_of(owner, ["sqlalchemy"]):
        is_open = is_of(owner, ["sqlalchemy"], "Connection") and not owner.invalidated and not owner.closed
        return owner.connection.driver_connection if is_open else None
    return owner.connection() if is_of(owner, ["peewee"], "Database") else getattr(owner, "connection", owner)


def is_same(*connections: object) -> bool:
    """Looks behind the wrappers of asyncpg's pool, aiosqlite and MySQL Connector."""
    first, second = (getattr(each, "_con", getattr(each, "_connection", each)) for each in connections)
    return first is not None and first == second


@contextlib.contextmanager
def following_orm(execute: object, work: Work) -> Iterator[None]:
    """Encloses the opening SQL of `within`, and adds the ORM that has run it to the transaction."""
    cursor: Any = getattr(execute, "__self__", None)
    work.connection = connection_of(cursor)
    if is_of(cursor, ["django"], "CursorWrapper") and cursor.db.in_atomic_block:
        from ._django import Within

        work.within.execute_after_failure = cursor.cursor.execute
        yield
        work.state.orms.append(Within(cursor.db))
    elif "sqlalchemy.orm" in sys.modules and not sys.modules["sqlalchemy"].__version__.startswith("1."):
        from ._sqlalchemy_sessions import Sessions, noting_connections

        with noting_connections() as used:
            try:
                yield
            finally:
                work.connection = connection_of(used[-1]) if used else work.connection
        if used:
            work.state.orms.append(sessions := Sessions(used[-1]))
            work.within.execute_after_failure = sessions.execute
            work.within.execute_in_orm = sessions.execute_in_savepoints
    else:
        yield


async def wait_for_rows(branch: Branch, is_prepared: Callable[[str], Awaitable[bool]]) -> None:
    """Waits until the coordinator has committed a prepared branch, because an ORM reads its rows again at once."""
    joining, until, pause = branch.joining, monotonic() + COMMIT_WITHIN, 0.001
    while not branch.is_last and monotonic() < until:
        is_mysql = joining.resource.kind.startswith("mysql")
        if not await (_is_locked(branch) if is_mysql else is_prepared(f"handfast:{joining.state.id}:{branch.name}")):
            return
        await joining.io.sleep(pause)
        pause = min(2 * pause, 0.1)


async def _is_locked(branch: Branch) -> bool:
    try:
        await branch.execute([LOCK_MARKER.format(branch.joining.resource.schema), "ROLLBACK"])
    except Exception as error:
        return is_answered(error)
    return False
