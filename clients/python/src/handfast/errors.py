"""The exceptions of this package. Each error message states what failed, why, and how to fix it."""

from __future__ import annotations

import pickle
from collections.abc import Callable
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

from . import _wire
from ._arguments import as_seconds

if TYPE_CHECKING:
    from .messages import Received

State = Literal["committed", "rolled back", "heuristic", "undecided", "forgotten"]


class Outcome(NamedTuple):
    """The outcome of a transaction, as reported by the coordinator.

    `undecided` means that the transaction has not ended yet, so query it again. `forgotten` means that it ended too
    long ago for its outcome to be retained.
    """

    state: State
    reason: str = ""


class HandfastError(Exception):
    """The base class of this package's errors."""

    is_retryable = False
    """True if nothing took effect and retrying the operation from the start may succeed."""

    def __reduce__(self) -> tuple[Any, ...]:
        # By default `pickle` and `copy` call the constructor with `args`, which has the text alone.
        return _restore, (type(self), self.args), vars(self)


def _restore(kind: type[HandfastError], args: tuple[object, ...]) -> HandfastError:
    error = kind.__new__(kind, *args)
    error.args = args  # An `OSError` leaves this to its constructor.
    return error


class RequestError(HandfastError):
    """A request did not get a usable response."""

    may_have_happened = False
    """Whether the request may have had an effect."""


class Unreachable(RequestError):
    """The server could not be reached, or it stepped down as the leader of its cluster. The request had no effect."""

    is_retryable = True


class Lost(RequestError):
    """The connection was lost before the response arrived.

    Inside a transaction this error is retryable, because the transaction is rolled back.
    """

    is_retryable = may_have_happened = True


class Unreadable(RequestError):
    """The peer is not a Handfast server, or runs an incompatible version."""

    may_have_happened = True


# Refusal codes of `handfast.proto`.
INVALID = _wire.Refusal.INVALID
QUEUE_NOT_FOUND = _wire.Refusal.QUEUE_NOT_FOUND
QUEUE_EXISTS = _wire.Refusal.QUEUE_EXISTS
COMMIT_UNDER_WAY = _wire.Refusal.COMMIT_UNDER_WAY
UNKNOWN = _wire.Refusal.UNKNOWN
NOT_LEADER = _wire.Refusal.NOT_LEADER
STOPPING = _wire.Refusal.STOPPING
QUEUE_FULL = _wire.Refusal.QUEUE_FULL
TOO_LARGE = _wire.Refusal.TOO_LARGE
ACCESS_DENIED = _wire.Refusal.ACCESS_DENIED
BAD_SIGNATURE = _wire.Refusal.BAD_SIGNATURE
BAD_ENCRYPTION = _wire.Refusal.BAD_ENCRYPTION
_RETRYABLE = {
    _wire.Refusal.SHARING_VIOLATION,
    _wire.Refusal.TRANSACTION_NOT_ACTIVE,
    _wire.Refusal.ROLLED_BACK,
    _wire.Refusal.TOO_MUCH,
    _wire.Refusal.NO_SPACE,
    _wire.Refusal.IN_DOUBT,
    _wire.Refusal.RESOURCE,
    _wire.Refusal.CLOSED,
    QUEUE_FULL,
    UNKNOWN,
    NOT_LEADER,
    STOPPING,
}


class Refused(RequestError):
    """The server refused the request. The error message comes from the server."""

    def __init__(self, text: str, code: int) -> None:
        super().__init__(text)
        self.code = code
        """The refusal code, as defined in `handfast.proto`."""
        self.is_retryable = code in _RETRYABLE
        self.may_have_happened = code in (UNKNOWN, STOPPING)


class QueueNotFound(Refused):
    """The queue does not exist."""


class QueueFull(Refused):
    """The queue has reached its quota. Pass `wait=` to a send to wait for capacity."""


class NoMessage(HandfastError):
    """No message arrived before the timeout. Nothing was received."""

    is_retryable = True


class NotReached(HandfastError):
    """A send with `wait_reached` has committed, but its message is not known to be in its queue."""

    def __init__(self, text: str, id: str, acknowledgment_class: str | None = None) -> None:  # noqa: A002
        super().__init__(text)
        self.id = id
        """The message's ID."""
        self.acknowledgment_class = acknowledgment_class
        """Why the message will never arrive, such as "BadDestinationQueue". `None` if it still may."""


