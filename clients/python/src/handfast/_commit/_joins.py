"""The resources of a transaction: its databases, other queue managers and participants."""

import contextlib
from collections.abc import Iterator
from typing import TYPE_CHECKING

from .. import _wire as wire
from .._clock import monotonic
from .._connection._service_keys import service_key
from .._connection._session import Server, Session, Withdrawn
from .._databases._branch import Branch, Joining
from .._io import on_error
from .._orms._orm import Orm, UnreadResults, orm_of
from ..errors import JoinError, Refused, RequestError
from ._ending import ANSWERED_WITHIN, tell_rollback
from ._send_rows import SendRows
from ._state import TIMEOUT, State

if TYPE_CHECKING:
    from .._work import Work


class Joins:
    """The caller of each method has the turn, and the transaction has begun."""

    cached: wire.Resource | None = None
    """A worker's last resource that has joined without a request, and that the commit request will enlist."""
    dependent = 0
    """The number by which the server knows this party of the transaction. The owner has 0."""
    ends_session = False
    """PostgreSQL ends the session at a commit that it refuses, so that no later statement is stored."""

    def __init__(self, state: State) -> None:
        self.branches: dict[str, Branch] = {}
        self.remotes: dict[str, RemoteBranch] = {}
        self.send_rows = SendRows(state, self.branches)
        self.within: str | None = None
        """The database that the application commits. It has no branch."""
        self.is_shared = False
        """A participant or another process takes part. Its rows stay locked until the coordinator knows the outcome."""
        self.is_database_open = False
        """The application has yet to end a transaction that may have an early marker."""
        self.refusal: Refused | None = None
        """The server's refusal of a join, which no message has caused: the resource is not registered, for example."""
        self._state = state
        # The last resource whose early marker row was inserted before its join.
        self._marked: str | None = None

    async def join(self, name: str, connection: object, level: str | None, work: Work) -> None:
        if name in self.branches or name == self.within:
            raise JoinError._misuse(f"{name} has joined the transaction already")
        with self._failing(f"joining {name}", unless_refused=True):
            joining = await self._joining(name)
            joining.level, orm = level, orm_of(connection, work)
            branch = self.branches[name] = await self._start(joining, orm or connection)
            if not self.dependent:
                self.send_rows.add(name, branch.send_sql, branch.write_row)
            if joining.has_early_marker:
                self.is_database_open = False
            if orm and orm not in self._state.orms:
                self._state.orms.append(orm)
            UnreadResults(work, self.branches[name].driver.connection)

    async def _joining(self, name: str) -> Joining:
        resource, enlisted = await self.enlist(name, wire.Enlist.JOINED)
        if enlisted.script is None:
            remedy = {"participant": "enlist", "service": "queues"}.get(resource.kind, "within")
            raise JoinError._misuse(f"{name} is registered as {resource.kind}, and cannot join; use {remedy}")
        joining = Joining(self._state, resource, enlisted.script, enlisted.script_without_xa)
        joining.is_marked = name == self._marked
        self.is_database_open |= joining.has_early_marker
        return joining

    async def _start(self, joining: Joining, connection: object) -> Branch:
        return await (connection.join(joining) if isinstance(connection, Orm) else Branch(joining, connection).join())

    async def mark_early(self, name: str, connection: object) -> None:
        """Inserts the early marker of a database that joins only at the commit."""
        with self._failing(f"joining {name}", unless_refused=False):
            joining = await self._joining(name)
            if joining.has_early_marker:
                await Branch(joining, connection).mark_early()
                self._marked = name

    async def add_participant(self, name: str) -> None:
        with self._failing(f"enlisting {name}", unless_refused=True):
            resource, _ = await self.enlist(name)
            if resource.kind != "participant":
                raise JoinError._misuse(f"{name} is registered as {resource.kind}, not as a participant")
        self.is_shared = True

    async def remote(self, name: str) -> tuple[Session, wire.Transaction]:
        """Returns the session and the transaction's name at another queue manager, which joins on first use."""
        state = self._state
        if name not in self.remotes:
            with state.failing(f"joining {name}"):
                resource, enlisted = await self.enlist(name)
                xid = enlisted.xid or wire.Xid()
                self.remotes[name] = await RemoteBranch.start(state.server, resource, xid, state.seconds_left())
        return self.remotes[name].session, wire.Transaction(xid=self.remotes[name].xid)

    async def enlist(
        self, name: str, marker: int = wire.Enlist.LAST, anchor: wire.Anchor | None = None, limit_ms: int = 0
    ) -> tuple[wire.Resource, wire.Enlisted]:
        state = self._state
        assert state.id
        if not state.seconds_left():
            late = f"the transaction has exceeded its timeout of {state.timeout or TIMEOUT:g} s"
            remedy = "begin it with a larger timeout=, or raise the option TIMEOUT of Django's TASKS"
            raise JoinError(f"{name} cannot join, because {late}; {remedy}")
        ask = wire.Enlist(state.id, name, self.dependent, marker, anchor, marker != wire.Enlist.LAST, limit_ms)
        ask.ends_session = self.ends_session and marker == wire.Enlist.WITHIN
        enlisted = await self._ask(ask, state.waits_end())
        return enlisted.resource or wire.Resource(name), enlisted

    async def _ask(self, ask: wire.Enlist, until: float) -> wire.Enlisted:
        try:
            return await self._session.ask(ask, wire.Enlisted, is_wanted=lambda: monotonic() < until)
        except Withdrawn:
            raise JoinError(f"{ask.resource} takes no more transactions for now", is_retryable=True) from None

    @property
    def _session(self) -> Session:
        assert self._state.session
        return self._state.session

    @contextlib.contextmanager
    def _failing(self, call: str, *, unless_refused: bool) -> Iterator[None]:
        try:
            yield
        except BaseException as error:
            if isinstance(error, Refused):
                self.refusal = error
            self._state.fail(call, error, unless_refused=unless_refused)
            raise


