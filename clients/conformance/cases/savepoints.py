"""A rollback to a savepoint undoes the sends since then (P250). `servers.py` has the case of another queue manager."""

import threading
import uuid

import pytest
from driver import Driver, Handle, message
from proxy import REPORT_OUTCOME, Proxy
from stored import Database, Queue, eventually
from work import KINDS, Connection, Databases, Queues, Unit, on

JOINED = pytest.mark.needs("joined-savepoints")
IN_BOTH_MODES = pytest.mark.parametrize("mode", [pytest.param("join", marks=JOINED), "within"])


def send_around_savepoints(unit: Unit, queue: Queue) -> list[str]:
    """Returns the bodies that have to arrive."""
    send, run = unit.tx.send, unit.run
    send(queue, "before")
    run("savepoint a")
    send(queue, "released 1", "released 2")
    run("savepoint b")
    send(queue, "undone in a released one")
    run("rollback to savepoint b", "release savepoint a", "savepoint c", "insert into booking values ('undone')")
    send(queue, "undone 1", "undone 2")
    run("savepoint d")
    send(queue, "released in an undone one")
    run("release savepoint d", "rollback to savepoint c")
    send(queue, "after")
    run("insert into booking values ('kept')", "savepoint e")
    send(queue, "undone last")
    run("rollback to savepoint e")
    return ["before", "released 1", "released 2", "after"]


def check_nested_savepoints(hf: Handle, queue: Queue, database: Database, mode: str) -> None:
    tx = hf.begin()
    tx.send(queue, "first")
    unit = Unit(tx, database, mode)
    kept = send_around_savepoints(unit, queue)
    unit.commit()
    assert database.has(["kept"])
    assert queue.texts() == ["first", *kept]


@JOINED
@on(*KINDS)
def test_nested_savepoints_after_a_join(hf: Handle, queue: Queue, database: Database) -> None:
    check_nested_savepoints(hf, queue, database, "join")


@pytest.mark.needs("databases")
@on("two-phase")
def test_a_send_stays_if_another_database_of_the_instance_joins_later(
    driver: Driver, hf: Handle, queue: Queue, databases: Databases, database: Database
) -> None:
    tx, first = hf.begin(), Connection(driver, database)
    first.join(tx)
    tx.send(queue, "kept")
    first.insert(tx, "row")
    Connection(driver, databases("two-phase", 2)).book(tx, "row")
    tx.commit()
    assert database.has(["row"])
    assert queue.texts() == ["kept"]


# Virtuoso has no savepoints.
@on("postgres", "mariadb", "sqlite", "odbc")
def test_nested_savepoints_inside_within(hf: Handle, queue: Queue, database: Database) -> None:
    check_nested_savepoints(hf, queue, database, "within")


@IN_BOTH_MODES
@on("sqlite", nightly=("postgres", "mariadb"))
def test_a_reply_and_an_idempotent_send_are_undone_and_can_be_repeated(
    hf: Handle, queues: Queues, database: Database, mode: str
) -> None:
    orders, answers, shipments, tx = queues(), queues(), queues(), hf.begin()
    repeated, kept, undone = (str(uuid.uuid4()) for _ in range(3))
    tx.send(orders, message("order", response_queue=answers.name))
    tx.commit()
    tx = hf.begin()
    order, unit = tx.receive(orders), Unit(tx, database, mode)
    tx.send(shipments, "kept", once=kept)
    unit.run("savepoint s")
    tx.call("reply", message=order["id"], messages=[message("undone")])
    for body, once in [("repeated", repeated), ("kept", kept), ("undone", undone)]:
        tx.send(shipments, body, once=once)
    unit.run("rollback to savepoint s")
    tx.call("reply", message=order["id"], messages=[message("kept")])
    tx.send(shipments, "repeated", once=repeated)
    unit.commit()
    assert (orders.texts(), answers.texts(), shipments.texts()) == ([], ["kept"], ["kept", "repeated"])
    tx = hf.begin()
    tx.send(shipments, "repeated", once=repeated)
    tx.send(shipments, "its ID is free", once=undone)
    tx.commit()
    assert shipments.texts() == ["kept", "repeated", "its ID is free"]


@IN_BOTH_MODES
@on("postgres", nightly=("mariadb", "sqlite"))
def test_a_client_that_dies_after_the_commit_of_its_database_sends_only_what_was_kept(
    driver: Driver, far: Handle, proxy: Proxy, queue: Queue, database: Database, mode: str
) -> None:
    unit, is_held, is_dead = Unit(far.begin(), database, mode), threading.Event(), threading.Event()
    kept = send_around_savepoints(unit, queue)

    def hold_report() -> None:
        if REPORT_OUTCOME.is_in(proxy.requests[-1]):
            is_held.set()
            is_dead.wait(60)

    if mode == "join":
        proxy.before_request, proxy.lose_request = hold_report, REPORT_OUTCOME
        unit.tx.start("commit")
        eventually(is_held.is_set)
    else:
        unit.commit_database()
    driver.kill()
    is_dead.set()
    eventually(lambda: queue.show()["messages"])
    assert (queue.texts(), database.bodies()) == (kept, ["kept"])
