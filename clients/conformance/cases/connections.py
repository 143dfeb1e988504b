from contextlib import closing

import pytest
from driver import Handle, fails
from stored import Database, Queue
from work import INSERT, KINDS, Connection, Queues, on

# MySQL itself refuses to end an XA transaction in this way.
ENDED_BY_PROGRAM = [kind for kind in KINDS if kind != "mysql-two-phase"]


@on("postgres", "mariadb", "sqlite")
def test_a_connection_inside_a_transaction_cannot_join(hf: Handle, database: Database, db: Connection) -> None:
    for sql in ("begin", "insert into booking values ('own')"):
        db.handle.call("execute", sql=sql)
    tx = hf.begin()
    with fails("join", retryable=False, text="transaction"):
        db.join(tx)
    with fails("rolled-back"):
        tx.commit()
    assert database.bodies() == []


@on(*KINDS)
def test_a_rollback_statement_neither_loses_nor_repeats_the_work(
    hf: Handle, queues: Queues, database: Database, db: Connection
) -> None:
    dead, tx = queues(), hf.begin()
    orders = queues(dead_letter=dead)
    orders.put("order")
    db.book(tx, tx.receive_text(orders))
    db.start_execute(tx, "ROLLBACK").error()
    error = tx.start("commit").error()
    if error is None:
        assert database.has(["order"])
        assert orders.texts() == []
    else:
        assert (orders.texts() + dead.texts(), database.bodies()) == (["order"], [])


@pytest.mark.needs("shared-connections")
@on(*ENDED_BY_PROGRAM)
def test_a_rollback_of_the_application_is_refused_or_dead_letters_the_message(
    hf: Handle, queues: Queues, database: Database, db: Connection
) -> None:
    dead, tx = queues(), hf.begin()
    orders = queues(dead_letter=dead)
    orders.put("order")
    db.book(tx, tx.receive_text(orders))
    if refusal := db.handle.start("end_connection", by="rollback").error():
        tx.start("abandon", command=refusal.command, text=refusal.text).error()
        assert (orders.texts() + dead.texts(), database.bodies()) == (["order"], [])
        return
    with fails("rolled-back", retryable=False):
        tx.commit()
    assert (orders.texts(), dead.texts(), database.bodies()) == ([], ["order"], [])


def assert_atomic(tx: Handle, orders: Queue, database: Database, rows: list[str]) -> None:
    """Commits a transaction that has received an order from `orders`, and has sent "next" to it."""
    if tx.start("commit").error():
        assert database.bodies() == []
        assert "next" not in orders.texts()
    else:
        assert (database.has(rows), orders.texts()) == (True, ["next"])


@on(*KINDS)
@pytest.mark.parametrize("by", ["statement", pytest.param("method", marks=pytest.mark.needs("shared-connections"))])
def test_careless_commits_in_a_loop_store_all_or_nothing(
    hf: Handle, queue: Queue, database: Database, db: Connection, by: str
) -> None:
    queue.put("order")
    tx, rows = hf.begin(), ["1", "2", "3"]
    tx.receive(queue)
    tx.send(queue, "next")
    db.join(tx)
    for row in rows:
        db.start_execute(tx, INSERT, value=row).error()
        commit = db.start_execute(tx, "COMMIT") if by == "statement" else db.handle.start("end_connection", by="commit")
        commit.error()
    assert_atomic(tx, queue, database, rows)


@on("mariadb")
def test_careless_writes_after_a_deadlock_are_not_stored(
    hf: Handle, queue: Queue, database: Database, db: Connection
) -> None:
    database.run("alter table booking add primary key (body)")
    queue.put("order")
    tx = hf.begin()
    db.book(tx, tx.receive_text(queue))
    with closing(database.connect()) as rival:
        # InnoDB rolls back the transaction that has changed fewer rows.
        rival.cursor().execute("insert into booking select seq from seq_1_to_20")
        waiting = db.start_execute(tx, INSERT, value="1")
        rival.cursor().execute("insert into booking values ('order')")
        with fails("database", text="Deadlock"):
            waiting.result()
    db.start_execute(tx, INSERT, value="later").error()
    assert tx.start("commit").error()
    assert database.bodies() == []
