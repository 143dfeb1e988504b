"""The asyncio client, which mirrors the blocking client."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Coroutine, Iterable
from contextlib import AbstractAsyncContextManager
from datetime import datetime, timedelta
from types import TracebackType
from typing import TYPE_CHECKING, Any

from . import _temporary as temporary
from . import _wire as wire
from ._administration import AsyncAdministration
from ._arguments import as_text
from ._commit._blame import blame
from ._commit._ending import ask_outcome
from ._commit._state import TIMEOUT
from ._connection._target import Target
from ._databases._branch import Isolation
from ._dependent import DependentWork
from ._io import Asyncio, clean_up
from ._lease import BaseReader, Lease
from ._operations import AsyncQueueOperations, AsyncQueuesBranch, BaseTransaction, noted
from ._producer import AsyncProducer, ProducerStream
from ._queues import _registered_keys as registered_keys
from ._queues import _single as single
from ._queues._admin import Setting
from ._queues._requests import WAIT, Request
from ._sends import Outgoing
from ._temporary import AsyncTemporaryQueue
from ._within._anchors import Anchor, Anchors
from ._within._following import Execute
from ._work import Work
from .errors import Outcome
from .keypairs import EncryptTo, PublicKey, Sign
from .messages import Message, Received, Sent, Signer

if TYPE_CHECKING:
    from ._databases._driver import Connection


class AsyncHandfast(AsyncAdministration):
    """The asyncio version of `Handfast`. Each event loop that uses the client gets its own connections.

    If `send`, `send_many` or `receive` is cancelled too late to be stopped, the call returns its result, and the task
    is cancelled at its next `await`.
    """

    def __init__(self, url: str | None = None) -> None:
        self._target = Target(url, Asyncio())
        self._last_anchors = Anchors(self._server)

    @property
    def _anchors(self) -> Anchors:
        if self._last_anchors.server is not self._server:  # Each test has a server of its own.
            self._last_anchors = Anchors(self._server)
        return self._last_anchors

    async def connect(self) -> None:
        """Connects ahead of the first call, and learns the databases. Only `within` at an ODBC resource needs this."""
        await self._anchors.load(self._server)

    def transaction(self, timeout: float = TIMEOUT) -> AsyncTransaction:
        """Creates a transaction for an `async with` block. The server rolls it back after `timeout` seconds."""
        return AsyncTransaction(Work(self._server, timeout))

    @contextlib.asynccontextmanager
    async def within(self, name: str, execute: Execute, *, timeout: float = TIMEOUT) -> AsyncIterator[AsyncTransaction]:
        """The asyncio version of `Handfast.within`. What `execute` returns is awaited.

        The messages belong to the transaction that is open when the block is entered, even if another task ends it.
        """
        async with (
            self._anchors.taken(as_text("the name of the resource", name)) as anchor,
            self.transaction(timeout) as tx,
            tx._within(name, execute, anchor, ends_with_it=True),
        ):
            yield tx

    def join_transaction(self, token: str) -> AsyncDependent:
        """Joins another process's transaction in an `async with` block, with a token from its `export()`.

        Leaving the block finishes this part of the work, and an exception rolls back the whole transaction. Entering it
        raises `Refused` if the token has been used, or if its transaction has ended.
        """
        return AsyncDependent(DependentWork(self._server, token))

    async def send(
        self,
        queue: str,
        message: str | bytes | Message,
        *,
        key: str | None = None,
        after: float | timedelta | None = None,
        at: datetime | None = None,
        wait: float = 0,
        once: str | None = None,
        express: bool = False,
        wait_reached: float | None = None,
        sign: Sign = None,
        encrypt_to: EncryptTo = None,
    ) -> str:
        """Sends a message in its own transaction, and returns its ID once the message is durable.

        `key` is the order key. `after` (seconds) or `at` schedules the delivery. If the queue is full, the send waits
        up to `wait` seconds for capacity, and then raises `QueueFull`. `once` is the ID of an idempotent send.

        With `express`, the call returns before the message is durable, so a crash of the server may lose the last
        messages. After a lost connection, the next express send raises `Lost` once.

        With `wait_reached`, the call returns when the message is in its queue, which may be on a remote. It raises
        `NotReached` if the remote refuses the message, or after so many seconds.

        `sign` is the private key that signs the message, and `encrypt_to` the public key that its body is encrypted to.
        Each may also be the path of the key's file, which is then read for each call.
        """
        # A cancellation that the call before has postponed is raised here, before anything is sent.
        await asyncio.sleep(0)
        outgoing = Outgoing(queue, [message], key, after, at, wait, wait_reached, sign=sign, encrypt_to=encrypt_to)
        return (await single.send(self._server, outgoing, once, express=express)).ids[0]

    async def send_many(
        self,
        queue: str,
        messages: Iterable[str | bytes | Message],
        *,
        key: str | None = None,
        after: float | timedelta | None = None,
        at: datetime | None = None,
        wait: float = 0,
        once: str | None = None,
        express: bool = False,
        wait_reached: float | None = None,
        sign: Sign = None,
        encrypt_to: EncryptTo = None,
    ) -> list[str]:
        """Sends up to 1,000 messages atomically, and returns their IDs. The options of `send` apply to all."""
        await asyncio.sleep(0)
        outgoing = Outgoing(queue, messages, key, after, at, wait, wait_reached, sign=sign, encrypt_to=encrypt_to)
        return (await single.send(self._server, outgoing, once, express=express)).ids

    async def send_once(
        self,
        queue: str,
        message: str | bytes | Message,
        id: str,  # noqa: A002
        *,
        key: str | None = None,
        after: float | timedelta | None = None,
        at: datetime | None = None,
        wait: float = 0,
        sign: Sign = None,
        encrypt_to: EncryptTo = None,
    ) -> Sent:
        """Like `send` with `once=id`, but also reports whether the message had been sent before."""
        await asyncio.sleep(0)
        outgoing = Outgoing(queue, [message], key, after, at, wait, sign=sign, encrypt_to=encrypt_to)
        return await single.send(self._server, outgoing, as_text("id", id))

    async def request(
        self,
        queue: str,
        message: str | bytes | Message,
        wait: float = WAIT,
        *,
        key: str | None = None,
        reply_to: str | None = None,
        once: str | None = None,
        sign: Sign = None,
        encrypt_to: EncryptTo = None,
    ) -> Received:
        """Sends a message in its own transaction, and returns the reply that a consumer sends with `reply`.

        Raises `NoReply` after `wait` seconds, and `RequestFailed` if the message is dead-lettered or purged. By default
        the reply comes to a temporary queue, and a request that nobody receives in time is dropped.

        `reply_to` names a queue with the order "correlation" instead, and the request then stays until it is received.
        If it also has the ID `once`, the same call again sends nothing and waits for the same reply.
        """
        await asyncio.sleep(0)
        return await Request(queue, message, wait, key, sign, encrypt_to).call(self._server, reply_to, once)

    async def temporary_queue(self, **settings: Setting) -> AsyncTemporaryQueue:
        """Creates a queue that ends with its `with` block or its connection. `settings` are those of `create_queue`."""
        session, name = await temporary.create(self._server, settings)
        return AsyncTemporaryQueue(session, name)

    async def cancel(self, queue: str, id: str) -> None:  # noqa: A002
        """Cancels a scheduled message in its own transaction. Raises `Refused` if it is already due."""
        (await single.cancel(self._server, queue, id))

    async def producer(self, name: str, *, take_over: bool = False, timeout: float = TIMEOUT) -> AsyncProducer:
        """Opens an idempotent producer, which resumes where the last one of this name has stopped.

        With `take_over` it starts again at 0, and its first send fences every other producer of this name. Each send
        is retried for `timeout` seconds while the server is unreachable.
        """
        return AsyncProducer(await ProducerStream.open(self._server, name, take_over, timeout))

    async def open_exclusive(self, queue: str, wait: float = 0) -> AsyncExclusiveReader:
        """Becomes the only reader of `queue`. Raises `Refused` if another exclusive reader stays for `wait` seconds."""
        return AsyncExclusiveReader(await Lease.open(self._server, queue, wait))

    async def receive(
        self, queue: str, wait: float = TIMEOUT, *, key: str | bytes | None = None, selector: str | None = None
    ) -> Received:
        """Receives and consumes a message in its own transaction. Use `transaction()` if processing can fail."""
        return await single.receive(self._server, queue, wait, key, selector)

    async def verify(self, message: Received, *, signed_for: str | None = None) -> Signer:
        """Like `Received.verify`, with the signing keys that are registered for the server's users."""
        return await registered_keys.verify(self._server, message, signed_for)

    async def recipient(self, queue: str) -> PublicKey:
        """Returns the queue's key for `encrypt_to`. Raises `BadEncryption` if it has none."""
        return await registered_keys.recipient(self._server, queue)

    async def outcome(self, id: str) -> Outcome:  # noqa: A002
        """Returns the outcome of a transaction, waiting up to five seconds if it is still undecided."""
        return await ask_outcome(self._server, id)

    def close(self) -> None:
        """Closes idle connections. The client remains usable."""
        self._target.close()

    async def __aenter__(self) -> AsyncHandfast:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


