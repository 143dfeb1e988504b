import json
import re
import socket
import uuid
from pathlib import Path

import pytest
from driver import PATIENCE_MS, Handle, fails, message, texts
from key_files import Keys
from private_servers import Handfast
from stored import Queue, eventually
from work import Queues

VECTORS = json.loads((Path(__file__).parents[1] / "vectors/names.json").read_text("utf-8"))

ONE_QUEUE = "list of 2 queues"


def path(queue: object) -> str:
    return rf".\private$\{queue}"


def test_each_form_of_a_local_name_reaches_its_queue(hf: Handle, queue: Queue) -> None:
    names = [
        path(queue),
        rf".\{queue}",
        rf"{socket.gethostname().upper()}\PRIVATE$\{queue}",
        rf"DIRECT=OS:localhost\private$\{queue}",
        rf"FormatName:DIRECT=TCP:127.0.0.1\private$\{queue}",
        f"FormatName:DIRECT=HTTP://[::1]:8080/msmq/private$/{queue}",
    ]
    for name in names:
        hf.send(name, name, message("", response_queue=name))
        assert hf.receive_text(name) == name
        tx = hf.begin()
        assert tx.receive(name)["response_queue"] == queue.name
        tx.send(name, "sent")
        tx.send(name, "with the commit", with_commit=True)
        tx.commit()
        tx = hf.begin()
        assert texts(tx.poll(name, max=5)) == ["sent", "with the commit"]
        tx.commit()


def test_another_machine_is_a_remote(hf: Handle, berlin: Handfast) -> None:
    there = Queue(berlin)
    hf.send(rf"FormatName:DIRECT=OS:BERLIN\private$\{there}", "far")
    eventually(lambda: there.texts() == ["far"])
    with fails("refused", retryable=False, text="handfast remote add b-example-org "):
        hf.send(r"b.example.org\private$\orders", "never")


def test_a_refused_vector_names_its_reason(hf: Handle) -> None:
    for vector in VECTORS["refused"]:
        element = f"element {vector['element']}: " if "element" in vector else ""
        with fails("invalid", retryable=False, text=re.escape(element + VECTORS["reasons"][vector["reason"]])):
            hf.begin().send(vector["name"], "never")


def test_a_list_sends_to_all_of_its_queues(hf: Handle, queues: Queues) -> None:
    first, second, large = queues(), queues(), "x" * 300_000
    both = f"{first}, {path(second)}"
    ids = hf.send(both, "one") + hf.send(both, message("two", key="k"), large)
    tx = hf.begin()
    ids += tx.send(both, "three")
    tx.send(both, "four", with_commit=True)
    assert second.show()["messages"] == 3
    tx.commit()
    assert first.texts() == second.texts() == ["one", "two", large, "three", "four"]
    assert [each["id"] for each in first.messages()][:4] == ids
    assert [hf.receive(second)["key"] for _ in range(2)] == [None, "k"]


def test_a_list_with_a_missing_queue_sends_to_none(hf: Handle, queue: Queue) -> None:
    for sender in (hf, hf.begin()):
        with fails("refused", retryable=False, text="no-such-queue"):
            sender.send(f"{queue},no-such-queue", "never")
    assert queue.texts() == []


def test_a_receive_and_a_response_queue_take_no_list(hf: Handle, queue: Queue) -> None:
    queue.put("kept")
    with fails("invalid", retryable=False, text=ONE_QUEUE):
        hf.poll(f"{queue},{queue}")
    with fails("invalid", retryable=False, text=ONE_QUEUE):
        hf.send(queue, message("never", response_queue=f"{queue},{queue}"))
    assert queue.counts() == [(0, 0)]


def test_one_idempotency_key_covers_a_list(hf: Handle, queues: Queues) -> None:
    first, second, once = queues(), queues(), str(uuid.uuid4())
    ids = hf.send(f"{first},{second}", "once", once=once)
    assert hf.send(f"{path(first)},{second}", "once", once=once) == ids
    with fails("refused", code=26):
        hf.send(first, "once", once=once)
    assert first.texts() == second.texts() == ["once"]


def test_each_copy_is_signed_for_its_own_queue(hf: Handle, queues: Queues, keys: Keys) -> None:
    first, second = queues(), queues()
    hf.send(f"{path(first)},{second}", "signed", sign=keys.shop.private)
    for queue in (first, second):
        signer = hf.call("verify", message=hf.receive(queue)["id"], trust=keys.trust, signed_for=path(queue))
        assert signer["signer"] == "shop"


