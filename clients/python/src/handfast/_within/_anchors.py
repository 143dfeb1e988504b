"""Ties an asyncio client's `within` to the database transaction that is open when the block is entered (P137).

Another task may roll back while `within` waits for the server, and the marker row would then land in the connection's
next transaction. So an anchor, which needs no transaction ID, is set first, and the marker row depends on it.

A driver may begin that next transaction for one of the call's own statements, and then nobody would end it. So these
statements begin none where that is possible, and otherwise make it fail. psycopg would else take it for an outer
transaction, and commit none of its later `transaction()` blocks.
"""

import contextlib
import hashlib
import itertools
import secrets
import time
from collections.abc import AsyncIterator, Sequence
from typing import Any

from .. import _wire as wire
from .._commit._ending import ASKED_FOR
from .._connection._session import Server, Session
from .._databases._branch import Run
from .._databases._facts import causes, is_answered, is_of
from ..errors import EndedByProgram, JoinError, Refused, RequestError
from ._savepoints import Savepoint

KEY = "X'" + "00" * 24 + "{token}'"
ROW = f"(gtrid, outcome) VALUES ({KEY}, 'committed')"
SAVEPOINT = "SAVEPOINT handfast_{token}"
# The default anchor. Only MariaDB and MySQL run a comment that starts with `!`, and only PostgreSQL nests comments.
SET = (
    f"/*! {SAVEPOINT} -- */ /* /* */ INSERT INTO handfast_outcome {ROW} -- */ "
    "DECLARE handfast_anchor_{slot} CURSOR WITH HOLD FOR "
    "SELECT pg_catalog.current_setting('commit before Handfast has prepared, commit only after within')\n/*! */"
)
CLOSE = "CLOSE handfast_anchor_{slot}"
# Spares the connection's next transaction, but needs PL/pgSQL. Elsewhere it is a harmless syntax error.
CLOSE_OR = f"DO U&'BEGIN EXECUTE ''{CLOSE}''!003B EXCEPTION WHEN invalid_cursor_name THEN {{}}END' UESCAPE '!'"
CLOSE_IF_OPEN = CLOSE_OR.replace("{}", "")
# What `execute` of asyncpg returns for the anchor.
ASYNCPG_RESULT = "DECLARE CURSOR"

OVERTAKEN = "the transaction of within has ended, so roll back this connection"
# These fail a transaction at PostgreSQL that has neither the anchor nor a write, as the statement may have begun it.
FAIL = f"pg_catalog.current_setting('{OVERTAKEN}') WHERE pg_catalog.txid_current_if_assigned() IS NULL"
POSTGRES_CHECK = f"SELECT {FAIL} AND NOT EXISTS (SELECT FROM pg_catalog.pg_cursors WHERE name = '{CLOSE.split()[1]}')"
CLOSE_OR_FAIL = CLOSE_OR.replace("{}", "PERFORM " + FAIL.replace("'", "''") + "!003B ")
# Overflows unless the anchor exists. It takes no write lock, even where the driver always has a transaction open.
SQLITE_CHECK = (
    f"SELECT 1 WHERE abs(-9223372036854775807 - (NOT EXISTS (SELECT 1 FROM handfast_outcome WHERE gtrid = {KEY}))) < 0"
)
SQLITE_OVERFLOW = "integer overflow"
# sqlite3 begins a transaction for a statement that starts with INSERT, but not for one that starts with this.
NO_BEGIN = "WITH handfast AS (SELECT 1) "

POSTGRES, MYSQL, SQLITE, ODBC = "postgres-marker", "mysql-marker", "sqlite-marker", "odbc-marker"

# The token of each running call of this process, by its slot. `setdefault` is atomic, so threads need no lock.
_slots: dict[int, str] = {}


