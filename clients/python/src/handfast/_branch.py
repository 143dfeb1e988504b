"""The interface of a database branch. One module per database implements it on the application's connection."""

from __future__ import annotations

import time
import uuid
import weakref
from abc import ABC, abstractmethod
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple, Union

from ._blame import is_of
from ._io import Io, clean_up
from ._wire import Blame, Resource
from .errors import JoinError

if TYPE_CHECKING:
    import sqlite3

    import psycopg
    import pymysql

    Connection = Union[
        psycopg.Connection[Any], psycopg.AsyncConnection[Any], sqlite3.Connection, pymysql.connections.Connection[Any]
    ]

# The time limit of a deciding COMMIT or a PREPARE. If a client does not report within 30 s, the coordinator fences
# its transaction.
COMMIT_WITHIN = 20.0

ENDED = "its transaction has ended already"

# The branch that each connection joined last, by the connection's `id`. A pool may lend it out again too early.
_users: weakref.WeakValueDictionary[int, Branch] = weakref.WeakValueDictionary()


class Failure(Exception):
    """The work cannot be committed, and nothing of it was. `kind`: the blame for the received messages (P22)."""

    def __init__(self, error: str, kind: int = Blame.NONE, *, is_retryable: bool = True) -> None:
        super().__init__(error)
        self.kind = kind
        self.is_retryable = is_retryable


class Decision(NamedTuple):
    """The result of the deciding commit. If `is_committed` is false, the marker row determines the outcome."""

    is_committed: bool
    error: str = ""


@dataclass
class Joining:
    """A transaction that joins a database."""

    io: Io
    resource: Resource
    gtrid: str
    seconds_left: float
    until: float = float("inf")
    """The join gives up waiting for the database at this time of `time.monotonic`."""

    @property
    def name(self) -> str:
        return self.resource.name

    @property
    def resource_id(self) -> str:
        return str(uuid.UUID(bytes=self.resource.resource_id))

    @property
    def gtrid_bytes(self) -> bytes:
        """The 40 bytes of the transaction's id, as marker rows have them."""
        coordinator, incarnation, epoch, sequence = self.gtrid.split("-")
        return (
            bytes.fromhex(coordinator + incarnation) + int(epoch).to_bytes(8, "big") + int(sequence).to_bytes(8, "big")
        )

    def table(self, name: str) -> str:
        """Returns the qualified SQL name of a Handfast table."""
        return f"{self.resource.schema}.{name}" if self.resource.schema else name

    def check_id(self, found: object) -> None:
        """Raises `JoinError` if the database is not the registered one (P3)."""
        if found != self.resource_id:
            remedy = f"give the connection of the registered one, or run: handfast resource add {self.name} ..."
            said = f"its id is {found or 'missing'}, expected {self.resource_id}"
            raise JoinError(f"{self.name} is another database than this connection's: {said}; {remedy}")

    def transaction_is_open(self) -> JoinError:
        state = "is inside a transaction, which a SELECT may have opened as well"
        return JoinError(f"the connection given for {self.name} {state}; commit or roll back first")


