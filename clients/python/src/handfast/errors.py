"""Everything that this package raises. Each text names the thing, the reason and the remedy."""

from __future__ import annotations

import pickle
from typing import Any, Callable, Literal, NamedTuple

from .messages import Received

State = Literal["committed", "rolled back", "heuristic", "undecided", "forgotten"]


class Outcome(NamedTuple):
    """The coordinator's answer to the question how a transaction ended.

    `undecided`: it is not over yet; ask again. `forgotten`: it ended so long ago that nobody knows how.
    """

    state: State
    reason: str = ""


class HandfastError(Exception):
    """The base of all errors of this package."""

    is_retryable = False
    """Whether nothing took effect, and the same work may succeed later, from its beginning."""

    def __reduce__(self) -> tuple[Any, ...]:
        # By default `pickle` and `copy` call the constructor with `args`, which has the text alone.
        return _restore, (type(self), self.args), vars(self)


def _restore(kind: type[HandfastError], args: tuple[object, ...]) -> HandfastError:
    return kind.__new__(kind, *args)


class RequestError(HandfastError):
    """A request got no usable answer."""

    may_have_happened = False
    """Whether the request may have had an effect."""


class Unreachable(RequestError):
    """The server is away. Nothing was sent."""

    is_retryable = True


class Lost(RequestError):
    """The connection was lost before the answer came. Retryable inside a transaction, which is rolled back then."""

    is_retryable = may_have_happened = True


class Unreadable(RequestError):
    """The other side is no Handfast server, or one of another version."""

    may_have_happened = True


# Refusal codes of `handfast.proto`.
COMMIT_UNDER_WAY, UNKNOWN, STOPPING, TOO_LARGE, ACCESS_DENIED = 16, 18, 20, 24, 60
_RETRYABLE = {4, 5, 6, 8, 9, 10, 15, UNKNOWN, 19, STOPPING}


class Refused(RequestError):
    """The server says no, in its own words."""

    def __init__(self, text: str, code: int) -> None:
        super().__init__(text)
        self.code = code
        """The number of the refusal in `handfast.proto`."""
        self.is_retryable = code in _RETRYABLE
        self.may_have_happened = code in (UNKNOWN, STOPPING)


class NoMessage(HandfastError):
    """No message came in time. Nothing was received."""

    is_retryable = True


class JoinError(HandfastError):
    """A database cannot join the transaction. The transaction can only be rolled back."""

    def __init__(self, text: str, *, is_retryable: bool = False) -> None:
        super().__init__(text)
        self.is_retryable = is_retryable


class NotCommitted(HandfastError):
    """The transaction is not known to be committed."""

    def __init__(self, text: str, id: str | None = None) -> None:  # noqa: A002
        super().__init__(text)
        self.id = id
        """The transaction's id; `None` if it had not begun."""


class RolledBack(NotCommitted):
    """Nothing was done. Received messages are back in their queues."""

    def __init__(self, text: str, id: str | None = None, *, is_retryable: bool = True) -> None:  # noqa: A002
        super().__init__(text, id)
        self.is_retryable = is_retryable


class EndedByProgram(RolledBack):
    """The program, its pool or its ORM committed, rolled back or closed a connection that had joined.

    The rest of the transaction is rolled back, but committed rows stay. Correct the program: a retry would duplicate
    them.
    """

    def __init__(self, text: str, id: str | None = None) -> None:  # noqa: A002
        super().__init__(text, id, is_retryable=False)


class Heuristic(NotCommitted):
    """A part ended otherwise than decided. An operator has to look."""


class Unknown(NotCommitted):
    """The answer was lost. The transaction will commit or roll back; never assume which.

    In asyncio, `await client.outcome(error.id)` asks instead of `ask_again()`, which blocks.
    """

    received: Received | None = None
    """After `Handfast.receive`: the message. It has left its queue if the outcome is `committed`."""

    def __init__(self, id: str, ask: Callable[[], Outcome]) -> None:  # noqa: A002
        super().__init__(f"the outcome of {id} is not known yet; ask again, or run: handfast transaction show {id}", id)
        self.id: str = id
        self._query = _Query(ask)

    def ask_again(self) -> Outcome:
        """Asks the coordinator. Waits up to five seconds for a decision."""
        if self._query.ask is None:
            raise HandfastError(f"this copy of the error has no server; call outcome({self.id!r}) on a client")
        return self._query.ask()


class _Query:
    """Holds the function of an `Unknown`, so that the error can be pickled even if the function cannot."""

    def __init__(self, ask: Callable[[], Outcome] | None) -> None:
        self.ask = ask

    def __deepcopy__(self, _: object) -> _Query:
        return self

    def __reduce__(self) -> tuple[Any, ...]:
        try:
            pickle.dumps(self.ask)
        except (pickle.PicklingError, AttributeError, TypeError):
            return _Query, (None,)
        return _Query, (self.ask,)


class UnsafeSqliteWarning(RuntimeWarning):
    """Python's SQLite library has a bug that can lose committed rows when several processes write to a file."""
