"""Chooses the server for a new session (P75).

A single server is simply connected to. The members of a cluster are tried side by side, so that one which hangs delays
nobody.
"""

import contextlib
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from .._clock import monotonic
from .._io import Io
from ..errors import RequestError, Unreachable
from ._addresses import SERVERS_MAX, Address, named_by

if TYPE_CHECKING:
    from ._session import Session

# The timeout of each step of a connect. It covers the three seconds for which a follower waits for a leader.
CONNECT_WITHIN = 5.0
# The same for the leader that a follower has named. The client then keeps the relayed session.
LEADER_CONNECT_WITHIN = 1.0
# After the loss of a leader, requests wait this long for the next one.
FAILOVER_WITHIN = 3.0
# The delay between attempts at one member during a failover, and afterwards while another member hangs.
FAILOVER_PAUSE, MEMBER_PAUSE = 0.02, 0.25

# Opens a session with an address, within a number of seconds.
Connect = Callable[[Address, float], Awaitable["Session"]]


class Unavailable(Unreachable):
    """The server is running, but cannot serve now, for example because its cluster has no leader."""


class OtherCluster(Unreachable):
    """The server is not a member of the cluster to which the client was connected before."""


class Members:
    """The addresses in a URL, and those that the cluster has named since. Shared by threads, and without a lock."""

    def __init__(self, listed: list[Address], *, is_pinned: bool) -> None:
        self._listed = listed
        self._learned: list[Address] = []
        self._is_pinned = is_pinned
        # The manager ID of the cluster, from the first session.
        self._cluster: bytes | None = None
        self._lost_at = float("-inf")

    @property
    def is_cluster(self) -> bool:
        return len(self._listed) > 1 or self._cluster is not None

    def note_loss(self) -> None:
        self._lost_at = monotonic()

    def usable(self, *, has_key: bool) -> list[Address]:
        """A key goes to a learned address only under the pinned authority, or on loopback (S13)."""
        return self._listed + [each for each in self._learned if self._is_pinned or each.is_local or not has_key]

    def learn(self, source: Address, urls: list[str]) -> None:
        named = (named_by(source, url) for url in urls[:SERVERS_MAX])
        self._learned = [each for each in dict.fromkeys(named) if each and each not in self._listed]

    async def connect(self, io: Io, connect: Connect, *, has_key: bool) -> Session:
        if self.is_cluster:
            session = await self._first_to_answer(io, connect, self.usable(has_key=has_key))
        else:
            session = await connect(self._listed[0], CONNECT_WITHIN)
        welcome = session.welcome
        if self.is_cluster or welcome.members:
            self._cluster = welcome.manager_id
        self.learn(session.address, welcome.members)
        leader = named_by(session.address, welcome.leader)
        if leader and leader in self.usable(has_key=has_key):
            with contextlib.ExitStack() as relay:
                relay.callback(session.close)
                with contextlib.suppress(RequestError):
                    return await self._attempt(connect, leader, LEADER_CONNECT_WITHIN)
                relay.pop_all()
        return session

    async def _first_to_answer(self, io: Io, connect: Connect, addresses: list[Address]) -> Session:
        """Fails once every address has failed and the time for a failover has passed.

        A single server is used only if no other address answers, because it may be a wiped member that was started
        without `--join`.
        """
        began, until = monotonic(), self._lost_at + FAILOVER_WITHIN
        failures: dict[Address, RequestError] = {}
        singles: dict[Address, Session] = {}
        is_over = False

        async def keep_trying(address: Address) -> Session | None:
            nonlocal until
            while not is_over:
                try:
                    session = await self._attempt(connect, address, CONNECT_WITHIN)
                    if is_over or self._cluster is not None or session.welcome.members:
                        return session
                    singles[address] = session
                    failures[address] = Unreachable(f"{address.host_and_port} is not a member of a cluster")
                except RequestError as error:
                    failures[address] = error
                if isinstance(failures[address], Unavailable):
                    until = max(until, began + FAILOVER_WITHIN)
                now = monotonic()
                if now >= until and len(failures) == len(addresses):
                    raise max(list(failures.values()), key=_relevance)
                if address in singles or not failures[address].is_retryable or now >= began + CONNECT_WITHIN:
                    break
                await io.sleep(FAILOVER_PAUSE if now < until else MEMBER_PAUSE)
            return None

        session = None
        try:
            with contextlib.suppress(RequestError):
                session = await io.first([keep_trying(address) for address in addresses], lambda late: late.close())
            if session is None:
                failure = max(list(failures.values()), key=_relevance)
                if not singles or any(_relevance(failure)):
                    raise failure
                session = singles.pop(next(iter(singles)))
        finally:
            is_over = True
            for single in list(singles.values()):
                single.close()
        return session

    async def _attempt(self, connect: Connect, address: Address, within: float) -> Session:
        try:
            session = await connect(address, within)
        except RequestError as error:
            if error.is_retryable or address in self._listed:
                raise
            # The application did not choose a learned address, so a refusal there must not make it give up.
            raise Unreachable(f"the member at {address.host_and_port} cannot be used: {error}") from error
        if self._cluster not in (None, session.welcome.manager_id):
            session.close()
            what = f"the server at {address.host_and_port} does not belong to the cluster of this client"
            raise OtherCluster(f"{what}; if the cluster was replaced, create a new client")
        return session


def _relevance(error: RequestError) -> tuple[bool, ...]:
    """A member that waits for a leader comes first, because a retry may then succeed whatever the others say."""
    return isinstance(error, Unavailable), not error.is_retryable, isinstance(error, OtherCluster)
