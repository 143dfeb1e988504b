"""Implements a PostgreSQL branch on a psycopg 3 connection.

The final query has five statements: one that runs deferred constraints and triggers, two that restore the connection's
original user, the marker row insert, and COMMIT or PREPARE TRANSACTION. PostgreSQL skips the remaining statements after
an error. If all five succeed, the transaction was valid and is committed or prepared. If any of the first four fails,
the transaction is guaranteed to roll back (P6).

psycopg does not expose how many statements succeeded, so the query is sent through its libpq wrapper,
`connection.pgconn`. `tpc_prepare()` is not used because psycopg would then expect a `tpc_commit()`, whereas the
coordinator commits the prepared transaction.
"""

from __future__ import annotations

import contextlib
import time
from typing import Any, NamedTuple

import psycopg
from psycopg import pq
from psycopg.conninfo import conninfo_to_dict

from ._blame import POSTGRES_MISUSE, POSTGRES_SESSION_LIMITS
from ._branch import ENDED, Branch, Decision, Failure, Joining
from ._recipe import recipe
from ._wire import Blame
from .errors import JoinError

RECIPE = recipe("postgres")

OUTCOME_TABLE = "handfast_outcome"

# The outcome is null if the open transaction is not the one that was begun.
NOT_NULL = "23502"

# Two settings of the session tell whether the program has committed. The first names the transaction that joined last,
# because a pooler changes the sessions. The second is turned on inside the transaction, and so stays on after a commit.
JOINED, WITNESS = "handfast.joined", "handfast.committed"

# The number of statements in the final query, and the index of the marker row insert.
LAST, MARK = 5, 3

Field = pq.DiagnosticField
Status = pq.TransactionStatus


class Run(NamedTuple):
    """The result of statements that were run together."""

    rows: list[int]
    """The number of rows that each statement changed or returned, as far as they were carried out."""
    row: list[str | None]
    """The last row that was given."""
    error: Error | None


class Error(NamedTuple):
    text: str
    code: str = ""
    """The SQLSTATE. Without one the connection is lost."""
    severity: str = ""
    table: str = ""
    schema: str = ""

    @property
    def is_of_statement(self) -> bool:
        """Whether a statement failed but the session survived. A pooler's connection error (08) proves nothing."""
        return self.severity == "ERROR" and not self.code.startswith("08")

    @property
    def is_the_messages(self) -> bool:
        return bool(self.code) and not self.code.startswith(RECIPE.codes("blame", "cut", "world"))

    def failure(self, *, is_of_work: bool) -> Failure:
        """`is_of_work`: the statement ran the program's deferred constraints and triggers, and nothing of ours."""
        if is_of_work and self.is_the_messages:
            return Failure(self.text, Blame.MESSAGE)
        if self.code.startswith(POSTGRES_MISUSE):
            remedy = "to go on after an error, put the statement into `with connection.transaction():`"
            text = f"the program caught an error that had aborted the transaction ({self.text}); {remedy}"
            return Failure(text, Blame.UNKNOWN, is_retryable=False)
        may_recur = self.code.startswith((*POSTGRES_SESSION_LIMITS, *RECIPE.codes("blame", "cut", "unlisted")))
        return Failure(self.text, Blame.UNKNOWN if may_recur else Blame.NONE)


