"""Idempotent sends in transactions."""

import uuid

import pytest
from driver import Driver, Handle, fails
from stored import Database, Queue, eventually
from work import Framework, Queues, on

LARGE = "x" * 300_000


@pytest.fixture
def once() -> str:
    return str(uuid.uuid4())


def test_the_first_commit_takes_the_id(hf: Handle, queues: Queues, once: str) -> None:
    dead = queues()
    queue = queues(dead_letter=dead)
    undone, equal, different, first = (hf.begin() for _ in range(4))
    undone.send(queue, "undone", once=once)
    undone.call("rollback")
    equal.send(queue, "before")
    equal.send(queue, LARGE, once=once)
    equal.send(queue, "after")
    different.send(queue, f"y{LARGE}", once=once)
    ids = first.send(queue, LARGE, once=once)
    for tx in (first, equal, different):
        tx.commit()
    assert (queue.texts(), dead.texts()) == ([LARGE, "before", "after"], [f"y{LARGE}"])
    assert hf.send(queue, LARGE, once=once) == ids


def test_a_known_id_is_compared_at_the_send(hf: Handle, queue: Queue, once: str) -> None:
    tx = hf.begin()
    for sender, key in [(hf, once), (tx, f"{once}-own")]:
        ids = sender.send(queue, "job", once=key)
        assert tx.send(queue, "job", once=key) == ids
    tx.commit()
    assert queue.texts() == ["job", "job"]
    with fails("refused", retryable=False, text="another message"):
        hf.begin().send(queue, "other", once=once)


@pytest.mark.needs("sends")
def test_a_repetition_needs_no_capacity(hf: Handle, queues: Queues, once: str) -> None:
    queue, tx = queues(quota_messages=1), hf.begin()
    assert hf.send(queue, "job", once=once) == tx.send(queue, "job", once=once, wait_ms=20)
    tx.commit()
    assert queue.texts() == ["job"]


@pytest.mark.needs("xa")
def test_a_prepared_branch_reserves_no_id(hf: Handle, queue: Queue, once: str) -> None:
    branch = hf.create("xa_start", xid=[7, queue.name, "queues"])
    branch.send(queue, "job", once=once)
    branch.call("xa_prepare")
    ids = hf.send(queue, "job", once=once)
    branch.call("xa_commit")
    assert [each["id"] for each in queue.messages()] == ids


@pytest.mark.needs("within")
@on("postgres")
def test_the_id_follows_a_frameworks_transaction(
    driver: Driver, hf: Handle, database: Database, queue: Queue, once: str
) -> None:
    db = Framework(driver, database)
    for body, end in [("undone", "rollback"), ("job", "commit"), ("job", "commit")]:
        db.run("begin")
        tx = db.enter_client(hf)
        db.insert(body)
        tx.send(queue, body, once=once)
        tx.call("leave")
        db.run(end)
        if end == "commit":
            eventually(lambda: queue.show()["messages"])
    db.run("begin")
    db.send(hf, queue, "last")
    db.run("commit")
    eventually(lambda: "last" in queue.texts())
    assert (queue.texts(), database.bodies()) == (["job", "last"], ["job", "job"])
