"""Defines and encodes the protocol messages of a session.

A test checks these definitions against `protocol/wire/proto/handfast.proto`. Only the messages and fields that this
client uses are defined; unknown ones are skipped.
"""

from __future__ import annotations

import dataclasses
from typing import Any, Callable, ClassVar, NamedTuple, Optional, TypeVar, cast

M = TypeVar("M", bound="Message")

VARINT, FIXED64, BYTES, FIXED32 = 0, 1, 2, 5


class Malformed(ValueError):
    """The bytes are not a valid protocol message."""


class Field(NamedTuple):
    name: str
    number: int
    # `int`, `bool`, `str`, `bytes`, or the class of a message within this one.
    kind: type[Any]
    is_repeated: bool
    # An optional field is written even if it has its type's zero.
    is_optional: bool
    is_varint: bool
    # The encoded number and wire type.
    tag: bytes


def _field(number: int, kind: type[Any], default: Any = None, *, repeated: bool = False) -> Any:
    metadata = {"number": number, "kind": kind}
    if repeated:
        return dataclasses.field(default_factory=list, metadata=metadata)
    return dataclasses.field(default=default, metadata=metadata)


def _number(at: int) -> int:
    return cast(int, _field(at, int, 0))


def _flag(at: int) -> bool:
    return cast(bool, _field(at, bool, False))


def _text(at: int) -> str:
    return cast(str, _field(at, str, ""))


def _data(at: int) -> bytes:
    return cast(bytes, _field(at, bytes, b""))


def _optional(at: int, kind: type[M]) -> M | None:
    return cast(Optional[M], _field(at, kind))


def _optional_number(at: int) -> int | None:
    return cast(Optional[int], _field(at, int))


def _optional_flag(at: int) -> bool | None:
    return cast(Optional[bool], _field(at, bool))


def _optional_text(at: int) -> str | None:
    return cast(Optional[str], _field(at, str))


def _optional_data(at: int) -> bytes | None:
    return cast(Optional[bytes], _field(at, bytes))


def _repeated(at: int, kind: type[M]) -> list[M]:
    return cast("list[M]", _field(at, kind, repeated=True))


def _texts(at: int) -> list[str]:
    return cast("list[str]", _field(at, str, repeated=True))


@dataclasses.dataclass
class Message:
    def encode(self) -> bytes:
        out, by_name = bytearray(), _BY_NAME.get(type(self)) or _by_name(type(self))
        for name, value in self.__dict__.items():
            if value is None or not (value or by_name[name].is_optional):
                continue
            _, _, kind, is_repeated, _, is_varint, tag = by_name[name]
            for each in value if is_repeated else (value,):
                out += tag
                encoded = b"" if is_varint else each if kind is bytes else each.encode()
                number = int(each) if is_varint else len(encoded)
                if number < 0x80:
                    out.append(number)
                else:
                    out += varint(number)
                out += encoded
        return bytes(out)

    @classmethod
    def decode(cls: type[M], encoded: bytes) -> M:
        """Raises `ValueError` or `IndexError`. A batch spends most of its time here, so the loop avoids calls."""
        message, readers = cls(), _READERS.get(cls) or _readers(cls)
        at, end = 0, len(encoded)
        while at < end:
            key = encoded[at]
            at += 1
            if key >= 0x80:
                key, at = read_varint(encoded, at - 1)
            if key not in readers:
                at = cls._skip(encoded, key, at)
                continue
            name, read, is_repeated = readers[key]
            value: Any = encoded[at]
            at += 1
            if value >= 0x80:
                value, at = read_varint(encoded, at - 1)
            if key & BYTES:
                begin, at = at, at + value
                if at > end:
                    raise Malformed("a field is longer than its message")
                value = encoded[begin:at]
            if read:
                value = read(value)
            if is_repeated:
                getattr(message, name).append(value)
            else:
                setattr(message, name, value)
        return message

    @classmethod
    def _skip(cls, encoded: bytes, key: int, at: int) -> int:
        """Returns the end of an unknown field."""
        for field in (_BY_NAME.get(cls) or _by_name(cls)).values():
            if field.number == key >> 3:
                raise Malformed(f"{cls.__name__}.{field.name} has another type")
        wire = key & 7
        if wire in (VARINT, BYTES):
            number, at = read_varint(encoded, at)
            at += number if wire == BYTES else 0
        elif wire in (FIXED32, FIXED64):
            at += 4 if wire == FIXED32 else 8
        else:
            raise Malformed(f"wire type {wire} is unknown")
        if at > len(encoded):
            raise Malformed("a field is longer than its message")
        return at


