"""Ends a transaction whose last resource the application begins and commits, as a framework does.

The marker row precedes the work. The commit request only prepares, and its response has SQL that lets the database
commit. From then on the server follows the marker row, so both a report and a rollback only ask for the outcome.
"""

import contextlib
import inspect
from collections.abc import Awaitable, Callable, Sequence

from .. import _wire as wire
from .._commit._blame import HIDDEN, blame, blame_for_request
from .._commit._ending import ANSWERED_WITHIN, ASKED_FOR, COMMITTED, DatabaseOpen, Ending, known
from .._databases._facts import causes, sqlstate
from .._io import Blocking, Io, clean_up
from ..errors import COMMIT_UNDER_WAY, EndedByProgram, NotCommitted, Outcome, Refused, RequestError, RolledBack

Execute = Callable[[str], object]

PREPARED = Outcome("undecided", "prepared; the database's transaction decides")

# The class of SQLSTATEs with which the closing SQL of an ODBC resource reports that the marker row is gone.
CONSTRAINT_VIOLATED = "23"


async def run_sql(io: Io, execute: Execute, statements: Sequence[str]) -> object:
    """Returns the result of the last statement."""
    result = None
    for statement in statements:
        result = execute(statement)
        if not inspect.isawaitable(result):
            continue
        if isinstance(io, Blocking):
            if inspect.iscoroutine(result):
                result.close()
            raise TypeError("the function belongs to asyncio; use AsyncHandfast")
        result = await result
    return result


