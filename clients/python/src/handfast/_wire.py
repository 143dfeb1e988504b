# Generated from handfast.proto by: UPDATE=1 cargo test -p handfast-generator
# Digest of its definitions: 5604eb0da42ee0ea20258e176b0d52db7495140c43d4d3e36f2fcc31400c6fdf
"""The protocol messages that this client uses."""

from __future__ import annotations

import builtins
import dataclasses

from . import _protobuf as protobuf
from ._protobuf import Answer as Answer
from ._protobuf import Ask as Ask


class PrepareVote:
    UNSPECIFIED = 0
    COMMIT = 1
    READ_ONLY = 2
    ROLLBACK = 3


class Heuristic:
    NONE = 0
    COMMIT = 1
    ROLLBACK = 2
    MIXED = 3
    HAZARD = 4


@dataclasses.dataclass
class Hello(Ask):
    ASKS = 1
    version: int = protobuf.plain(1, int)
    client: str = protobuf.plain(2, str)
    strict_selectors: bool = protobuf.plain(3, bool)


@dataclasses.dataclass
class KeepAlive(Ask):
    ASKS = 2


@dataclasses.dataclass
class DeleteQueue(Ask):
    ASKS = 11
    name: str = protobuf.plain(1, str)
    discard: bool = protobuf.plain(2, bool)
    journal: bool = protobuf.plain(3, bool)


@dataclasses.dataclass
class PurgeQueue(Ask):
    ASKS = 12
    name: str = protobuf.plain(1, str)
    to_dead_letter: bool = protobuf.plain(2, bool)
    within: str | None = protobuf.optional(3, str)


@dataclasses.dataclass
class ListQueues(Ask):
    ASKS = 13


@dataclasses.dataclass
class ShowQueue(Ask):
    ASKS = 14
    name: str = protobuf.plain(1, str)


@dataclasses.dataclass
class Xid(protobuf.Message):
    format_id: int = protobuf.plain(1, int)
    gtrid: bytes = protobuf.plain(2, bytes)
    bqual: bytes = protobuf.plain(3, bytes)


@dataclasses.dataclass
class Transaction(protobuf.Message):
    gtrid: str | None = protobuf.optional(1, str)
    xid: Xid | None = protobuf.optional(2, Xid)


@dataclasses.dataclass
class ProducerSequence(protobuf.Message):
    producer: str = protobuf.plain(1, str)
    epoch: int = protobuf.plain(2, int)
    sequence: int = protobuf.plain(3, int)
    mark: int = protobuf.plain(4, int)


@dataclasses.dataclass
class Header(protobuf.Message):
    name: str = protobuf.plain(1, str)
    value: bytes = protobuf.plain(2, bytes)


@dataclasses.dataclass
class Properties(protobuf.Message):
    label: str = protobuf.plain(1, str)
    correlation_id: bytes = protobuf.plain(2, bytes)
    response_queue: str = protobuf.plain(3, str)
    priority: int | None = protobuf.optional(4, int)
    time_to_be_received_ms: int | None = protobuf.optional(5, int)
    drop_expired: bool = protobuf.plain(6, bool)
    extension: list[Header] = protobuf.repeated(7, Header)


@dataclasses.dataclass
class TransactionBoundary(protobuf.Message):
    transaction: int = protobuf.plain(1, int)
    is_first: bool = protobuf.plain(2, bool)
    is_last: bool = protobuf.plain(3, bool)


@dataclasses.dataclass
class DeliveryOptions(protobuf.Message):
    acknowledge: int = protobuf.plain(1, int)
    acknowledge_to: str = protobuf.plain(2, str)
    time_to_reach_queue_ms: int | None = protobuf.optional(3, int)
    journal: bool = protobuf.plain(4, bool)
    dead_letter_at_source: bool = protobuf.plain(5, bool)
    await_reached: bool = protobuf.plain(6, bool)
    trace_to: str = protobuf.plain(7, str)
    acknowledge_body: bool = protobuf.plain(8, bool)
    boundary: TransactionBoundary | None = protobuf.optional(9, TransactionBoundary)
    rejected: str | None = protobuf.optional(35, str)


@dataclasses.dataclass
class NewMessage(protobuf.Message):
    queue: str = protobuf.plain(1, str)
    properties: Properties | None = protobuf.optional(2, Properties)
    body: bytes | None = protobuf.optional(3, bytes)
    staged_body: int | None = protobuf.optional(4, int)
    deliver_after_ms: int | None = protobuf.optional(5, int)
    deliver_at_ms: int | None = protobuf.optional(6, int)
    order_key: str = protobuf.plain(7, str)
    options: DeliveryOptions | None = protobuf.optional(8, DeliveryOptions)
    reserved_id: str = protobuf.plain(9, str)
    send_row: int = protobuf.plain(10, int)


