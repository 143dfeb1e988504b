"""Tests scheduled sends, idempotent sends, the wait for capacity, and producers."""

import logging
from datetime import datetime, timedelta, timezone

import pytest
from conftest import Connect, counts, left, new_queue
from mock_member import Member
from private_servers import Handfast
from proxy import SEND
from server_fixtures import Proxies

import handfast
from handfast import _wire as wire
from handfast._connection._session import VERSION

LARGE = "x" * 300_000


def test_a_time_is_a_datetime_a_timedelta_or_seconds(either: handfast.Handfast) -> None:
    queue, tomorrow = new_queue(either), datetime.now(timezone(timedelta(hours=2))).replace(microsecond=0)
    tomorrow += timedelta(days=1)
    either.send(queue, "tomorrow", at=tomorrow)
    with either.transaction() as tx:
        tx.send_with_commit(queue, "in an hour", after=timedelta(hours=1))
        tx.send(queue, "soon", after=0.05)
    soon = either.receive(queue, wait=30)
    assert soon.text == "soon"
    assert soon.deliver_at is not None
    assert soon.arrived_at >= soon.deliver_at
    assert (left(either, queue), either.queue(queue).scheduled) == ([], 2)
    assert {each.text: each.deliver_at for each in either.peek(f"{queue}+later")}["tomorrow"] == tomorrow


def test_only_an_idempotent_send_is_repeated_over_a_failover(connect: Connect) -> None:
    member = Member()
    try:
        member.set(wire.Welcome(VERSION, b"cluster", members=[member.url]))
        hf = connect(member.url)
        member.refusals += [handfast.errors.UNKNOWN, handfast.errors.NOT_LEADER]
        assert hf.send("q", "body", once="id") == f"id-{member.port}"
        member.refusals.append(handfast.errors.UNKNOWN)
        with pytest.raises(handfast.Lost):
            hf.send("q", "body")
    finally:
        member.close()


def test_a_server_of_an_earlier_protocol_version_is_refused(connect: Connect) -> None:
    member = Member()
    try:
        member.set(wire.Welcome(VERSION - 1))
        with pytest.raises(handfast.Unreachable, match=f"version {VERSION - 1}, .*upgrade the server") as raised:
            connect(member.url).send("q", "body")
        assert raised.value.is_retryable
    finally:
        member.close()


def test_a_wait_for_capacity_ends_before_the_transaction_times_out(hf: handfast.Handfast) -> None:
    queue, full = new_queue(hf), new_queue(hf, quota_messages=1)
    hf.send(queue, "order")
    hf.send(full, "first")
    with pytest.raises(handfast.QueueFull), hf.transaction(timeout=3) as tx:
        tx.receive(queue)
        tx.send(full, "second", wait=3600)
    assert counts(hf, queue) == (0, 0)


def test_a_producer_that_has_given_up_takes_only_the_same_send(
    server: Handfast, proxies: Proxies, caplog: pytest.LogCaptureFixture
) -> None:
    proxy = proxies(server.port)
    with handfast.Handfast(f"http://127.0.0.1:{proxy.port}") as hf:
        queue = new_queue(hf)
        producer = hf.producer(queue, timeout=0)
        proxy.lose_answer_to = SEND
        with caplog.at_level(logging.INFO, "handfast"), pytest.raises(handfast.Lost):
            producer.send_many(queue, ["a", "b"])
        assert "was lost" in caplog.text
        with pytest.raises(handfast.HandfastError, match="repeat it"):
            producer.send(queue, "c")
        assert producer.send_many(queue, ["a", "b"]).repeated
        producer.send(queue, "c")
        assert left(hf, queue) == ["a", "b", "c"]
