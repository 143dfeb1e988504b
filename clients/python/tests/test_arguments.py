"""Tests the errors for common invalid arguments, and the pickling of errors and messages."""

import copy
import math
import pickle
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from conftest import left
from private_servers import Handfast

import handfast
from handfast import Message


def test_a_wrong_argument_is_named_and_leaves_the_transaction_whole(hf: handfast.Handfast, queue: str) -> None:
    wrong: Any = 7
    with hf.transaction() as tx:
        loose: Any = tx
        for named, call in [
            ("list of messages", lambda: loose.send_many(queue, b"bytes")),
            ("list of messages", lambda: loose.send_many(queue, {"id": 1})),
            ("list of messages", lambda: loose.send_many(queue, Message("one"))),
            (r"Message\.json", lambda: loose.send(queue, {"id": 1})),
            ("body", lambda: loose.send(queue, "\ud800")),
            ("queue", lambda: loose.send(b"orders", "body")),
            ("label", lambda: loose.send(queue, Message("", label=wrong))),
            ("correlation_id", lambda: loose.send(queue, Message("", correlation_id=wrong))),
            ("'count'", lambda: loose.send(queue, Message("", headers={"count": wrong}))),
            ("priority", lambda: loose.send(queue, Message("", priority=-1))),
            ("time_to_be_received", lambda: loose.send(queue, Message("", time_to_be_received=-1))),
            ("wait", lambda: loose.receive(queue, "5s")),
            ("wait", lambda: loose.receive(queue, math.nan)),
            ("key must be str, not int", lambda: loose.send(queue, "body", key=7)),
            ("key must be str, not bytes", lambda: loose.send(queue, Message("", key=wrong.to_bytes(1, "big")))),
            ("each message its own", lambda: loose.send_many(queue, ["a", "b"], key=["a", "b"])),
            ("only one of them", lambda: loose.send(queue, Message("", key="a"), key="b")),
            ("key must be str or bytes", lambda: loose.receive(queue, key=0)),
            ("key must have", lambda: hf.receive(queue, key="")),
            ("max must be a whole number", lambda: loose.receive_many(queue, 0.5)),
            ("max must be a whole number", lambda: loose.receive_many(queue, None)),
            ("order must be", lambda: hf.create_queue("new", order=wrong)),
            ("after must be a number", lambda: loose.send(queue, "body", after="15m")),
            ("after must be a number", lambda: loose.send(queue, "body", after=datetime.now(UTC))),
            ("at must be a datetime", lambda: loose.send(queue, "body", at=60)),
            ("at must have a time zone", lambda: loose.send(queue, "body", at=datetime.now())),
            ("either after or at", lambda: loose.send(queue, "body", after=1, at=datetime.now(UTC))),
            ("idempotent", lambda: loose.send(queue, "body", once=17)),
            ("idempotent send must not be empty", lambda: hf.send(queue, "body", once="")),
            ("idempotent send must be str", lambda: hf.send(queue, "body", once=wrong)),
            ("place must be the place", lambda: loose.receive_at(queue, "8.1")),
            ("after must be str", lambda: hf.peek(queue, after=wrong)),
            ("either after or before", lambda: hf.peek(queue, after="3.1", before="3.9")),
            ("limit must be from 1 to 1000", lambda: hf.peek(queue, 0)),
            ("must be a received message", lambda: loose.move_to("id", queue)),
            ("list of message IDs", lambda: hf.return_dead_letters("id")),
            ("acknowledge takes", lambda: tx.send(queue, Message("", acknowledge="arrival", acknowledge_to=queue))),
            ("acknowledge takes", lambda: tx.send(queue, Message("", acknowledge=wrong, acknowledge_to=queue))),
            ("both acknowledge and acknowledge_to", lambda: tx.send(queue, Message("", acknowledge_to=queue))),
            ("time_to_reach_queue", lambda: tx.send(queue, Message("", time_to_reach_queue=-1))),
            ("either wait_reached or express", lambda: hf.send(queue, "body", wait_reached=1, express=True)),
            ("request must be a received message", lambda: loose.reply("id", "body")),
            ("wait must be more than 0", lambda: hf.request(queue, "body", wait=0)),
            ("where must be", lambda: hf.subscribe(queue, queue, where={"region": "emea"})),
            ("quota must be", lambda: hf.set_queue(queue, quota=True)),
            ("timeout", lambda: hf.transaction(-1)),
        ]:
            with pytest.raises((TypeError, ValueError), match=named):
                call()  # type: ignore[no-untyped-call]
        tx.send(queue, "kept")
    assert left(hf, queue) == ["kept"]


def test_arguments_with_one_meaning_work(server: Handfast, queue: str) -> None:
    with handfast.Handfast(server.url + "\n") as hf:
        loose: Any = hf
        hf.send_many(queue, (Message(body, correlation_id="id-1", headers={"city": "Köln"}) for body in "abc"))
        for wait in (math.inf, timedelta(seconds=5), -0.1):
            answer = loose.receive(queue, wait)
            assert (answer.correlation_id, answer.headers) == (b"id-1", {"city": "Köln".encode()})


def test_a_large_batch_is_sent_or_refused_for_its_size(hf: handfast.Handfast, queue: str) -> None:
    bodies = [f"{number:03}" * 60_000 for number in range(100)]
    hf.send_many(queue, bodies)
    assert left(hf, queue) == bodies
    with pytest.raises(handfast.Refused, match="too large"):
        hf.send_many(queue, [bytes(1 << 20)] * 300)


def copies(value: Any) -> list[Any]:
    return [copy.copy(value), copy.deepcopy(value), pickle.loads(pickle.dumps(value))]


def test_every_error_can_be_pickled_and_copied() -> None:
    special: dict[type, Any] = {
        handfast.RetryAfter: handfast.RetryAfter(30),
        handfast.Refused: handfast.Refused("no", 18),
        handfast.QueueFull: handfast.QueueFull("no", 8),
        handfast.QueueNotFound: handfast.QueueNotFound("no", 2),
        handfast.JoinError: handfast.JoinError("no", is_retryable=True),
        handfast.NoReply: handfast.NoReply("no", "id"),
        handfast.NotReached: handfast.NotReached("no", "id", "AccessDenied"),
        handfast.RequestFailed: handfast.RequestFailed("no", "id", "Rejected", 0xC004),
        handfast.RolledBack: handfast.RolledBack("no", "id", is_retryable=False),
        handfast.Unknown: handfast.Unknown("id", lambda: handfast.Outcome("committed")),
    }
    for kind in vars(handfast).values():
        if isinstance(kind, type) and issubclass(kind, Exception):
            error = special.get(kind) or kind("no")
            for other in copies(error):
                assert (type(other), str(other)) == (kind, str(error))
                for name in ("id", "code", "is_retryable", "may_have_happened", "acknowledgment_class"):
                    assert getattr(other, name, None) == getattr(error, name, None)
    shallow, deep, unpickled = copies(special[handfast.Unknown])
    assert shallow.ask_again() == deep.ask_again() == ("committed", "")
    with pytest.raises(handfast.HandfastError, match="outcome"):
        unpickled.ask_again()


def test_messages_can_be_pickled_and_copied(hf: handfast.Handfast, queue: str, dead_letters: str) -> None:
    message = Message("order", headers={"shop": b"north"})
    hf.send(queue, message)
    with hf.transaction() as tx:
        tx.receive(queue)
        tx.reject("no")
    for value in (message, hf.receive(dead_letters, wait=30), tx.outcome, handfast.Xid(7, b"a", b"b")):
        assert copies(value) == [value] * 3
