"""The block of `within`, in which a transaction follows one that the application begins and commits at its database."""

import asyncio
import contextlib
import functools
from collections.abc import Iterator

from .. import _wire as wire
from .._commit._joins import Joins
from .._commit._send_rows import WithinRows
from .._commit._state import Phase, State, ended_early
from .._databases._branch import opening, run_each, undo
from .._databases._facts import causes, is_outage
from ..errors import EndedByProgram, JoinError, Refused, RolledBack
from ._anchors import MYSQL, ODBC, Anchor
from ._following import Execute, Following, run_sql

# MariaDB and MySQL refuse this in a transaction, which stays intact. Outside of one it changes nothing for a writer.
OUTSIDE_ONLY = "SET TRANSACTION READ WRITE"

REMEDY = "the function of within must run its SQL in an open transaction at the registered database"


class Within:
    def __init__(self, state: State, joins: Joins) -> None:
        self.enlisted: wire.Enlisted | None = None
        self.kind = ""
        """The kind of the database, once it is enlisted."""
        self.error: Exception | None = None
        """The first exception of the block. It gives the blame, because a framework may catch it or retry."""
        self.following: Following | None = None
        """The ending that has begun when the transaction has left the block."""
        self.is_guarded = False
        """A worker's adapter owns the database's transaction, so the script may limit it and end its session."""
        self.was_closed = False
        """The handler has closed the adapter's connection."""
        self.execute_after_failure: Execute | None = None
        """It bypasses an ORM that would refuse statements until its rollback."""
        self.execute_in_orm: Execute | None = None
        """It sets the savepoints that an ORM has postponed, and does not flush."""
        self._script = wire.Script()
        self._state = state
        self._joins = joins

    def is_inside(self, name: str) -> bool:
        return self._joins.within == name and not self.following

    @contextlib.contextmanager
    def around(self, *, ends_with_it: bool) -> Iterator[None]:
        """Encloses `enter`, the block and `leave`. Any exception dooms the transaction.

        `ends_with_it`: the transaction ends before the database's, and so never learns its outcome.
        """
        is_first = self._joins.within is None
        try:
            yield
        except BaseException as error:
            self.fail(error)
            raise
        finally:
            if is_first and not ends_with_it and self.enlisted:
                self._joins.is_database_open = False

    async def enter(self, name: str, execute: Execute, anchor: Anchor | None) -> None:
        """Enlists the database and runs the opening SQL, outside of a turn because the hooks of an ORM may send."""
        state, run = self._state, functools.partial(run_sql, self._state.server.io, execute)
        if anchor:
            async with opening(state, name, REMEDY):
                await anchor.set(run, state.outer)
        try:
            sql = await self._enlist(name, anchor)
        except Exception, asyncio.CancelledError:
            if anchor:
                await anchor.unset()
            raise
        try:
            await run_each(run, self._script.settings)
            async with opening(state, name, REMEDY):
                await (anchor.open(sql) if anchor else run(sql))
        except JoinError:
            if not (anchor and anchor.is_overtaken):
                raise
        if anchor and anchor.is_overtaken:
            text = f"the transaction at {name} has ended while within was starting, and nothing was sent"
            raise EndedByProgram(f"{text}; wait for concurrent calls before you end it", state.id)
        if not state.is_active():
            # The server may have found no marker and returned the messages, so their rows must not be written.
            raise ended_early("within")

    async def _enlist(self, name: str, anchor: Anchor | None) -> list[str]:
        """Returns the opening SQL."""
        state, joins = self._state, self._joins
        async with state.turn():
            if joins.within is not None and not state.is_over:
                raise RolledBack("a transaction can enter within only once; retry the whole transaction", state.id)
            session, _ = await state.begin()
            joins.within = name
            try:
                values = await anchor.values_for(session) if anchor else None
                limit_ms = max(1, int(state.seconds_left() * 1000)) if self.is_guarded else 0
                resource, self.enlisted = await joins.enlist(name, wire.Enlist.WITHIN, values, limit_ms)
            except Refused as error:
                joins.refusal = error
                raise
            self.kind, joins.is_database_open = resource.kind, True
            self._script = self.enlisted.script or self._script
            if anchor:
                anchor.note_enlisted(resource)
            return self.enlisted.sql

    def follow_savepoints(self, name: str, execute: Execute, connection: object, anchor: Anchor | None) -> None:
        """Follows `enter`. Each later send writes its row."""
        rows = WithinRows(self._state.server.io, execute, connection, self.execute_in_orm, anchor)
        self._joins.send_rows.add(name, self._script.send, rows)

    async def undo(self, execute: Execute, *, is_in_use: bool) -> None:
        """Follows a failure in a worker, ahead of the adapter's rollback. `is_in_use`: the handler may still write."""
        run = functools.partial(run_sql, self._state.server.io, self.execute_after_failure or execute)
        script, self._script = self._script, wire.Script()
        if not is_in_use:
            await undo(self._state, self._joins.within or "", run, script)
        if is_in_use or await run_each(run, script.roll_back):
            await run_each(run, script.abort)

    def fail(self, error: BaseException) -> None:
        state = self._state
        if isinstance(error, Exception) and state.fault is None:
            self.error = error
        is_retryable = any(map(is_outage, causes(error, state.outer))) and getattr(error, "is_retryable", True)
        failure = RolledBack(f"{type(error).__name__}: {error}", state.id, is_retryable=is_retryable)
        failure.__cause__ = error
        state.fail("within", failure)

    async def leave(self, execute: Execute, anchor: Anchor | None = None) -> None:
        """Prepares the transaction and runs the closing SQL."""
        state = self._state
        if state.fault is None and not state.is_over:
            for orm in state.orms:
                await orm.flush()
        async with state.last_turn():
            if state.is_over:
                raise RolledBack("rolled back: the transaction was ended inside within", state.id, is_retryable=False)
            ending, failure = self._follow(), None
            try:
                state.check_awaited()
                if state.fault is not None:
                    raise state.fault.rolled_back("rolled back", state.id)
                sql = await ending.prepare(state.last_sends.messages)
            except RolledBack as error:
                # The block may have gone on after a hidden rollback, as when the prepare finds no marker row (P129).
                failure, sql = error, [] if isinstance(error, EndedByProgram) else await ending.check_marker()
        assert self.enlisted
        probe, needs_closing = self.enlisted.probe, self.enlisted.needs_closing
        if anchor:
            execute, sql, probe = anchor.run, sql and anchor.closing(sql), anchor.probe(probe)
        closing = ending.close_database(execute, sql, probe, is_odbc=self.kind == ODBC, needs_closing=needs_closing)
        if failure:
            await ending.reject_if_gone(closing)
            raise failure
        await closing
        await ending.confirm(execute, self._script.commit)

    async def check(self, execute: Execute, error: Exception) -> None:
        """Looks at an exception of the block, before the framework rolls back.

        A client's `within` in the block may have found no transaction, as after a swallowed deadlock at MariaDB. If
        that holds for this connection, the statements since then have committed one by one (P129). The same may
        hold if the row of a send has failed, which keeps the block from reaching the prepare's check.
        """
        state = self._state
        if self._joins.send_rows.was_refused and state.held.keys and state.is_active():
            try:
                await self.leave(execute)
            except RolledBack as failure:
                if isinstance(failure, EndedByProgram):
                    raise failure from error
        failures = [each for each in causes(error, state.outer) if isinstance(each, (EndedByProgram, JoinError))]
        if self.kind != MYSQL or not state.is_active() or all(each.is_retryable for each in failures):
            return
        if not await run_each(functools.partial(run_sql, state.server.io, execute), [OUTSIDE_ONLY]):
            raise self._follow().reject_at_end() from error

    def _follow(self) -> Following:
        self._state.advance(Phase.PREPARED)
        self.following = Following(self._state, self._joins)
        return self.following