@dataclasses.dataclass
class Send(Ask):
    ASKS = 20
    transaction: Transaction | None = protobuf.optional(1, Transaction)
    messages: list[NewMessage] = protobuf.repeated(3, NewMessage)
    producer: ProducerSequence | None = protobuf.optional(2, ProducerSequence)
    line: int = protobuf.plain(4, int)
    once: str = protobuf.plain(5, str)
    express: bool = protobuf.plain(6, bool)


@dataclasses.dataclass
class StageBody(Ask):
    ASKS = 21
    body: int = protobuf.plain(1, int)
    bytes: builtins.bytes = protobuf.plain(2, builtins.bytes)
    rejected: bool = protobuf.plain(35, bool)


@dataclasses.dataclass
class ShowProducer(Ask):
    ASKS = 22
    producer: str = protobuf.plain(1, str)


@dataclasses.dataclass
class Begin(Ask):
    ASKS = 50
    timeout_ms: int = protobuf.plain(1, int)
    after: str = protobuf.plain(2, str)
    hold: bool = protobuf.plain(3, bool)


@dataclasses.dataclass
class Receive(Ask):
    ASKS = 23
    transaction: Transaction | None = protobuf.optional(1, Transaction)
    queue: str = protobuf.plain(2, str)
    wait_ms: int = protobuf.plain(3, int)
    begin: Begin | None = protobuf.optional(4, Begin)
    passes_failed: bool = protobuf.plain(6, bool)


@dataclasses.dataclass
class MessageKey(protobuf.Message):
    queue: int = protobuf.plain(1, int)
    band: int = protobuf.plain(2, int)
    sequence: int = protobuf.plain(3, int)


@dataclasses.dataclass
class Peek(Ask):
    ASKS = 24
    queue: str = protobuf.plain(1, str)
    after: MessageKey | None = protobuf.optional(2, MessageKey)
    limit: int = protobuf.plain(3, int)
    body_bytes: int = protobuf.plain(4, int)
    held: bool = protobuf.plain(5, bool)
    selector: str = protobuf.plain(6, str)


@dataclasses.dataclass
class ReadBody(Ask):
    ASKS = 25
    body: int = protobuf.plain(1, int)
    part: int = protobuf.plain(2, int)


@dataclasses.dataclass
class OpenExclusive(Ask):
    ASKS = 26
    queue: str = protobuf.plain(1, str)
    wait_ms: int = protobuf.plain(2, int)


@dataclasses.dataclass
class CloseExclusive(Ask):
    ASKS = 27
    queue: str = protobuf.plain(1, str)


@dataclasses.dataclass
class BranchStart(Ask):
    ASKS = 30
    xid: Xid | None = protobuf.optional(1, Xid)
    timeout_ms: int = protobuf.plain(2, int)


@dataclasses.dataclass
class BranchPrepare(Ask):
    ASKS = 31
    xid: Xid | None = protobuf.optional(1, Xid)


@dataclasses.dataclass
class BranchCommit(Ask):
    ASKS = 32
    xid: Xid | None = protobuf.optional(1, Xid)
    one_phase: bool = protobuf.plain(2, bool)


@dataclasses.dataclass
class DatabaseError(protobuf.Message):
    ANSWERED = 0
    CONNECTION = 1
    TIMEOUT = 2
    BAD_VALUE = 3
    OVERSIZED = 4
    CONFLICT = 5
    SCHEMA = 6
    WORK = 0
    OPEN = 1
    CLOSE = 2
    COMMIT = 3
    ROLL_BACK = 4
    condition: int = protobuf.plain(1, int)
    database: str = protobuf.plain(2, str)
    resource: str = protobuf.plain(3, str)
    sqlstate: str = protobuf.plain(4, str)
    number: str = protobuf.plain(5, str)
    routine: str = protobuf.plain(6, str)
    message: str = protobuf.plain(7, str)
    step: int = protobuf.plain(8, int)
    withheld: bool = protobuf.plain(9, bool)


@dataclasses.dataclass
class Blame(protobuf.Message):
    NONE = 0
    MESSAGE = 1
    REJECT = 2
    UNKNOWN = 3
    OUTAGE = 4
    kind: int = protobuf.plain(1, int)
    error: str = protobuf.plain(2, str)
    retry_after_ms: int | None = protobuf.optional(3, int)
    causes: list[DatabaseError] = protobuf.repeated(4, DatabaseError)
    dropped: bool = protobuf.plain(5, bool)


@dataclasses.dataclass
class BranchRollback(Ask):
    ASKS = 33
    xid: Xid | None = protobuf.optional(1, Xid)
    blame: Blame | None = protobuf.optional(2, Blame)


