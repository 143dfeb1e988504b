"""The state that the parts of a transaction share: its phase, its session, its time limit and its messages."""

import contextlib
import enum
import inspect
import sys
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING, Any, NamedTuple

from .. import _wire as wire
from .._arguments import as_seconds
from .._clock import monotonic
from .._connection._session import Server, Session, Withdrawn
from .._databases._facts import causes, fact_of, withhold, without_undone
from .._io import Owner
from .._sends import LastSends, Sends
from ..errors import INVALID, HandfastError, Refused, RequestError, RolledBack

if TYPE_CHECKING:
    from .._orms._orm import Orm

# The time limit of a transaction, which the server has as well.
TIMEOUT = 60.0

# A join times out this long before the transaction does, so that a busy database does not count against the messages.
JOIN_MARGIN = 2.0

CLASSIFIED_WITHIN = 5.0

HAS_ENDED = "this transaction has ended; make the call before the commit and not in its hooks, or begin another one"
IS_PREPARED = "this transaction has left within, and is prepared; make the call inside that block"


class Phase(enum.IntEnum):
    """A transaction only moves forward through these. A `Fault` can doom it in any of them."""

    ACTIVE = enum.auto()
    ENDING = enum.auto()
    """The end waits for its turn. Earlier calls still run, but give up their waits."""
    PREPARED = enum.auto()
    """It has left `within`, and follows that database's transaction."""
    OVER = enum.auto()
    """The commit or rollback has begun."""


class Fault(NamedTuple):
    """The first call of a transaction that went wrong. After it the transaction can only be rolled back."""

    call: str
    error: BaseException

    @property
    def is_interrupt(self) -> bool:
        return not isinstance(self.error, HandfastError)

    def rolled_back(self, words: str, id: str | None) -> RolledBack:  # noqa: A002
        if not isinstance(self.error, HandfastError):
            return RolledBack(f"{words}: {self.call} was given up before it was answered", id)
        error = RolledBack(f"{words}: {self.call} failed: {self.error}", id, is_retryable=self.error.is_retryable)
        error.__cause__ = self.error
        return error


class Held:
    """The messages that the server has locked for a transaction."""

    def __init__(self) -> None:
        self.keys: dict[tuple[str | None, str, str], wire.MessageKey | None] = {}
        """The server's key of each message, by its remote, queue and ID."""
        self.batch_sizes: dict[str, int] = {}
        """The most messages that one receive has returned, by queue."""
        self.bytes = 0
        self.has_ciphertext = False
        """The server must not get the text of an error then, because that may quote the message (S24)."""
        self.run_singly = False
        """After a failure, a worker repeats them singly. So nothing is blamed, and a refused call dooms them all."""
        self.has_timed_out = False
        """A worker has cancelled their handler at its timeout, which is blamed even if they `run_singly`."""

    @property
    def has_batch(self) -> bool:
        return any(size > 1 for size in self.batch_sizes.values())


