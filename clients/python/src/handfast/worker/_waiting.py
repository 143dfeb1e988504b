"""Keeps a run until empty going while messages wait behind a failed one, which its receives cannot tell."""

from __future__ import annotations

from .. import _wire as wire
from .._admin import peek_page
from .._clock import monotonic
from .._session import Server
from ..errors import HandfastError
from ._handler import Handler

# It outlasts the time for which a message without a key holds up its queue under the default limits.
WAITING_MAX = 120.0
PAGE = 100


class Waiting:
    def __init__(self, server: Server) -> None:
        self._server = server
        self._first: tuple[str, str] | None = None
        self._since = 0.0

    async def has_any(self, handlers: list[Handler]) -> bool:
        """Raises if the same message has been the first to wait for `WAITING_MAX` seconds."""
        for handler in handlers:
            if not handler.passes_failed and (message := await self._find(handler)):
                if self._first != (handler.queue, message):
                    self._first, self._since = (handler.queue, message), monotonic()
                elif monotonic() - self._since >= WAITING_MAX:
                    problem = f"message {message} has waited behind a failed one for {WAITING_MAX:g} s"
                    raise HandfastError(f"{problem}; see: handfast queue show {handler.queue}")
                return True
        return False

    async def _find(self, handler: Handler) -> str | None:
        """Returns the first message that follows a failed one, and has neither a lock nor a delay of its own."""
        ask, has_failed = wire.Peek(queue=handler.queue, limit=PAGE, held=True, selector=handler.selector or ""), False
        with self._server.kept(await self._server.session()) as session:
            while page := await peek_page(session, ask):
                for each in page:
                    if has_failed and not each.held_by and not (each.retry and each.retry.next_try_at_ms):
                        return each.id
                    has_failed = has_failed or each.retry is not None or each.deliveries > 0
                if not has_failed:
                    break
                ask.after = page[-1].key
        return None
