"""Tests order keys and keyed queues."""

import uuid

import pytest
from conftest import left

import handfast
from handfast import Message


@pytest.fixture
def keyed(hf: handfast.Handfast) -> str:
    name = f"keyed-{uuid.uuid4()}"
    hf.create_queue(name, order="key")
    return name


def test_every_kind_of_send_keeps_its_key(hf: handfast.Handfast, queue: str) -> None:
    branch, tx = hf.branch(), hf.transaction()
    branch.tpc_begin(branch.xid(7, queue, "keys"))
    longest = "ö" * 64
    for sender, commit in ((hf, hf.close), (tx, tx.commit), (branch, branch.tpc_commit)):
        sender.send(queue, "", key=longest)
        sender.send_many(queue, ["", Message("", key="all")], key="all")
        sender.send_many(queue, [Message(bytes(300_000), key="own"), ""])
        commit()
        assert [hf.receive(queue).key for _ in range(5)] == [longest, "all", "all", "own", None]


def test_a_receive_by_key_passes_over_other_keys(hf: handfast.Handfast, keyed: str) -> None:
    hf.send_many(keyed, [Message(body, key=body[0]) for body in ("a1", "b1", "c1", "b2", "b3", "d1")])
    assert hf.receive(keyed, key="b").text == "b1"
    with hf.transaction() as tx:
        assert [message.text for message in tx.receive_many(keyed, 100, key="b")] == ["b2", "b3"]
    branch = hf.branch()
    branch.tpc_begin(branch.xid(7, keyed, "keys"))
    assert branch.receive(keyed, key="d").text == "d1"
    assert [message.text for message in branch.receive_many(keyed, 100, key="c")] == ["c1"]
    branch.tpc_commit()
    assert left(hf, keyed) == ["a1"]


def test_a_correlation_id_can_be_the_key(hf: handfast.Handfast, queue: str) -> None:
    replies = f"{queue}-replies"
    hf.create_queue(replies, order="correlation")
    hf.send_many(replies, [Message("other", correlation_id="id"), Message("mine", correlation_id=b"\xff\x00")])
    assert hf.receive(replies, key=b"\xff\x00").text == "mine"