@dataclasses.dataclass
class BranchRecover(Ask):
    ASKS = 34
    after: Xid | None = protobuf.optional(1, Xid)
    limit: int = protobuf.plain(2, int)


@dataclasses.dataclass
class BranchEnd(Ask):
    ASKS = 36
    xid: Xid | None = protobuf.optional(1, Xid)


@dataclasses.dataclass
class ShowDeadLetter(Ask):
    ASKS = 40
    id: str = protobuf.plain(1, str)


@dataclasses.dataclass
class ReturnDeadLetters(Ask):
    ASKS = 41
    ids: list[str] = protobuf.repeated(1, str)
    to: str | None = protobuf.optional(2, str)


@dataclasses.dataclass
class Anchor(protobuf.Message):
    slot: int = protobuf.plain(1, int)
    token: str = protobuf.plain(2, str)


@dataclasses.dataclass
class Enlist(Ask):
    ASKS = 51
    LAST = 0
    JOINED = 1
    WITHIN = 2
    gtrid: str = protobuf.plain(1, str)
    resource: str = protobuf.plain(2, str)
    dependent: int = protobuf.plain(3, int)
    marker: int = protobuf.plain(4, int)
    anchor: Anchor | None = protobuf.optional(5, Anchor)
    script: bool = protobuf.plain(6, bool)
    limit_ms: int = protobuf.plain(7, int)
    ends_session: bool = protobuf.plain(8, bool)


@dataclasses.dataclass
class Resource(protobuf.Message):
    name: str = protobuf.plain(1, str)
    kind: str = protobuf.plain(2, str)
    address: str = protobuf.plain(3, str)
    resource_id: bytes = protobuf.plain(4, bytes)
    schema: str = protobuf.plain(5, str)
    foreign_keys: bool | None = protobuf.optional(6, bool)
    passwords_bound: bool = protobuf.plain(7, bool)
    passwords_verified: bool = protobuf.plain(8, bool)


@dataclasses.dataclass
class SendRows(protobuf.Message):
    resource: str = protobuf.plain(1, str)
    first: int = protobuf.plain(2, int)
    last: int = protobuf.plain(3, int)


@dataclasses.dataclass
class Commit(Ask):
    ASKS = 52
    gtrid: str = protobuf.plain(1, str)
    prepared: list[str] = protobuf.repeated(2, str)
    messages: list[NewMessage] = protobuf.repeated(3, NewMessage)
    joining: Resource | None = protobuf.optional(4, Resource)
    send_rows: list[SendRows] = protobuf.repeated(5, SendRows)


@dataclasses.dataclass
class ReportOutcome(Ask):
    ASKS = 53
    gtrid: str = protobuf.plain(1, str)
    committed: bool = protobuf.plain(2, bool)
    ahead: bool = protobuf.plain(3, bool)
    blame: Blame | None = protobuf.optional(4, Blame)


@dataclasses.dataclass
class Rollback(Ask):
    ASKS = 54
    gtrid: str = protobuf.plain(1, str)
    blame: Blame | None = protobuf.optional(2, Blame)
    ahead: bool = protobuf.plain(3, bool)
    by_dependent: bool = protobuf.plain(4, bool)


@dataclasses.dataclass
class AskOutcome(Ask):
    ASKS = 55
    gtrid: str = protobuf.plain(1, str)
    wait_ms: int = protobuf.plain(2, int)


@dataclasses.dataclass
class ExportTransaction(Ask):
    ASKS = 56
    gtrid: str = protobuf.plain(1, str)


@dataclasses.dataclass
class JoinTransaction(Ask):
    ASKS = 57
    token: str = protobuf.plain(1, str)


@dataclasses.dataclass
class FinishDependent(Ask):
    ASKS = 58
    gtrid: str = protobuf.plain(1, str)
    dependent: int = protobuf.plain(2, int)
    prepared: list[str] = protobuf.repeated(3, str)


@dataclasses.dataclass
class AwaitReached(Ask):
    ASKS = 88
    id: str = protobuf.plain(1, str)
    wait_ms: int = protobuf.plain(2, int)


@dataclasses.dataclass
class ListMembers(Ask):
    ASKS = 90


@dataclasses.dataclass
class Setting(protobuf.Message):
    name: str = protobuf.plain(1, str)
    value: str = protobuf.plain(2, str)


@dataclasses.dataclass
class SetQueue(Ask):
    ASKS = 100
    name: str = protobuf.plain(1, str)
    settings: list[Setting] = protobuf.repeated(2, Setting)
    create: bool = protobuf.plain(3, bool)
    trim_journal: bool = protobuf.plain(4, bool)


@dataclasses.dataclass
class AskRoom(Ask):
    ASKS = 101
    queue: str = protobuf.plain(1, str)
    messages: int = protobuf.plain(2, int)
    bytes: int = protobuf.plain(3, int)
    wait_ms: int = protobuf.plain(4, int)


