"""Commits or rolls back a transaction. A commit has four steps:

1. The client finishes all branches: two-phase databases prepare, and the last resource runs the script's `close`.
   Branches at other queue managers are ended, and the coordinator prepares them. Any failure rolls everything back.
2. The client sends a commit request that lists the prepared branches. If there is no last resource, the response is
   the outcome. A last resource that is the only branch is closed after this request, during the coordinator's fsync.
3. Otherwise, the coordinator durably records that the last resource decides, and responds with `go` (P11). The client
   commits at that database, with the marker row. This commit is the decision.
4. The client reports the result, and the coordinator responds with the outcome. Unless the errors of a failed commit
   prove a rollback, the coordinator queries the database itself (P12).
"""

import contextlib
import dataclasses
import functools
from collections.abc import Callable

from .. import _wire as wire
from .._arguments import as_text
from .._clock import monotonic
from .._connection._session import Call, Server, Session
from .._databases._branch import Branch
from .._databases._facts import causes
from .._io import run
from .._location import located
from ..errors import (
    COMMIT_UNDER_WAY,
    EndedByProgram,
    Heuristic,
    Outcome,
    Refused,
    RequestError,
    RolledBack,
    Unknown,
)
from ._blame import HIDDEN, blame, blame_for_request, connection_loss, is_counted, of_batch
lazy from ._joins import Joins
lazy from ._state import State

# The timeout for the response to a commit request.
ANSWERED_WITHIN = 60.0
# How long a commit polls for its outcome after losing its connection. This allows for a server restart.
ASKED_FOR = 15.0
# How long the server waits for a decision before it responds to an outcome query.
OUTCOME_WAIT = 5.0

PAUSE_MIN, PAUSE_MAX = 0.05, 2.0

UNDECIDED, COMMITTED, ROLLED_BACK = Outcome("undecided"), Outcome("committed"), Outcome("rolled back")

LEAVE_IT = (
    "leave commit() and rollback() to Handfast, avoid DDL at MariaDB and MySQL and OR ROLLBACK at SQLite, "
    "and open the connection, or take it from its pool, outside of the transaction's block"
)


class RowsStored(Outcome):
    """A rollback after the database has committed the early marker. The received messages are dead letters."""


class DatabaseOpen(Outcome):
    """The database's transaction that has the early marker has not ended yet."""


