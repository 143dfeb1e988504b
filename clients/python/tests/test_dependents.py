"""Tests one transaction with an owner and dependents."""

import contextlib

import pytest
from conftest import counts, left

import handfast


def test_the_work_of_a_dependent_commits_with_its_owner(
    hf: handfast.Handfast, either: handfast.Handfast, queue: str
) -> None:
    with either.transaction() as owner:
        token = owner.export()
        with either.join_transaction(f"{token}\n") as tx:
            tx.send(queue, "one")
            tx.send_with_commit(queue, "two")
            with pytest.raises(handfast.HandfastError, match="only the owner commits"):
                tx.commit()
        assert (tx.id, left(hf, queue)) == (owner.id, [])
        assert tx.outcome is not None
        assert tx.outcome.state == "undecided"
    assert left(hf, queue) == ["one", "two"]


def test_the_exception_of_a_dependent_counts_against_the_owners_message(either: handfast.Handfast, queue: str) -> None:
    either.send(queue, "order")
    owner = either.transaction()
    owner.receive(queue)
    with contextlib.suppress(KeyError), either.join_transaction(owner.export()):
        raise KeyError
    with pytest.raises(handfast.RolledBack, match="dependent 1 refused"):
        owner.commit()
    assert counts(either, queue) == (0, 1)
