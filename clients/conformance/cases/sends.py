import time
import uuid

from driver import PATIENCE_MS, Handle, fails
from proxy import SEND, Proxy
from stored import Queue
from work import Queues

LARGE = "x" * 300_000
HOUR_MS = 3_600_000


def test_a_scheduled_message_waits_for_its_time(hf: Handle, queue: Queue) -> None:
    tomorrow = 1_000 * int(time.time()) + 24 * HOUR_MS
    hf.send(queue, "tomorrow", at_ms=tomorrow)
    tx = hf.begin()
    tx.send(queue, "in an hour", "also", after_ms=HOUR_MS)
    tx.send(queue, "soon", after_ms=50)
    tx.commit()
    assert hf.receive(queue)["deliver_at_ms"] < tomorrow - 23.5 * HOUR_MS
    assert queue.show().items() >= {"messages": 0, "scheduled": 3}.items()
    times = {each["body"]: each["deliver_at"] for each in queue.messages(scheduled=True)}
    assert times[b"tomorrow"] == time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(tomorrow // 1_000))


def test_a_cancel_takes_effect_with_its_commit(hf: Handle, queue: Queue) -> None:
    first, second = hf.send(queue, "a", "b", after_ms=HOUR_MS)
    tx = hf.begin()
    tx.call("cancel", queue=queue, message=first)
    tx.call("rollback")
    hf.call("cancel", queue=queue, message=second)
    assert [each["id"] for each in queue.messages(scheduled=True)] == [first]
    tx = hf.begin()
    for target in (hf, tx):
        with fails("refused", retryable=False):
            target.call("cancel", queue=queue, message=second)
    tx.call("cancel", queue=queue, message=first)
    tx.commit()
    assert queue.show()["scheduled"] == 0


def test_an_idempotent_send_is_stored_once_after_a_lost_answer(far: Handle, proxy: Proxy, queue: Queue) -> None:
    once, proxy.lose_answer_to = str(uuid.uuid4()), SEND
    with fails("lost", retryable=True):
        far.send(queue, LARGE, once=once)
    again = far.start_send(queue, LARGE, once=once).result()
    with fails("refused", retryable=False, text="another message"):
        far.send(queue, "other", once=once)
    new = far.start_send(queue, "new", once=f"{once}-2").result()
    assert (again["repeated"], new["repeated"]) == (True, False)
    assert [each["id"] for each in queue.messages()] == again["ids"] + new["ids"]


def test_a_send_waits_for_capacity(hf: Handle, queues: Queues) -> None:
    queue, tx = queues(quota_messages=1), hf.begin()
    queue.put("first")
    for sender, body in [(hf, LARGE), (tx, "last")]:
        for wait_ms in (0, 20):
            with fails("refused", retryable=True):
                (hf if sender is hf else hf.begin()).send(queue, "never", wait_ms=wait_ms)
        sending = sender.start_send(queue, body, wait_ms=PATIENCE_MS)
        assert queue.show()["full"]
        assert not sending.answer.done()
        hf.receive(queue)
        sending.result()
    tx.commit()
    assert queue.texts() == ["last"]


def test_a_full_queue_counts_against_no_message(hf: Handle, queues: Queues) -> None:
    orders, full, tx = queues(), queues(quota_messages=1), hf.begin()
    orders.put("order")
    full.put("first")
    tx.receive(orders)
    with fails("refused") as raised:
        tx.send(full, "second", wait_ms=20)
    tx.abandon(raised.value)
    assert orders.counts() == [(0, 0)]
