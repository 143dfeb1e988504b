"""The asyncio client, which mirrors the blocking client."""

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
    """The asyncio version of `Handfast`. Each event loop that uses the client gets its own connections.

    If `send`, `send_many` or `receive` is cancelled too late to be stopped, the call returns its result, and the task
    is cancelled at its next `await`.
    """

    def __init__(self, url: str | None = None) -> None:
        self._server = Server(server_url(url), Asyncio())

    def transaction(self, timeout: float = TIMEOUT) -> AsyncTransaction:
        """Creates a transaction for an `async with` block. The server rolls it back after `timeout` seconds."""
        return AsyncTransaction(Work(self._server, timeout))

    async def create_queue(self, name: str, *, order: single.Order = "queue") -> None:
        """Creates a queue. Raises `Refused` if it exists.

        With the `order` "key" or "correlation", the queue keeps the order of each order key or correlation ID, and
        workers process different ones in parallel.
        """
        await single.create_queue(self._server, name, order)

    async def send(self, queue: str, message: str | bytes | Message, *, key: str | None = None) -> str:
        """Sends a message in its own transaction, and returns its ID once the message is durable."""
        return (await self.send_many(queue, [message], key=key))[0]

    async def send_many(
        self, queue: str, messages: Iterable[str | bytes | Message], *, key: str | None = None
    ) -> list[str]:
        """Sends up to 1,000 messages atomically, and returns their IDs. `key` is the order key of them all."""
        # A cancellation that the call before has postponed is raised here, before anything is sent.
        await asyncio.sleep(0)
        return await single.send(self._server, queue, messages, key)

    async def receive(self, queue: str, wait: float = TIMEOUT, *, key: str | bytes | None = None) -> Received:
        """Receives and consumes a message in its own transaction. Use `transaction()` if processing can fail."""
        return await single.receive(self._server, queue, wait, key)

    async def outcome(self, id: str) -> Outcome:  # noqa: A002
        """Returns the outcome of a transaction, waiting up to five seconds if it is still undecided."""
        return await ask_outcome(self._server, id)

    def close(self) -> None:
        """Closes idle connections. The client remains usable."""
        self._server.close()

    async def __aenter__(self) -> AsyncHandfast:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


class AsyncTransaction:
    """The asyncio version of `Transaction`. A commit or rollback runs to completion even if the task is cancelled."""

    def __init__(self, work: Work) -> None:
        self._work = work

    @property
    def id(self) -> str | None:
        """The transaction ID, as shown by the server's tools. `None` until the first call starts the transaction."""
        return self._work.id

    @property
    def outcome(self) -> Outcome | None:
        """The outcome, or `None` until the transaction ends. It is set even if the commit was cancelled."""
        return self._work.outcome

    async def receive(self, queue: str, wait: float | None = None, *, key: str | bytes | None = None) -> Received:
        """Receives and locks the next message. The lock is held until the transaction ends.

        Raises `NoMessage` if no message arrives within `wait` seconds. Without `wait`, waits until the transaction
        times out. With `key`, receives only a message with this order key, which needs a keyed queue.
        """
        return await self._work.receive(queue, wait, key)

    async def receive_many(
        self,
        queue: str,
        max: int,  # noqa: A002
        wait: float | None = None,
        *,
        key: str | bytes | None = None,
    ) -> list[Received]:
        """Receives and locks up to `max` messages (1 to 1,000), in order. `wait` and `key` are those of `receive`.

        Waits only for the first message, and never returns an empty list. If a message makes the batch fail, each
        message counts one abandoned delivery and no attempt, and is then redelivered alone.
        """
        return await self._work.receive_many(queue, max, wait, key)

    async def send(self, queue: str, message: str | bytes | Message, *, key: str | None = None) -> str:
        """Sends a message and returns its ID. The message becomes visible when the transaction commits."""
        return (await self.send_many(queue, [message], key=key))[0]

    async def send_many(
        self, queue: str, messages: Iterable[str | bytes | Message], *, key: str | None = None
    ) -> list[str]:
        """Sends several messages in order, in a single request, and returns their IDs. `key` applies to all."""
        return await self._work.send(queue, messages, key)

    async def join(self, name: str, connection: Connection) -> None:
        """Adds the registered database `name` to the transaction, using your own connection to that database.

        Use the connection as usual afterwards, but do not call its `commit()` or `rollback()`.
        """
        await self._work.join(name, connection)

    async def commit(self) -> None:
        """Commits without waiting for the block to exit. Raises `NotCommitted` unless the commit is confirmed."""
        await self._to_its_end(self._work.commit())

    async def rollback(self, error: str | None = None) -> None:
        """Rolls back without waiting for the block to exit, and without raising an exception.

        Pass `error` if the received messages caused the failure. This counts as a failed attempt, and messages that
        reach the queue's attempt limit are dead-lettered. After a batch, see `receive_many`.
        """
        await self._to_its_end(self._work.roll_back(blame(error)))

    async def reject(self, error: str) -> None:
        """Rolls back and immediately dead-letters the received messages. Use it if they can never be processed.

        The messages of a batch are redelivered one at a time instead, so that only the bad one is rejected.
        """
        await self._to_its_end(self._work.roll_back(blame(error, wire.Blame.REJECT)))

    async def __aenter__(self) -> AsyncTransaction:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._to_its_end(self._work.leave(error))

    async def _to_its_end(self, end: Coroutine[Any, Any, None]) -> None:
        """Shields a commit or rollback from cancellation (P21). On return, its connections are no longer in use."""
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