# A field's name, the conversion of its number or bytes, and whether it is repeated.
Reader = tuple[str, Optional[Callable[[Any], Any]], bool]

# Built once for each kind of message. The readers are by the field's number and wire type.
_BY_NAME: dict[type[Message], dict[str, Field]] = {}
_READERS: dict[type[Message], dict[int, Reader]] = {}


def fields(kind: type[Message]) -> tuple[Field, ...]:
    def read(field: dataclasses.Field[Any]) -> Field:
        is_repeated = field.default_factory is not dataclasses.MISSING
        number, of = field.metadata["number"], field.metadata["kind"]
        is_optional, is_varint = not is_repeated and field.default is None, of in (int, bool)
        tag = varint(number << 3 | (VARINT if is_varint else BYTES))
        return Field(field.name, number, of, is_repeated, is_optional, is_varint, tag)

    return tuple(map(read, dataclasses.fields(kind)))


def _by_name(kind: type[Message]) -> dict[str, Field]:
    return _BY_NAME.setdefault(kind, {field.name: field for field in fields(kind)})


def _readers(kind: type[Message]) -> dict[int, Reader]:
    plain: dict[type[Any], Callable[[Any], Any] | None] = {int: None, bytes: None, bool: bool, str: bytes.decode}
    readers = {
        read_varint(tag, 0)[0]: (name, of.decode if issubclass(of, Message) else plain[of], is_repeated)
        for name, _, of, is_repeated, _, _, tag in fields(kind)
    }
    return _READERS.setdefault(kind, readers)


def varint(value: int) -> bytes:
    if value < 0x80:
        return bytes((value,))
    out = bytearray()
    while value >= 0x80:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


def read_varint(encoded: bytes | bytearray, at: int) -> tuple[int, int]:
    """Decodes the varint at `at`. Returns its value and the next offset, or raises `IndexError` if it is truncated."""
    value = shift = 0
    while shift < 70:
        byte = encoded[at]
        at += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value, at
        shift += 7
    raise Malformed("a number has more than 64 bits")


# Messages within others.


@dataclasses.dataclass
class Xid(Message):
    format_id: int = _number(1)
    gtrid: bytes = _data(2)
    bqual: bytes = _data(3)


@dataclasses.dataclass
class Transaction(Message):
    # One of the two.
    gtrid: str = _text(1)
    xid: Xid | None = _optional(2, Xid)


@dataclasses.dataclass
class Header(Message):
    name: str = _text(1)
    value: bytes = _data(2)


@dataclasses.dataclass
class Properties(Message):
    label: str = _text(1)
    correlation_id: bytes = _data(2)
    response_queue: str = _text(3)
    priority: int | None = _optional_number(4)
    time_to_be_received_ms: int | None = _optional_number(5)
    drop_expired: bool = _flag(6)
    extension: list[Header] = _repeated(7, Header)


@dataclasses.dataclass
class DeliveryOptions(Message):
    acknowledge: int = _number(1)
    acknowledge_to: str = _text(2)
    time_to_reach_queue_ms: int | None = _optional_number(3)
    journal: bool = _flag(4)
    dead_letter_at_source: bool = _flag(5)
    await_reached: bool = _flag(6)
    trace_to: str = _text(7)


@dataclasses.dataclass
class MessageKey(Message):
    queue: int = _number(1)
    # 0 is the highest priority.
    band: int = _number(2)
    sequence: int = _number(3)


