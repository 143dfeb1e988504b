"""Describes the failure that has ended a transaction, so that the server can decide what it counts (P22, P103).

- An interrupt is not counted, and neither is `RetryAfter`.
- A failure of Handfast itself is reported as an outage. The server counts it only if other messages succeed.
- Any other exception has an unknown cause. The errors of databases go with it, and the server judges them (P170).
"""

import concurrent.futures
import re
import traceback

from .. import _wire as wire
from .._databases._facts import causes, error_number, fact_of, is_outage, sqlstate, withhold, without_undone
from .._location import located, shortened
from ..errors import (
    BadEncryption,
    BadSignature,
    EndedByProgram,
    JoinError,
    QueueNotFound,
    RequestError,
    RetryAfter,
    Unknown,
)
lazy from .._within._within import Within
lazy from ._joins import Joins
lazy from ._state import State

HIDDEN = "the text is hidden, because it may quote an encrypted message"
CLOSED = "the program has used its connection after close(), which `with connection:` may call; leave that to Handfast"
# How the drivers refuse a statement on a closed connection.
USE_AFTER_CLOSE = re.compile(r"^\(\d+, ''\)$|(is|already) closed")


def blame(error: object, kind: int = wire.Blame.MESSAGE) -> wire.Blame:
    """Creates a blame with `error` as its reason. With `None`, nothing counts against the messages."""
    if error is None or kind == wire.Blame.NONE:
        return wire.Blame()
    return wire.Blame(kind, shortened(str(error)))


def is_counted(told: wire.Blame) -> bool:
    """Whether the blame counts against the messages whatever becomes of others."""
    return told.kind not in (wire.Blame.NONE, wire.Blame.OUTAGE)


def blame_for_request(error: RequestError) -> wire.Blame:
    return blame(error, wire.Blame.OUTAGE if is_outage(error) else wire.Blame.UNKNOWN)


def unwrapped[E: Exception](
    kind: type[E], error: BaseException | None, seen: tuple[BaseException, ...] = ()
) -> list[E]:
    """The exceptions of `kind` that `error` is or wraps, or none if another error has occurred beside or after one."""
    if isinstance(error, kind):
        return [error]
    if not isinstance(error, Exception) or isinstance(error, (EndedByProgram, Unknown, RetryAfter)) or error in seen:
        return []
    members = getattr(error, "exceptions", None)
    wrapped = members if isinstance(members, tuple) and members else (error.__cause__,)
    found = [unwrapped(kind, each, (*seen, error)) for each in wrapped]
    return [each for some in found for each in some] if all(found) else []


def asked_retry(error: BaseException | None) -> RetryAfter | None:
    """The longest `RetryAfter` that `error` is or wraps."""
    return max(unwrapped(RetryAfter, error), key=lambda retry: retry.delay, default=None)


def of_batch(told: wire.Blame) -> wire.Blame:
    """The blame for a batch, in which most messages may be good.

    The first count in `abandoned` delays no message, and makes the server hand out each one alone (Q30). The bad
    message then fails again, and gets the full blame.
    """
    if told.kind not in (wire.Blame.MESSAGE, wire.Blame.REJECT):
        return told
    return wire.Blame(wire.Blame.UNKNOWN, shortened(f"its batch failed: {told.error}"), causes=told.causes)


def blame_for(error: BaseException | None, state: State, joins: Joins, within: Within) -> wire.Blame:
    """The blame for the exception that ended a transaction, whose branches have been rolled back."""
    if retry := asked_retry(error) or asked_retry(within.error):
        return wire.Blame(wire.Blame.UNKNOWN, str(retry), round(retry.delay * 1000))
    fault, error = state.fault, within.error or error
    if fault and fault.is_interrupt:
        # `wait_for` around a call of ours turns its cancellation into a timeout.
        if isinstance(error, TimeoutError):
            return blame(f"{fault.call} was given up before it was answered", wire.Blame.OUTAGE)
        if error is fault.error:
            return wire.Blame()
    found = [] if error is None else causes(error, state.outer)
    if error is not None and joins.refusal in found:
        return blame(located(str(joins.refusal), [error]), wire.Blame.OUTAGE)
    if not isinstance(error, Exception) or isinstance(error, concurrent.futures.CancelledError):
        return wire.Blame()
    return _blame_for_causes(found, state, joins, within)