class Branch(ABC):
    """A database that joined a transaction, which has begun there."""

    def __init__(self, joining: Joining, connection: object) -> None:
        self.joining = joining
        self.io = joining.io
        self.name = joining.name
        self.is_last = joining.resource.kind.endswith("-marker")
        """Its commit is the decision of the whole transaction (P11)."""
        self.is_ended = False
        """Handfast has committed, prepared or rolled back there, and the connection is the program's again."""
        self.is_lost = False
        """The database did not answer the rollback."""
        self.was_committed = self.was_rolled_back = False
        """The rollback found that the program had ended the transaction in this way."""
        self.statement_bytes_max = float("inf")
        self._is_joined = False
        self._is_proved = False
        """The end has found the transaction open, so the program has not ended it."""
        self._key = id(connection)

    @property
    def patience(self) -> float:
        """The seconds for which a statement of Handfast may wait."""
        left = COMMIT_WITHIN if self._is_joined else self.joining.until - time.monotonic()
        return max(0.1, min(COMMIT_WITHIN, left))

    async def start(self) -> None:
        await self.check()
        _users[self._key] = self
        try:
            await self.begin()
        except BaseException as error:
            await clean_up(self.io, error, self.end_by_rollback())
            raise
        self._is_joined = True

    def is_given_away(self) -> bool:
        """Whether the program has closed the connection, or has let it join another transaction."""
        return _users.get(self._key) is not self or self.is_closed_by_program()

    async def end_by_rollback(self) -> None:
        if not self.is_ended and not self.is_given_away():
            self.is_lost = not await self.roll_back()
        self.is_ended = True

    def release(self) -> None:
        if _users.get(self._key) is self:
            _users.pop(self._key, None)

    @abstractmethod
    async def check(self) -> None:
        """Raises a `JoinError` if the connection is closed or inside a transaction. Changes nothing."""

    @abstractmethod
    async def begin(self) -> None:
        """Checks that this is the registered database (P3), and begins the transaction there."""

    @abstractmethod
    def is_closed_by_program(self) -> bool: ...

    @abstractmethod
    async def finish(self) -> None:
        """Ends the work. Raises a `Failure` if it cannot be committed. A database that prepares does so here."""

    @abstractmethod
    async def commit(self) -> Decision:
        """Commits at the last resource, after the coordinator's `go`. Raises a `Failure` if it surely did not.

        After an uncertain answer the connection is closed, so that the coordinator can find out.
        """

    @abstractmethod
    async def roll_back(self) -> bool:
        """Rolls back what is open, and sets `was_committed` or `was_rolled_back`.

        Returns false if the database did not answer; then the connection is closed.
        """

    @abstractmethod
    def close(self) -> None:
        """Closes the connection, aborting any operation in progress (P21)."""

    @abstractmethod
    def blames(self, error: BaseException) -> bool:
        """Whether this is an error of the database that the values of a message caused (P22)."""


async def join(joining: Joining, connection: Connection) -> Branch:
    """Checks that the connection leads to the registered database, and begins the work there."""
    kind = joining.resource.kind
    database, driver = {
        "postgres-marker": ("PostgreSQL", "psycopg"),
        "postgres-two-phase": ("PostgreSQL", "psycopg"),
        "sqlite-marker": ("SQLite", "sqlite3"),
        "mysql-marker": ("MariaDB or MySQL", "pymysql"),
    }.get(kind, (kind, ""))
    if not driver:
        raise JoinError(f"{joining.name} is registered as {database}; this client cannot join it")
    # `pymysql.install_as_MySQLdb()` can load PyMySQL's classes under the other name. mysqlclient has no `_sock`.
    packages = [driver, "MySQLdb"] if driver == "pymysql" and hasattr(connection, "_sock") else [driver]
    if not is_of(connection, packages, "Connection", "AsyncConnection"):
        raise JoinError(f"{joining.name} is registered as {database}; {_needed(driver, connection)}")
    # Each of these modules imports its driver, which need not be installed.
    branch: Branch
    if driver == "psycopg":
        from ._postgres import PostgresBranch

        branch = PostgresBranch(joining, connection)  # type: ignore[arg-type]
    elif driver == "sqlite3":
        from ._sqlite import SqliteBranch

        branch = SqliteBranch(joining, connection)  # type: ignore[arg-type]
    else:
        from ._mysql import MysqlBranch

        branch = MysqlBranch(joining, connection)  # type: ignore[arg-type]
    await branch.start()
    return branch


def _needed(driver: str, given: object) -> str:
    name = "psycopg 3" if driver == "psycopg" else driver
    text = f"give a connection of {name}, not {type(given).__module__}.{type(given).__name__}"
    if is_of(given, ["sqlalchemy"]):
        return f"{text}; SQLAlchemy's Connection has it in .connection.driver_connection"
    if is_of(given, ["django"]):
        return f"{text}; Django's has it in .connection, after ensure_connection()"
    return text