@dataclasses.dataclass
class ProducerSequence(Message):
    producer: str = _text(1)
    epoch: int = _number(2)
    sequence: int = _number(3)
    mark: int = _number(4)


@dataclasses.dataclass
class Resource(Message):
    name: str = _text(1)
    kind: str = _text(2)
    address: str = _text(3)
    resource_id: bytes = _data(4)
    # Quoted for SQL.
    schema: str = _text(5)
    # The server compares these with its own in `Commit.joining`.
    foreign_keys: bool | None = _optional_flag(6)
    passwords_bound: bool = _flag(7)


# The client's requests. `ASKS` is the number of each in `Request`.


@dataclasses.dataclass
class Ask(Message):
    ASKS: ClassVar[int]


@dataclasses.dataclass
class Hello(Ask):
    ASKS = 1
    version: int = _number(1)
    client: str = _text(2)


@dataclasses.dataclass
class KeepAlive(Ask):
    ASKS = 2


@dataclasses.dataclass
class DeleteQueue(Ask):
    ASKS = 11
    name: str = _text(1)
    discard: bool = _flag(2)
    journal: bool = _flag(3)


@dataclasses.dataclass
class PurgeQueue(Ask):
    ASKS = 12
    name: str = _text(1)
    to_dead_letter: bool = _flag(2)


@dataclasses.dataclass
class ListQueues(Ask):
    ASKS = 13


@dataclasses.dataclass
class ShowQueue(Ask):
    ASKS = 14
    name: str = _text(1)


@dataclasses.dataclass
class Setting(Message):
    name: str = _text(1)
    value: str = _text(2)


@dataclasses.dataclass
class SetQueue(Ask):
    ASKS = 100
    name: str = _text(1)
    settings: list[Setting] = _repeated(2, Setting)
    create: bool = _flag(3)


@dataclasses.dataclass
class NewMessage(Message):
    queue: str = _text(1)
    properties: Properties | None = _optional(2, Properties)
    # One of the two.
    body: bytes | None = _optional_data(3)
    staged_body: int | None = _optional_number(4)
    # At most one of the two.
    deliver_after_ms: int | None = _optional_number(5)
    deliver_at_ms: int | None = _optional_number(6)
    order_key: str = _text(7)
    options: DeliveryOptions | None = _optional(8, DeliveryOptions)


@dataclasses.dataclass
class Send(Ask):
    ASKS = 20
    transaction: Transaction | None = _optional(1, Transaction)
    messages: list[NewMessage] = _repeated(3, NewMessage)
    producer: ProducerSequence | None = _optional(2, ProducerSequence)
    once: str = _text(5)
    express: bool = _flag(6)


@dataclasses.dataclass
class AwaitReached(Ask):
    ASKS = 88
    id: str = _text(1)
    wait_ms: int = _number(2)


@dataclasses.dataclass
class SendReply(Ask):
    ASKS = 115
    transaction: Transaction | None = _optional(1, Transaction)
    request_id: str = _text(2)
    request_key: MessageKey | None = _optional(3, MessageKey)
    message: NewMessage | None = _optional(4, NewMessage)


@dataclasses.dataclass
class CreateTemporaryQueue(Ask):
    ASKS = 114
    settings: list[Setting] = _repeated(1, Setting)


@dataclasses.dataclass
class Subscribe(Ask):
    ASKS = 116
    topic: str = _text(1)
    queue: str = _text(2)
    conditions: list[str] = _texts(3)
    on_demand: bool = _flag(4)


@dataclasses.dataclass
class Unsubscribe(Ask):
    ASKS = 117
    topic: str = _text(1)
    queue: str = _text(2)
    conditions: list[str] = _texts(3)


@dataclasses.dataclass
class ListSubscriptions(Ask):
    ASKS = 118
    queue: str = _text(1)
    after: int = _number(2)


@dataclasses.dataclass
class FindQueues(Ask):
    ASKS = 152
    text: str = _text(1)
    type: str | None = _optional_text(2)
    site: str | None = _optional_text(3)
    machine: str | None = _optional_text(4)
    after: str | None = _optional_text(5)
    limit: int = _number(6)


