"""The queue operations of a transaction, which its branches at other queue managers and XA branches have too."""

import functools
import threading
from collections.abc import Callable, Coroutine, Iterable
from datetime import datetime, timedelta
from types import MethodType
from typing import Any, cast

from ._arguments import as_text
from ._io import run
from ._sends import Outgoing
from ._work import Work
from .errors import Outcome
from .keypairs import EncryptTo, Sign
from .messages import Message, Received


class _OfWork:
    _work: Work
    _remote: str | None = None

    def _active(self) -> Work:
        return self._work


class _AtRemote(_OfWork):
    def __init__(self, work: Work, name: str) -> None:
        self._work = work
        self._remote = as_text("the name of the resource", name)


class BaseTransaction(_OfWork):
    """What the transactions of both clients have beside their calls."""

    def __init__(self, work: Work) -> None:
        self._work = work

    @property
    def id(self) -> str | None:
        """The transaction ID, as shown by the server's tools. `None` until the first call starts the transaction."""
        return self._work.id

    @property
    def outcome(self) -> Outcome | None:
        """The outcome, or `None` until the transaction ends. An interrupted or cancelled commit sets it too."""
        return self._work.outcome

    @property
    def cancelled(self) -> threading.Event:
        """Set when a worker's handler should end, because it can no longer commit. A task is cancelled too.

        That happens at its timeout, when it has lost its message, and when the grace period of a stop ends.
        """
        return self._work.cancelled

    @property
    def stopping(self) -> threading.Event:
        """Set when the handler's worker has begun to stop. The handler can still commit."""
        return self._work.stopping


class QueueOperations(_OfWork):
    def receive(
        self, queue: str, wait: float | None = None, *, key: str | bytes | None = None, selector: str | None = None
    ) -> Received:
        """Receives and locks the next message. The lock is held until the transaction ends.

        Raises `NoMessage` if no message arrives within `wait` seconds. Without `wait`, waits until the transaction
        times out. With `key`, receives only a message with this order key. With
        `selector`, receives only one whose headers meet this condition, such as `region = 'emea'`.
        """
        return run(self._active().receive(queue, 1, wait, key, selector, self._remote))[0]

    def receive_many(
        self,
        queue: str,
        max: int,  # noqa: A002
        wait: float | None = None,
        *,
        key: str | bytes | None = None,
        selector: str | None = None,
    ) -> list[Received]:
        """Receives and locks up to `max` messages (1 to 1,000), in order. The other options are those of `receive`.

        Waits only for the first message, and never returns an empty list. If a message makes the batch fail, each
        message counts one abandoned delivery and no attempt, and is then redelivered alone. After an error, the client
        halves its batches from that queue, and doubles them again after each commit.
        """
        return run(self._active().receive(queue, max, wait, key, selector, self._remote))

    def receive_at(self, queue: str, place: str) -> Received:
        """Receives and locks the message at a `place` from `peek`. Raises `Refused` if it is locked or gone."""
        return run(self._active().receive_at(queue, place, self._remote))

    def send(
        self,
        queue: str,
        message: str | bytes | Message,
        *,
        key: str | None = None,
        after: float | timedelta | None = None,
        at: datetime | None = None,
        wait: float = 0,
        once: str | None = None,
        sign: Sign = None,
        encrypt_to: EncryptTo = None,
    ) -> str:
        """Sends a message and returns its ID. The message becomes visible when the transaction commits.

        The options are those of `Handfast.send`, except `express` and `wait_reached`. After a refusal, the
        transaction can only be rolled back. Of equal sends with one ID in `once`, only the first to commit counts.
        """
        outgoing = Outgoing(queue, [message], key, after, at, wait, sign=sign, encrypt_to=encrypt_to, once=once)
        return run(self._active().send(outgoing, self._remote))[0]

    def send_many(
        self,
        queue: str,
        messages: Iterable[str | bytes | Message],
        *,
        key: str | None = None,
        after: float | timedelta | None = None,
        at: datetime | None = None,
        wait: float = 0,
        once: str | None = None,
        sign: Sign = None,
        encrypt_to: EncryptTo = None,
    ) -> list[str]:
        """Sends several messages in order, in a single request, and returns their IDs. The options apply to all."""
        outgoing = Outgoing(queue, messages, key, after, at, wait, sign=sign, encrypt_to=encrypt_to, once=once)
        return run(self._active().send(outgoing, self._remote))

    def reply(
        self, request: Received, message: str | bytes | Message, *, sign: Sign = None, encrypt_to: EncryptTo = None
    ) -> str | None:
        """Sends a message to the response queue of a `request` that this transaction has received, at the commit.

        The server sets the correlation ID. Returns the reply's ID, or `None` if the request has no response queue.
        """
        return run(self._active().reply(request, message, sign, encrypt_to, self._remote))

    def cancel(self, queue: str, id: str) -> None:  # noqa: A002
        """Cancels a scheduled message when the transaction commits. Raises `Refused` if it is already due."""
        run(self._active().cancel(queue, id, self._remote))

    def move_to(self, message: Received, queue: str) -> None:
        """Moves a message of this transaction to `queue` at the commit, instead of consuming it.

        The message keeps its ID, body and properties, but not its attempts or its time to be received.
        """
        run(self._active().move_to(message, queue, self._remote))

    def reject_message(self, message: Received, error: str) -> None:
        """Dead-letters one message of this transaction at the commit. The rest of the transaction continues."""
        run(self._active().reject_message(message, error, self._remote))


