"""Lets a Django connection join a transaction.

Handfast has to make the commit of the outermost atomic block. Either it opens that block itself (`Outermost`), or it
takes over the commit of a block that Django has opened (`Enclosed`).

Each call inside a savepoint registers an `on_commit` callback that does nothing, which Django drops if it rolls back to
that savepoint. A dropped call that is no send cannot be undone. A send has a row (P250), except in `Enclosed` and in a
dependent. There the sends of the dropped calls are discarded before the commit.
"""

import contextlib
import functools
import re
import sys
import weakref
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

from django import db
from django.db import transaction

from .._databases._branch import Branch, Joining
from .._io import Blocking, on_error, run
from .._sends import Sends
from ..errors import HandfastError, JoinError, RequestError, RolledBack
from ._orm import PREPARED, MarkedForRollback, Orm, wait_for_rows

if TYPE_CHECKING:
    from .._work import Work

# The names of Django's own savepoints are left out.
SAVEPOINT_SQL = re.compile(
    r"""(?:^|;)\s*(SAVEPOINT|RELEASE|ROLLBACK(?=(?:\s+(?:WORK|TRANSACTION))?\s+TO\b))
    (?:\s+(?:WORK|TRANSACTION|TO|SAVEPOINT)\b)*+\s*+["`]?+(?!s\d+_x\d+\b)([^\s;"`]+)""",
    re.IGNORECASE | re.VERBOSE,
)

_joined: weakref.WeakKeyDictionary[Any, Django] = weakref.WeakKeyDictionary()


def joined(connection: Any) -> Django | None:
    """The transaction that this thread's connection takes part in."""
    found = _joined.get(connection)
    if isinstance(found, Enclosed):
        found.end_if_undone()
    return _joined.get(connection)


def takes_part(connection: Any, work: Work) -> bool:
    """Whether the connection has joined any transaction, or is the one of this transaction's `within`."""
    if connection in _joined:
        return True
    # Only an `execute` that is a cursor's own method tells its connection.
    known = [each._connection for each in work.state.orms if isinstance(each, Within)]
    return bool(work.joins.within and connection.in_atomic_block and (not known or connection in known))


class _SavepointsUpTo:
    """The IDs of a connection's first `count` savepoints, which end in their numbers.

    Django's own set for an `on_commit` callback lacks the savepoints of `savepoint_create()`.
    """

    def __init__(self, count: int) -> None:
        self._count = count

    def __contains__(self, savepoint: str) -> bool:
        number = savepoint.rpartition("_x")[2]
        return number.isdigit() and int(number) <= self._count


class _Call:
    """The `on_commit` callback that stands for one call of a transaction."""

    sends: Sends | None = None

    def __call__(self) -> None:
        pass


class Django(Orm):
    def __init__(self, connection: Any, work: Work) -> None:
        self.work = work
        self.resource = ""
        self._connection = connection
        self._branch: Branch | None = None
        self._calls: set[_Call] = set()
        self._last_call = _Call()
        self._savepoints_before = connection.savepoint_state

    def _check_autocommit(self) -> None:
        connection = self._connection
        if not (connection.commit_on_exit if connection.in_atomic_block else connection.get_autocommit()):
            raise JoinError._misuse(f"Django's connection {connection.alias!r} cannot join while its autocommit is off")

    async def _join_driver(self, joining: Joining, *, may_adopt: bool) -> Branch:
        connection, driver = self._connection, self._connection.connection
        branch = self._branch = await Branch(joining, driver).join(may_adopt=may_adopt)
        branch.is_disowned = lambda: connection.connection is not driver or connection.closed_in_transaction
        return branch

    def _may_be_undone(self) -> bool:
        """Whether a savepoint may precede the next call."""
        return bool(self._connection.savepoint_ids or self._connection.savepoint_state != self._savepoints_before)

    def note_call(self) -> None:
        connection, self._last_call = self._connection, _Call()
        if not self._may_be_undone():
            return
        self._calls.add(self._last_call)
        connection.on_commit(self._last_call)
        if connection.in_atomic_block:
            _, *callback = connection.run_on_commit.pop()
            connection.run_on_commit.append((_SavepointsUpTo(connection.savepoint_state), *callback))

    def note_sends(self, sends: Sends) -> None:
        if self._branch and not self.work.joins.dependent:
            self._calls.discard(self._last_call)  # Its row follows the savepoint.
        else:
            self._last_call.sends = sends

    def _calls_left(self) -> Iterator[_Call]:
        """The calls that no rollback to a savepoint has touched."""
        callbacks = (entry[1] for entry in self._connection.run_on_commit)
        return (each for each in callbacks if isinstance(each, _Call) and each in self._calls)

    async def discard_undone(self) -> list[_Call]:
        """Discards the sends that Django has rolled back. Returns the calls that cannot be undone."""
        undone = self._calls.difference(self._calls_left())
        try:
            if sends := [call.sends for call in undone if call.sends]:
                await self.work.discard(sends)
        except RequestError as error:
            text = f"rolled back: the sends of an inner atomic block could not be undone: {error}"
            raise RolledBack(text, self.work.id, is_retryable=error.is_retryable) from error
        self._calls -= {call for call in undone if call.sends}
        return [call for call in undone if not call.sends]

    async def _follow_savepoints(self) -> None:
        if await self.discard_undone():
            text = "an inner atomic block was rolled back after a call that cannot be undone alone"
            raise RolledBack(f"rolled back: {text}; only send inside that block", self.work.id, is_retryable=False)

    def _drop_connection(self) -> None:
        with contextlib.suppress(db.Error):
            self._connection.close()

    async def _wait_for_rows(self) -> None:
        async def is_prepared(name: str) -> bool:
            with self._connection.cursor() as cursor:
                cursor.execute(PREPARED.format("%s"), [name])
                return cursor.fetchone() is not None

        assert self._branch
        with contextlib.suppress(db.Error):
            await wait_for_rows(self._branch, is_prepared)