@dataclasses.dataclass
class AskRoom(Ask):
    ASKS = 101
    queue: str = _text(1)
    messages: int = _number(2)
    bytes: int = _number(3)
    wait_ms: int = _number(4)


@dataclasses.dataclass
class ShowProducer(Ask):
    ASKS = 22
    producer: str = _text(1)


@dataclasses.dataclass
class StageBody(Ask):
    ASKS = 21
    body: int = _number(1)
    part: bytes = _data(2)


@dataclasses.dataclass
class Begin(Ask):
    ASKS = 50
    timeout_ms: int = _number(1)


@dataclasses.dataclass
class Receive(Ask):
    ASKS = 23
    transaction: Transaction | None = _optional(1, Transaction)
    queue: str = _text(2)
    wait_ms: int = _number(3)
    begin: Begin | None = _optional(4, Begin)


@dataclasses.dataclass
class ReceiveMany(Ask):
    ASKS = 111
    transaction: Transaction | None = _optional(1, Transaction)
    queue: str = _text(2)
    wait_ms: int = _number(3)
    begin: Begin | None = _optional(4, Begin)
    max: int = _number(5)
    order_key: bytes = _data(6)


@dataclasses.dataclass
class ReceiveAt(Ask):
    ASKS = 107
    transaction: Transaction | None = _optional(1, Transaction)
    queue: str = _text(2)
    place: MessageKey | None = _optional(3, MessageKey)


@dataclasses.dataclass
class CancelMessage(Ask):
    ASKS = 108
    transaction: Transaction | None = _optional(1, Transaction)
    queue: str = _text(2)
    id: str = _text(3)


@dataclasses.dataclass
class MoveMessage(Ask):
    ASKS = 102
    transaction: Transaction | None = _optional(1, Transaction)
    id: str = _text(2)
    key: MessageKey | None = _optional(3, MessageKey)
    queue: str | None = _optional_text(4)
    rejected: str | None = _optional_text(5)


@dataclasses.dataclass
class Peek(Ask):
    ASKS = 24
    queue: str = _text(1)
    after: MessageKey | None = _optional(2, MessageKey)
    limit: int = _number(3)
    body_bytes: int = _number(4)
    held: bool = _flag(5)


@dataclasses.dataclass
class PeekBack(Ask):
    ASKS = 106
    queue: str = _text(1)
    before: MessageKey | None = _optional(2, MessageKey)
    limit: int = _number(3)
    body_bytes: int = _number(4)
    held: bool = _flag(5)


@dataclasses.dataclass
class PeekNext(Ask):
    ASKS = 113
    queue: str = _text(1)
    after: MessageKey | None = _optional(2, MessageKey)
    held: bool = _flag(3)
    wait_ms: int = _number(4)


@dataclasses.dataclass
class ListKeys(Ask):
    ASKS = 112
    queue: str = _text(1)
    blocked: bool = _flag(2)
    after: int | None = _optional_number(3)
    limit: int = _number(4)


@dataclasses.dataclass
class OpenExclusive(Ask):
    ASKS = 26
    queue: str = _text(1)
    wait_ms: int = _number(2)


@dataclasses.dataclass
class CloseExclusive(Ask):
    ASKS = 27
    queue: str = _text(1)


@dataclasses.dataclass
class ShowDeadLetter(Ask):
    ASKS = 40
    id: str = _text(1)


@dataclasses.dataclass
class ReturnDeadLetters(Ask):
    ASKS = 41
    ids: list[str] = _texts(1)
    to: str | None = _optional_text(2)


@dataclasses.dataclass
class ListMembers(Ask):
    ASKS = 90


@dataclasses.dataclass
class ReadBody(Ask):
    ASKS = 25
    body: int = _number(1)
    part: int = _number(2)


@dataclasses.dataclass
class Blame(Message):
    NONE, MESSAGE, REJECT, UNKNOWN = 0, 1, 2, 3
    kind: int = _number(1)
    error: str = _text(2)


