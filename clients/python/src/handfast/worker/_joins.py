"""The resources of a handler's transaction, which profits from its consumer's earlier ones."""

from .. import _wire as wire
from .._commit._joins import Joins
from .._commit._state import State
from .._databases._branch import Branch, Joining
from ..errors import JoinError
from ._chain import Chain


class HandlerJoins(Joins):
    """`known`: the answers to earlier enlists by resource, with which a last resource can join without a request."""

    def __init__(self, chain: Chain, known: dict[str, wire.Enlisted], state: State) -> None:
        super().__init__(state)
        self._chain, self._known = chain, known

    @property
    def _may_cache(self) -> bool:
        return not (self.branches or self.remotes or self.within)

    async def _joining(self, name: str) -> Joining:
        state, chain = self._state, self._chain
        known = self._known.get(name) if self._may_cache and self._session.has_joined else None
        if name != chain.resource:
            await chain.leave_current("joins a second database" if chain.resource else "")
        if known and known.resource and known.script:
            joining = Joining(state, known.resource, known.script)
        else:
            joining = await super()._joining(name)
        if joining.is_last:
            chain.resource = name
        else:
            await chain.leave_current("joins a two-phase database")
        return joining

    async def _start(self, joining: Joining, connection: object) -> Branch:
        branch = await super()._start(joining, connection)
        if (known := self._known.get(joining.name)) and known.resource is joining.resource:
            self.cached = joining.resource
        elif self._may_cache and branch.is_last and not joining.has_early_marker:
            self._known[joining.name] = wire.Enlisted(resource=joining.resource, script=joining.script)
            self._session.has_joined = True
        return branch

    async def _ask(self, ask: wire.Enlist, until: float) -> wire.Enlisted:
        """The coordinator validates each resource against the earlier ones, so a cached one is enlisted first."""
        if ask.marker != wire.Enlist.JOINED:
            obstacle = "uses within" if ask.marker == wire.Enlist.WITHIN else f"enlists {ask.resource}"
            await self._chain.leave_current(obstacle)
        if cached := self.cached:
            if (await super()._ask(wire.Enlist(ask.gtrid, cached.name), until)).resource != cached:
                raise JoinError(f"{cached.name} was registered anew during the transaction", is_retryable=True)
            self.cached = None
        return await super()._ask(ask, until)
