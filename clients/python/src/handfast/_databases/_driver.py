"""The interface through which a branch runs the server's script on the application's connection."""

import pkgutil
import socket
from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, cast

from .._io import Io
from .._wire import Resource, Script
from ..errors import EndedByProgram, JoinError
from ._facts import is_of

if TYPE_CHECKING:
    import sqlite3

    import asyncpg
    import MySQLdb.connections
    import psycopg
    import psycopg2.extensions
    import pymysql
    import sqlalchemy.ext.asyncio
    import sqlalchemy.orm
    from django.db.backends.base.base import BaseDatabaseWrapper

    type Connection = (
        psycopg.Connection[Any]
        | psycopg.AsyncConnection[Any]
        | psycopg2.extensions.connection
        | asyncpg.Connection
        | asyncpg.pool.PoolConnectionProxy
        | pymysql.connections.Connection[Any]
        | MySQLdb.connections.Connection
        | sqlite3.Connection
        | sqlalchemy.Connection
        | sqlalchemy.orm.Session
        | sqlalchemy.orm.scoped_session[Any]
        | sqlalchemy.ext.asyncio.AsyncConnection
        | sqlalchemy.ext.asyncio.AsyncSession
        | sqlalchemy.ext.asyncio.async_scoped_session[Any]
        | BaseDatabaseWrapper
    )


REFUSED = "only Handfast, or the adapter of a handler, may end the transaction of this connection"


class StillRunning(Exception):
    """The program has left a statement unfinished, so the connection takes none of the script."""

    def __str__(self) -> str:
        return "a statement, a COPY or a pipeline is still running; finish it, and fetch its rows, before the commit"


class Driver(ABC):
    """One connection for one transaction. Its methods raise the driver's own errors."""

    tracks_transaction = False
    """The driver keeps its own record of the open transaction, and does not follow the database's status.

    It sends the first BEGIN itself, so that its `commit`, `rollback` and savepoints work. At the end the branch leaves
    an empty transaction open, which `leave` lets the driver roll back.
    """

    was_refused = False
    """`guard` has refused to end the transaction. That must not commit, even if the program has caught the error."""

    def __init__(self, io: Io, connection: Any) -> None:
        self.io = io
        self.connection = connection

    def misuse(self) -> str:
        """Why the connection cannot join, if it cannot."""
        return ""

    @abstractmethod
    async def is_in_transaction(self, script: Script, within: float) -> bool: ...

    async def enter(self, begin: Sequence[str], within: float) -> Sequence[str]:
        """Precedes a transaction that is not open yet. Returns the statements that begin it."""
        return begin

    @abstractmethod
    async def run(self, statements: Sequence[str], within: float) -> None:
        """Stops at the first error, and closes the connection if the database does not answer `within` seconds."""

    async def wait_until_free(self) -> None:  # noqa: B027
        """Raises `StillRunning` if a statement would wait for ever, or would drop rows that the program may read."""

    async def run_between(self, statements: Sequence[str], within: float) -> None:
        """Like `run`, while the program uses the connection."""
        await self.run(statements, within)

    def guard(self) -> None:  # noqa: B027
        """Makes the driver refuse what the script cannot: a commit of the program, or writes after a rollback."""

    def unguard(self) -> None:  # noqa: B027
        """Undoes `guard`. It does no I/O, and can be repeated."""

    async def leave(self, within: float) -> None:
        """Follows the end of the transaction, and returns the driver to its state before `enter`."""
        self.unguard()

    def has_refused(self, error: BaseException) -> bool:
        """Whether `guard` has caused this error, or has doomed the transaction before it."""
        return self.was_refused or (isinstance(error, EndedByProgram) and error.id is None)

    def has_autocommitted(self) -> bool:
        """Whether the program has ended the transaction with SQL, after which each statement has committed."""
        return False

    async def is_in_use(self) -> bool:
        """Whether a statement is running, or waits for its turn as after a failed `gather`."""
        return False

    def is_interrupted(self) -> bool:
        """Whether a timeout of the program, such as `wait_for`, may have cancelled the last statement."""
        return False

    @abstractmethod
    def is_closed(self) -> bool: ...

    def is_closed_by_program(self) -> bool:
        return self.is_closed()

    def fileno(self) -> int:
        """The connection's socket, or -1 if it has none."""
        return -1

    def cut_off(self) -> bool:
        """Ends the session, and so frees its locks, although another thread or task may be using it (P181)."""
        try:
            # The duplicate stays valid if that user closes the connection.
            with socket.fromfd(self.fileno(), socket.AF_INET, socket.SOCK_STREAM) as twin:
                twin.shutdown(socket.SHUT_RDWR)
        except Exception:  # Each driver has its own exception for a closed connection.
            return False
        return True

    @abstractmethod
    def close(self) -> None:
        """Closes the connection, aborting any operation in progress (P21)."""


# Each driver by the package of its connections. Its module imports that package, which need not be installed.
SUPPORTED = {
    "postgres": {"psycopg": "_psycopg:Psycopg", "psycopg2": "_psycopg2:Psycopg2", "asyncpg": "_asyncpg:Asyncpg"},
    "mysql": {"pymysql": "_mysql:Pymysql", "MySQLdb": "_mysql:Mysqlclient"},
    "sqlite": {"sqlite3": "_sqlite:Sqlite"},
}


def find_driver(io: Io, kind: str, connection: object) -> Driver | None:
    """`kind`: that of the resource."""
    drivers = SUPPORTED.get(kind.partition("-")[0], {})
    for package in drivers:
        if is_of(connection, [package], "Connection", "AsyncConnection", "connection", "PoolConnectionProxy"):
            # `pymysql.install_as_MySQLdb()` can load PyMySQL's classes under the other name.
            path = drivers["pymysql" if package == "MySQLdb" and hasattr(connection, "_sock") else package]
            return cast(Driver, pkgutil.resolve_name(f"{__package__}.{path}")(io, connection))
    return None


def driver_of(io: Io, resource: Resource, connection: object) -> Driver:
    if driver := find_driver(io, resource.kind, connection):
        return driver
    given = f"{type(connection).__module__}.{type(connection).__qualname__}"
    names = " or ".join(SUPPORTED.get(resource.kind.partition("-")[0], ()))
    orms = "SQLAlchemy's Session, AsyncSession, Connection or AsyncConnection, or Django's connection"
    raise JoinError._misuse(
        f"{given} cannot join {resource.name}, which is registered as {resource.kind}; "
        f"give a connection of {names}, or on top of one of them {orms}; for any other, use within"
    )