@dataclasses.dataclass
class BranchStart(Ask):
    ASKS = 30
    xid: Xid | None = _optional(1, Xid)
    timeout_ms: int = _number(2)


@dataclasses.dataclass
class BranchPrepare(Ask):
    ASKS = 31
    xid: Xid | None = _optional(1, Xid)


@dataclasses.dataclass
class BranchCommit(Ask):
    ASKS = 32
    xid: Xid | None = _optional(1, Xid)
    one_phase: bool = _flag(2)


@dataclasses.dataclass
class BranchRollback(Ask):
    ASKS = 33
    xid: Xid | None = _optional(1, Xid)
    blame: Blame | None = _optional(2, Blame)


@dataclasses.dataclass
class BranchRecover(Ask):
    ASKS = 34
    after: Xid | None = _optional(1, Xid)
    limit: int = _number(2)


@dataclasses.dataclass
class BranchEnd(Ask):
    ASKS = 36
    xid: Xid | None = _optional(1, Xid)


@dataclasses.dataclass
class Enlist(Ask):
    ASKS = 51
    gtrid: str = _text(1)
    resource: str = _text(2)
    dependent: int = _number(3)


@dataclasses.dataclass
class ExportTransaction(Ask):
    ASKS = 56
    gtrid: str = _text(1)


@dataclasses.dataclass
class JoinTransaction(Ask):
    ASKS = 57
    token: str = _text(1)


@dataclasses.dataclass
class FinishDependent(Ask):
    ASKS = 58
    gtrid: str = _text(1)
    dependent: int = _number(2)
    prepared: list[str] = _texts(3)


@dataclasses.dataclass
class Commit(Ask):
    ASKS = 52
    gtrid: str = _text(1)
    prepared: list[str] = _texts(2)
    messages: list[NewMessage] = _repeated(3, NewMessage)
    joining: Resource | None = _optional(4, Resource)


@dataclasses.dataclass
class ReportOutcome(Ask):
    ASKS = 53
    gtrid: str = _text(1)
    committed: bool = _flag(2)
    ahead: bool = _flag(3)


@dataclasses.dataclass
class Rollback(Ask):
    ASKS = 54
    gtrid: str = _text(1)
    blame: Blame | None = _optional(2, Blame)


@dataclasses.dataclass
class AskOutcome(Ask):
    ASKS = 55
    gtrid: str = _text(1)
    wait_ms: int = _number(2)


@dataclasses.dataclass
class ShowRecipient(Ask):
    ASKS = 170
    queue: str = _text(1)


@dataclasses.dataclass
class ListSigningKeys(Ask):
    ASKS = 171
    id: str = _text(1)


# The server's answers, with the number of each in `Reply`.


@dataclasses.dataclass
class Answer(Message):
    ANSWERS: ClassVar[int]


@dataclasses.dataclass
class Refusal(Answer):
    ANSWERS = 1
    code: int = _number(1)
    text: str = _text(2)


@dataclasses.dataclass
class Done(Answer):
    ANSWERS = 2


@dataclasses.dataclass
class Welcome(Answer):
    ANSWERS = 3
    version: int = _number(1)
    manager_id: bytes = _data(2)
    members: list[str] = _texts(5)
    leader: str = _text(6)
    heartbeat_ms: int = _number(7)
    keep_alive_ms: int = _number(4)


@dataclasses.dataclass
class MessageIds(Message):
    first: str = _text(1)
    count: int = _number(2)


@dataclasses.dataclass
class Sent(Answer):
    ANSWERS = 20
    ids: list[MessageIds] = _repeated(1, MessageIds)
    repeated_send: bool = _flag(2)


@dataclasses.dataclass
class Reached(Answer):
    ANSWERS = 88
    pending: bool = _flag(1)
    failure: str = _text(2)
    text: str = _text(3)


@dataclasses.dataclass
class TemporaryQueue(Answer):
    ANSWERS = 114
    name: str = _text(1)


@dataclasses.dataclass
class Filter(Message):
    conditions: list[str] = _texts(1)


