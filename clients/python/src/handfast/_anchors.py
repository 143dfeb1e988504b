"""Ties an asyncio client's `within` to the database transaction that is open when the block is entered (P137).

Another task may roll back while `within` waits for the server, and the marker row would then land in the connection's
next transaction. So an anchor, which needs no transaction ID, is set first, and the marker row depends on it.
"""

from __future__ import annotations

import contextlib
import hashlib
import itertools
import secrets
import threading
import time
from collections.abc import Iterator
from typing import NamedTuple

from . import _wire as wire
from ._io import run
from ._session import ANCHORS_SINCE, Server, log
from .errors import EndedByProgram, JoinError, RequestError

# The seconds for which the first call for a resource may block its event loop while it waits for the anchors' SQL.
BLOCKS_FOR = 2.0
# The seconds after which a resource that was not listed is asked for again, in the background.
ASKS_AGAIN_AFTER = 10.0

# The token of each running call of this process, by its slot. `setdefault` is atomic, so threads need no lock.
_slots: dict[int, str] = {}


class Anchor(NamedTuple):
    values: wire.Anchor
    set: str
    unset: str


class Anchors:
    """The anchors' SQL at one server, by the digest of the resource's name.

    A client connects on first use, which may be `within`. Awaiting the list then would let other tasks run before the
    anchor is set. So a thread asks for it, and the first call for a resource blocks until the answer is there.
    """

    def __init__(self, server: Server) -> None:
        self._server = server
        self._sql: dict[str, wire.AnchorSql] = {}
        self._is_supported = True
        self._asking: threading.Thread | None = None
        self._asked_at: dict[str, float] = {}

    def __reduce__(self) -> tuple[object, ...]:
        return Anchors, (self._server,)

    @contextlib.contextmanager
    def taken(self, name: str) -> Iterator[Anchor | None]:
        """Gives an anchor for one call of `within`, or `None` if the server has named none for this resource."""
        sql = self._find(name)
        if sql is None:
            yield None
            return
        token = f"{time.time_ns() // 1_000_000:016x}{secrets.token_hex(8)}"
        slot = next(slot for slot in itertools.count(1) if _slots.setdefault(slot, token) is token)
        try:
            filled = (each.replace("{slot}", str(slot)).replace("{token}", token) for each in (sql.set, sql.unset))
            yield Anchor(wire.Anchor(slot, token), *filled)
        except (JoinError, EndedByProgram):
            self._ask()  # The resource may have been registered anew.
            raise
        finally:
            del _slots[slot]

    def note_version(self, version: int) -> None:
        self._is_supported = version >= ANCHORS_SINCE
        if not self._is_supported:
            self._sql = {}

    def _find(self, name: str) -> wire.AnchorSql | None:
        digest = hashlib.sha256(name.encode(errors="replace")).hexdigest()
        if digest not in self._sql and self._is_supported:
            now, before = time.monotonic(), self._asked_at.get(digest)
            if before is None or now - before > ASKS_AGAIN_AFTER:
                self._asked_at[digest] = now
                self._ask().join(BLOCKS_FOR if before is None else 0)
        return self._sql.get(digest)

    def _ask(self) -> threading.Thread:
        asking = self._asking
        if asking is None or not asking.is_alive():
            asking = threading.Thread(target=self._list, name="handfast-anchors", daemon=True)
            asking.start()
            self._asking = asking
        return asking

    def _list(self) -> None:
        try:
            with contextlib.closing(run(self._server.blocking().connect())) as session:
                self.note_version(session.version)
                if self._is_supported:
                    listed = run(session.ask(wire.ListAnchors(), wire.Anchors))
                    self._sql = {each.resource: each for each in listed.resources}
        except RequestError as error:
            log.debug("asking for the anchors failed: %s", error)