@dataclasses.dataclass
class MoveMessage(Ask):
    ASKS = 102
    transaction: Transaction | None = protobuf.optional(1, Transaction)
    id: str = protobuf.plain(2, str)
    key: MessageKey | None = protobuf.optional(3, MessageKey)
    queue: str | None = protobuf.optional(4, str)
    rejected: str | None = protobuf.optional(5, str)


@dataclasses.dataclass
class PeekBack(Ask):
    ASKS = 106
    queue: str = protobuf.plain(1, str)
    before: MessageKey | None = protobuf.optional(2, MessageKey)
    limit: int = protobuf.plain(3, int)
    body_bytes: int = protobuf.plain(4, int)
    held: bool = protobuf.plain(5, bool)


@dataclasses.dataclass
class ReceiveAt(Ask):
    ASKS = 107
    transaction: Transaction | None = protobuf.optional(1, Transaction)
    queue: str = protobuf.plain(2, str)
    place: MessageKey | None = protobuf.optional(3, MessageKey)


@dataclasses.dataclass
class CancelMessage(Ask):
    ASKS = 108
    transaction: Transaction | None = protobuf.optional(1, Transaction)
    queue: str = protobuf.plain(2, str)
    id: str = protobuf.plain(3, str)


@dataclasses.dataclass
class ReceiveMany(Ask):
    ASKS = 111
    transaction: Transaction | None = protobuf.optional(1, Transaction)
    queue: str = protobuf.plain(2, str)
    wait_ms: int = protobuf.plain(3, int)
    begin: Begin | None = protobuf.optional(4, Begin)
    max: int = protobuf.plain(5, int)
    order_key: bytes = protobuf.plain(6, bytes)
    transactions: int = protobuf.plain(8, int)
    bytes_max: int = protobuf.plain(9, int)
    selector: str = protobuf.plain(10, str)
    ids_per_message: int = protobuf.plain(11, int)
    passes_failed: bool = protobuf.plain(12, bool)


@dataclasses.dataclass
class ListKeys(Ask):
    ASKS = 112
    queue: str = protobuf.plain(1, str)
    blocked: bool = protobuf.plain(2, bool)
    after: int | None = protobuf.optional(3, int)
    limit: int = protobuf.plain(4, int)


@dataclasses.dataclass
class PeekNext(Ask):
    ASKS = 113
    queue: str = protobuf.plain(1, str)
    after: MessageKey | None = protobuf.optional(2, MessageKey)
    held: bool = protobuf.plain(3, bool)
    wait_ms: int = protobuf.plain(4, int)
    in_order: bool = protobuf.plain(5, bool)


@dataclasses.dataclass
class CreateTemporaryQueue(Ask):
    ASKS = 114
    settings: list[Setting] = protobuf.repeated(1, Setting)


@dataclasses.dataclass
class SendReply(Ask):
    ASKS = 115
    transaction: Transaction | None = protobuf.optional(1, Transaction)
    request_id: str = protobuf.plain(2, str)
    request_key: MessageKey | None = protobuf.optional(3, MessageKey)
    message: NewMessage | None = protobuf.optional(4, NewMessage)


@dataclasses.dataclass
class Subscribe(Ask):
    ASKS = 116
    topic: str = protobuf.plain(1, str)
    queue: str = protobuf.plain(2, str)
    conditions: list[str] = protobuf.repeated(3, str)
    on_demand: bool = protobuf.plain(4, bool)


@dataclasses.dataclass
class Unsubscribe(Ask):
    ASKS = 117
    topic: str = protobuf.plain(1, str)
    queue: str = protobuf.plain(2, str)
    conditions: list[str] = protobuf.repeated(3, str)


@dataclasses.dataclass
class ListSubscriptions(Ask):
    ASKS = 118
    queue: str = protobuf.plain(1, str)
    after: int = protobuf.plain(2, int)


@dataclasses.dataclass
class FindQueues(Ask):
    ASKS = 152
    text: str = protobuf.plain(1, str)
    type: str | None = protobuf.optional(2, str)
    site: str | None = protobuf.optional(3, str)
    machine: str | None = protobuf.optional(4, str)
    after: str | None = protobuf.optional(5, str)
    limit: int = protobuf.plain(6, int)


@dataclasses.dataclass
class ShowRecipient(Ask):
    ASKS = 170
    queue: str = protobuf.plain(1, str)


@dataclasses.dataclass
class ListSigningKeys(Ask):
    ASKS = 171
    id: str = protobuf.plain(1, str)


@dataclasses.dataclass
class RemoveMessage(Ask):
    ASKS = 224
    id: str = protobuf.plain(1, str)
    queue: str | None = protobuf.optional(2, str)
    place: MessageKey | None = protobuf.optional(3, MessageKey)