class Outermost(Django):
    """The transaction is the outermost atomic block, from the join to its end."""

    _callbacks: list[object] | None = None

    def __init__(self, connection: Any, work: Work) -> None:
        # `django.db.connection` is a proxy for the connection of the current thread.
        super().__init__(db.connections[connection.alias], work)
        self._is_registered = connection is self._connection or connection is db.connection

    async def join(self, joining: Joining) -> Branch:
        connection, self.resource = self._connection, joining.name
        given = f"Django's connection {connection.alias!r}"
        if not isinstance(joining.io, Blocking):
            raise JoinError._misuse(f"{given} blocks; use Handfast in place of AsyncHandfast")
        if not self._is_registered:
            raise JoinError._misuse(f"{given} is not the one that django.db.connections has for this thread")
        if connection.in_atomic_block:
            remedy = f"join before that block, or use handfast.django.atomic({joining.name!r})"
            raise JoinError._misuse(f"{given} is inside an atomic block; {remedy}")
        self._check_autocommit()
        self._atomic = transaction.atomic(connection.alias)
        try:
            self._atomic.__enter__()
        except db.Error:
            self._drop_connection()  # Django replaces a lost connection only between requests.
            raise
        with on_error(self._leave_block):
            if connection.vendor == "sqlite":
                connection.connection.rollback()  # Django's BEGIN has not taken the write lock.
            branch = await self._join_driver(joining, may_adopt=False)
        _joined[connection] = self
        return branch

    async def flush(self) -> None:
        connection, id = self._connection, self.work.id  # noqa: A001
        if connection.savepoint_ids:
            raise RolledBack("rolled back: commit() was called inside an inner atomic block", id, is_retryable=False)
        if connection.closed_in_transaction:
            raise RolledBack(f"rolled back: the connection to {self.resource} was closed", id, is_retryable=False)
        if connection.needs_rollback:
            text = "Django has marked the transaction for rollback, after set_rollback(True) or a caught database error"
            raise MarkedForRollback(f"rolled back: {text}", id, is_retryable=False)
        await self._follow_savepoints()

    async def end(self, *, is_committed: bool) -> None:
        connection = self._connection
        if db.connections[connection.alias] is not connection:
            # Only the connection's own thread can leave the block, which it does at the end of the transaction's.
            connection.needs_rollback = True
            self.work.state.orms.append(self)
            return
        del _joined[connection]
        if connection.savepoint_ids:
            # The program has rolled back inside inner blocks. The first of them becomes the outermost one, and Django
            # refuses queries until that has ended.
            del connection.savepoint_ids[0], connection.atomic_blocks[0]
            connection.needs_rollback = True
            return
        callbacks = connection.run_on_commit
        self._leave_block()
        if is_committed:
            await self._wait_for_rows()
            self._callbacks = callbacks

    def run_callbacks(self) -> None:
        if self._callbacks:
            self._connection.run_on_commit = self._callbacks
            self._connection.run_and_clear_commit_hooks()

    def _leave_block(self) -> None:
        """No work is left. Django's rollback, unlike its commit, replaces a connection that is lost."""
        self._connection.needs_rollback = True
        try:
            self._atomic.__exit__(None, None, None)
        except db.Error:
            self._drop_connection()


