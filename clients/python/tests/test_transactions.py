"""Tests what the conformance suite leaves out of transactions: `with` blocks, and the ways of each database driver."""

import sqlite3
from contextlib import closing
from typing import Any

import psycopg
import pytest
from conftest import SHARED, Database, Databases, left

import handfast


@pytest.mark.parametrize("database", SHARED, indirect=True)
def test_all_of_it_happens_together(hf: handfast.Handfast, queue: str, database: Database) -> None:
    with closing(database.connect()) as db:
        for body in ("one", "two"):
            hf.send(queue, body)
            with hf.transaction() as tx:
                order = tx.receive(queue)
                tx.join(database.name, db)
                db.cursor().execute(database.insert, [order.text])
                tx.send(queue, order.text + " again")
            with hf.transaction() as tx:
                assert tx.receive(queue).text == body + " again"
        hf.send(queue, "bad")
        with pytest.raises(Exception, match=r"(?i)check|constraint"), hf.transaction() as tx:
            tx.join(database.name, db)
            db.cursor().execute(database.insert, [tx.receive(queue).text])
        assert hf.receive(queue, wait=5).attempts == 1
        # The connection is as it was.
        db.cursor().execute(database.insert, ["three"])
        db.commit()
    assert database.has(["one", "three", "two"])
    assert left(hf, queue) == []


@pytest.mark.parametrize("returning", ["", " returning body"])
def test_a_connection_inside_a_transaction_cannot_join(
    hf: handfast.Handfast, database: Database, returning: str
) -> None:
    with closing(database.connect()) as db:
        # PyMySQL does not update its status after a statement that gives rows.
        db.cursor().execute(database.insert + returning, ["kept"])

        def work() -> None:
            with hf.transaction() as tx:
                tx.join(database.name, db)

        with pytest.raises(handfast.JoinError, match="commit or roll back first"):
            work()
        db.commit()
    assert database.has(["kept"])


def test_a_transaction_that_reads_an_aria_table_commits(hf: handfast.Handfast, databases: Databases) -> None:
    database = databases("mariadb")
    with closing(database.connect()) as db:
        db.cursor().execute("create or replace table price (amount int) engine = Aria comment 'needs no rollback'")
        with hf.transaction() as tx:
            tx.join(database.name, db)
            db.cursor().execute("select * from price")
            db.cursor().execute(database.insert, ["row"])
    assert database.has(["row"])


def test_sqlite_joins_with_the_programs_factories(hf: handfast.Handfast, databases: Databases) -> None:
    database = databases("sqlite")
    with closing(database.connect()) as db:
        db.text_factory, db.row_factory = bytes, lambda _, row: {"values": row}
        join(hf, database, db)
        assert db.execute("select 'text'").fetchone() == {"values": (b"text",)}


def test_a_connection_to_no_registered_database_is_named(
    hf: handfast.Handfast, databases: Databases, postgres: str
) -> None:
    ledger, file = databases("postgres"), databases("sqlite")
    with psycopg.connect(postgres) as db, pytest.raises(handfast.JoinError, match="resource repair"):
        join(hf, ledger, db)
    refusal = "sqlite3.Connection cannot join .* psycopg or psycopg2 or asyncpg"
    for database, error in ((file, "cannot be used"), (ledger, refusal)):
        with closing(sqlite3.connect(":memory:")) as memory, pytest.raises(handfast.JoinError, match=error):
            join(hf, database, memory)


def test_the_programs_rollback_at_one_database_rolls_back_all(hf: handfast.Handfast, databases: Databases) -> None:
    first, last = databases("two-phase"), databases("sqlite")
    with (
        closing(first.connect()) as one,
        closing(last.connect()) as two,
        pytest.raises(handfast.RolledBack, match="ended"),
        hf.transaction() as tx,
    ):
        for database, db in ((first, one), (last, two)):
            tx.join(database.name, db)
            db.execute(database.insert, ["never"])
        two.rollback()
    assert first.bodies() == last.bodies() == []


def join(hf: handfast.Handfast, database: Database, db: Any) -> None:
    with hf.transaction() as tx:
        tx.join(database.name, db)


def test_the_end_can_come_before_the_end_of_the_block(hf: handfast.Handfast, queue: str, dead_letters: str) -> None:
    hf.send(queue, "order")
    with hf.transaction() as tx:
        tx.receive(queue)
        tx.rollback("the order has no id")
        with pytest.raises(handfast.HandfastError, match="has ended"):
            tx.send(queue, "late")
    with hf.transaction() as tx:
        assert tx.receive(queue, wait=5).attempts == 1
        tx.reject("it never will")
    with hf.transaction() as tx:
        assert tx.id is None
        dead = tx.receive(dead_letters, wait=5)
        assert dead.dead_letter
        assert (dead.text, dead.dead_letter.reason, dead.dead_letter.error) == ("order", "Rejected", "it never will")
        assert tx.id
        tx.commit()
        outcome = hf.outcome(tx.id)
    assert outcome == ("committed", "")