@dataclasses.dataclass
class ShowResource(Ask):
    ASKS = 230
    name: str = protobuf.plain(1, str)


@dataclasses.dataclass
class ListAnchors(Ask):
    ASKS = 260


@dataclasses.dataclass
class CheckMarker(Ask):
    ASKS = 262
    gtrid: str = protobuf.plain(1, str)
    probes: bool = protobuf.plain(2, bool)


@dataclasses.dataclass
class RenewToken(Ask):
    ASKS = 291
    token: str = protobuf.plain(1, str)


@dataclasses.dataclass
class DiscardSends(Ask):
    ASKS = 350
    transaction: Transaction | None = protobuf.optional(1, Transaction)
    ids: list[str] = protobuf.repeated(2, str)


@dataclasses.dataclass
class Classify(Ask):
    ASKS = 400
    blame: Blame | None = protobuf.optional(1, Blame)


@dataclasses.dataclass
class ClientFrame(protobuf.Message):
    id: int = protobuf.plain(1, int)
    request: bytes | None = protobuf.optional(2, bytes)


@dataclasses.dataclass
class ClientFrames(protobuf.Message):
    frames: list[ClientFrame] = protobuf.repeated(1, ClientFrame)


@dataclasses.dataclass
class Refusal(Answer):
    ANSWERS = 1
    UNSPECIFIED = 0
    INVALID = 1
    QUEUE_NOT_FOUND = 2
    QUEUE_EXISTS = 3
    SHARING_VIOLATION = 4
    TRANSACTION_NOT_ACTIVE = 5
    ROLLED_BACK = 6
    DUPLICATE_XID = 7
    TOO_MUCH = 8
    NO_SPACE = 9
    IN_DOUBT = 10
    PRODUCER_FENCED = 11
    PRODUCER_GAP = 12
    PRODUCER_UNKNOWN = 13
    NOT_FOUND = 14
    RESOURCE = 15
    COMMIT_UNDER_WAY = 16
    DATABASE_DISAGREES = 17
    UNKNOWN = 18
    NOT_LEADER = 19
    STOPPING = 20
    NOT_HERE = 21
    PRODUCER_DIVERGED = 22
    QUEUE_FULL = 23
    TOO_LARGE = 24
    CLOSED = 25
    ID_USED = 26
    NO_DIRECTORY = 45
    NOT_FOUNDER = 46
    DIRECTORY_CONFLICT = 47
    JOIN_FAILED = 48
    ACCESS_DENIED = 60
    BAD_SIGNATURE = 64
    BAD_ENCRYPTION = 65
    HEURISTIC_COMMIT = 70
    HEURISTIC_ROLLBACK = 71
    TOKEN_INVALID = 72
    MARKER_ABSENT = 73
    SELECTOR_INVALID = 74
    code: int = protobuf.plain(1, int)
    text: str = protobuf.plain(2, str)
    expected: int = protobuf.plain(3, int)


@dataclasses.dataclass
class Done(Answer):
    ANSWERS = 2
    notes: list[str] = protobuf.repeated(1, str)


@dataclasses.dataclass
class Welcome(Answer):
    ANSWERS = 3
    version: int = protobuf.plain(1, int)
    manager_id: bytes = protobuf.plain(2, bytes)
    staging_window: int = protobuf.plain(3, int)
    keep_alive_ms: int = protobuf.plain(4, int)
    members: list[str] = protobuf.repeated(5, str)
    leader: str = protobuf.plain(6, str)
    heartbeat_ms: int = protobuf.plain(7, int)
    name: str = protobuf.plain(8, str)


@dataclasses.dataclass
class Retry(protobuf.Message):
    error: str = protobuf.plain(1, str)
    failures: int = protobuf.plain(2, int)
    next_try_at_ms: int | None = protobuf.optional(3, int)


@dataclasses.dataclass
class Queue(protobuf.Message):
    name: str = protobuf.plain(1, str)
    messages: int = protobuf.plain(2, int)
    bytes: int = protobuf.plain(3, int)
    locked: int = protobuf.plain(4, int)
    in_doubt: int = protobuf.plain(5, int)
    max_attempts: int = protobuf.plain(6, int)
    max_abandoned: int = protobuf.plain(7, int)
    created_at_ms: int = protobuf.plain(8, int)
    waiting_receives: int = protobuf.plain(9, int)
    exclusive_reader: bool = protobuf.plain(10, bool)
    settings: list[Setting] = protobuf.repeated(11, Setting)
    modified_at_ms: int = protobuf.plain(12, int)
    arrived: int = protobuf.plain(13, int)
    oldest_at_ms: int | None = protobuf.optional(14, int)
    full: bool = protobuf.plain(15, bool)
    scheduled: int = protobuf.plain(16, int)
    journaled: int = protobuf.plain(17, int)
    temporary: bool = protobuf.plain(20, bool)
    failures: int = protobuf.plain(21, int)
    unmatched: int = protobuf.plain(22, int)
    retrying_id: str = protobuf.plain(23, str)
    retrying: Retry | None = protobuf.optional(24, Retry)
    extent: str = protobuf.plain(25, str)