class Anchors:
    """The anchors' SQL at one server. A client connects on first use, so its first call has the default anchor."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self._sql: dict[str, wire.AnchorSql] = {}
        # The resources that the list has lacked at their enlist, such as a PostgreSQL without PL/pgSQL.
        self.unlisted: set[str] = set()

    @contextlib.asynccontextmanager
    async def taken(self, name: str) -> AsyncIterator[Anchor]:
        """Gives an anchor for one call of `within`, without yielding to another task."""
        token = f"{time.time_ns() // 1_000_000:016x}{secrets.token_hex(8)}"
        slot = next(slot for slot in itertools.count(1) if _slots.setdefault(slot, token) is token)
        anchor = Anchor(self, name, wire.Anchor(slot, token))
        try:
            yield anchor
        except JoinError, EndedByProgram:
            if anchor.listed:
                # The resource may have been registered anew.
                with contextlib.suppress(RequestError):
                    await self.load(self.server)
            raise
        finally:
            del _slots[slot]
            anchor.savepoint.leave()

    def find(self, name: str) -> wire.AnchorSql | None:
        return self._sql.get(hashlib.sha256(name.encode(errors="replace")).hexdigest())

    async def load(self, source: Server | Session) -> None:
        with contextlib.suppress(Refused):
            listed = await source.ask(wire.ListAnchors(), wire.Anchors, ASKED_FOR)
            self._sql = {each.resource: each for each in listed.resources}


class Anchor:
    """The anchor of one call."""

    _run: Run
    _outer: BaseException | None

    def __init__(self, anchors: Anchors, name: str, values: wire.Anchor) -> None:
        self._anchors, self._name, self._values = anchors, name, values
        self.listed = anchors.find(name)
        self._failure: Exception | None = None
        self._resource = wire.Resource()
        # What the function has returned for the anchor's statement.
        self._cursor: Any = None
        self.savepoint = Savepoint()
        self.is_overtaken = False
        """A statement has found that the anchor's transaction has ended."""

    async def set(self, run: Run, outer: BaseException | None) -> None:
        """A failure of the default anchor is kept until the kind of the database is known."""
        self._run, self._outer = run, outer
        if not self.listed:
            self.savepoint.enter()
        try:
            self._cursor = await run([self._fill(self.listed.set if self.listed else SET)])
        except Exception as error:
            if self.listed:
                raise
            self._failure = error

    @property
    def _may_begin(self) -> bool:
        """Whether a statement may begin a transaction. asyncpg begins none, and psycopg says when it would."""
        return self._cursor != ASYNCPG_RESULT and not is_of(self._cursor, ["psycopg"], "AsyncCursor")

    async def open(self, sql: list[str]) -> None:
        """Runs the server's opening SQL. It raises the failure of the default anchor."""
        kind = self._resource.kind
        if kind == ODBC and not self.listed:
            # The default anchor has failed, or is one that the server does not look for.
            await self.unset()
            problem = f"the client did not know the ODBC resource {self._name} yet, so nothing was sent"
            raise JoinError(f"{problem}; roll back and try again, or await connect() first", is_retryable=True)
        if self._failure:
            raise self._failure
        if kind == MYSQL and not self.listed:
            await self._replace_savepoint()
        self.savepoint.leave()
        for statement in sql:
            await self.run(self._checked(statement))

    async def write_row(self, sql: Sequence[str], run: Run) -> None:
        """Runs the statements of a send through another function than the call's."""
        try:
            for statement in sql:
                await self.run(self._checked(statement), run)
        except Exception:
            if self._resource.kind == SQLITE:  # The rollback may have come between the check and the insert.
                with contextlib.suppress(Exception):
                    await self.run(self._fill(SQLITE_CHECK), run)
            if not self.is_overtaken:
                raise
        if self.is_overtaken:
            raise EndedByProgram(f"the transaction at {self._name} has ended inside within, and nothing was sent")

    def _checked(self, sql: str) -> str:
        """A check of its own would come too late, after another task has taken the transaction for an outer one."""
        if self._resource.kind == POSTGRES and self._may_begin and sql.startswith("INSERT"):
            return f"WITH handfast AS ({sql}) {self._fill(POSTGRES_CHECK)}"
        return sql

    async def _replace_savepoint(self) -> None:
        """If the savepoint is still there behind the row, the row is in the transaction of the call."""
        await self._run([self._fill(f"INSERT INTO {self._resource.schema}.handfast_outcome {ROW}")])
        await self.savepoint.wait_for_turn()
        try:
            await self._run([self._fill(f"RELEASE {SAVEPOINT}")])
        except Exception as error:
            if not any(map(is_answered, causes(error, self._outer))):
                raise
            self.is_overtaken = True

    async def run(self, sql: str, run: Run | None = None) -> None:
        """Runs a statement that follows the anchor, unless the call is overtaken.

        Only at SQLite does the check that finds this raise, because the server may have taken another writer's lock
        for the marker row's.
        """
        if self.is_overtaken:
            return
        run = run or self._run
        try:
            if is_of(self._cursor, ["psycopg"], "AsyncCursor"):
                await self._run_unless_idle(self._cursor.connection, sql)
            elif self._resource.kind == SQLITE and sql.startswith("INSERT"):
                await self._run_checked([self._fill(SQLITE_CHECK), NO_BEGIN + sql], run)
            else:
                await run([sql])
        except Exception as error:
            texts = [str(cause) for cause in causes(error, self._outer)]
            # An error can quote its statement, but only PostgreSQL's answer has the double quotes.
            self.is_overtaken = any(f'"{OVERTAKEN}"' in text or text == SQLITE_OVERFLOW for text in texts)
            if not self.is_overtaken or self._resource.kind == SQLITE:
                raise

    async def _run_checked(self, statements: list[str], run: Run) -> None:
        """An insert takes the write lock before it evaluates any condition of its own, so a check precedes it."""
        if is_of(self._cursor, ["aiosqlite"], "Cursor"):  # In one job of its thread, no rollback comes between them.
            await self._cursor._execute(lambda: [self._cursor.connection.execute(each) for each in statements])
        else:
            await run(statements)

    async def _run_unless_idle(self, connection: Any, sql: str) -> None:
        """Under psycopg's lock, no rollback comes between the test and the statement."""
        async with connection.lock:
            self.is_overtaken = connection.info.transaction_status.name == "IDLE"
            if not self.is_overtaken:
                await connection.wait(connection._exec_command(sql))

    async def values_for(self, session: Session) -> wire.Anchor:
        """Returns what the enlist names, after fetching the list if that may have the resource by now."""
        if not self._anchors.find(self._name) and self._name not in self._anchors.unlisted:
            await self._anchors.load(session)
        return self._values

    def note_enlisted(self, resource: wire.Resource) -> None:
        self._resource = resource
        if resource.kind != ODBC and not self._anchors.find(self._name):
            self._anchors.unlisted.add(self._name)

    def closing(self, sql: list[str]) -> list[str]:
        """The server's closing SQL needs PL/pgSQL, which a PostgreSQL that is not listed may lack."""
        kind = self._resource.kind
        if kind == POSTGRES and not self._anchors.find(self._name):
            return [self._fill(CLOSE)]
        if kind == POSTGRES and self._may_begin:
            return [self._fill(CLOSE_OR_FAIL)]
        return sql

    def probe(self, sql: str) -> str:
        is_checked = self._resource.kind == POSTGRES and self._may_begin
        return self._fill(POSTGRES_CHECK) if is_checked else sql

    async def unset(self) -> None:
        """Removes an anchor that the server will not use, because at PostgreSQL it would refuse the commit."""
        self.savepoint.leave()
        if not self._failure and (not self.listed or self.listed.unset):
            is_plain = not self.listed and self._name in self._anchors.unlisted
            template = CLOSE if is_plain else CLOSE_OR_FAIL if self._may_begin else CLOSE_IF_OPEN
            with contextlib.suppress(Exception):
                await self.run(self._fill(template))

    def _fill(self, template: str) -> str:
        return template.replace("{slot}", str(self._values.slot)).replace("{token}", self._values.token)