class State:
    """Concurrent calls take turns, and so does the end. Only the caller that has the turn makes requests."""

    def __init__(self, server: Server, timeout: float, take_session: Callable[[], Awaitable[Session]]) -> None:
        self.server = server
        self.phase = Phase.ACTIVE
        self.fault: Fault | None = None
        self.session: Session | None = None
        self.id: str | None = None
        self.name: wire.Transaction | None = None
        """The name by which requests belong to the transaction."""
        self.timeout = as_seconds("timeout", timeout)
        self.deadline = 0.0
        """The server rolls the transaction back at this time."""
        self.held = Held()
        self.last_sends = LastSends()
        self.idempotent_sends: dict[tuple[str | None, str], Sends] = {}
        """The first call with each idempotency key, by remote."""
        self.orms: list[Orm] = []
        """The joined ORMs whose own transaction has not ended."""
        self.calls: list[tuple[str, Coroutine[Any, Any, object]]] = []
        """The calls of the asyncio client, with their names. The commit is refused if one has not been started."""
        self.undo_errors: list[wire.DatabaseError] = []
        """The errors of the script's `undo`, which every rollback reports."""
        self.outer = sys.exc_info()[1]
        """The exception that was being handled at the start. Python links it to every later one."""
        self._take_session = take_session
        # The owner of the first call, and the lock for the turns.
        self._turns: list[tuple[Owner, AbstractAsyncContextManager[object]]] = []

    def is_active(self) -> bool:
        return self.phase is Phase.ACTIVE

    @property
    def is_over(self) -> bool:
        return self.phase is Phase.OVER

    def advance(self, phase: Phase) -> None:
        self.phase = max(self.phase, phase)

    @property
    def owner(self) -> Owner:
        """The process and event loop of the first call. Until then, those of the caller."""
        return self._turns[0][0] if self._turns else self.server.io.owner()

    def is_owner(self) -> bool:
        return self.owner == self.server.io.owner()

    def turn(self) -> AbstractAsyncContextManager[object]:
        """Acquires the lock that serializes calls on this transaction."""
        caller = self.server.io.owner()
        if not self._turns:
            # If two threads come here at once, both use the first entry.
            self._turns.append((caller, self.server.io.lock()))
        owner, lock = self._turns[0]
        if owner.process != caller.process:
            raise HandfastError("this transaction belongs to the process that forked this one; begin another one")
        if owner != caller:
            raise HandfastError("this transaction belongs to another event loop; begin another one")
        return lock

    def last_turn(self) -> AbstractAsyncContextManager[object]:
        """Acquires the call lock for a commit or rollback, preempting a receive that is still waiting."""
        turn = self.turn()
        self.advance(Phase.ENDING)
        return turn

    async def enter(self) -> Session:
        """Admits a call, and returns the session for it."""
        if self.is_over:
            raise HandfastError(HAS_ENDED)
        if self.fault is not None:
            raise self.fault.rolled_back("the transaction can only be rolled back", self.id)
        if self.phase is Phase.PREPARED:
            raise Refused(IS_PREPARED, INVALID)
        for orm in self.orms:
            orm.note_call()
        if self.session is None:
            self.session = await self._take_session()
        return self.session

    async def begin(self) -> tuple[Session, wire.Transaction]:
        """Like `enter`, and begins the transaction at the server unless an earlier call has."""
        session = await self.enter()
        if self.name is None:
            with self.failing("the begin"):
                begun = await session.ask(wire.Begin(self.timeout_ms), wire.Begun)
                self.note_begun(wire.Transaction(begun.gtrid))
        assert self.name is not None
        return session, self.name

    def note_begun(self, name: wire.Transaction) -> None:
        self.name, self.id = name, name.gtrid or None
        # Zero selects the server's default.
        self.deadline = monotonic() + (self.timeout or TIMEOUT)
        for orm in self.orms:
            orm.note_begin()

    @property
    def timeout_ms(self) -> int:
        return round(self.timeout * 1000)

    def seconds_left(self) -> float:
        return max(0.0, self.deadline - monotonic())

    def waits_end(self) -> float:
        return self.deadline - min(JOIN_MARGIN, self.seconds_left() / 2)

    def fail(self, call: str, error: BaseException, *, unless_refused: bool = False) -> None:
        """Dooms the transaction. `unless_refused`: a request that has surely had no effect leaves it usable."""
        is_harmless = unless_refused and isinstance(error, RequestError) and not error.may_have_happened
        if self.fault is None and (self.held.run_singly or not is_harmless):
            self.fault = Fault(call, error)

    @contextlib.contextmanager
    def failing(self, call: str, *, unless_refused: bool = False) -> Iterator[None]:
        """Passes an exception of the block to `fail`."""
        try:
            yield
        except BaseException as error:
            failure = ended_early(call) if isinstance(error, Withdrawn) else error
            self.fail(call, failure, unless_refused=unless_refused)
            raise failure  # noqa: B904

    def describe(self, error: BaseException, step: int, resource: str) -> list[wire.DatabaseError]:
        """The facts of an error of the script, which the driver or an ORM may have wrapped."""
        found = causes(error, self.outer)
        facts = list(filter(None, map(fact_of, without_undone(found))))
        if not facts and any(isinstance(each, OSError) for each in found):
            facts = [wire.DatabaseError(wire.DatabaseError.CONNECTION)]
        for fact in facts:
            fact.step, fact.resource = step, resource
            if self.held.has_ciphertext and step == fact.CLOSE:
                withhold(fact)
        return facts

    async def classify(self, facts: list[wire.DatabaseError]) -> wire.TransactionOutcome:
        """Asks for the server's verdict ahead of the rollback. The transaction's session may be busy or lost."""
        if not facts:
            return wire.TransactionOutcome()
        ask = wire.Classify(wire.Blame(wire.Blame.UNKNOWN, causes=facts))
        try:
            return await self.server.ask(ask, wire.TransactionOutcome, CLASSIFIED_WITHIN)
        except RequestError:
            return wire.TransactionOutcome(retryable=True)

    def check_awaited(self) -> None:
        calls, self.calls = self.calls, []
        for name, coroutine in calls:
            if inspect.getcoroutinestate(coroutine) == inspect.CORO_CREATED:
                self.fail(f"tx.{name}()", HandfastError("it was never awaited"))


def ended_early(call: str) -> HandfastError:
    return HandfastError(f"the transaction was ended while {call} was waiting; await each call first")