@dataclasses.dataclass
class Queues(Answer):
    ANSWERS = 10
    queues: list[Queue] = protobuf.repeated(1, Queue)


@dataclasses.dataclass
class Purged(Answer):
    ANSWERS = 12
    removed: int = protobuf.plain(1, int)
    on_their_way: int = protobuf.plain(2, int)


@dataclasses.dataclass
class MessageIds(protobuf.Message):
    first: str = protobuf.plain(1, str)
    count: int = protobuf.plain(2, int)


@dataclasses.dataclass
class Sent(Answer):
    ANSWERS = 20
    ids: list[MessageIds] = protobuf.repeated(1, MessageIds)
    repeated_send: bool = protobuf.plain(2, bool)


@dataclasses.dataclass
class Staged(Answer):
    ANSWERS = 21
    body: int = protobuf.plain(1, int)


@dataclasses.dataclass
class Producer(Answer):
    ANSWERS = 22
    known: bool = protobuf.plain(1, bool)
    epoch: int = protobuf.plain(2, int)
    next: int = protobuf.plain(3, int)
    mark: int = protobuf.plain(4, int)


@dataclasses.dataclass
class DeadLetter(protobuf.Message):
    queue: str = protobuf.plain(1, str)
    reason: str = protobuf.plain(2, str)
    error: str = protobuf.plain(3, str)
    dead_at_ms: int = protobuf.plain(4, int)


@dataclasses.dataclass
class Begun(Answer):
    ANSWERS = 50
    gtrid: str = protobuf.plain(1, str)
    deadline_ms: int = protobuf.plain(2, int)
    held: bool = protobuf.plain(3, bool)


@dataclasses.dataclass
class Received(Answer):
    ANSWERS = 23
    queue: str = protobuf.plain(1, str)
    id: str = protobuf.plain(2, str)
    key: MessageKey | None = protobuf.optional(3, MessageKey)
    properties: Properties | None = protobuf.optional(4, Properties)
    body: bytes = protobuf.plain(5, bytes)
    apart_body: int = protobuf.plain(6, int)
    body_length: int = protobuf.plain(7, int)
    attempts: int = protobuf.plain(8, int)
    abandoned: int = protobuf.plain(9, int)
    sent_at_ms: int = protobuf.plain(10, int)
    arrived_at_ms: int = protobuf.plain(11, int)
    dead_letter: DeadLetter | None = protobuf.optional(12, DeadLetter)
    begun: Begun | None = protobuf.optional(13, Begun)
    deliver_at_ms: int | None = protobuf.optional(14, int)
    held_by: str = protobuf.plain(15, str)
    received_at_ms: int | None = protobuf.optional(16, int)
    transaction: str = protobuf.plain(17, str)
    order_key: str = protobuf.plain(18, str)
    options: DeliveryOptions | None = protobuf.optional(19, DeliveryOptions)
    acknowledgment_class: str = protobuf.plain(20, str)
    class_number: int = protobuf.plain(21, int)
    topic: str = protobuf.plain(22, str)
    deliveries: int = protobuf.plain(23, int)
    maybe_redelivered: bool = protobuf.plain(24, bool)
    retry: Retry | None = protobuf.optional(25, Retry)
    follows: MessageKey | None = protobuf.optional(26, MessageKey)
    old_rank: int = protobuf.plain(27, int)


@dataclasses.dataclass
class NoMessage(Answer):
    ANSWERS = 24
    held_up: str = protobuf.plain(1, str)


@dataclasses.dataclass
class Peeked(Answer):
    ANSWERS = 25
    messages: list[Received] = protobuf.repeated(1, Received)
    searched: MessageKey | None = protobuf.optional(2, MessageKey)


@dataclasses.dataclass
class BodyPart(Answer):
    ANSWERS = 26
    bytes: builtins.bytes = protobuf.plain(1, builtins.bytes)


@dataclasses.dataclass
class Voted(Answer):
    ANSWERS = 31
    vote: int = protobuf.plain(1, int)


@dataclasses.dataclass
class Branches(Answer):
    ANSWERS = 34
    xids: list[Xid] = protobuf.repeated(1, Xid)


