"""Messages as a program makes them, and as it gets them."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timezone
from typing import Any

from . import _wire as wire
from ._arguments import as_bytes, as_seconds, as_text


@dataclass(frozen=True)
class Message:
    """A message to send. A text can stand for a message that has only a body."""

    body: str | bytes
    label: str = ""
    """A text for people, of up to 249 characters."""
    correlation_id: str | bytes = b""
    """By custom the id of the message that this one answers. At most 64 bytes; a text is sent as UTF-8."""
    response_queue: str = ""
    """The queue for the answer."""
    priority: int = 3
    """0 to 7."""
    time_to_be_received: float | None = None
    """If nobody has received the message after these seconds, it moves to the dead-letter queue."""
    drop_expired: bool = False
    """After that time it is dropped instead."""
    headers: Mapping[str, str | bytes] = field(default_factory=dict)
    """Names and values of your own, at most 32 KiB in all. A text is sent as UTF-8."""

    @staticmethod
    def json(value: object, **properties: Any) -> Message:
        """A message with `value` as JSON."""
        return Message(json.dumps(value), **properties)


@dataclass(frozen=True)
class DeadLetter:
    """The reason why a message is in the queue `dead-letter`."""

    queue: str
    reason: str
    error: str
    died_at: datetime


@dataclass(frozen=True)
class Received:
    """A message that was received."""

    queue: str
    id: str
    body: bytes
    label: str
    correlation_id: bytes
    response_queue: str
    priority: int
    headers: Mapping[str, bytes]
    attempts: int
    """The number of failures that the message has caused."""
    abandoned: int
    """The number of deliveries that failed without a known cause: an exception, a timeout or a lost consumer."""
    sent_at: datetime
    arrived_at: datetime
    dead_letter: DeadLetter | None

    @property
    def text(self) -> str:
        return self.body.decode()

    def json(self) -> Any:
        """The value that the body has as JSON."""
        return json.loads(self.body)


def outgoing(queue: str, messages: Iterable[str | bytes | Message]) -> list[wire.NewMessage]:
    """Validates the arguments of a send, and converts them for the wire."""
    if isinstance(messages, (str, bytes, bytearray, memoryview, Mapping)) or not isinstance(messages, Iterable):
        raise TypeError(f"send_many takes a list of messages, not {type(messages).__name__}; use send for one message")
    queue = as_text("queue", queue)
    return [_new(queue, each if isinstance(each, Message) else Message(each)) for each in messages]


def _new(queue: str, message: Message) -> wire.NewMessage:
    body = as_bytes("the body of a message", message.body, "; Message.json(value) sends a value as JSON")
    if not hasattr(message.headers, "items"):
        raise TypeError(f"headers must be a dict, not {type(message.headers).__name__}")
    span = message.time_to_be_received
    # `None` stands for a property that is not set.
    properties = wire.Properties(
        label=as_text("label", message.label or ""),
        correlation_id=as_bytes("correlation_id", message.correlation_id or b""),
        response_queue=as_text("response_queue", message.response_queue or ""),
        priority=_priority(message.priority),
        time_to_be_received_ms=None if span is None else round(as_seconds("time_to_be_received", span) * 1000),
        drop_expired=bool(message.drop_expired),
        extension=[
            wire.Header(as_text("a name in headers", name), as_bytes(f"headers[{name!r}]", _or_empty(value)))
            for name, value in message.headers.items()
        ],
    )
    return wire.NewMessage(queue, properties, body)


def _or_empty(value: object) -> object:
    return b"" if value is None else value


def _priority(priority: int | None) -> int | None:
    if priority is None:
        return None
    # The server checks the range of every number that the wire can hold.
    with contextlib.suppress(TypeError, ValueError):
        if 0 <= int(priority) < 1 << 32:
            return int(priority)
    raise ValueError(f"priority must be a number from 0 to 7, not {priority!r}")


def received(answer: wire.Received) -> Received:
    properties = answer.properties or wire.Properties()
    dead = answer.dead_letter
    return Received(
        queue=answer.queue,
        id=answer.id,
        body=answer.body,
        label=properties.label,
        correlation_id=properties.correlation_id,
        response_queue=properties.response_queue,
        priority=3 if properties.priority is None else properties.priority,
        headers={header.name: header.value for header in properties.extension},
        attempts=answer.attempts,
        abandoned=answer.abandoned,
        sent_at=_moment(answer.sent_at_ms),
        arrived_at=_moment(answer.arrived_at_ms),
        dead_letter=DeadLetter(dead.queue, dead.reason, dead.error, _moment(dead.dead_at_ms)) if dead else None,
    )


def _moment(milliseconds: int) -> datetime:
    return datetime.fromtimestamp(milliseconds / 1000, timezone.utc)
