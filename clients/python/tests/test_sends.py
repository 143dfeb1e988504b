"""Tests scheduled sends, idempotent sends, the wait for capacity, and producers."""

from __future__ import annotations

import asyncio
import concurrent.futures
import logging
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import datetime, timedelta, timezone

import pytest
from conftest import Connect, Databases, Proxies, counts, left, new_queue
from mock_member import Member
from private_servers import Handfast
from proxy import SEND

import handfast
from handfast import _wire as wire

LARGE = "x" * 300_000


def test_a_scheduled_message_waits_for_its_time(either: handfast.Handfast) -> None:
    queue, tomorrow = new_queue(either), datetime.now(timezone(timedelta(hours=2))).replace(microsecond=0)
    tomorrow += timedelta(days=1)
    either.send(queue, "tomorrow", at=tomorrow)
    with either.transaction() as tx:
        tx.send_many(queue, ["in an hour"], after=timedelta(hours=1))
        tx.send(queue, "soon", after=0.05)
    soon = either.receive(queue, wait=30)
    assert soon.text == "soon"
    assert soon.deliver_at is not None
    assert soon.arrived_at >= soon.deliver_at
    assert (left(either, queue), either.queue(queue).scheduled) == ([], 2)
    assert {each.text: each.deliver_at for each in either.peek(f"{queue}+later")}["tomorrow"] == tomorrow


def test_a_cancel_takes_effect_with_its_commit(either: handfast.Handfast) -> None:
    queue = new_queue(either)
    first, second = either.send_many(queue, ["a", "b"], after=3600)
    with either.transaction() as tx:
        tx.cancel(queue, first)
        tx.rollback()
    assert either.queue(queue).scheduled == 2
    either.cancel(queue, second)
    with pytest.raises(handfast.Refused):
        either.cancel(queue, second)
    with either.transaction() as tx:
        with pytest.raises(handfast.Refused):
            tx.cancel(queue, second)
        tx.cancel(queue, first)
    assert either.queue(queue).scheduled == 0


def test_an_idempotent_send_is_stored_once_after_a_lost_answer(
    connect: Connect, server: Handfast, proxies: Proxies, caplog: pytest.LogCaptureFixture
) -> None:
    proxy, once = proxies(server.port), str(uuid.uuid4())
    hf = connect(f"http://127.0.0.1:{proxy.port}")
    queue = new_queue(hf)
    proxy.lose_answer_to = SEND
    with caplog.at_level(logging.INFO, "handfast"), pytest.raises(handfast.Lost) as raised:
        hf.send(queue, LARGE, once=once)
    assert raised.value.is_retryable
    assert "was lost" in caplog.text
    again = hf.send_once(queue, LARGE, once)
    assert again == ([hf.send(queue, LARGE, once=once)], True)
    with pytest.raises(handfast.Refused, match="another message"):
        hf.send(queue, "other", once=once)
    assert not hf.send_once(queue, "new", f"{once}-2").repeated
    assert left(hf, queue) == [LARGE, "new"]


def test_only_an_idempotent_send_is_repeated_over_a_failover(connect: Connect) -> None:
    member = Member()
    try:
        member.set(wire.Welcome(9, b"cluster", [member.url]))
        hf = connect(member.url)
        member.refusals += [handfast.errors.UNKNOWN, handfast.errors.NOT_LEADER]
        assert hf.send("q", "body", once="id") == f"id-{member.port}"
        member.refusals.append(handfast.errors.UNKNOWN)
        with pytest.raises(handfast.Lost):
            hf.send("q", "body")
    finally:
        member.close()


def test_a_server_that_would_ignore_an_option_is_refused(connect: Connect) -> None:
    member = Member()
    try:
        member.set(wire.Welcome(5))
        hf = connect(member.url)
        with pytest.raises(handfast.Refused, match="too old"):
            hf.send("q", "body", after=60)
        with pytest.raises(handfast.Refused, match="too old"):
            hf.send("q", "body", once="id")
    finally:
        member.close()


def test_a_send_waits_for_capacity(either: handfast.Handfast, hf: handfast.Handfast) -> None:
    queue = new_queue(hf, quota_messages=1)
    hf.send(queue, "first")
    for wait in (0, 0.05):
        with pytest.raises(handfast.QueueFull) as raised:
            either.send(queue, "refused", wait=wait)
        assert raised.value.is_retryable
    with ThreadPoolExecutor(1) as threads:
        sending = threads.submit(either.send, queue, LARGE, wait=60)
        with pytest.raises(concurrent.futures.TimeoutError):
            sending.result(0.2)
        assert hf.receive(queue).text == "first"
        sending.result()
        with either.transaction() as tx:
            with pytest.raises(handfast.QueueFull):
                tx.send(queue, "refused")
            receiving = threads.submit(hf.receive, queue)
            tx.send(queue, "last", wait=60)
    assert (receiving.result().text, left(hf, queue)) == (LARGE, ["last"])