@dataclasses.dataclass
class Subscription(Message):
    topic: str = _text(1)
    queue: str = _text(2)
    filters: list[Filter] = _repeated(3, Filter)
    user: str = _text(4)
    state: str = _text(5)
    on_demand: bool = _flag(6)


@dataclasses.dataclass
class Subscriptions(Answer):
    ANSWERS = 118
    subscriptions: list[Subscription] = _repeated(1, Subscription)
    next: int = _number(2)


@dataclasses.dataclass
class PublicQueue(Message):
    name: str = _text(1)
    machine: str = _text(2)
    manager_id: bytes = _data(3)
    site: str = _text(4)
    label: str = _text(5)
    type: str = _text(6)
    # In the zigzag encoding of a signed number.
    base_priority: int = _number(7)


@dataclasses.dataclass
class PublicQueues(Answer):
    ANSWERS = 152
    queues: list[PublicQueue] = _repeated(1, PublicQueue)
    next: str | None = _optional_text(2)


@dataclasses.dataclass
class Staged(Answer):
    ANSWERS = 21
    body: int = _number(1)


@dataclasses.dataclass
class DeadLetter(Message):
    queue: str = _text(1)
    reason: str = _text(2)
    error: str = _text(3)
    dead_at_ms: int = _number(4)


@dataclasses.dataclass
class Begun(Answer):
    ANSWERS = 50
    gtrid: str = _text(1)


@dataclasses.dataclass
class Exported(Answer):
    ANSWERS = 56
    token: str = _text(1)


@dataclasses.dataclass
class JoinedTransaction(Answer):
    ANSWERS = 57
    gtrid: str = _text(1)
    dependent: int = _number(2)
    remaining_ms: int = _number(3)


@dataclasses.dataclass
class Received(Answer):
    ANSWERS = 23
    queue: str = _text(1)
    id: str = _text(2)
    properties: Properties | None = _optional(4, Properties)
    body: bytes = _data(5)
    # Not 0: the body is stored apart.
    apart_body: int = _number(6)
    body_length: int = _number(7)
    attempts: int = _number(8)
    abandoned: int = _number(9)
    sent_at_ms: int = _number(10)
    arrived_at_ms: int = _number(11)
    dead_letter: DeadLetter | None = _optional(12, DeadLetter)
    begun: Begun | None = _optional(13, Begun)
    order_key: str = _text(18)
    key: MessageKey | None = _optional(3, MessageKey)
    deliver_at_ms: int | None = _optional_number(14)
    held_by: str = _text(15)
    acknowledgment_class: str = _text(20)
    class_number: int = _number(21)
    topic: str = _text(22)


@dataclasses.dataclass
class ReceivedMany(Answer):
    ANSWERS = 111
    messages: list[Received] = _repeated(1, Received)
    begun: Begun | None = _optional(2, Begun)


@dataclasses.dataclass
class NoMessage(Answer):
    ANSWERS = 24


@dataclasses.dataclass
class Peeked(Answer):
    ANSWERS = 25
    messages: list[Received] = _repeated(1, Received)


@dataclasses.dataclass
class Producer(Answer):
    ANSWERS = 22
    known: bool = _flag(1)
    epoch: int = _number(2)
    next: int = _number(3)
    mark: int = _number(4)


@dataclasses.dataclass
class Purged(Answer):
    ANSWERS = 12
    removed: int = _number(1)


@dataclasses.dataclass
class Queue(Message):
    name: str = _text(1)
    messages: int = _number(2)
    bytes: int = _number(3)
    locked: int = _number(4)
    in_doubt: int = _number(5)
    max_attempts: int = _number(6)
    max_abandoned: int = _number(7)
    created_at_ms: int = _number(8)
    waiting_receives: int = _number(9)
    exclusive_reader: bool = _flag(10)
    settings: list[Setting] = _repeated(11, Setting)
    modified_at_ms: int = _number(12)
    arrived: int = _number(13)
    oldest_at_ms: int | None = _optional_number(14)
    full: bool = _flag(15)
    scheduled: int = _number(16)
    journaled: int = _number(17)
    temporary: bool = _flag(20)


