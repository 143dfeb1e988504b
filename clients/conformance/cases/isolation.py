from contextlib import closing

import pytest
from driver import Handle, fails
from stored import Database, Queue, eventually
from work import Connection, Queues, on

LEVELS = ("read committed", "repeatable read", "serializable")


@on("postgres", nightly=("two-phase",))
def test_the_level_applies_to_one_transaction(hf: Handle, database: Database, db: Connection) -> None:
    for level in (*LEVELS, None):
        tx = hf.begin()
        db.join(tx, isolation=level) if level else db.join(tx)
        db.start_execute(tx, "insert into booking values (current_setting('transaction_isolation'))").result()
        tx.commit()
    assert database.has(["read committed", *LEVELS])


@on("mariadb")
def test_the_level_applies_at_mariadb(hf: Handle, database: Database, db: Connection) -> None:
    def levels() -> list[str]:
        with closing(database.connect()) as other, other.cursor() as cursor:
            cursor.execute("select trx_isolation_level from information_schema.innodb_trx where trx_rows_modified > 0")
            return [row[0] for row in cursor.fetchall()]

    tx = hf.begin()
    db.join(tx, isolation="serializable")
    db.insert(tx, "row")
    # The table is refreshed only after it has not been read for 0.1 s.
    eventually(lambda: levels() == ["SERIALIZABLE"], longest_pause=0.2)
    tx.commit()
    assert database.bodies() == ["row"]


@pytest.mark.needs("tokens")
@on("postgres")
def test_a_rollback_of_the_application_dead_letters_despite_an_unused_token(
    hf: Handle, queues: Queues, database: Database, db: Connection
) -> None:
    dead, tx = queues(), hf.begin()
    orders = queues(dead_letter=dead)
    orders.put("order")
    tx.receive(orders)
    db.join(tx, isolation="read committed")
    tx.call("export")
    db.start_execute(tx, "ROLLBACK").result()
    with fails("rolled-back", retryable=False):
        tx.commit()
    assert (orders.texts(), dead.texts()) == ([], ["order"])


@pytest.mark.needs("tokens")
@pytest.mark.parametrize("program", ["commits", "sends", "rolls back"])
@on("postgres", nightly=("two-phase",))
def test_the_message_waits_for_the_owner_of_a_failed_dependent(
    hf: Handle, queues: Queues, database: Database, db: Connection, program: str
) -> None:
    # The message must return long before this timeout.
    dead, tx = queues(), hf.begin(timeout_ms=600_000)
    orders = queues(dead_letter=dead)
    orders.put("order")
    tx.receive(orders)
    db.join(tx, isolation="read committed")
    hf.create("join_transaction", token=tx.call("export")["token"]).call("rollback")
    if program == "sends":
        with fails("rolled-back", "refused"):
            tx.send(orders, "late")
    if program == "rolls back":
        db.start_execute(tx, "ROLLBACK").result()
    with fails("rolled-back"):
        tx.commit()
    again = hf.begin()
    assert again.receive_text(dead if program == "rolls back" else orders) == "order"
    again.commit()


@on("sqlite")
def test_sqlite_is_always_serializable(hf: Handle, queue: Queue, database: Database, db: Connection) -> None:
    tx = hf.begin()
    db.join(tx, isolation="serializable")
    db.insert(tx, "row")
    tx.send(queue, "row")
    tx.commit()
    assert (queue.texts(), database.bodies()) == (["row"], ["row"])


@pytest.mark.needs("dynamic-types")
@on("postgres")
def test_an_unknown_level_is_refused(hf: Handle, database: Database, db: Connection) -> None:
    with fails("invalid", "join", retryable=False, text="serializable"):
        db.join(hf.begin(), isolation="snapshot")