@pytest.mark.needs("sends")
def test_a_list_is_scheduled_and_waits_for_capacity(hf: Handle, queues: Queues) -> None:
    first, full = queues(), queues(quota_messages=1)
    full.put("in the way")
    waiting = hf.start_send(f"{first},{full}", "waited", wait_ms=PATIENCE_MS)
    assert (first.texts(), hf.receive_text(full)) == ([], "in the way")
    waiting.result()
    assert (first.texts(), hf.receive_text(full)) == (["waited"], "waited")
    [scheduled] = hf.send(f"{first},{full}", "later", after_ms=3_600_000)
    hf.call("cancel", queue=path(first), message=scheduled)
    assert (first.show()["scheduled"], full.show()["scheduled"]) == (0, 1)


@pytest.mark.needs("moves")
def test_peeks_and_moves_take_names_and_read_journals(hf: Handle, queues: Queues) -> None:
    source, target = queues(), queues(journal_ms=3_600_000)
    source.put("moved")
    tx = hf.begin()
    tx.call("move", message=tx.receive(path(source))["id"], queue=path(target))
    tx.commit()
    assert texts(hf.call("peek", queue=path(target))["messages"]) == [hf.receive_text(target)]
    for journal in (f"{path(target)};JOURNAL", rf"{path(target)}\Journal$"):
        assert texts(hf.call("peek", queue=journal)["messages"]) == ["moved"]


@pytest.mark.needs("moves")
def test_a_move_to_a_subqueue_is_atomic(hf: Handle, server: Handfast, queue: Queue) -> None:
    server.request("PUT", f"/v1/queues/{queue}~poison", {})
    poison = f"{path(queue)};Poison"
    queue.put("bad")
    for end, left, moved in (("rollback", ["bad"], []), ("commit", [], ["bad"])):
        tx = hf.begin()
        tx.call("move", message=tx.receive(queue)["id"], queue=poison)
        assert (queue.show()["messages"], hf.poll(poison)) == (1, [])
        tx.call(end)
        assert (queue.texts(), texts(hf.poll(poison))) == (left, moved)


@pytest.mark.needs("acknowledgments")
def test_an_acknowledgment_queue_takes_a_name(hf: Handle, queues: Queues) -> None:
    queue, acks = queues(), queues()
    hf.send(path(queue), "reached", wait_reached_ms=PATIENCE_MS, acknowledge=["reach"], acknowledge_to=path(acks))
    assert hf.receive(acks)["acknowledgment_class"] == "ReachQueue"
    with fails("invalid", retryable=False, text=ONE_QUEUE):
        hf.send(f"{queue},{queue}", "never", wait_reached_ms=PATIENCE_MS)
    assert queue.texts() == ["reached"]


@pytest.mark.needs("replies")
def test_a_request_takes_names_and_no_list(hf: Handle, queue: Queue) -> None:
    with fails("invalid", retryable=False, text=ONE_QUEUE):
        hf.call("request", queue=f"{queue},{queue}", messages=[message("never")], wait_ms=PATIENCE_MS)
    asking = hf.start("request", queue=path(queue), messages=[message("ping")], wait_ms=PATIENCE_MS)
    tx = hf.begin()
    tx.call("reply", message=tx.receive(queue)["id"], messages=[message("pong")])
    tx.commit()
    assert (texts(asking.result()["messages"]), queue.texts()) == (["pong"], [])


@pytest.mark.needs("producers")
def test_producers_and_exclusive_readers_take_a_name_and_no_list(hf: Handle, queue: Queue) -> None:
    producer = hf.create("producer", producer=f"p-{uuid.uuid4()}")
    with fails("invalid", retryable=False, text=ONE_QUEUE):
        producer.send(f"{queue},{queue}", "never")
    producer.send(path(queue), "numbered")
    tx = hf.create("exclusive", queue=path(queue)).begin()
    assert tx.receive_text(path(queue)) == "numbered"


@pytest.mark.needs("topics")
@pytest.mark.needs("administration")
def test_administration_and_topics_take_names(hf: Handle) -> None:
    queue, topic = f"q-{uuid.uuid4()}", f"t-{uuid.uuid4()}"
    hf.call("create_queue", queue=path(queue), max_attempts=3)
    hf.call("create_topic", queue=path(topic))
    hf.call("subscribe", topic=path(topic), queue=path(queue))
    assert [each["queue"] for each in hf.call("subscriptions", topic=path(topic))["subscriptions"]] == [queue]
    hf.send(topic, "copied")
    hf.call("unsubscribe", topic=path(topic), queue=path(queue))
    assert hf.call("show_queue", queue=path(queue)) == {"messages": 1, "max_attempts": 3}
    assert hf.receive_text(queue) == "copied"
    hf.call("delete_queue", queue=path(queue))
    with fails("refused", code=2):
        hf.call("show_queue", queue=queue)
