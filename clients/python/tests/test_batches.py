"""Tests receiving many messages at once, and that one bad message harms no other."""

import asyncio
import contextlib
from contextlib import closing

import psycopg
import pytest
from conftest import Databases, counts
from private_servers import Handfast

import handfast

ORDERS = [f"order {number}" for number in range(7)]


def texts(batch: list[handfast.Received]) -> list[str]:
    return [message.text for message in batch]


def test_a_cancelled_wait_for_a_batch_can_be_repeated(server: Handfast, queue: str) -> None:
    async def main() -> None:
        async with handfast.AsyncHandfast(server.url) as hf, hf.transaction() as tx:
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(tx.receive_many(queue, 100), 0.1)
            waiting = asyncio.ensure_future(tx.receive_many(queue, 100))
            await asyncio.sleep(0.1)
            await hf.send(queue, "order")
            assert texts(await waiting) == ["order"]

    asyncio.run(main())


def test_a_batch_that_fails_at_its_commit_counts_no_attempt(
    hf: handfast.Handfast, queue: str, databases: Databases
) -> None:
    database = databases("postgres")
    hf.send_many(queue, ["twice", "twice"])
    with closing(database.connect()) as db:
        db.execute("alter table booking add unique (body) deferrable initially deferred")
        db.commit()
        with pytest.raises(handfast.RolledBack, match="unique") as raised, hf.transaction() as tx:
            batch = tx.receive_many(queue, 100)
            tx.join(database.name, db)
            db.cursor().executemany(database.insert, [[text] for text in texts(batch)])
    assert raised.value.is_retryable
    assert [counts(hf, queue) for _ in batch] == [(0, 1), (0, 1)]


def test_a_batch_that_the_program_has_ended_is_not_delivered_again(
    hf: handfast.Handfast, queue: str, dead_letters: str, databases: Databases
) -> None:
    database = databases("sqlite")
    hf.send_many(queue, ORDERS)
    with closing(database.connect()) as db, pytest.raises(handfast.EndedByProgram), hf.transaction() as tx:
        batch = tx.receive_many(queue, 100)
        tx.join(database.name, db)
        db.executemany(database.insert, [[text] for text in texts(batch)])
        db.rollback()
    assert [hf.receive(dead_letters, wait=30).text for _ in ORDERS] == ORDERS


@pytest.mark.parametrize("is_branch", [False, True])
def test_batches_shrink_after_errors_that_count_nothing_and_grow_again(
    hf: handfast.Handfast, queue: str, is_branch: bool
) -> None:
    hf.send_many(queue, ["order"] * 20)
    sizes = []

    def work(tx: handfast.Transaction | handfast.Branch) -> None:
        sizes.append(len(tx.receive_many(queue, 8)))
        if len(sizes) <= 2:
            raise psycopg.errors.SerializationFailure

    for number in range(5):
        if is_branch:
            branch = hf.branch()
            branch.tpc_begin(branch.xid(7, queue, str(number)))
            try:
                work(branch)
                branch.tpc_commit()
            except psycopg.Error:
                branch.tpc_rollback()
        else:
            with contextlib.suppress(psycopg.Error), hf.transaction() as tx:
                work(tx)
    assert sizes == [8, 4, 2, 4, 8]
