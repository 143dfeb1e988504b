import pytest
from driver import Handle, fails, message
from private_servers import SecureHandfast
from proxy import COMMIT, Proxy
from stored import Queue
from work import Queues, Shop


def test_receives_and_sends_take_effect_with_the_commit(hf: Handle, queue: Queue) -> None:
    queue.put("first", "second")
    tx = hf.begin()
    assert [tx.receive_text(queue), tx.receive_text(queue)] == ["first", "second"]
    ids = tx.send(queue, "reply")
    assert tx.poll(queue) == []
    assert queue.show().items() >= {"messages": 2, "locked": 2}.items()
    assert hf.call("outcome", transaction=tx.commit()["transaction"]) == {"state": "committed"}
    with fails("invalid"):
        tx.send(queue, "late")
    assert [each["id"] for each in queue.messages()] == ids


def test_a_rollback_counts_as_its_blame_says(hf: Handle, queues: Queues) -> None:
    dead = queues()
    queue = queues(dead_letter=dead)
    queue.put("order")
    for op, fields, counts in [
        ("rollback", {}, [(0, 0)]),
        ("rollback", {"blame": "message", "text": "no id"}, [(1, 0)]),
        ("abandon", {"text": "a bug"}, [(1, 1)]),
        ("rollback", {"blame": "reject", "text": "it never will"}, []),
    ]:
        tx = hf.begin()
        tx.receive(queue)
        tx.send(queue, "never")
        tx.call(op, **fields)
        assert queue.counts() == counts
    letter = hf.receive(dead)
    assert letter["dead_letter"] == {"queue": queue.name, "reason": "Rejected", "error": "it never will"}
    assert letter["abandoned"] == 1


def test_careless_catching_of_a_refused_send_commits_nothing(hf: Handle, queue: Queue) -> None:
    queue.put("order")
    tx = hf.begin()
    tx.send(queue, tx.receive_text(queue) + " again")
    with fails("refused"):
        tx.send("no-such-queue", "never")
    with fails("rolled-back"):
        tx.commit()
    assert queue.texts() == ["order"]


def test_a_failed_receive_prevents_the_commit(hf: Handle, queue: Queue) -> None:
    tx = hf.begin()
    tx.send(queue, "never")
    with fails("refused"):
        tx.receive("no-such-queue")
    with fails("rolled-back"):
        tx.send(queue, "never")
    with fails("rolled-back"):
        tx.commit()
    assert queue.texts() == []


def test_messages_travel_with_the_commit_in_their_order(hf: Handle, queue: Queue) -> None:
    for end, bodies in [("rollback", ["never"]), ("commit", ["a", "b"]), ("commit", ["c", "x" * 300_000, "d"])]:
        tx = hf.begin()
        tx.send(queue, *(message(body, label="last") for body in bodies), with_commit=True)
        tx.call(end)
    assert [(each["body"][:1].decode(), each["label"]) for each in queue.messages()] == [(c, "last") for c in "abcxd"]


@pytest.mark.parametrize("lost", ["request", "answer"])
def test_the_server_is_lost_at_each_step(far: Handle, proxy: Proxy, queues: Queues, lost: str) -> None:
    Shop(queues).lose_each(far, proxy, lost, from_start=True)


@pytest.mark.finds("guessed-outcome")
def test_a_commit_whose_answer_is_lost_asks_for_its_outcome(far: Handle, proxy: Proxy, queue: Queue) -> None:
    tx = far.begin()
    tx.send(queue, "order")
    proxy.lose_answer_to = COMMIT
    error = tx.start("commit").error()
    assert (queue.texts(), error) == (["order"], None)
    assert not proxy.is_armed


@pytest.mark.usefixtures("key")
def test_an_outcome_that_cannot_be_learned_is_unknown_and_can_be_asked_again(
    far: Handle, proxy: Proxy, secure: SecureHandfast, queue: Queue
) -> None:
    tx = far.begin()
    tx.send(queue, "order")
    # New connections lead to a server that refuses the client.
    home, proxy.to, proxy.lose_answer_to = proxy.to, secure.port, COMMIT
    with fails("unknown", retryable=False) as raised:
        tx.commit()
    proxy.to = home
    assert tx.call("ask_again") == far.call("outcome", transaction=raised.value.transaction) == {"state": "committed"}
    assert queue.texts() == ["order"]