@dataclasses.dataclass
class Script(protobuf.Message):
    settings: list[str] = protobuf.repeated(1, str)
    begin: list[str] = protobuf.repeated(2, str)
    open: list[str] = protobuf.repeated(3, str)
    mark: list[str] = protobuf.repeated(4, str)
    close: list[str] = protobuf.repeated(5, str)
    commit: list[str] = protobuf.repeated(6, str)
    undo: list[str] = protobuf.repeated(7, str)
    roll_back: list[str] = protobuf.repeated(8, str)
    abort: list[str] = protobuf.repeated(9, str)
    find_mark: list[str] = protobuf.repeated(10, str)
    require_idle: str = protobuf.plain(11, str)
    xa: bool = protobuf.plain(12, bool)
    statement_bytes_max: int = protobuf.plain(13, int)
    send: list[str] = protobuf.repeated(14, str)


@dataclasses.dataclass
class Enlisted(Answer):
    ANSWERS = 51
    xid: Xid | None = protobuf.optional(1, Xid)
    resource: Resource | None = protobuf.optional(2, Resource)
    sql: list[str] = protobuf.repeated(3, str)
    probe: str = protobuf.plain(4, str)
    needs_closing: bool = protobuf.plain(5, bool)
    outage_errors: list[str] = protobuf.repeated(6, str)
    message_errors: list[str] = protobuf.repeated(7, str)
    script: Script | None = protobuf.optional(8, Script)
    script_without_xa: Script | None = protobuf.optional(9, Script)


@dataclasses.dataclass
class Go(Answer):
    ANSWERS = 52
    verifies: bool = protobuf.plain(1, bool)
    sql: list[str] = protobuf.repeated(2, str)


@dataclasses.dataclass
class TransactionBranch(protobuf.Message):
    resource: str = protobuf.plain(1, str)
    state: str = protobuf.plain(2, str)
    error: str = protobuf.plain(3, str)
    heuristic: int = protobuf.plain(4, int)


@dataclasses.dataclass
class TransactionOutcome(Answer):
    ANSWERS = 53
    UNDECIDED = 0
    COMMITTED = 1
    ROLLED_BACK = 2
    HEURISTIC = 3
    FORGOTTEN = 4
    kind: int = protobuf.plain(1, int)
    reason: str = protobuf.plain(2, str)
    heuristic: int = protobuf.plain(3, int)
    untold: list[TransactionBranch] = protobuf.repeated(4, TransactionBranch)
    database_open: bool = protobuf.plain(5, bool)
    rows_stored: bool = protobuf.plain(6, bool)
    blame: Blame | None = protobuf.optional(7, Blame)
    delayed: bool = protobuf.plain(8, bool)
    retryable: bool = protobuf.plain(9, bool)
    conflict: bool = protobuf.plain(10, bool)
    ended_by_program: bool = protobuf.plain(11, bool)
    advice: str = protobuf.plain(12, str)


@dataclasses.dataclass
class Exported(Answer):
    ANSWERS = 56
    token: str = protobuf.plain(1, str)


@dataclasses.dataclass
class JoinedTransaction(Answer):
    ANSWERS = 57
    gtrid: str = protobuf.plain(1, str)
    dependent: int = protobuf.plain(2, int)
    remaining_ms: int = protobuf.plain(3, int)


@dataclasses.dataclass
class LostCommits(protobuf.Message):
    count: int = protobuf.plain(1, int)
    from_ms: int = protobuf.plain(2, int)
    to_ms: int = protobuf.plain(3, int)


@dataclasses.dataclass
class Outbox(protobuf.Message):
    table: str = protobuf.plain(1, str)
    user: str = protobuf.plain(2, str)
    waiting_ms: int = protobuf.plain(3, int)
    error: str = protobuf.plain(4, str)


@dataclasses.dataclass
class ResourceState(protobuf.Message):
    resource: Resource | None = protobuf.optional(1, Resource)
    attached: bool = protobuf.plain(2, bool)
    problem: str = protobuf.plain(3, str)
    in_doubt: int = protobuf.plain(4, int)
    lost: LostCommits | None = protobuf.optional(30, LostCommits)
    outbox: Outbox | None = protobuf.optional(40, Outbox)


@dataclasses.dataclass
class Resources(Answer):
    ANSWERS = 62
    resources: list[ResourceState] = protobuf.repeated(1, ResourceState)


@dataclasses.dataclass
class Reached(Answer):
    ANSWERS = 88
    pending: bool = protobuf.plain(1, bool)
    failure: str = protobuf.plain(2, str)
    text: str = protobuf.plain(3, str)


@dataclasses.dataclass
class Member(protobuf.Message):
    name: str = protobuf.plain(1, str)
    address: str = protobuf.plain(2, str)
    role: str = protobuf.plain(3, str)
    state: str = protobuf.plain(4, str)
    behind: int = protobuf.plain(5, int)
    behind_ms: int = protobuf.plain(6, int)
    version: str = protobuf.plain(7, str)
    problems: list[str] = protobuf.repeated(8, str)
    url: str = protobuf.plain(9, str)