class Ending:
    """Ends one transaction. Only a report on the original `session` decides it (P11). No ID means it never began."""

    _remedy = LEAVE_IT

    def __init__(self, state: State, joins: Joins) -> None:
        self.outcome = UNDECIDED
        self.is_counted = False
        self.verdict = wire.TransactionOutcome()
        """The server's judgement of the causes that were reported with the rollback (P170)."""
        self.is_database_open = False
        """The application has yet to end a transaction that may have an early marker, so a rollback does not wait."""
        self.is_held = False
        """After a timeout, the server keeps the messages locked until a request to roll back."""
        self.may_go_ahead = False
        """If the last resource is the only one, its commit is the outcome, and the report is not waited for."""
        self.unconfirmed_on: Session | None = None
        """The session on which the commit was reported without waiting for the response."""
        self.report: Call | None = None
        """The same after `within`, where the caller has to read the response later (P157)."""
        self.group_blame = wire.Blame() if state.held.run_singly and not state.held.has_timed_out else None
        """Replaces any blame but the rejection of all messages, because a worker will repeat them singly."""
        self._state = state
        self._joins = joins
        self._server = state.server
        self._session = state.session
        self._id = state.id or ""
        self._branches = list(joins.branches.values())
        self._remotes = list(joins.remotes.values())
        for branch in self._branches:
            branch.stop_timer()
        # The progress of the commit, which `recover` uses.
        self._request: wire.Commit | None = None
        self._deciding: Branch | None = None
        self._has_committed = False
        # The server may have delegated to an early marker, which then decides even after a request to roll back.
        self._follows_marker = False
        # The coordinator rolls back the other queue managers, with the blame that its check of the marker gives.
        self._leaves_remotes = False

    async def commit(self, sends: list[wire.NewMessage]) -> None:
        """Commits with the last `sends`, and raises an exception for any other outcome."""
        self.may_go_ahead &= all(each.is_last for each in self._branches)
        self.may_go_ahead &= not self._remotes and not self._joins.is_shared
        try:
            await self._commit(sends)
        except RolledBack as error:
            self._check_rollback(error)
            if self.outcome != COMMITTED:
                # A coordinator that restarted before it prepared these branches does not know them.
                await self._roll_back_remotes(wire.Blame())
                raise

    def _check_rollback(self, error: BaseException | None) -> None:
        """Raises in place of `error` if the server has found an early marker stored, or cannot tell yet."""
        if isinstance(self.outcome, RowsStored) and not isinstance(error, EndedByProgram):
            raise self._ended_by_program("committed") from error
        if self.outcome.state != "rolled back" and not self.is_database_open:
            self._conclude(self.outcome)

    async def _commit(self, sends: list[wire.NewMessage]) -> None:
        if self._session is None or not self._id:
            self.outcome = COMMITTED
            return
        last = next((branch for branch in self._branches if branch.is_last), None)  # The coordinator allows only one.
        # Another queue manager can only record the blame before it prepares, so a failure must be found first (P22).
        is_early = self._branches == [last] and not self._remotes
        # An early marker that the program has committed must be found before the server relies on it (P48).
        is_early &= last is not None and not last.joining.has_early_marker
        # A refusal of a dependent or a participant would return the messages before they can be rejected.
        is_early &= not self._joins.is_shared
        await self._reject_if_given_away()
        if not is_early:
            await self._finish()
        prepared = [branch.name for branch in self._branches if branch is not last]
        ask = wire.Commit(self._id, prepared, sends, self._joins.cached, self._joins.send_rows.written)
        try:
            answer = await self._ask(ask, is_early=is_early)
        except RequestError as error:
            # No `go` came, and a late one is ignored: the last resource rolls back (P21).
            await self._roll_back_databases()
            if not error.may_have_happened and not (isinstance(error, Refused) and error.code == COMMIT_UNDER_WAY):
                await self._tell_rollback(blame_for_request(error), str(error))
                raise RolledBack(f"rolled back: {error}", self._id, is_retryable=error.is_retryable) from error
            outcome = await self._ask_until(monotonic() + ASKED_FOR)
        else:
            if isinstance(answer, wire.Go):
                if last is None:
                    raise self._unknown()
                await self._decide(last, answer)
                return
            await self._roll_back_databases()
            outcome = known(answer)
            if self.is_held and outcome.state == "rolled back":
                await tell_rollback(self._session, wire.Rollback(self._id))
            if outcome.state == "undecided":
                outcome = await self._ask_until(monotonic() + ASKED_FOR)
        if outcome.state == "committed" and last is not None:
            outcome = Outcome("heuristic", f"{last.name} has not committed")
        self._conclude(outcome)

    async def _ask(self, ask: wire.Commit, *, is_early: bool) -> wire.Go | wire.TransactionOutcome:
        """Requests the commit. `is_early`: the last resource is closed meanwhile, and its failure comes first."""
        assert self._session
        self._request = ask
        try:
            call = await self._session.start(ask)
        except RequestError:
            if is_early:
                await self._finish()
            raise
        if is_early:
            await self._finish()
        return await self._session.answer_to(call, (wire.Go, wire.TransactionOutcome), ANSWERED_WITHIN)

    async def _reject_if_given_away(self) -> None:
        for branch in self._branches:
            if branch.is_given_away():
                await self._roll_back_databases()
                raise await self._reject(f"closed or reused its connection to {branch.name}, and may have committed")

    async def _finish(self) -> None:
        """Prepares or closes every branch."""
        for branch in self._branches:
            try:
                await branch.finish()
            except Exception as error:
                told = await self._blame_for_step(branch, wire.DatabaseError.CLOSE, error)
                await self._tell_rollback(told, f"{branch.name} could not commit: {error}")
                raise await self._failed(branch, error, told) from error
        for remote in self._remotes:
            try:
                await remote.end()
            except RequestError as error:
                await self._roll_back_databases()
                text = f"{remote.name} could not commit: {error}"
                await self._tell_rollback(blame(text, wire.Blame.OUTAGE), text)
                raise RolledBack(f"rolled back: {text}", self._id) from error

    async def _decide(self, last: Branch, go: wire.Go) -> None:
        """Commits at the last resource after `go`."""
        self._follows_marker = last.joining.has_early_marker
        self._deciding = last
        try:
            await last.commit(go.sql)
        except Exception as error:
            told = await self._blame_for_step(last, wire.DatabaseError.COMMIT, error)
            outcome = self.outcome = await self._report(False, self._complete(told))
            if outcome.state == "rolled back":
                self.is_counted = is_counted(self.verdict.blame or wire.Blame())
                raise await self._failed(last, error, told) from error
            self._conclude(outcome)
            return
        self._has_committed, is_certain = True, not go.verifies
        if self.may_go_ahead and is_certain:
            assert self._session
            # Without the report, the coordinator finds the marker row (P12).
            with contextlib.suppress(RequestError):
                await self._session.tell(wire.ReportOutcome(self._id, committed=True, ahead=True))
            self.outcome, self.unconfirmed_on = COMMITTED, self._session
            return
        outcome = await self._report(True)
        if outcome.state == "rolled back" and is_certain:
            outcome = Outcome("heuristic", f"{last.name} has committed, and the coordinator has rolled back")
        self._conclude(outcome)

    async def _report(self, is_committed: bool, told: wire.Blame | None = None) -> Outcome:
        """Reports the result of the commit. Returns the coordinator's outcome."""
        assert self._session
        until = monotonic() + ASKED_FOR
        try:
            ask = wire.ReportOutcome(self._id, is_committed, blame=told)
            self.verdict = await self._session.ask(ask, wire.TransactionOutcome, ASKED_FOR)
            outcome = known(self.verdict)
        except RequestError:
            # A report over another session decides nothing (P11). The coordinator asks the database itself.
            self._session.close()
            outcome = UNDECIDED
        return outcome if self._is_final(outcome) else await self._ask_until(until)

    def _is_final(self, outcome: Outcome) -> bool:
        """Whether asking again is of no use. A database soon rolls back a branch whose connection is closed."""
        return outcome.state != "undecided"

    async def recover(self) -> None:
        """Completes an interrupted commit or rollback and determines the outcome, without counting a failure."""
        if self._session is None or not self._id or self.outcome != UNDECIDED:
            return
        if self._request or self._session.is_torn:
            await self._session.settle()
        if self._deciding is not None:
            if not self._deciding.is_ended:
                self._deciding.driver.close()
            self.outcome = await self._report(self._has_committed)
            return
        await self._roll_back_databases()
        await self._request_rollback(wire.Blame())
        self.outcome = await self._ask_until(monotonic() + ASKED_FOR) if self._request else ROLLED_BACK

    def release(self) -> None:
        """Releases the connections. If the outcome is unknown, closes them so the coordinator can resolve it (P21)."""
        for branch in self._branches:
            if self.outcome == UNDECIDED and not branch.is_ended:
                branch.driver.close()
            branch.release()
        for remote in self._remotes:
            remote.release()
        if self._session is None:
            return
        if self.outcome == UNDECIDED:
            self._session.close()
        self._server.keep(self._session)

    async def _ask_until(self, until: float) -> Outcome:
        """Polls the coordinator until the transaction is decided."""
        pause = PAUSE_MIN
        while True:
            try:
                outcome = await ask_outcome(self._server, self._id, until - monotonic())
            except RequestError as error:
                if not error.is_retryable:
                    return UNDECIDED
                outcome = UNDECIDED
            if self._is_final(outcome) or monotonic() + pause >= until:
                return outcome
            await self._server.io.sleep(pause)
            # The members of a cluster pace their clients by holding requests until there is a leader.
            pause = PAUSE_MIN if self._server.members.is_cluster else min(2 * pause, PAUSE_MAX)

    def _conclude(self, outcome: Outcome) -> None:
        self.outcome = outcome
        if outcome.state == "rolled back":
            raise RolledBack(f"rolled back: {outcome.reason}", self._id)
        if outcome.state == "heuristic":
            look = f"look at it with: handfast transaction show {self._id}"
            raise Heuristic(f"transaction {self._id} ended otherwise than decided: {outcome.reason}; {look}", self._id)
        if outcome.state != "committed":
            raise self._unknown()

    def _unknown(self) -> Unknown:
        reason = self.outcome.reason if isinstance(self.outcome, DatabaseOpen) else ""
        return Unknown(self._id, functools.partial(ask_blocking, self._server, self._id), reason)

    async def _blame_for_step(self, branch: Branch, step: int, error: Exception) -> wire.Blame:
        """Rolls the databases back after an error of the script, and describes it."""
        await self._roll_back_databases()
        detail = HIDDEN if self._state.held.has_ciphertext else str(error).strip()
        told = blame(f"{branch.name} could not commit: {detail}", wire.Blame.UNKNOWN)
        told.causes = self._state.describe(error, step, branch.name) + connection_loss([], self._state, self._joins)
        return told

    async def _failed(self, branch: Branch, error: Exception, told: wire.Blame) -> RolledBack:
        """The exception for an error of the script, by the server's verdict."""
        verdict = self.verdict = self.verdict if self.verdict.blame else await self._state.classify(told.causes)
        if verdict.ended_by_program:
            return self._ended_at(branch.name)
        is_retryable = verdict.retryable or self._state.held.has_batch
        text = f"{branch.name} could not commit: {str(error).strip()}{verdict.advice and f'; {verdict.advice}'}"
        return RolledBack(f"rolled back: {text}", self._id, is_retryable=is_retryable)

    def _ended_at(self, name: str) -> EndedByProgram:
        if self.verdict.blame and self.verdict.blame.kind == wire.Blame.REJECT:
            return self._ended_by_program(f"committed or rolled back at {name}")
        return EndedByProgram(
            f"rolled back: {name} has refused that the program ends the transaction; {self._remedy}", self._id
        )

    async def roll_back(self, error: BaseException | None, told: Callable[[], wire.Blame]) -> None:
        """Rolls back the databases first, so that their rows are free when the messages are back in their queues.

        `error`: the exception that ended the work. `told` gives the blame, once it is known which databases are well.
        """
        await self._roll_back_databases()
        found = [] if error is None else causes(error, self._state.outer)
        ended = None
        if names := [each.name for each in self._branches if each.has_autocommitted]:
            ended = await self._reject(f"committed or rolled back at {', '.join(names)}")
        elif names := [each.name for each in self._branches if any(map(each.driver.has_refused, found))]:
            ended = self._ended_at(names[0])
            await self._tell_rollback(blame(located(str(ended), found), wire.Blame.UNKNOWN), "")
        else:
            await self._tell_rollback(told(), "")
        if error is not None and not isinstance(error, Exception):
            return
        self._check_rollback(ended or error)
        if self.verdict.ended_by_program and self._branches and not isinstance(error, EndedByProgram):
            ended = self._ended_at(" or ".join(each.name for each in self._branches))
        if ended:
            raise ended from error

    async def _reject(self, deed: str) -> EndedByProgram:
        """Dead-letters the received messages at once, because each further delivery would write their rows again.

        This includes every message of a batch, because nobody knows whose rows were committed.
        """
        error = self._ended_by_program(deed)
        await self._tell_rollback(blame(error, wire.Blame.REJECT), str(error), is_for_all=True)
        return error

    def _ended_by_program(self, deed: str) -> EndedByProgram:
        text = (
            f"the transaction was ended by the program, its pool or its ORM, which {deed}. Committed rows stay, "
            f"nothing was sent, and any received messages are dead-lettered; {self._remedy}"
        )
        return EndedByProgram(text, self._id)

    async def _roll_back_databases(self) -> None:
        """The coordinator rolls back the prepared branches, by name."""
        for branch in self._branches:
            await branch.end_by_rollback()

    async def _roll_back_remotes(self, told: wire.Blame) -> None:
        for remote in [] if self._leaves_remotes else self._remotes:
            await remote.roll_back(told)

    def _complete(self, told: wire.Blame, *, is_for_all: bool = False) -> wire.Blame:
        """Adapts a blame to a batch or a group. From the causes, the server learns whether rows may be stored."""
        facts = told.causes
        if self._state.held.has_batch and not is_for_all:
            told = self.group_blame or of_batch(told)
            # The server would replace a group's outage with what the causes count.
            facts = [] if told is self.group_blame and told.kind != wire.Blame.NONE else facts
        return dataclasses.replace(told, causes=self._state.undo_errors + facts)

    async def _tell_rollback(self, told: wire.Blame, reason: str, *, is_for_all: bool = False) -> None:
        told = self._complete(told, is_for_all=is_for_all)
        if self._session and self._request:
            # The coordinator refuses a rollback between a commit request and its `go` (P11).
            await self._session.settle()
        if is_counted(told) and not is_for_all and await self._has_worked_elsewhere():
            told = blame(told.error, wire.Blame.OUTAGE)
        outcome = await self._request_rollback(told)
        if self._follows_marker and not self._is_final(outcome) and not self.is_database_open:
            outcome = await self._ask_until(monotonic() + ASKED_FOR)
        is_checked = isinstance(outcome, (RowsStored, DatabaseOpen)) and outcome.state == "rolled back"
        is_otherwise = self._follows_marker and outcome.state != "rolled back"
        self.outcome = outcome if is_checked or is_otherwise else Outcome("rolled back", reason)
        self.is_counted = is_counted(self.verdict.blame or told) or isinstance(outcome, RowsStored)
        if self._has_early_marker() and self.outcome.state == "rolled back":
            await self._roll_back_remotes(told)

    def _has_early_marker(self) -> bool:
        return self.is_database_open or any(branch.joining.has_early_marker for branch in self._branches)

    async def _request_rollback(self, told: wire.Blame) -> Outcome:
        if self._has_early_marker():
            # The messages of other queue managers too must stay locked until the coordinator has checked the marker.
            for remote in self._remotes:
                with contextlib.suppress(RequestError):
                    await remote.end()
        elif not self._request:
            # Once asked to commit, the coordinator alone decides these branches.
            await self._roll_back_remotes(told)
        if self._session is None or not self._id:
            return UNDECIDED
        self.verdict = await tell_rollback(self._session, wire.Rollback(self._id, told, self.is_database_open))
        outcome = known(self.verdict)
        self._leaves_remotes = self._has_early_marker() and (outcome != UNDECIDED or self.is_database_open)
        return outcome

    async def _has_worked_elsewhere(self) -> bool:
        """Whether the cached last resource is no longer the registered one, so that its failures do not count (P22)."""
        if self._joins.cached is None or self._session is None:
            return False
        if self._request and isinstance(self._session.late_answer(self._request), wire.Go):
            return False  # The coordinator has compared them.
        try:
            enlisted = await self._session.ask(wire.Enlist(self._id, self._joins.cached.name), wire.Enlisted, ASKED_FOR)
        except RequestError as error:
            return isinstance(error, Refused)
        return enlisted.resource != self._joins.cached