def _blame_for_causes(found: list[BaseException], state: State, joins: Joins, within: Within) -> wire.Blame:
    kind = wire.Blame.OUTAGE if any(map(is_outage, found)) else wire.Blame.UNKNOWN
    # After a `JoinError`, the failed statement was Handfast's own.
    errors = [] if any(isinstance(each, JoinError) for each in found) else without_undone(found)
    facts, culprit = [], found[0]
    for error in errors:
        if fact := fact_of(error):
            fact.resource = _resource_of(error, fact.database, joins, within)
            if state.held.has_ciphertext:
                withhold(fact)
            facts.append(fact)
            culprit = culprit if fact.condition == fact.CONNECTION or isinstance(culprit, EndedByProgram) else error
    is_closed = within.was_closed or any(each.driver.is_closed_by_program() for each in joins.branches.values())
    if is_closed and facts and all(USE_AFTER_CLOSE.search(str(each)) for each in filter(fact_of, errors)):
        return blame(located(CLOSED, found), wire.Blame.UNKNOWN)
    if state.held.keys and any(isinstance(each, QueueNotFound) for each in errors):
        # The refusal may come from another queue manager, or from a request outside of the transaction (P227).
        facts.append(wire.DatabaseError(wire.DatabaseError.SCHEMA))
    # A bare timeout names no source, but the state of a joined connection shows whether it has ended a statement.
    is_interrupted = any(branch.was_interrupted for branch in joins.branches.values())
    if is_interrupted and any(isinstance(each, TimeoutError) for each in errors):
        facts.append(wire.DatabaseError(wire.DatabaseError.TIMEOUT))
    text = _without_text(culprit) if state.held.has_ciphertext else "".join(traceback.format_exception_only(culprit))
    told = blame(located(text.strip(), found), kind)
    told.causes = facts + connection_loss(errors, state, joins)
    return told


def _resource_of(error: BaseException, database: str, joins: Joins, within: Within) -> str:
    """The transaction's database from which the error may come. Only psycopg2 tells the connection of an error."""
    connection = getattr(getattr(error, "cursor", None), "connection", None)
    for name, branch in joins.branches.items():
        if branch.joining.resource.kind.startswith(database) and connection in (None, branch.driver.connection):
            return name
    return joins.within if joins.within and within.kind.startswith((database, "odbc")) else ""


def connection_loss(found: list[BaseException], state: State, joins: Joins) -> list[wire.DatabaseError]:
    """The cause to report if the connection of a branch is lost."""
    # SQLAlchemy closes a lost connection before its branch can notice.
    is_invalidated = any(getattr(cause, "connection_invalidated", False) for cause in found)
    lost = [branch for branch in joins.branches.values() if branch.is_lost or is_invalidated]
    # MariaDB drops the connection at a statement that is too large. Escaping can double the size of a value.
    is_oversized = any(0 < branch.joining.script.statement_bytes_max < 2 * state.held.bytes for branch in lost)
    condition = wire.DatabaseError.OVERSIZED if is_oversized else wire.DatabaseError.CONNECTION
    return [wire.DatabaseError(condition)] if lost else []


def _without_text(error: BaseException) -> str:
    """The error's class, and its code if it comes from a database. These two errors quote only headers."""
    if isinstance(error, (BadSignature, BadEncryption)):
        return str(error)
    code = sqlstate(error) or error_number(error)
    return f"{type(error).__name__}{f' {code}' if code else ''}: {HIDDEN}"