@dataclasses.dataclass
class Members(Answer):
    ANSWERS = 90
    members: list[Member] = protobuf.repeated(1, Member)
    may_fail: int = protobuf.plain(2, int)
    has_leader: bool = protobuf.plain(3, bool)
    summary: str = protobuf.plain(4, str)


@dataclasses.dataclass
class ReceivedMany(Answer):
    ANSWERS = 111
    messages: list[Received] = protobuf.repeated(1, Received)
    begun: Begun | None = protobuf.optional(2, Begun)
    reserved_ids: MessageIds | None = protobuf.optional(3, MessageIds)


@dataclasses.dataclass
class Key(protobuf.Message):
    key: bytes = protobuf.plain(1, bytes)
    messages: int = protobuf.plain(2, int)
    since_ms: int = protobuf.plain(3, int)
    held_by: str | None = protobuf.optional(4, str)
    in_doubt: str | None = protobuf.optional(5, str)
    retry_at_ms: int | None = protobuf.optional(6, int)


@dataclasses.dataclass
class Keys(Answer):
    ANSWERS = 112
    keys: list[Key] = protobuf.repeated(1, Key)
    next: int | None = protobuf.optional(2, int)


@dataclasses.dataclass
class TemporaryQueue(Answer):
    ANSWERS = 114
    name: str = protobuf.plain(1, str)


@dataclasses.dataclass
class Filter(protobuf.Message):
    conditions: list[str] = protobuf.repeated(1, str)


@dataclasses.dataclass
class Subscription(protobuf.Message):
    topic: str = protobuf.plain(1, str)
    queue: str = protobuf.plain(2, str)
    filters: list[Filter] = protobuf.repeated(3, Filter)
    user: str = protobuf.plain(4, str)
    state: str = protobuf.plain(5, str)
    on_demand: bool = protobuf.plain(6, bool)


@dataclasses.dataclass
class Subscriptions(Answer):
    ANSWERS = 118
    subscriptions: list[Subscription] = protobuf.repeated(1, Subscription)
    next: int = protobuf.plain(2, int)


@dataclasses.dataclass
class PublicQueue(protobuf.Message):
    name: str = protobuf.plain(1, str)
    machine: str = protobuf.plain(2, str)
    manager_id: bytes = protobuf.plain(3, bytes)
    site: str = protobuf.plain(4, str)
    label: str = protobuf.plain(5, str)
    type: str = protobuf.plain(6, str)
    # In the zigzag encoding of a signed number.
    base_priority: int = protobuf.plain(7, int)
    recipient: bytes = protobuf.plain(8, bytes)


@dataclasses.dataclass
class PublicQueues(Answer):
    ANSWERS = 152
    queues: list[PublicQueue] = protobuf.repeated(1, PublicQueue)
    next: str | None = protobuf.optional(2, str)


@dataclasses.dataclass
class Recipient(Answer):
    ANSWERS = 170
    public_key: bytes = protobuf.plain(1, bytes)
    topic: bool = protobuf.plain(2, bool)
    order: str = protobuf.plain(3, str)
    has_subscribers: bool = protobuf.plain(4, bool)


@dataclasses.dataclass
class SigningKey(protobuf.Message):
    id: str = protobuf.plain(1, str)
    user: str = protobuf.plain(2, str)
    public_key: bytes = protobuf.plain(3, bytes)
    ended_at_ms: int | None = protobuf.optional(4, int)


@dataclasses.dataclass
class SigningKeys(Answer):
    ANSWERS = 171
    keys: list[SigningKey] = protobuf.repeated(1, SigningKey)
    as_of_ms: int = protobuf.plain(2, int)


@dataclasses.dataclass
class AnchorSql(protobuf.Message):
    resource: str = protobuf.plain(1, str)
    set: str = protobuf.plain(2, str)
    unset: str = protobuf.plain(3, str)


@dataclasses.dataclass
class Anchors(Answer):
    ANSWERS = 260
    resources: list[AnchorSql] = protobuf.repeated(1, AnchorSql)


@dataclasses.dataclass
class ReceivedAhead(Answer):
    ANSWERS = 261
    transactions: list[ReceivedMany] = protobuf.repeated(1, ReceivedMany)


@dataclasses.dataclass
class MarkerOpen(Answer):
    ANSWERS = 262
    sql: list[str] = protobuf.repeated(1, str)


@dataclasses.dataclass
class ServerFrame(protobuf.Message):
    id: int = protobuf.plain(1, int)
    reply: bytes | None = protobuf.optional(2, bytes)


@dataclasses.dataclass
class ServerFrames(protobuf.Message):
    frames: list[ServerFrame] = protobuf.repeated(1, ServerFrame)