class RemoteBranch:
    """A transaction's branch at another queue manager.

    The client starts the branch with an xid from the coordinator, works in it, and ends it before the commit. The
    coordinator then prepares and commits the branch without the client.
    """

    def __init__(self, name: str, session: Session, xid: wire.Xid) -> None:
        self.name = name
        self.session = session
        self.xid = xid
        self._is_active = True
        self._is_rolled_back = False

    @staticmethod
    async def start(coordinator: Server, resource: wire.Resource, xid: wire.Xid, seconds: float) -> RemoteBranch:
        """Checks that the address leads to the registered queue manager (P3), and starts the branch there."""
        name = resource.name
        if resource.kind != "service":
            raise JoinError._misuse(
                f"{name} is registered as {resource.kind}, not as a queue manager; use join for a database"
            )
        try:
            session = await coordinator.other(resource.address, service_key(name, resource.address)).session()
        except RequestError as error:
            raise JoinError(f"queue manager {name} cannot join: {error}", is_retryable=error.is_retryable) from error
        with on_error(session.close):
            if session.welcome.manager_id != resource.resource_id:
                remedy = f"register it again with: handfast resource add {name} --service URL"
                raise JoinError(f"the server at {session.server.url} is not the registered {name}; {remedy}")
            # Zero would select the server's default.
            await session.ask(wire.BranchStart(xid, max(1, round(seconds * 1000))), wire.Done)
        return RemoteBranch(name, session, xid)

    async def end(self) -> None:
        """From now on the branch waits for its coordinator, even if this client is lost."""
        if self._is_active:
            await self.session.ask(wire.BranchEnd(self.xid), wire.Done, ANSWERED_WITHIN)
            self._is_active = False

    async def roll_back(self, told: wire.Blame) -> None:
        if not self._is_rolled_back:
            await tell_rollback(self.session, wire.BranchRollback(self.xid, told))
            self._is_active, self._is_rolled_back = False, True

    def release(self) -> None:
        if self._is_active:
            self.session.close()
        self.session.server.keep(self.session)