class PostgresBranch(Branch):
    def __init__(self, joining: Joining, connection: psycopg.Connection[Any] | psycopg.AsyncConnection[Any]) -> None:
        super().__init__(joining, connection)
        self._connection = connection
        self._own_user = ""

    async def check(self) -> None:
        if self._connection.closed:
            raise JoinError(f"the connection given for {self.name} is closed")
        if self._connection.pgconn.pipeline_status:
            raise JoinError(f"the connection given for {self.name} is in pipeline mode; enter the pipeline after join")
        if self._connection.pgconn.transaction_status != Status.IDLE:
            raise self.joining.transaction_is_open()

    async def begin(self) -> None:
        await self._check()
        begin = RECIPE.text("transaction", "begin")
        if self._connection.isolation_level is not None:
            level = psycopg.IsolationLevel(self._connection.isolation_level).name.replace("_", " ")
            begin += f"; SET TRANSACTION ISOLATION LEVEL {level}"
        values = {JOINED: self._literal(self.joining.gtrid), WITNESS: "'off'"}
        note = ", ".join(f"pg_catalog.set_config('{name}', {value}, false)" for name, value in values.items())
        begun = await self._run(f"BEGIN; SELECT {note}; COMMIT; {begin}; SET {WITNESS} = 'on'")
        if begun.error:
            raise JoinError(f"{self.name} cannot be used: {begun.error.text}", is_retryable=True)

    def is_closed_by_program(self) -> bool:
        return self._connection.closed and not self._connection.broken

    async def _check(self) -> None:
        """Checks that this is the registered database (P3) and takes writes. Notes the user that it works as.

        Only the user that prepared a branch can commit it, and the coordinator has to do that.
        """
        name, registered = self.name, self._literal(self._registered_user())
        run = await self._run(
            f"SELECT (SELECT resource_id::text FROM {self.joining.table('handfast_resource')}), "
            "pg_catalog.pg_is_in_recovery() OR pg_catalog.current_setting('transaction_read_only') = 'on', "
            "pg_catalog.quote_literal(session_user), "
            "pg_catalog.quote_literal(pg_catalog.current_setting('role')), current_user, "
            "(SELECT pg_catalog.pg_has_role(oid, current_user, 'MEMBER') FROM pg_catalog.pg_roles "
            f"WHERE rolname = {registered})"
        )
        if run.error:
            if run.error.code in ("42P01", "3F000"):  # There is no such table or schema.
                self.joining.check_id(None)
            raise JoinError(f"{name} cannot be used: {run.error.text}", is_retryable=True)
        found, only_reads, session, role, user, can_finish = run.row
        self.joining.check_id(found)
        if only_reads != "f":
            raise JoinError(f"{name} is a standby or read-only; connect to its primary, and let the connection write")
        if not self.is_last and can_finish == "f":
            remedy = f"connect as the registered user, or run: GRANT {user} TO that user"
            raise JoinError(
                f"the connection given for {name} is of {user}, whose branches the server cannot commit; {remedy}"
            )
        self._own_user = f"SET LOCAL SESSION AUTHORIZATION {session}; SET LOCAL ROLE {role}"

    def _registered_user(self) -> str | None:
        try:
            user = conninfo_to_dict(self.joining.resource.address).get("user")
        except psycopg.Error:  # The server knows settings that this libpq does not.
            return None
        return None if user is None else str(user)

    async def finish(self) -> None:
        pgconn = self._connection.pgconn
        if not self._connection.closed and (pgconn.pipeline_status or pgconn.transaction_status == Status.ACTIVE):
            text = "a statement, a COPY or a pipeline is still running; finish it inside the transaction's block"
            raise Failure(text, Blame.UNKNOWN, is_retryable=False)
        if self.is_last:
            # A failure that is found before the coordinator is asked costs nothing.
            await self._examine()
            return
        # It may be prepared all the same, if only the answer was lost. The coordinator finds it by its name and rolls
        # it back (P8).
        self._is_proved = True  # An interrupt may hide the PREPARE, which keeps the witness as a commit does.
        run = await self._end(RECIPE.text("transaction", "prepare", name=f"handfast:{self.joining.gtrid}:{self.name}"))
        self._is_proved = run.error is None
        if run.error and run.error.code == NOT_NULL and run.rows:
            raise self._ended()
        if run.error:
            raise run.error.failure(is_of_work=not run.rows)
        if not _is_whole(run):
            raise Failure("it did not prepare")
        self.is_ended = True

    async def _examine(self) -> None:
        """Checks whether the final query would fail, because of a constraint or because another transaction is open."""
        table = self.joining.table(OUTCOME_TABLE)
        begun = RECIPE.text("condition", "is_begun")
        look = f"SELECT {begun}, pg_catalog.to_regclass({self._literal(table)}) IS NOT NULL"
        run = await self._run(f"{RECIPE.text('transaction', 'deferred')}; {self._own_user}; {look}")
        if run.error:
            raise run.error.failure(is_of_work=not run.rows)
        if run.row[:1] != ["t"]:
            raise self._ended()
        self._is_proved = True
        if run.row[1:] != ["t"]:
            raise Failure(f"there is no table {table}")

    def _ended(self) -> Failure:
        self.was_rolled_back = True  # Unless the witness tells of a commit.
        return Failure(ENDED)

    async def commit(self) -> Decision:
        run = await self._end(RECIPE.text("transaction", "commit"))
        error = run.error
        if error is None:
            if _is_whole(run):
                self.is_ended = True
                return Decision(True)
        elif len(run.rows) < LAST - 1 and error.is_of_statement:
            if error.code == "23505" and (error.table, error.schema) == (OUTCOME_TABLE, self._bare_schema()):
                # The coordinator has written a rollback marker, so the transaction can never commit (P12).
                await self.roll_back()
                return Decision(False, "recovery had ended it before")
            # A failure to write the marker row does not count against the messages.
            raise error.failure(is_of_work=not run.rows)
        self.close()
        # If the database said nothing, only the connection is known to be gone.
        return Decision(False, error.text if error and error.code else "")

    async def _end(self, end: str) -> Run:
        gtrid = self._literal("\\x" + self.joining.gtrid_bytes.hex())
        condition = {name: RECIPE.text("condition", name) for name in ("is_begun", "is_flushed")}
        mark = RECIPE.text("transaction", "mark", outcome=self.joining.table(OUTCOME_TABLE), gtrid=gtrid, **condition)
        return await self._run(f"{RECIPE.text('transaction', 'deferred')}; {self._own_user}; {mark}; {end}")

    async def roll_back(self) -> bool:
        status = self._connection.pgconn.transaction_status
        if status == Status.IDLE and self._is_proved:
            return True
        if status == Status.ACTIVE:
            # Cancel the abandoned statement, or its locks would outlive the connection.
            with contextlib.suppress(psycopg.Error):
                self._connection.pgconn.get_cancel().cancel()
            self.close()
            return True
        roll_back = "" if status == Status.IDLE else RECIPE.text("transaction", "roll_back") + "; "
        settings = ", ".join(f"pg_catalog.current_setting('{name}', true)" for name in (JOINED, WITNESS))
        run = await self._run(f"{roll_back}SELECT {settings}")
        if run.error:
            self.close()
            return False
        if not self._is_proved:
            # If a pool has reset the session, a transaction that is gone at the commit may well have been committed.
            self.was_committed = run.row[1] == "on" if run.row[0] == self.joining.gtrid else self.was_rolled_back
        return True

    def close(self) -> None:
        self._connection.pgconn.finish()

    def blames(self, error: BaseException) -> bool:
        if not isinstance(error, psycopg.Error) or error.diag.source_function in RECIPE.codes("blame", "refuses_all"):
            return False
        code = error.sqlstate or ""
        if not code:
            # psycopg refuses some values itself, such as a text with NUL.
            return isinstance(error, psycopg.DataError)
        return code.startswith(RECIPE.codes("blame", "unlisted")) or Error("", code).is_the_messages

    async def _run(self, sql: str) -> Run:
        """Runs these statements in one message."""
        run = Run([], [], None)
        pgconn, until = self._connection.pgconn, time.monotonic() + self.patience
        try:
            pgconn.send_query(sql.encode(self._connection.info.encoding))
            while pgconn.flush():
                await self.io.wait_for_socket(pgconn.socket, is_writing=True, within=until - time.monotonic())
                pgconn.consume_input()
            while True:
                while pgconn.is_busy():
                    await self.io.wait_for_socket(pgconn.socket, is_writing=False, within=until - time.monotonic())
                    pgconn.consume_input()
                result = pgconn.get_result()
                if result is None:
                    return run
                if result.status not in (pq.ExecStatus.COMMAND_OK, pq.ExecStatus.TUPLES_OK):
                    run = run._replace(error=run.error or self._error(result))
                    continue
                run.rows.append(result.command_tuples or 0)
                if result.ntuples:
                    run.row[:] = [self._text(result.get_value(0, column)) for column in range(result.nfields)]
        except (psycopg.Error, OSError) as error:
            # It is unknown which statements ran. The database rolls back any uncommitted work.
            pgconn.finish()
            return run._replace(error=run.error or Error(str(error)))
        except BaseException:
            pgconn.finish()
            raise

    def _error(self, result: pq.abc.PGresult) -> Error:
        def field(name: pq.DiagnosticField) -> str:
            return self._text(result.error_field(name)) or ""

        severity, code, detail = field(Field.SEVERITY_NONLOCALIZED), field(Field.SQLSTATE), field(Field.MESSAGE_DETAIL)
        text = f"{severity} {code}: {field(Field.MESSAGE_PRIMARY)}" if code else self._text(result.error_message) or ""
        return Error(
            text + (f" ({detail})" if detail else ""), code, severity, field(Field.TABLE_NAME), field(Field.SCHEMA_NAME)
        )

    def _text(self, value: bytes | None) -> str | None:
        return None if value is None else value.decode(self._connection.info.encoding, "replace")

    def _literal(self, text: str | None) -> str:
        """The text as an SQL literal. Its meaning does not depend on the session's setting for backslashes."""
        if text is None:
            return "NULL"
        return "E'" + text.replace("\\", "\\\\").replace("'", "''") + "'"

    def _bare_schema(self) -> str:
        """The schema is quoted for SQL on one side and bare on the other."""
        return self.joining.resource.schema.strip('"').replace('""', '"')


def _is_whole(run: Run) -> bool:
    return run.error is None and len(run.rows) == LAST and run.rows[MARK] == 1