class QueuesBranch(QueueOperations, _AtRemote):
    """The queues of another queue manager, within a transaction. See `Transaction.queues`."""


class _Noted(functools.partial):  # type: ignore[type-arg]
    """Unlike a wrapper function, a `partial` still counts as a coroutine function for `inspect` and mocks."""

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        return self if instance is None else MethodType(self, instance)

    def __call__(self, target: AsyncQueueOperations, /, *args: Any, **options: Any) -> object:
        coroutine = self.func(target, *args, **options)
        target._active().state.calls.append((self.func.__name__, coroutine))
        return coroutine


def noted[F: Callable[..., Coroutine[Any, Any, object]]](method: F) -> F:
    """Tells the transaction of a call when it is made, so that a forgotten `await` does not commit the rest."""
    return cast(F, functools.update_wrapper(_Noted(method), method))


class AsyncQueueOperations(_OfWork):
    @noted
    async def receive(
        self, queue: str, wait: float | None = None, *, key: str | bytes | None = None, selector: str | None = None
    ) -> Received:
        """Receives and locks the next message. The lock is held until the transaction ends.

        Raises `NoMessage` if no message arrives within `wait` seconds. Without `wait`, waits until the transaction
        times out. With `key`, receives only a message with this order key. With
        `selector`, receives only one whose headers meet this condition, such as `region = 'emea'`.
        """
        return (await self._active().receive(queue, 1, wait, key, selector, self._remote))[0]

    @noted
    async def receive_many(
        self,
        queue: str,
        max: int,  # noqa: A002
        wait: float | None = None,
        *,
        key: str | bytes | None = None,
        selector: str | None = None,
    ) -> list[Received]:
        """Receives and locks up to `max` messages (1 to 1,000), in order. The other options are those of `receive`.

        Waits only for the first message, and never returns an empty list. If a message makes the batch fail, each
        message counts one abandoned delivery and no attempt, and is then redelivered alone. After an error, the client
        halves its batches from that queue, and doubles them again after each commit.
        """
        return await self._active().receive(queue, max, wait, key, selector, self._remote)

    @noted
    async def receive_at(self, queue: str, place: str) -> Received:
        """Receives and locks the message at a `place` from `peek`. Raises `Refused` if it is locked or gone."""
        return await self._active().receive_at(queue, place, self._remote)

    @noted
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
        sign: Sign = None,
        encrypt_to: EncryptTo = None,
    ) -> str:
        """Sends a message and returns its ID. The message becomes visible when the transaction commits.

        The options are those of `Handfast.send`, except `express` and `wait_reached`. After a refusal, the
        transaction can only be rolled back. Of equal sends with one ID in `once`, only the first to commit counts.
        """
        outgoing = Outgoing(queue, [message], key, after, at, wait, sign=sign, encrypt_to=encrypt_to, once=once)
        return (await self._active().send(outgoing, self._remote))[0]

    @noted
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
        sign: Sign = None,
        encrypt_to: EncryptTo = None,
    ) -> list[str]:
        """Sends several messages in order, in a single request, and returns their IDs. The options apply to all."""
        outgoing = Outgoing(queue, messages, key, after, at, wait, sign=sign, encrypt_to=encrypt_to, once=once)
        return await self._active().send(outgoing, self._remote)

    @noted
    async def reply(
        self, request: Received, message: str | bytes | Message, *, sign: Sign = None, encrypt_to: EncryptTo = None
    ) -> str | None:
        """Sends a message to the response queue of a `request` that this transaction has received, at the commit.

        The server sets the correlation ID. Returns the reply's ID, or `None` if the request has no response queue.
        """
        return await self._active().reply(request, message, sign, encrypt_to, self._remote)

    @noted
    async def cancel(self, queue: str, id: str) -> None:  # noqa: A002
        """Cancels a scheduled message when the transaction commits. Raises `Refused` if it is already due."""
        (await self._active().cancel(queue, id, self._remote))

    @noted
    async def move_to(self, message: Received, queue: str) -> None:
        """Moves a message of this transaction to `queue` at the commit, instead of consuming it.

        The message keeps its ID, body and properties, but not its attempts or its time to be received.
        """
        (await self._active().move_to(message, queue, self._remote))

    @noted
    async def reject_message(self, message: Received, error: str) -> None:
        """Dead-letters one message of this transaction at the commit. The rest of the transaction continues."""
        (await self._active().reject_message(message, error, self._remote))


class AsyncQueuesBranch(AsyncQueueOperations, _AtRemote):
    """The queues of another queue manager, within a transaction. See `AsyncTransaction.queues`."""