class AsyncTransaction(AsyncQueueOperations, BaseTransaction):
    """The asyncio version of `Transaction`. A commit or rollback runs to completion even if the task is cancelled.

    If one of its calls is never awaited, the transaction rolls back and raises `RolledBack`.
    """

    def queues(self, name: str) -> AsyncQueuesBranch:
        """Returns the queues of the queue manager that is registered as the service `name`. It joins on first use."""
        return AsyncQueuesBranch(self._work, name)

    @noted
    async def join(self, name: str, connection: Connection, *, isolation: Isolation | None = None) -> None:
        """Adds the registered database `name` to the transaction, using your own connection to that database.

        It may also be an `AsyncSession` or `AsyncConnection` of SQLAlchemy.
        Use it as usual afterwards, but do not call its `commit()` or `rollback()`.

        `isolation` sets the level of the database's transaction, which cannot change after the join.
        """
        await self._work.join(name, connection, isolation)

    def within(self, name: str, execute: Execute) -> AbstractAsyncContextManager[None]:
        """The asyncio version of `Transaction.within`. What `execute` returns is awaited."""
        return self._within(name, execute, None, ends_with_it=False)

    @contextlib.asynccontextmanager
    async def _within(
        self, name: str, execute: Execute, anchor: Anchor | None, *, ends_with_it: bool
    ) -> AsyncIterator[None]:
        with self._work.within.around(ends_with_it=ends_with_it):
            await self._work.enter_within(name, execute, anchor)
            try:
                yield
            except Exception as error:
                await self._work.check_within(execute, error)
                raise
            await self._work.within.leave(execute, anchor)

    @noted
    async def enlist(self, name: str) -> str:
        """Adds the service that is registered as the participant `name`, and returns the name of its branch.

        Pass that name in your own requests to the service. Its work commits or rolls back with the transaction.
        """
        return await self._work.enlist(name)

    @noted
    async def send_with_commit(
        self,
        queue: str,
        message: str | bytes | Message,
        *,
        key: str | None = None,
        after: float | timedelta | None = None,
        at: datetime | None = None,
        sign: Sign = None,
        encrypt_to: EncryptTo = None,
    ) -> None:
        """Like `send`, but saves its round trip: the message travels with the commit, behind those of `send`.

        If the server refuses the message, the commit raises `RolledBack`.
        """
        await self._work.send_with_commit(
            Outgoing(queue, [message], key, after, at, 0, sign=sign, encrypt_to=encrypt_to)
        )

    async def export(self) -> str:
        """Returns a token with which one other process can join this transaction, once.

        The commit rolls back unless the dependent of every token has finished, so export a token only for a call that
        you make, and wait for that call. A transaction has at most 16 tokens.
        """
        return await self._work.export()

    async def commit(self) -> None:
        """Commits without waiting for the block to exit. Raises `NotCommitted` unless the commit is confirmed."""
        await self._to_its_end(self._work.commit())

    @noted
    async def rollback(self, error: str | None = None) -> None:
        """Rolls back without waiting for the block to exit, and without raising an exception.

        Pass `error` if the received messages caused the failure. This counts as a failed attempt, and messages that
        reach the queue's attempt limit are dead-lettered. After a batch, see `receive_many`.
        """
        await self._to_its_end(self._work.roll_back(blame(error)))

    @noted
    async def reject(self, error: str) -> None:
        """Rolls back and immediately dead-letters the received messages. Use it if they can never be processed.

        The messages of a batch are redelivered one at a time instead, so that only the bad one is rejected. To keep
        the rest of the work, use `reject_message`.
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


class AsyncDependent(AsyncTransaction):
    """The asyncio version of `Dependent`."""

    _work: DependentWork

    async def finish(self) -> None:
        """Prepares this part without waiting for the block to exit. Raises `NotCommitted` unless that is confirmed."""
        await self._to_its_end(self._work.finish())

    async def __aenter__(self) -> AsyncDependent:
        await self._work.begin()
        return self


class AsyncExclusiveReader(BaseReader):
    """The asyncio version of `ExclusiveReader`. Its event loop renews the lease, and so must not be blocked."""

    def transaction(self, timeout: float = TIMEOUT) -> AsyncTransaction:
        """Creates a transaction that can receive from the queue. A reader runs one at a time."""
        return AsyncTransaction(self._lease.work(timeout))

    async def close(self) -> None:
        """Releases the lease, and rolls back a transaction that is still active."""
        (await self._lease.close())

    async def __aenter__(self) -> AsyncExclusiveReader:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