class Enclosed(Django):
    """The transaction began inside an atomic block, as under `ATOMIC_REQUESTS`.

    The database joins only when the outermost block commits, because the release or rollback of a savepoint would
    remove what marks the branch. Django has no hook before a commit, so the connection's methods are replaced.
    An early marker row outlasts the release of a savepoint, and so is inserted as soon as the transaction has an ID.
    """

    def __init__(self, connection: Any, work: Work, resource: str) -> None:
        super().__init__(connection, work)
        self._check_autocommit()
        self.resource = resource
        self._is_committing = False
        # The call at which the early marker row was inserted.
        self._marked_at: _Call | None = None
        # The open savepoints of raw SQL, each with the calls that precede it.
        self._raw_savepoints: list[tuple[str, set[_Call]]] = []
        methods = {
            "commit": self._commit,
            "rollback": functools.partial(self._undo, connection.rollback),
            "close": functools.partial(self._undo, connection.close),
            "savepoint_rollback": functools.partial(self._roll_back_to, connection.savepoint_rollback),
        }
        # Another library may have replaced them before.
        self._replaced = {name: vars(connection).get(name) for name in methods}
        vars(connection).update(methods)
        # Django's `execute_wrapper()` removes the last entry.
        connection.execute_wrappers.insert(0, self._execute)
        _joined[connection] = self
        work.state.orms.append(self)
        # This entry stands for the block that begins the transaction, whose rows may depend on any call.
        self.note_call()

    @property
    def _is_attached(self) -> bool:
        return _joined.get(self._connection) is self

    def _detach(self) -> None:
        del _joined[self._connection]
        self._connection.execute_wrappers.remove(self._execute)
        for name, method in self._replaced.items():
            delattr(self._connection, name)
            if method is not None:
                setattr(self._connection, name, method)

    def end_if_undone(self) -> None:
        """If Django has rolled back everything since the transaction began, it goes on without Handfast.

        After a refused send it cannot, and the outermost block fails to commit.
        """
        if self.work.state.fault is None:
            self._end_if_nothing_is_left()

    def _end_if_nothing_is_left(self) -> None:
        if self._is_attached and not any(self._calls_left()):
            self._detach()
            silent = MarkedForRollback("Django has rolled the transaction back", is_retryable=False)
            run(self.work.leave(sys.exc_info()[1] or silent))

    def end_if_unused(self) -> None:
        if self._is_attached and len(self._calls) == 1:
            self._detach()
            run(self.work.give_back())

    def _undo(self, method: Callable[[], None]) -> None:
        try:
            method()
        finally:
            self._end_if_nothing_is_left()

    def _execute(self, execute: Callable[..., object], sql: object, *arguments: object) -> object:
        """Drops the calls that a rollback in raw SQL has undone, as Django does for its own savepoints."""
        result = execute(sql, *arguments)
        for verb, name in SAVEPOINT_SQL.findall(sql.lower()) if isinstance(sql, str) else ():
            savepoints = self._raw_savepoints
            # An unknown savepoint precedes this transaction.
            index = max((index for index, each in enumerate(savepoints) if each[0] == name), default=-1)
            if verb == "savepoint":
                savepoints.append((name, self._calls.copy()))
            elif verb == "release":
                del savepoints[max(index, 0) :]
            else:
                del savepoints[index + 1 :]
                undone = self._calls - savepoints[index][1] if savepoints else self._calls
                callbacks = self._connection.run_on_commit
                callbacks[:] = [each for each in callbacks if not (isinstance(each[1], _Call) and each[1] in undone)]
                self._restore_marker()
        return result

    def _roll_back_to(self, method: Callable[[str], None], sid: str) -> None:
        method(sid)
        self._restore_marker()

    def _restore_marker(self) -> None:
        """Replaces an early marker row that a rollback has removed. The savepoint proves that no other came first."""
        is_active = self.work.outcome is None and any(self._calls_left())
        if is_active and self._marked_at and self._marked_at not in self._calls_left():
            self.note_call()
            self.note_sends(Sends(None))
            with contextlib.suppress(HandfastError):  # The commit raises it.
                self.note_begin()

    def _commit(self) -> None:
        connection = self._connection
        connection.validate_thread_sharing()
        connection.validate_no_atomic_block()
        self.end_if_undone()
        if self._is_attached:
            callbacks = connection.run_on_commit
            self._detach()
            try:
                self._commit_together()
            finally:
                # No work is left, unless the join has failed.
                try:
                    connection.rollback()
                except db.Error:
                    self._drop_connection()
            connection.ensure_connection()
            run(self._wait_for_rows())
            connection.run_on_commit = callbacks
        connection.commit()

    def _commit_together(self) -> None:
        self._is_committing = True
        if self.work.outcome is not None:
            text = "rolled back: the transaction was ended before the outermost atomic block"
            raise RolledBack(text, self.work.id, is_retryable=False)
        try:
            if fault := self.work.state.fault:
                raise fault.rolled_back("rolled back", self.work.id)
            run(self._follow_savepoints())
            run(self.work.join(self.resource, self))
        except BaseException as error:
            run(self.work.leave(error))
            raise
        run(self.work.commit())

    async def join(self, joining: Joining) -> Branch:
        return await self._join_driver(joining, may_adopt=True)

    def note_begin(self) -> None:
        # PostgreSQL has no early marker, and refuses to commit after an error.
        if not self._is_committing and self._connection.vendor != "postgresql":
            self._marked_at = self._last_call
            run(self.work.joins.mark_early(self.resource, self._connection.connection))

    def _may_be_undone(self) -> bool:
        return not self._is_committing

    async def flush(self) -> None:
        if not self._is_committing:
            text = "rolled back: commit() was called inside an atomic block, whose end commits"
            raise RolledBack(text, self.work.id, is_retryable=False)

    async def end(self, *, is_committed: bool) -> None:
        if self._is_attached:  # The program has rolled back.
            self._connection.needs_rollback = True


class Within(Orm):
    """The connection of `within`, at which Django commits. A call other than a send stays, as with any ORM."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection

    async def flush(self) -> None:
        """Django buffers nothing."""
