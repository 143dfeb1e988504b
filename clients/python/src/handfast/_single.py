"""Auto-commit requests. If an interrupt arrives too late to stop a send or receive, its result is preserved."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Callable, Literal, get_args

from . import _wire as wire
from ._arguments import as_text
from ._bodies import ids, stage
from ._io import clean_up
from ._session import Server
from ._work import TIMEOUT, Work
from .errors import STOPPING, TOO_LARGE, UNKNOWN, HandfastError, Lost, Refused, RequestError, Unknown
from .messages import Message, Received, outgoing

# The server's limit for one send outside of a transaction.
MESSAGES_MAX = 1_000

Order = Literal["queue", "key", "correlation"]


def not_retryable_if_done(error: RequestError, effect: str) -> None:
    """Marks the error of an auto-commit request as not retryable if the request may have taken effect."""
    if error.may_have_happened:
        error.is_retryable = False
        error.args = (f"{error}; {effect}",)


async def create_queue(server: Server, name: str, order: Order) -> None:
    ask = wire.SetQueue(as_text("name", name), create=True)
    if order not in get_args(Order):
        raise ValueError(f"order must be 'queue', 'key' or 'correlation', not {order!r}")
    session = await server.session()
    try:
        if order != "queue":
            session.require_order_keys()
            ask.settings.append(wire.Setting("order", order))
        await session.ask(ask, wire.Done)
    except RequestError as error:
        not_retryable_if_done(error, "the queue may have been created")
        raise
    finally:
        server.keep(session)


async def send(server: Server, queue: str, messages: Iterable[str | bytes | Message], key: str | None) -> list[str]:
    ask = wire.Send(None, outgoing(queue, messages, key))
    count = len(ask.messages)
    if count > MESSAGES_MAX:
        remedy = "send fewer at a time, or inside a transaction"
        raise Refused(f"{count} messages are too many for one send, at most {MESSAGES_MAX}; {remedy}", TOO_LARGE)
    session = await server.session()
    try:
        if any(message.order_key for message in ask.messages):
            session.require_order_keys()
        await stage(session, ask.messages)
        return ids(await session.ask(ask, wire.Sent), count)
    except BaseException as error:
        if not session.has_sent(ask):
            session.close()  # The server drops the staged bodies then.
            raise
        if isinstance(error, RequestError):
            not_retryable_if_done(error, "the send may have taken effect")
            raise
        await clean_up(server.io, error, session.settle())
        answer = session.late_answer(ask)
        if isinstance(answer, wire.Refusal) and answer.code not in (UNKNOWN, STOPPING):
            raise
        sent = ids(answer, count) if isinstance(answer, wire.Sent) else None
        if not server.io.postpone(error):
            vars(error)["handfast_ids"] = sent
            raise
        if sent is None:
            lost = Lost(f"{server.url} did not answer a send that was cancelled")
            not_retryable_if_done(lost, "the send may have taken effect")
            raise lost from error
        return sent
    finally:
        server.keep(session)


async def receive(
    server: Server, queue: str, wait: float, key: str | bytes | None, keep: Callable[[Received], None] = lambda _: None
) -> Received:
    """`keep` gets the message if it has left its queue and an interrupt cannot be postponed."""
    work, message = Work(server, TIMEOUT), None
    try:
        message = await work.receive(queue, wait, key)
        await server.io.shielded(work.commit())
    except BaseException as error:
        await clean_up(server.io, error, work.give_back())
        if isinstance(error, Unknown):
            error.received = message
        is_taken = work.outcome is not None and work.outcome.state != "rolled back"
        if message is None or not is_taken or isinstance(error, HandfastError):
            raise
        if not server.io.postpone(error):
            keep(message)
            raise
    return message