def test_a_full_queue_counts_against_no_message(hf: handfast.Handfast) -> None:
    queue, full = new_queue(hf), new_queue(hf, quota_messages=1)
    hf.send(queue, "order")
    hf.send(full, "first")
    with pytest.raises(handfast.QueueFull), hf.transaction(timeout=3) as tx:
        tx.receive(queue)
        tx.send(full, "second", wait=3600)
    assert counts(hf, queue) == (0, 0)


def test_a_cancelled_wait_for_capacity_sends_nothing(server: Handfast, hf: handfast.Handfast) -> None:
    queue = new_queue(hf, quota_messages=1)
    hf.send(queue, "first")

    async def main() -> None:
        async with handfast.AsyncHandfast(server.url) as client:
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(client.send(queue, "second", wait=3600), 0.2)

    asyncio.run(main())
    assert hf.receive(queue).text == "first"
    hf.send(queue, "third", wait=60)
    assert left(hf, queue) == ["third"]


def test_messages_travel_with_the_commit_in_their_order(either: handfast.Handfast) -> None:
    queue, bodies = new_queue(either), ["a", LARGE, "b"]
    with either.transaction() as tx:
        tx.send_with_commit(queue, "rolled back")
        tx.rollback()
    with either.transaction() as tx:
        for body in bodies:
            tx.send_with_commit(queue, body, key="k")
        tx.send_with_commit(queue, "later", after=3600)
    assert [(each.text, each.key) for each in either.peek(queue)] == [(body, "k") for body in bodies]
    assert either.queue(queue).scheduled == 1


@pytest.mark.parametrize("is_full", [False, True])
def test_a_refused_message_rolls_its_commit_back(hf: handfast.Handfast, databases: Databases, is_full: bool) -> None:
    database, orders, full = databases("sqlite"), new_queue(hf), new_queue(hf, quota_messages=1)
    hf.send(orders, "order")
    hf.send(full, "first")
    with closing(database.connect()) as db, pytest.raises(handfast.RolledBack) as raised, hf.transaction() as tx:
        tx.join(database.name, db)
        db.execute(database.insert, [tx.receive(orders).text])
        tx.send_with_commit(full if is_full else "missing", "ship it")
    assert raised.value.is_retryable == is_full
    assert (database.bodies(), counts(hf, orders)) == ([], (0, 0 if is_full else 1))


def test_a_producer_counts_messages_and_resumes(connect: Connect, server: Handfast, proxies: Proxies) -> None:
    proxy = proxies(server.port)
    hf = connect(f"http://127.0.0.1:{proxy.port}")
    queue = new_queue(hf)
    producer = hf.producer(queue)
    producer.send_many(queue, ["a", "b", "c"])
    proxy.lose_answer_to = SEND
    assert producer.send(queue, LARGE).repeated
    with pytest.raises(handfast.QueueNotFound):
        producer.send("missing", "refused")
    proxy.lose_request = SEND
    assert not producer.send(queue, "e").repeated
    resumed = hf.producer(queue)
    assert (resumed.name, resumed.epoch, resumed.next, producer.next) == (queue, 0, 5, 5)
    resumed.send(queue, "f")
    with pytest.raises(handfast.Refused, match="another stream"):
        producer.send(queue, "not f")
    taken = hf.producer(queue, take_over=True)
    assert (taken.epoch, taken.next) == (1, 0)
    taken.send(queue, "g")
    with pytest.raises(handfast.Refused):
        resumed.send(queue, "fenced")
    assert left(hf, queue) == ["a", "b", "c", LARGE, "e", "f", "g"]


def test_a_producer_that_has_given_up_takes_only_the_same_send(server: Handfast, proxies: Proxies) -> None:
    proxy = proxies(server.port)
    with handfast.Handfast(f"http://127.0.0.1:{proxy.port}") as hf:
        queue = new_queue(hf)
        producer = hf.producer(queue, timeout=0)
        proxy.lose_answer_to = SEND
        with pytest.raises(handfast.Lost):
            producer.send_many(queue, ["a", "b"])
        with pytest.raises(handfast.HandfastError, match="repeat it"):
            producer.send(queue, "c")
        assert producer.send_many(queue, ["a", "b"]).repeated
        producer.send(queue, "c")
        assert left(hf, queue) == ["a", "b", "c"]


def test_a_producer_outlasts_a_restart_and_concurrent_sends(own_server: Handfast) -> None:
    with handfast.Handfast(own_server.url) as hf, ThreadPoolExecutor(4) as threads:
        queue, producer = new_queue(hf), hf.producer("shop")
        own_server.kill()
        sends = [threads.submit(producer.send, queue, str(number)) for number in range(8)]
        own_server.start()
        assert len({send.result().ids[0] for send in sends}) == 8
        assert sorted(left(hf, queue)) == list("01234567")