async def tell_rollback(session: Session, ask: wire.Rollback | wire.BranchRollback) -> wire.TransactionOutcome:
    """Requests a rollback. If the request is lost, the server rolls back when it detects the disconnect."""
    with contextlib.suppress(RequestError):
        # The coordinator answers with an outcome, and a queue manager with `Done`.
        answer = await (session.server if session.is_torn else session).ask(ask, wire.Answer, ASKED_FOR)
        if isinstance(answer, wire.TransactionOutcome):
            return answer
    return wire.TransactionOutcome()


async def ask_outcome(server: Server, id: str, within: float = 2 * OUTCOME_WAIT) -> Outcome:  # noqa: A002
    """Asks the coordinator once. Waits up to five seconds for a decision."""
    ask = wire.AskOutcome(as_text("id", id), int(max(0, min(OUTCOME_WAIT, within)) * 1000))
    return known(await server.ask(ask, wire.TransactionOutcome, 2 * OUTCOME_WAIT))


def ask_blocking(server: Server, id: str) -> Outcome:  # noqa: A002
    with contextlib.closing(server.blocking()) as blocking:
        return run(ask_outcome(blocking, id))


def known(outcome: wire.TransactionOutcome) -> Outcome:
    heuristic = {wire.Heuristic.COMMIT: "commit", wire.Heuristic.ROLLBACK: "rollback", wire.Heuristic.MIXED: "mixed"}
    if outcome.kind == outcome.COMMITTED:
        return Outcome("committed")
    kind = RowsStored if outcome.rows_stored else DatabaseOpen if outcome.database_open else Outcome
    if outcome.kind == outcome.ROLLED_BACK:
        return kind("rolled back", outcome.reason)
    if outcome.kind == outcome.HEURISTIC:
        return Outcome("heuristic", f"heuristic {heuristic.get(outcome.heuristic, 'hazard')}")
    return Outcome("forgotten") if outcome.kind == outcome.FORGOTTEN else kind("undecided", outcome.reason)