class Following(Ending):
    _remedy = "commit and roll back only outside of within, and let errors of the database leave its block"

    _is_prepared = False
    # The blame that a failed prepare leaves for the transaction's end, by when the database has rolled back.
    _postponed: wire.Blame | None = None
    # An interrupt of the prepare, which is raised after the probe.
    _interrupt: BaseException | None = None

    async def prepare(self, sends: list[wire.NewMessage]) -> list[str] | None:
        """Returns the closing SQL, or `None` if the server has found no open marker row."""
        assert self._session
        await self._reject_if_given_away()
        await self._finish()
        prepared = [branch.name for branch in self._branches]
        self._request = wire.Commit(self._id, prepared, sends, send_rows=self._joins.send_rows.written)
        self._follows_marker = True
        answer: wire.Go | wire.TransactionOutcome
        try:
            answer = await self._session.ask(self._request, (wire.Go, wire.TransactionOutcome), ANSWERED_WITHIN)
        except RequestError as error:
            code = error.code if isinstance(error, Refused) else None
            if error.may_have_happened or code == COMMIT_UNDER_WAY:
                raise
            self._follows_marker = False
            if code == wire.Refusal.MARKER_ABSENT:
                return None
            self._postponed = blame_for_request(error)
            raise RolledBack(f"rolled back: {error}", self._id, is_retryable=error.is_retryable) from error
        except BaseException as interrupt:
            if not await self._settle_prepare(interrupt):
                raise
            self._follows_marker, self._interrupt = False, interrupt
            return None
        if isinstance(answer, wire.Go):
            return answer.sql
        if answer.rows_stored:
            raise self._ended_by_program("committed")
        if answer.kind != answer.ROLLED_BACK:
            raise NotCommitted(f"the transaction could not be prepared: {known(answer).state}", self._id)
        self._follows_marker = False
        raise RolledBack(f"rolled back: {answer.reason}", self._id)

    async def _settle_prepare(self, interrupt: BaseException) -> bool:
        """Waits for the response to an interrupted prepare, and returns whether the marker row was absent.

        The interrupt makes the framework roll back. If that preceded the server's check, it would look like a rollback
        inside the block, after which a rollback without blame rejects the messages (P129).
        """
        assert self._session
        assert self._request
        self._postponed = blame("the prepare was given up before it was answered", wire.Blame.OUTAGE)
        await clean_up(self._server.io, interrupt, self._session.settle())
        answer = self._session.late_answer(self._request)
        if answer is not None:
            self._postponed = None
        return isinstance(answer, wire.Refusal) and answer.code == wire.Refusal.MARKER_ABSENT

    async def check_marker(self) -> list[str] | None:
        """Follows a failure of `prepare`. Returns the SQL that checks the marker row, or `None` if that is absent."""
        assert self._session
        try:
            return (await self._session.ask(wire.CheckMarker(self._id, probes=True), wire.MarkerOpen, ASKED_FOR)).sql
        except RequestError as error:
            return None if isinstance(error, Refused) and error.code == wire.Refusal.MARKER_ABSENT else []

    async def reject_if_gone(self, closing: Awaitable[None]) -> None:
        """Takes only a rejection from the SQL of `check_marker`. Otherwise the failure of `prepare` keeps the blame."""
        postponed = self._postponed
        try:
            await closing
        except EndedByProgram:
            raise
        except RolledBack:
            self._postponed = postponed

    async def close_database(
        self, execute: Execute, sql: list[str] | None, probe: str, *, is_odbc: bool, needs_closing: bool
    ) -> None:
        """Runs the closing SQL from `prepare`. It fails if the open transaction is not the one with the marker row."""
        if sql is None:
            if self.group_blame:  # The server would now take a rollback without blame for a rejection (P129).
                self.group_blame = blame("the database's transaction has failed", wire.Blame.OUTAGE)
            # This blame stays if the probe is interrupted, because rows may be stored.
            self.reject_at_end()
            gone = await self._marker_is_gone(execute, probe)
            raise self._interrupt or gone
        try:
            await run_sql(self._server.io, execute, sql)
        except Exception as error:
            found = causes(error, self._state.outer)
            # A timeout says nothing about the marker row, which the server has just found open.
            if any(isinstance(cause, TimeoutError) for cause in found):
                raise await self._fail_at_end(error) from error
            if is_odbc:
                # Nor does a deadlock, after which the probe would work.
                if not needs_closing or (await self._state.classify(self._describe(error))).retryable:
                    raise await self._fail_at_end(error) from error
                # The probe would fail at a database that aborts its transaction at an error.
                if any(sqlstate(cause).startswith(CONSTRAINT_VIOLATED) for cause in found):
                    raise self.reject_at_end() from error
            raise await self._marker_is_gone(execute, probe, error) from error

    async def confirm(self, execute: Execute, sql: list[str]) -> None:
        """Follows the closing SQL. In a worker, `sql` lifts the script's guards."""
        try:
            await run_sql(self._server.io, execute, sql)
        except Exception as error:
            raise await self._fail_at_end(error) from error
        self._is_prepared = True

    async def _marker_is_gone(self, execute: Execute, probe: str, cause: Exception | None = None) -> RolledBack:
        """If the connection still works, the statements since the rollback may have committed one by one."""
        try:
            await run_sql(self._server.io, execute, [probe])
        except Exception as error:
            return await self._fail_at_end(error, cause)
        return self.reject_at_end()

    def _describe(self, error: Exception) -> list[wire.DatabaseError]:
        return self._state.describe(error, wire.DatabaseError.COMMIT, self._joins.within or "")

    async def _fail_at_end(self, error: Exception, cause: Exception | None = None) -> RolledBack:
        text, detail = "the database's transaction has failed", str(cause or error) or type(cause or error).__name__
        told = blame(f"{text}: {HIDDEN if self._state.held.has_ciphertext else detail}", wire.Blame.UNKNOWN)
        told.causes, self._postponed = self._describe(error), told
        verdict = await self._state.classify(told.causes)
        return RolledBack(f"rolled back: {text}: {detail}", self._id, is_retryable=verdict.retryable)

    def reject_at_end(self) -> RolledBack:
        ended = self._ended_by_program("rolled back inside within, or did not run its SQL")
        self._postponed = blame(ended, wire.Blame.REJECT)
        return ended

    async def _commit(self, sends: list[wire.NewMessage]) -> None:
        if not self._is_prepared:
            text = "commit() was called inside within, whose database commits"
            await self._roll_back_databases()
            await self._tell_rollback(blame(text, wire.Blame.UNKNOWN), text)
            raise RolledBack(f"rolled back: {text}", self._id, is_retryable=False)
        if self.is_database_open:
            self.outcome = PREPARED
            return
        if self.may_go_ahead and self._session:
            with contextlib.suppress(RequestError):
                self.report = await self._session.start(wire.ReportOutcome(self._id, committed=True, ahead=True))
        self._conclude(COMMITTED if self.report else await self._report(False))

    def _check_rollback(self, error: BaseException | None) -> None:
        super()._check_rollback(error)
        if isinstance(self.outcome, DatabaseOpen) and getattr(error, "is_retryable", False):
            text = f"{error}; the database's transaction is still open, and must roll back before a retry"
            raise RolledBack(text, self._id, is_retryable=False) from error

    def _has_early_marker(self) -> bool:
        return True

    def _is_final(self, outcome: Outcome) -> bool:
        """The application may keep its transaction open until this one has ended."""
        return super()._is_final(outcome) or isinstance(outcome, DatabaseOpen)

    async def _tell_rollback(self, told: wire.Blame, reason: str, *, is_for_all: bool = False) -> None:
        if not self._state.is_over:
            self._postponed = told
            return
        names_message = told.kind in (wire.Blame.MESSAGE, wire.Blame.REJECT) or told.retry_after_ms is not None
        if self._postponed and (self._postponed.kind == wire.Blame.REJECT or not names_message):
            told, is_for_all = self._postponed, self._postponed.kind == wire.Blame.REJECT
        await super()._tell_rollback(told, reason, is_for_all=is_for_all)
