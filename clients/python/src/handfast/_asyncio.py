"""The same client for asyncio."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Iterable
from types import TracebackType
from typing import TYPE_CHECKING, Any

from . import _single as single
from . import _wire as wire
from ._blame import blame
from ._blocking import server_url
from ._ending import ask_outcome
from ._io import Asyncio, clean_up
from ._session import Server
from ._work import TIMEOUT, Work
from .errors import Outcome
from .messages import Message, Received

if TYPE_CHECKING:
    from ._branch import Connection


class AsyncHandfast:
    """`Handfast` for asyncio. Each event loop that uses it has connections of its own.

    If `send`, `send_many` or `receive` is cancelled too late to stop it, it returns its result, and the task is
    cancelled at its next wait.
    """

    def __init__(self, url: str | None = None) -> None:
        self._server = Server(server_url(url), Asyncio())

    def transaction(self, timeout: float = TIMEOUT) -> AsyncTransaction:
        """A transaction for an `async with` block. The server rolls it back after `timeout` seconds."""
        return AsyncTransaction(Work(self._server, timeout))

    async def send(self, queue: str, message: str | bytes | Message) -> str:
        """Sends a message in a transaction of its own. Returns its id. The message is durable then."""
        return (await self.send_many(queue, [message]))[0]

    async def send_many(self, queue: str, messages: Iterable[str | bytes | Message]) -> list[str]:
        """Sends all of the messages or none, up to 1,000."""
        # A cancellation that the call before has postponed is raised here, before anything is sent.
        await asyncio.sleep(0)
        return await single.send(self._server, queue, messages)

    async def receive(self, queue: str, wait: float = TIMEOUT) -> Received:
        """Receives a message in a transaction of its own. If the work on it may fail, use `transaction()`."""
        return await single.receive(self._server, queue, wait)

    async def outcome(self, id: str) -> Outcome:  # noqa: A002
        """Asks how a transaction ended. Waits up to five seconds if it is not decided yet."""
        return await ask_outcome(self._server, id)

    def close(self) -> None:
        """Closes the idle connections. The client can be used again."""
        self._server.close()

    async def __aenter__(self) -> AsyncHandfast:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


class AsyncTransaction:
    """`Transaction` for asyncio. Its end runs through, even if its task is cancelled meanwhile."""

    def __init__(self, work: Work) -> None:
        self._work = work

    @property
    def id(self) -> str | None:
        """The id by which the server's tools show the transaction. It begins with its first call."""
        return self._work.id

    @property
    def outcome(self) -> Outcome | None:
        """How the transaction has ended, also if its commit was cancelled. `None` before its end."""
        return self._work.outcome

    async def receive(self, queue: str, wait: float | None = None) -> Received:
        """Receives the next message, which stays locked until the end. Raises `NoMessage` after `wait` seconds.

        Without `wait` it waits until the transaction's time is up.
        """
        return await self._work.receive(queue, wait)

    async def send(self, queue: str, message: str | bytes | Message) -> str:
        """Sends a message. Returns its id. It can be received when the transaction has committed."""
        return (await self.send_many(queue, [message]))[0]

    async def send_many(self, queue: str, messages: Iterable[str | bytes | Message]) -> list[str]:
        """Sends several messages with one request, in their order."""
        return await self._work.send(queue, messages)

    async def join(self, name: str, connection: Connection) -> None:
        """Lets a registered database join, over a connection of your own that leads to it.

        Use the connection as always from here on, but leave `commit()` and `rollback()` to the transaction.
        """
        await self._work.join(name, connection)

    async def commit(self) -> None:
        """Commits before the end of the block. Raises a `NotCommitted` if that is not certain."""
        await self._to_its_end(self._work.commit())

    async def rollback(self, error: str | None = None) -> None:
        """Rolls back before the end of the block, without an exception.

        `error`: the received messages are to blame. An attempt is counted, and the last one makes them dead letters.
        """
        await self._to_its_end(self._work.roll_back(blame(error)))

    async def reject(self, error: str) -> None:
        """Rolls back. The received messages can never be processed, and are dead letters at once."""
        await self._to_its_end(self._work.roll_back(blame(error, wire.Blame.REJECT)))

    async def __aenter__(self) -> AsyncTransaction:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._to_its_end(self._work.leave(error))

    async def _to_its_end(self, end: Coroutine[Any, Any, None]) -> None:
        """Nobody can stop the end of a transaction half way (P21). When this returns, nothing uses its connections."""
        if not self._work.can_wait:
            await end
            return
        io = Asyncio()
        try:
            await io.shielded(end)
        except asyncio.CancelledError as error:
            # A loop that shuts down cancels every task, so the end may not have begun.
            await clean_up(io, error, self._work.leave(error))
            raise
