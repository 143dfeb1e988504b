from typing import Any

from driver import Handle, Json, fails, message, texts
from stored import Queue
from work import Queues

LARGE = "0123456789" * 50_000


def test_a_peek_waits_for_a_message_and_leaves_it(hf: Handle, queue: Queue) -> None:
    assert hf.call("peek", queue=queue, wait_ms=10)["messages"] == []
    hf.send(queue, LARGE, after_ms=200)
    assert texts(hf.call("peek", queue=queue, wait_ms=20_000)["messages"]) == [LARGE]
    assert queue.texts() == [LARGE]


def test_a_peek_pages_through_a_queue_and_locks_nothing(hf: Handle, queue: Queue) -> None:
    def peek(**options: Any) -> list[Json]:
        return list(hf.call("peek", queue=queue, **options)["messages"])

    hf.send(queue, "one", LARGE, message("urgent", priority=7))
    first, second = peek(max=2)
    [third] = peek(after=second["place"])
    assert texts([first, second, third]) == ["urgent", "one", LARGE]
    assert [each["place"] for each in (first, second, third)] == [each["place"] for each in queue.messages()]
    assert (peek(after=third["place"]), peek(max=1, before=third["place"])) == ([], [second])
    tx, other = hf.begin(), hf.begin()
    assert tx.receive_text(queue, place=third["place"]) == LARGE
    assert [each["held"] for each in peek(held=True)] == [False, False, True]
    with fails("refused"):
        other.receive(queue, place=third["place"])
    assert other.receive_text(queue, place=second["place"]) == "one"
    other.commit()
    tx.commit()
    assert queue.texts() == ["urgent"]


def test_single_messages_are_moved_and_rejected_with_the_commit(hf: Handle, queues: Queues) -> None:
    dead, by_hand = queues(), queues()
    queue = queues(dead_letter=dead)
    _, odd, bad = ids = hf.send(queue, "good", message("odd", label="kept"), LARGE)
    for end in ("rollback", "commit"):
        tx = hf.begin()
        assert [tx.receive(queue)["id"] for _ in ids] == ids
        tx.call("move", message=odd, queue=by_hand)
        tx.call("reject", message=bad, text="too large")
        assert by_hand.texts() == []
        tx.call(end)
    assert [(each["id"], each["label"]) for each in by_hand.messages()] == [(odd, "kept")]
    assert (queue.texts(), dead.texts()) == ([], [LARGE])
    assert hf.receive(dead)["dead_letter"] == {"queue": queue.name, "reason": "Rejected", "error": "too large"}


def test_careless_catching_of_a_refused_move_consumes_nothing(hf: Handle, queue: Queue) -> None:
    queue.put("order")
    tx = hf.begin()
    with fails("refused", text="no-such-queue"):
        tx.call("move", message=tx.receive(queue)["id"], queue="no-such-queue")
    with fails("rolled-back"):
        tx.commit()
    assert queue.texts() == ["order"]