class RequestFailed(HandfastError):
    """The message of `request` was dead-lettered, purged or refused, so it gets no reply."""

    def __init__(self, text: str, id: str, acknowledgment_class: str, class_number: int | None) -> None:  # noqa: A002
        super().__init__(text)
        self.id = id
        """The request's message ID."""
        self.acknowledgment_class = acknowledgment_class
        """What happened to the request, such as "Rejected"."""
        self.class_number = class_number
        """MSMQ's number of that class."""


class NoReply(HandfastError, TimeoutError):
    """No reply to a `request` arrived in time. The request was sent, and may have been or still be processed."""

    def __init__(self, text: str, id: str) -> None:  # noqa: A002
        super().__init__(text)
        self.id = id
        """The request's message ID, which is the `key` for a later receive from the queue `reply_to`."""


class BadSignature(HandfastError):
    """A received message is not signed, its signer is not accepted, or it was changed or meant for another queue."""


class BadEncryption(HandfastError):
    """A received message cannot be decrypted with the given keys, or a queue has no recipient."""


class JoinError(HandfastError):
    """A database could not join the transaction. The transaction can now only be rolled back."""

    _is_misuse = False

    def __init__(self, text: str, *, is_retryable: bool = False) -> None:
        super().__init__(text)
        self.is_retryable = is_retryable

    @classmethod
    def _misuse(cls, text: str) -> JoinError:
        """A mistake in the program counts as a failure. Other join errors are outages, which an operator can end."""
        error = cls(text)
        error._is_misuse = True
        return error


class NotCommitted(HandfastError):
    """The base class of errors that mean the transaction is not known to have committed."""

    def __init__(self, text: str, id: str | None = None) -> None:  # noqa: A002
        super().__init__(text)
        self.id = id
        """The transaction ID, or `None` if the transaction had not started."""


class RolledBack(NotCommitted):
    """The transaction was rolled back and had no effect. Received messages were returned to their queues."""

    def __init__(self, text: str, id: str | None = None, *, is_retryable: bool = True) -> None:  # noqa: A002
        super().__init__(text, id)
        self.is_retryable = is_retryable


class EndedByProgram(RolledBack):
    """The application, its connection pool or its ORM ended the database's transaction after `join` or inside `within`.

    The rest of the transaction is rolled back, but committed rows remain. Fix the application instead of retrying,
    because a retry would duplicate those rows.
    """

    def __init__(self, text: str, id: str | None = None) -> None:  # noqa: A002
        super().__init__(text, id, is_retryable=False)


class Heuristic(NotCommitted):
    """A participant's outcome differs from the coordinator's decision. An operator must investigate."""


class Unknown(NotCommitted):
    """The transaction may commit or roll back: the response was lost, or the database is still open after `within`.

    Do not assume either outcome. Call `ask_again()` to query it. That method blocks, so in asyncio use
    `await client.outcome(error.id)`.
    """

    received: Received | None = None
    """The message, if `Handfast.receive` raised this error. It was consumed if the outcome is `committed`."""

    def __init__(self, id: str, ask: Callable[[], Outcome], reason: str = "") -> None:  # noqa: A002
        text = f"the outcome of {id} is not known yet{reason and f': {reason}'}"
        super().__init__(f"{text}; ask again, or run: handfast transaction show {id}", id)
        self.id: str = id
        self._query = _Query(ask)

    def ask_again(self) -> Outcome:
        """Queries the coordinator for the outcome, waiting up to five seconds for a decision."""
        if self._query.ask is None:
            raise HandfastError(f"this copy of the error has no server; call outcome({self.id!r}) on a client")
        return self._query.ask()


class _Query:
    """Wraps the callback of an `Unknown`, so that the error can be pickled even if the callback cannot."""

    def __init__(self, ask: Callable[[], Outcome] | None) -> None:
        self.ask = ask

    def __deepcopy__(self, _: object) -> _Query:
        return self

    def __reduce__(self) -> tuple[Any, ...]:
        try:
            pickle.dumps(self.ask)
        except pickle.PicklingError, AttributeError, TypeError:
            return _Query, (None,)
        return _Query, (self.ask,)


class RetryAfter(Exception):
    """Raise it in a handler or a transaction's block to roll back, and to get the messages again after `delay`.

    `delay` is a number of seconds or a `timedelta`, from 0 to 365 days. No failure is counted, and later messages wait
    as for any retry. It also works as the cause of another exception, as in `raise ... from`.
    """

    def __init__(self, delay: float | timedelta) -> None:
        self.delay = as_seconds("delay", delay)
        """The delay in seconds."""
        if self.delay > timedelta(days=365).total_seconds():
            raise ValueError(f"delay must be at most 365 days, not {delay}")
        super().__init__(self.delay)

    def __str__(self) -> str:
        return f"the handler asked for a retry after {self.delay:.12g}s"