@dataclasses.dataclass
class Queues(Answer):
    ANSWERS = 10
    queues: list[Queue] = _repeated(1, Queue)


@dataclasses.dataclass
class Key(Message):
    key: bytes = _data(1)
    messages: int = _number(2)
    since_ms: int = _number(3)
    held_by: str | None = _optional_text(4)
    in_doubt: str | None = _optional_text(5)
    retry_at_ms: int | None = _optional_number(6)


@dataclasses.dataclass
class Keys(Answer):
    ANSWERS = 112
    keys: list[Key] = _repeated(1, Key)
    next: int | None = _optional_number(2)


@dataclasses.dataclass
class Member(Message):
    name: str = _text(1)
    address: str = _text(2)
    role: str = _text(3)
    state: str = _text(4)
    behind: int = _number(5)
    behind_ms: int = _number(6)
    version: str = _text(7)
    problems: list[str] = _texts(8)
    url: str = _text(9)


@dataclasses.dataclass
class Members(Answer):
    ANSWERS = 90
    members: list[Member] = _repeated(1, Member)
    may_fail: int = _number(2)
    has_leader: bool = _flag(3)
    summary: str = _text(4)


@dataclasses.dataclass
class BodyPart(Answer):
    ANSWERS = 26
    part: bytes = _data(1)


@dataclasses.dataclass
class Voted(Answer):
    ANSWERS = 31
    COMMIT, READ_ONLY, ROLLBACK = 1, 2, 3
    vote: int = _number(1)


@dataclasses.dataclass
class Branches(Answer):
    ANSWERS = 34
    xids: list[Xid] = _repeated(1, Xid)


@dataclasses.dataclass
class Enlisted(Answer):
    ANSWERS = 51
    resource: Resource | None = _optional(2, Resource)
    xid: Xid | None = _optional(1, Xid)


@dataclasses.dataclass
class Go(Answer):
    ANSWERS = 52
    verifies: bool = _flag(1)


@dataclasses.dataclass
class TransactionOutcome(Answer):
    ANSWERS = 53
    kind: int = _number(1)
    reason: str = _text(2)
    heuristic: int = _number(3)


@dataclasses.dataclass
class Recipient(Answer):
    ANSWERS = 170
    public_key: bytes = _data(1)


@dataclasses.dataclass
class SigningKey(Message):
    user: str = _text(2)
    public_key: bytes = _data(3)
    ended_at_ms: int | None = _optional_number(4)


@dataclasses.dataclass
class SigningKeys(Answer):
    ANSWERS = 171
    keys: list[SigningKey] = _repeated(1, SigningKey)
    as_of_ms: int = _number(2)


ANSWERS: dict[int, type[Answer]] = {answer.ANSWERS: answer for answer in Answer.__subclasses__()}


def frames(request_id: int, ask: Ask) -> bytes:
    """Encodes one request as a length-prefixed session message."""
    frame = varint(1 << 3 | VARINT) + varint(request_id) + _within(2, _within(ask.ASKS, ask.encode()))
    message = _within(1, frame)
    return varint(len(message)) + message


def _within(number: int, encoded: bytes) -> bytes:
    return varint(number << 3 | BYTES) + varint(len(encoded)) + encoded


@dataclasses.dataclass
class ServerFrame(Message):
    id: int = _number(1)
    reply: bytes | None = _optional_data(2)

    def answer(self) -> Answer | None:
        """The answer in this frame; `None` if it is of a later version."""
        if not self.reply:
            return None
        key, at = read_varint(self.reply, 0)
        length, at = read_varint(self.reply, at)
        kind = ANSWERS.get(key >> 3)
        if key & 7 != BYTES or at + length > len(self.reply):
            raise Malformed("a reply has no answer")
        return kind.decode(self.reply[at : at + length]) if kind else None


@dataclasses.dataclass
class ServerFrames(Message):
    frames: list[ServerFrame] = _repeated(1, ServerFrame)
