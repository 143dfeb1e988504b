"""The suite acts as a framework that owns the database's transaction, and calls `within` in it."""

import contextlib
import time
from collections.abc import Callable
from dataclasses import replace
from typing import NamedTuple
from urllib.parse import urlsplit

import private_servers
import pytest
from database_copies import copy_of_registered, databases_of_one_instance, register, reports_copy
from driver import Driver, Failed, Handle, fails
from http_driver import ProgramError, Server, Transaction
from private_servers import IS_NIGHTLY, Handfast
from proxy import ANY, Proxy
from stored import Database, Queue, eventually
from work import Connection, Databases, Framework, Queues, at_each_request, on

ALL = ("postgres", "mariadb", "sqlite", "virtuoso")
NIGHTLY_WITH_TOKENS = pytest.mark.nightly, pytest.mark.needs("tokens")


def first(kind: str) -> pytest.MarkDecorator:
    """Runs a case at this database, and at night also at the others."""
    return on(kind, nightly=tuple(other for other in ALL if other != kind))


class Stored(NamedTuple):
    orders: list[str]
    shipments: list[str]
    dead: list[str]
    rows: list[str]


DONE = Stored(orders=[], shipments=["order"], dead=[], rows=["order"])
RETURNED = Stored(orders=["order"], shipments=[], dead=[], rows=[])
REJECTED = Stored(orders=[], shipments=[], dead=["order"], rows=[])
REJECTED_WITH_ROW = REJECTED._replace(rows=["order"])


class Job:
    """One order, for which a program inserts a row and sends a shipment."""

    def __init__(self, queues: Queues, database: Database, db: Framework) -> None:
        self.shipments, self.dead = queues(), queues()
        self.orders = queues(dead_letter=self.dead)
        self.orders.put("order")
        self.database, self._db = database, db

    def receive(self, hf: Handle, **options: int) -> Handle:
        tx = hf.begin(**options)
        tx.receive(self.orders)
        return tx

    def work(self, tx: Handle) -> Handle:
        """Begins the database's transaction, and stops before the end of the body."""
        self._db.run("begin")
        self._db.enter(tx)
        self._db.insert("order")
        tx.send(self.shipments, "order")
        return tx

    def enter(self, hf: Handle) -> Handle:
        return self.work(self.receive(hf))

    def prepare(self, hf: Handle) -> Handle:
        tx = self.enter(hf)
        tx.call("leave")
        return tx

    def outlast_timeout(self, hf: Handle, steps: Callable[[Handle], object]) -> Handle:
        """Takes these steps within a short timeout, which is doubled if the machine is too slow, and lets it pass."""
        for timeout in (0.25, 0.5, 1, 2, 4, 8):
            tx = self.receive(hf, timeout_ms=int(timeout * 1000))
            passed = time.monotonic() + timeout + 0.1
            try:
                steps(tx)
            except Failed:
                tx.start("leave", text="too slow").answer.result()
                self._db.start("rollback").error()
                tx.start("rollback").error()
            else:
                time.sleep(max(0, passed - time.monotonic()))
                return tx
        pytest.fail("the steps fail with every timeout")

    def is_held(self) -> bool:
        shown = self.orders.show()
        return bool(shown["locked"] or shown["in_doubt"])

    def stored(self) -> Stored:
        return Stored(self.orders.texts(), self.shipments.texts(), self.dead.texts(), self.database.bodies())


@pytest.fixture
def db(driver: Driver, database: Database) -> Framework:
    return Framework(driver, database)


@pytest.fixture
def job(queues: Queues, database: Database, db: Framework) -> Job:
    return Job(queues, database, db)


def give_up(tx: Handle, error: Failed) -> Failed | None:
    """Lets the error end the transaction. Returns the error that the client reports in its place, if any."""
    return tx.start("abandon", command=error.command, text=error.text).error()


def arrived(queue: Queue, count: int) -> list[str]:
    """Waits for messages whose outcome the server reads by itself."""
    eventually(lambda: queue.show()["messages"] >= count)
    return queue.texts()


@on(*ALL)
def test_rows_and_messages_commit_with_the_framework(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.prepare(hf)
    assert (job.is_held(), job.shipments.show()["messages"]) == (True, 0)
    db.run("commit")
    assert hf.call("outcome", transaction=tx.commit()["transaction"]) == {"state": "committed"}
    assert job.stored() == DONE


@first("mariadb")
def test_an_error_of_the_body_counts_as_abandoned(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.enter(hf)
    with fails("application", text="a bug") as raised:
        tx.call("leave", text="a bug")
    db.run("rollback")
    tx.abandon(raised.value)
    assert (job.stored(), job.orders.counts()) == (RETURNED, [(0, 1)])


@on(*ALL)
def test_a_refused_value_counts_an_attempt(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.enter(hf)
    with fails("database") as refused:
        db.insert("bad")
    with fails("database", text="(?i)check|constraint") as raised:
        tx.call("leave", command=refused.value.command, text=refused.value.text)
    db.run("rollback")
    tx.abandon(raised.value)
    assert (job.stored(), job.orders.counts()) == (RETURNED, [(1, 0)])


@on("postgres", "mariadb", "sqlite")
def test_a_missing_column_counts_nothing(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.enter(hf)
    with fails("database") as refused:
        db.run("insert into booking (email) values ('')")
    with fails("database", text="email") as raised:
        tx.call("leave", command=refused.value.command, text=refused.value.text)
    db.run("rollback")
    tx.abandon(raised.value)
    assert (job.stored(), job.orders.counts()) == (RETURNED, [(0, 0)])


@on("postgres")
def test_a_swallowed_database_error_is_an_ordinary_failure(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.enter(hf)
    with fails("database"):
        db.insert("bad")
    error = tx.start("leave").error()
    assert error
    db.run("rollback")
    give_up(tx, error)
    assert job.stored() == RETURNED
    assert job.orders.counts() in ([(1, 0)], [(0, 1)])


@first("sqlite")
def test_a_rollback_after_the_prepare_returns_the_message(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.prepare(hf)
    db.run("rollback")
    with fails("rolled-back"):
        tx.commit()
    assert job.stored() == RETURNED


@first("postgres")
def test_an_error_after_the_commit_undoes_nothing(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.prepare(hf)
    db.run("commit")
    error = tx.start("abandon", text="a bug").error()
    assert job.stored() == DONE
    assert error is None or (error.kind != "rolled-back" and not error.is_retryable), error


@pytest.mark.needs("transactions")
@first("mariadb")
def test_a_client_that_is_lost_before_the_prepare_rolls_back(
    far: Handle, proxy: Proxy, job: Job, db: Framework
) -> None:
    tx = job.enter(far)
    proxy.cut()
    assert tx.start("leave").error()
    assert job.is_held()
    db.run("rollback")
    assert job.stored() == RETURNED
    with fails("rolled-back", retryable=True):
        tx.commit()


@first("postgres")
@pytest.mark.parametrize(("end", "stored"), [("commit", DONE), ("rollback", RETURNED)], ids=["commit", "rollback"])
def test_a_client_that_is_lost_after_the_prepare_follows_the_database(
    far: Handle, proxy: Proxy, job: Job, db: Framework, end: str, stored: Stored
) -> None:
    tx = job.prepare(far)
    proxy.cut()
    db.run(end)
    assert job.stored() == stored
    error = tx.start("commit").error()
    assert (error and error.kind) == {"commit": None, "rollback": "rolled-back"}[end]


@on(nightly=ALL)
@pytest.mark.parametrize("end", ["commit", "rollback", "no prepare"])
def test_a_server_that_dies_follows_the_database(
    server: Handfast, hf: Handle, job: Job, db: Framework, end: str
) -> None:
    tx = job.enter(hf) if end == "no prepare" else job.prepare(hf)
    server.kill()
    server.start()
    if end == "no prepare":
        assert tx.start("leave").error()
    else:
        assert job.is_held()
    db.run("commit" if end == "commit" else "rollback")
    server.await_resource(job.database.name)
    error = tx.start("commit").error()
    assert (job.stored(), error and error.kind) == ((DONE, None) if end == "commit" else (RETURNED, "rolled-back"))


@on(nightly=ALL)
@pytest.mark.parametrize("lost", ["lose_request", "lose_answer_to"])
def test_the_server_is_lost_at_each_step(
    driver: Driver, proxy: Proxy, queues: Queues, database: Database, db: Framework, lost: str
) -> None:
    for fault in at_each_request([proxy], lambda: setattr(proxy, lost, ANY)):
        database.run("delete from booking")
        job = Job(queues, database, db)
        tx = job.receive(driver.connect(proxy.url))
        fault.arm()
        try:
            job.work(tx).call("leave")
        except Failed as failed:
            tx.start("leave", command=failed.command, text=failed.text).answer.result()
            db.run("rollback")
            give_up(tx, failed)
            assert job.stored() == RETURNED
        else:
            db.run("commit")
            error = tx.start("commit").error()
            assert job.stored() == DONE
            assert error is None or error.kind == "unknown", error


@on("postgres", "mariadb")
def test_a_function_that_runs_outside_of_a_transaction_fails_at_once(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.receive(hf)
    with fails("database", "join") as raised:
        db.enter(tx)
    give_up(tx, raised.value)
    assert job.stored() == RETURNED


@on("sqlite", "virtuoso")
def test_a_function_that_runs_outside_of_a_transaction_dead_letters_without_a_check(
    hf: Handle, job: Job, db: Framework
) -> None:
    tx = job.receive(hf)
    db.enter(tx)
    db.insert("order")
    assert tx.start("leave").error()
    with fails("rolled-back", retryable=False):
        tx.commit()
    assert job.stored() == REJECTED_WITH_ROW


@on("postgres")
def test_the_guard_refuses_a_commit_in_the_body(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.enter(hf)
    with fails("database", text="commit before Handfast has prepared") as raised:
        db.run("commit")
    assert tx.start("leave", command=raised.value.command, text=raised.value.text).error()
    give_up(tx, raised.value)
    assert job.stored() == RETURNED


@on("mariadb", "sqlite", "virtuoso")
def test_a_commit_in_the_body_dead_letters_without_a_guard(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.enter(hf)
    db.run("commit")
    with fails("rolled-back", retryable=False):
        tx.call("leave")
    with fails("rolled-back", retryable=False):
        tx.commit()
    assert job.stored() == REJECTED_WITH_ROW


@pytest.fixture
def unprepared(driver: Driver) -> Stored:
    """What a commit leaves after an unprepared rollback. Only a client that runs the body knows that it has failed."""
    return REJECTED if driver.call("hello")["client"] in ("rust", "http") else RETURNED


def commit_without_prepare(job: Job, db: Framework, tx: Handle, if_refused: Stored = RETURNED) -> None:
    """The framework commits although `within` has failed. Only PostgreSQL has a guard that refuses this."""
    is_guarded = job.database.kind == "postgres"
    assert bool(db.start("commit").error()) == is_guarded
    with fails("rolled-back", retryable=None if is_guarded else False):
        tx.commit()
    assert job.stored() == (if_refused if is_guarded else REJECTED_WITH_ROW)


@on(*ALL)
def test_a_swallowed_error_of_within_stores_no_row_twice(
    hf: Handle, job: Job, db: Framework, unprepared: Stored
) -> None:
    tx = job.enter(hf)
    with fails("application"):
        tx.call("leave", text="a bug")
    commit_without_prepare(job, db, tx, unprepared)


@pytest.mark.needs("transactions")
@on("sqlite")
def test_stored_rows_are_not_retryable_after_a_lost_response(
    far: Handle, proxy: Proxy, job: Job, db: Framework
) -> None:
    tx = job.enter(far)
    db.run("commit")
    assert tx.start("leave").error()
    proxy.lose_answer_to = ANY
    with fails("rolled-back", retryable=False):
        tx.commit()
    assert job.stored() == REJECTED_WITH_ROW


@first("mariadb")
def test_a_commit_after_a_restart_of_the_server_stores_no_row_twice(
    server: Handfast, hf: Handle, job: Job, db: Framework
) -> None:
    tx = job.enter(hf)
    server.kill()
    server.start()
    assert tx.start("leave").error()
    db.start("commit").error()
    server.await_resource(job.database.name)
    is_guarded = job.database.kind == "postgres"
    assert job.stored() == (RETURNED if is_guarded else REJECTED_WITH_ROW)
    with fails("rolled-back", retryable=None if is_guarded else False):
        tx.commit()


@first("postgres")
def test_a_body_that_returns_after_the_timeout_counts_as_abandoned(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.outlast_timeout(hf, job.work)
    failure = tx.start("leave").error()
    assert failure
    db.run("rollback")
    give_up(tx, failure)
    eventually(lambda: not job.is_held())
    assert job.stored() == RETURNED
    assert job.orders.counts()[0][1] >= 1


@first("mariadb")
def test_a_timeout_holds_the_message_while_the_database_can_commit(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.outlast_timeout(hf, job.work)
    eventually(lambda: tx.start_send(job.shipments, "never").error())
    assert job.is_held()
    assert tx.start("leave").error()
    commit_without_prepare(job, db, tx)


@on(nightly=ALL)
def test_a_timeout_after_the_prepare_decides_nothing(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.outlast_timeout(hf, lambda tx: job.work(tx).call("leave"))
    assert job.is_held()
    db.run("commit")
    tx.commit()
    assert job.stored() == DONE


def reject_after_a_later_row(job: Job, db: Framework, tx: Handle) -> None:
    """The body goes on after its transaction has rolled back, so its next statement commits by itself."""
    db.insert("later")
    with fails("rolled-back", "refused", retryable=False) as raised:
        tx.call("leave")
    give_up(tx, raised.value)
    assert job.stored() == REJECTED._replace(rows=["later"])


@on(*ALL)
def test_a_rollback_in_the_body_dead_letters(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.enter(hf)
    db.run("rollback")
    reject_after_a_later_row(job, db, tx)


@on("postgres")
def test_a_rollback_in_the_body_dead_letters_despite_a_swallowed_error(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.enter(hf)
    db.run("rollback")
    db.insert("later")
    assert tx.start("leave").error()
    with fails("rolled-back"):
        tx.commit()
    assert job.stored() == REJECTED._replace(rows=["later"])


@on("sqlite", "virtuoso")
def test_a_swallowed_error_of_the_closing_sql_dead_letters(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.enter(hf)
    db.run("rollback")
    db.run("begin")
    db.insert("later")
    assert tx.start("leave").error()
    db.run("commit")
    with fails("rolled-back"):
        tx.commit()
    assert job.stored() == REJECTED._replace(rows=["later"])


@pytest.mark.needs("transactions")
@on("postgres", "sqlite", "virtuoso", nightly=("mariadb",))
def test_a_rollback_in_the_body_dead_letters_despite_a_refused_send(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.enter(hf)
    tx.send("no-such-queue", "reply", with_commit=True)
    db.run("rollback")
    reject_after_a_later_row(job, db, tx)


@pytest.mark.needs("transactions")
@on("postgres", "sqlite", nightly=("mariadb", "virtuoso"))
def test_a_refused_send_is_an_ordinary_failure(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.enter(hf)
    tx.send("no-such-queue", "reply", with_commit=True)
    with fails("rolled-back", "refused", text="no-such-queue") as raised:
        tx.call("leave")
    db.run("rollback")
    give_up(tx, raised.value)
    assert job.stored() == RETURNED


@pytest.mark.needs("tokens")
@first("postgres")
def test_a_rollback_in_the_body_dead_letters_despite_an_unfinished_dependent(
    hf: Handle, job: Job, db: Framework
) -> None:
    tx = job.enter(hf)
    tx.call("export")
    db.run("rollback")
    reject_after_a_later_row(job, db, tx)


@on("sqlite")
@pytest.mark.parametrize("prepare", ["succeeds", pytest.param("fails", marks=NIGHTLY_WITH_TOKENS)])
def test_a_late_rejection_counts_where_a_write_lock_hides_the_rollback(
    hf: Handle, job: Job, db: Framework, prepare: str
) -> None:
    tx = job.enter(hf)
    if prepare == "fails":
        tx.call("export")
    db.run("rollback")
    db.insert("later")
    db.run("begin immediate")
    with fails("rolled-back", "refused", "database", retryable=False) as raised:
        tx.call("leave")
    db.run("rollback")
    # A rollback that cannot be a rejection waits only a second for its blame.
    time.sleep(2.5)
    give_up(tx, raised.value)
    assert job.stored() == REJECTED._replace(rows=["later"])


@pytest.mark.needs("tokens")
@first("sqlite")
def test_an_unfinished_dependent_is_an_ordinary_failure(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.work(job.receive(hf, timeout_ms=600_000))
    tx.call("export")
    with fails("rolled-back", "refused") as raised:
        tx.call("leave")
    db.run("rollback")
    give_up(tx, raised.value)
    assert (job.stored(), job.orders.counts()) == (RETURNED, [(0, 1)])


def fail_a_dependent(hf: Handle, tx: Handle) -> None:
    dependent = hf.create("join_transaction", token=tx.call("export")["token"])
    dependent.call("rollback", blame="message", text="no such item")


@pytest.mark.needs("tokens")
@first("postgres")
def test_a_rollback_in_the_body_dead_letters_despite_a_failed_dependent(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.enter(hf)
    db.run("rollback")
    fail_a_dependent(hf, tx)
    # A check of the marker would have returned the message by now.
    time.sleep(0.3)
    reject_after_a_later_row(job, db, tx)


@pytest.mark.needs("tokens")
@pytest.mark.needs("databases")
@pytest.mark.parametrize("has_failed", [True, False], ids=["failed", "unfinished"])
@on("sqlite", nightly=("mariadb",))
def test_a_dependent_of_a_join_is_an_ordinary_failure(driver: Driver, hf: Handle, job: Job, has_failed: bool) -> None:
    # The message must return long before this timeout.
    tx = job.receive(hf, timeout_ms=600_000)
    Connection(driver, job.database).book(tx, "order")
    if has_failed:
        fail_a_dependent(hf, tx)
    else:
        tx.call("export")
    with fails("rolled-back"):
        tx.commit()
    assert (job.stored(), job.orders.counts()) == (RETURNED, [(1, 0) if has_failed else (0, 1)])


@pytest.mark.needs("tokens")
@pytest.mark.parametrize("body", ["returns", "throws", "sends"])
@first("postgres")
def test_a_failed_dependent_is_an_ordinary_failure(hf: Handle, job: Job, db: Framework, body: str) -> None:
    tx = job.enter(hf)
    fail_a_dependent(hf, tx)
    thrown: dict[str, object] = {"text": "a bug"} if body == "throws" else {}
    if body == "sends":
        with fails("rolled-back", "refused") as refused:
            tx.send(job.shipments, "late")
        thrown = {"command": refused.value.command, "text": refused.value.text}
    with fails("rolled-back", "refused", "application") as raised:
        tx.call("leave", **thrown)
    db.run("rollback")
    give_up(tx, raised.value)
    assert (job.stored(), job.orders.counts()) == (RETURNED, [(1, 0)])


@pytest.mark.needs("databases")
@first("postgres")
def test_a_rollback_in_the_body_dead_letters_despite_a_failed_branch(
    driver: Driver, hf: Handle, databases: Databases, job: Job, db: Framework
) -> None:
    tx, ledger = job.receive(hf), databases("two-phase")
    ledger.run("alter table booking add unique (body) deferrable initially deferred")
    ledger.run("insert into booking (body) values ('order')")
    Connection(driver, ledger).book(tx, "order")
    job.work(tx)
    db.run("rollback")
    reject_after_a_later_row(job, db, tx)


@on(nightly=("mariadb",))
def test_a_swallowed_deadlock_dead_letters(hf: Handle, job: Job, db: Framework) -> None:
    job.database.run("alter table booking add primary key (body)")
    tx = job.enter(hf)
    with contextlib.closing(job.database.connect()) as rival:
        # InnoDB rolls back the transaction that has changed fewer rows.
        rival.cursor().execute("insert into booking select seq from seq_1_to_20")
        waiting = db.start("insert into booking values ('1')")
        rival.cursor().execute("insert into booking values ('order')")
        with fails("database", text="Deadlock"):
            waiting.result()
    reject_after_a_later_row(job, db, tx)


@on("postgres", nightly=("mariadb",))
def test_a_function_that_runs_nothing_dead_letters(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.receive(hf)
    db.run("begin")
    db.enter(tx, execute="nothing")
    db.insert("order")
    with fails("rolled-back", "refused", retryable=False) as raised:
        tx.call("leave")
    db.run("rollback")
    give_up(tx, raised.value)
    assert job.stored() == REJECTED


@first("postgres")
def test_a_retried_callback_sends_once_within_a_client(hf: Handle, queue: Queue, db: Framework) -> None:
    db.run("begin")
    tx = db.enter_client(hf)
    tx.send(queue, "thrown")
    with fails("application"):
        tx.call("leave", text="a conflict")
    db.run("rollback")
    for end in ("rollback", "commit"):
        db.run("begin")
        db.send(hf, queue, end)
        db.run(end)
    assert arrived(queue, 1) == ["commit"]


@first("sqlite")
@pytest.mark.parametrize(("end", "stored"), [("commit", DONE), ("rollback", RETURNED)], ids=["commit", "rollback"])
def test_a_second_within_of_a_transaction_is_refused(
    hf: Handle, job: Job, db: Framework, end: str, stored: Stored
) -> None:
    tx = job.prepare(hf)
    db.run(end, "begin")
    with fails("rolled-back", retryable=True) if end == "rollback" else fails("rolled-back", "refused"):
        db.enter(tx)
    db.run("rollback")
    error = tx.start("commit").error()
    assert (job.stored(), error and error.kind) == (stored, {"commit": None, "rollback": "rolled-back"}[end])


# Virtuoso has no savepoints.
@on("postgres", nightly=("mariadb", "sqlite"))
def test_a_savepoint_around_within_rolls_back_its_messages(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.receive(hf)
    db.run("begin", "insert into booking values ('own')", "savepoint s")
    db.enter(tx)
    db.insert("order")
    tx.send(job.shipments, "order")
    tx.call("leave")
    db.run("rollback to savepoint s", "commit")
    with fails("rolled-back"):
        tx.commit()
    assert job.stored() == RETURNED._replace(rows=["own"])


@on("mariadb", nightly=("postgres", "sqlite"))
def test_a_savepoint_in_the_body_also_rolls_back_what_a_client_has_sent_within_it(
    hf: Handle, queue: Queue, job: Job, db: Framework
) -> None:
    tx = job.enter(hf)
    db.run("savepoint s")
    db.insert("undone")
    tx.send(job.shipments, "undone")
    db.send(hf, queue, "undone")
    db.run("rollback to savepoint s")
    db.send(hf, queue, "kept")
    tx.call("leave")
    db.run("commit")
    tx.commit()
    assert (job.stored(), arrived(queue, 1)) == (DONE, ["kept"])


@first("postgres")
def test_the_outcome_is_unknown_while_an_outer_transaction_is_open(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.prepare(hf)
    with fails("unknown", retryable=False, text="open"):
        tx.commit()
    assert job.is_held()
    db.run("commit")
    assert (job.stored(), tx.call("ask_again")) == (DONE, {"state": "committed"})


@first("sqlite")
def test_a_client_may_close_before_the_framework_commits(hf: Handle, queue: Queue, db: Framework) -> None:
    db.run("begin")
    db.send(hf, queue, "order")
    hf.call("close")
    db.run("commit")
    assert arrived(queue, 1) == ["order"]


@first("postgres")
def test_successive_transactions_arrive_in_order(hf: Handle, queue: Queue, db: Framework) -> None:
    bodies = [str(number) for number in range(1_000 if IS_NIGHTLY else 10)]
    for body in bodies:
        db.run("begin")
        db.send(hf, queue, body)
        db.run("commit")
    assert arrived(queue, len(bodies)) == bodies


@on("postgres", nightly=("mariadb",))
def test_open_transactions_delay_no_other(driver: Driver, hf: Handle, queue: Queue, job: Job, db: Framework) -> None:
    # Either way there are more open markers than the server has sessions at a database.
    connections, markers = (50, 1) if IS_NIGHTLY else (1, 17)
    others = [Framework(driver, job.database) for _ in range(connections)]
    for other in others:
        other.run("begin")
        for _ in range(markers):
            other.send(hf, queue, "late")
    tx = job.prepare(hf)
    db.run("commit")
    tx.commit()
    assert (job.stored(), queue.show()["messages"]) == (DONE, 0)
    for other in others:
        other.run("commit")
    assert arrived(queue, connections * markers) == ["late"] * connections * markers


@on("two-phase")
def test_a_two_phase_resource_is_refused(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.receive(hf)
    with fails("refused", "join", retryable=False, text="two.phase") as raised:
        job.work(tx)
    db.run("rollback")
    give_up(tx, raised.value)
    assert job.stored() == RETURNED


@on("sqlite")
def test_an_unknown_resource_is_refused(driver: Driver, hf: Handle, database: Database) -> None:
    with fails("refused", "join", retryable=False, text="no-ledger"):
        Framework(driver, replace(database, name="no-ledger")).enter(hf.begin())


@pytest.mark.needs("databases")
@on("sqlite")
def test_a_second_marker_resource_is_refused(
    driver: Driver, hf: Handle, databases: Databases, job: Job, db: Framework
) -> None:
    tx, ledger = job.receive(hf), databases("postgres")
    Connection(driver, ledger).book(tx, "order")
    with fails("refused", "join", retryable=False, text="two.phase") as raised:
        job.work(tx)
    db.run("rollback")
    give_up(tx, raised.value)
    assert (job.stored(), ledger.bodies()) == (RETURNED, [])


@pytest.mark.needs("databases")
@on("sqlite")
def test_a_two_phase_database_commits_with_the_framework(
    driver: Driver, hf: Handle, databases: Databases, job: Job, db: Framework
) -> None:
    tx, ledger = job.receive(hf), databases("two-phase")
    Connection(driver, ledger).book(tx, "order")
    job.work(tx).call("leave")
    db.run("commit")
    tx.commit()
    assert (job.stored(), ledger.has(["order"])) == (DONE, True)


@pytest.mark.needs("tokens")
@on("sqlite")
def test_a_dependent_is_refused(hf: Handle, db: Framework) -> None:
    dependent = hf.create("join_transaction", token=hf.begin().call("export")["token"])
    db.run("begin")
    with fails("refused", "join", "invalid", retryable=False):
        db.enter(dependent)


@first("sqlite")
def test_queue_work_after_the_prepare_is_refused(hf: Handle, job: Job, db: Framework) -> None:
    tx = job.prepare(hf)
    with fails("refused", "invalid", retryable=False):
        tx.send(job.shipments, "late")
    db.run("commit")
    tx.commit()
    assert job.stored() == DONE


@first("postgres")
def test_a_commit_without_the_prepare_rolls_back(hf: Handle, job: Job, db: Framework, unprepared: Stored) -> None:
    tx = job.enter(hf)
    db.run("rollback")
    with fails("rolled-back", "invalid"):
        tx.commit()
    tx.start("leave", text="a bug").answer.result()
    tx.start("rollback").error()
    assert job.stored() == unprepared


# The databases of one MariaDB server share their transactions, so there the marker row reaches the right one.
@on("sqlite", nightly=("postgres",))
def test_the_opening_sql_fails_at_another_database(driver: Driver, hf: Handle, databases: Databases, job: Job) -> None:
    other = Framework(driver, replace(databases(job.database.kind, 2), name=job.database.name))
    tx = job.receive(hf)
    other.run("begin")
    with fails("database", "join") as raised:
        other.enter(tx)
    other.run("rollback")
    give_up(tx, raised.value)
    assert job.stored() == RETURNED


@on(nightly=("postgres",))
def test_a_schema_name_that_an_orm_would_misread_is_refused(
    driver: Driver, server: Handfast, hf: Handle, queue: Queue, database: Database
) -> None:
    odd = replace(database, name=queue.name, address=f"odd_{queue.name[-12:]}")
    with contextlib.closing(database.connect()) as admin:
        admin.autocommit = True
        admin.execute(f"create database {odd.address}")
    odd.run('create schema "a?b"', f'alter database {odd.address} set search_path = "a?b"')
    server.add(odd.name, "--database", odd.url())
    with fails("refused", "join", retryable=False, text="schema"):
        Framework(driver, odd).enter(hf.begin())


def receive_over_http(server: Handfast, job: Job) -> Transaction:
    web = Server(server.url)
    return Transaction(web, web.request("POST", f"/queues/{job.orders}/receive")[1])


def status_of(request: Callable[..., object], *args: object) -> int:
    with pytest.raises(ProgramError) as raised:
        request(*args)
    return raised.value.status


@pytest.mark.needs("http")
@on("postgres", "sqlite", nightly=("mariadb",))
@pytest.mark.parametrize(("prepares", "query", "body"), [(False, "", b""), (False, "?a=1", b""), (True, "", b"{}")])
def test_any_commit_request_after_a_hidden_rollback_rejects(
    server: Handfast, job: Job, db: Framework, prepares: bool, query: str, body: bytes
) -> None:
    tx = receive_over_http(server, job)
    db.run("begin", *tx.post(f"enlist?resource={job.database.name}")["sql"], "rollback")
    db.insert("later")
    assert not prepares or status_of(tx.post, "prepare") == 409
    assert status_of(tx.post, f"commit{query}", body) == (400 if query or body else 409)
    assert job.stored() == REJECTED._replace(rows=["later"])


@pytest.mark.needs("http")
def test_only_a_restart_of_postgres_since_the_enlist_explains_an_absent_marker(
    driver: Driver, server: Handfast, queues: Queues
) -> None:
    process = private_servers.Database()
    with private_servers.postgres(process) as url:
        database = Database("restarting", "postgres", urlsplit(url).port or 0, "postgres")
        database.empty()
        server.add(database.name, "--database", url)
        reset = "select pg_stat_reset_shared('bgwriter')"
        for event, stored in (process.crash, RETURNED), (lambda: database.run(reset), REJECTED):
            db = Framework(driver, database)
            job = Job(queues, database, db)
            tx = receive_over_http(server, job)
            db.run("begin", *tx.post(f"enlist?resource={database.name}")["sql"], "rollback")
            event()
            assert status_of(tx.post, "commit") == 409
            assert job.stored() == stored
        server.run("resource", "remove", database.name)


@pytest.mark.needs("http")
@on("postgres", "sqlite", nightly=("mariadb",))
@pytest.mark.parametrize("has_rolled_back", [False, True])
def test_a_malformed_prepare_hides_no_rollback(
    server: Handfast, job: Job, db: Framework, has_rolled_back: bool
) -> None:
    tx = receive_over_http(server, job)
    db.run("begin", *tx.post(f"enlist?resource={job.database.name}")["sql"])
    if has_rolled_back:
        db.run("rollback")
    db.insert("order")
    assert status_of(tx.post, "prepare?a=1") == 400
    if not has_rolled_back:
        db.run(*tx.post("prepare")["sql"], "rollback")
    tx.roll_back("unknown", "it has failed")
    assert job.stored() == (REJECTED_WITH_ROW if has_rolled_back else RETURNED)


@pytest.mark.needs("http")
@on("sqlite")
@pytest.mark.parametrize(("query", "is_corrected"), [("resource=typo", False), ("a=1", False), ("a=1", True)])
def test_a_prepare_after_a_refused_enlist_rejects(
    server: Handfast, job: Job, db: Framework, query: str, is_corrected: bool
) -> None:
    tx = receive_over_http(server, job)
    assert status_of(tx.post, f"enlist?{query}") in (400, 404)
    if is_corrected:
        db.run("begin", *tx.post(f"enlist?resource={job.database.name}")["sql"])
        db.run(*tx.post("prepare")["sql"], "rollback")
    else:
        assert status_of(tx.post, "prepare") == 400
    assert status_of(tx.post, "commit") == 409
    assert job.stored() == (RETURNED if is_corrected else REJECTED)


@pytest.mark.needs("http")
@on("postgres", "sqlite", nightly=("mariadb", "virtuoso"))
@pytest.mark.parametrize("has_rolled_back", [False, True])
def test_a_prepare_reports_a_rollback_despite_a_failed_dependent(
    server: Handfast, job: Job, db: Framework, has_rolled_back: bool
) -> None:
    tx = receive_over_http(server, job)
    db.run("begin", *tx.post(f"enlist?resource={job.database.name}")["sql"])
    if has_rolled_back:
        db.run("rollback")
    joined = tx.server.request("POST", "/transactions/join", Handfast_Token=tx.post("export")["token"])[1]
    Transaction(tx.server, joined).roll_back("message", "no such item")
    time.sleep(0.3)
    with pytest.raises(ProgramError) as raised:
        tx.post("prepare")
    is_absent = raised.value.code == "MARKER_ABSENT" or any(db.start(sql).error() for sql in raised.value.sql)
    assert is_absent == has_rolled_back
    if has_rolled_back:
        tx.roll_back("reject", "it has ended early")
        assert job.stored() == REJECTED
    else:
        db.run("rollback")
        tx.roll_back("unknown", "the prepare has failed")
        assert (job.stored(), job.orders.counts()) == (RETURNED, [(1, 0)])


@pytest.mark.needs("http")
@first("postgres")
def test_each_route_can_be_repeated_and_the_commit_is_optional(server: Handfast, job: Job, db: Framework) -> None:
    tx, enlist = receive_over_http(server, job), f"enlist?resource={job.database.name}"
    assert status_of(tx.post, "prepare") == 400
    opening = tx.post(enlist)
    assert tx.post(enlist) == opening
    db.run("begin", *opening["sql"])
    db.insert("order")
    tx.post(f"messages?queue={job.shipments}", b"order")
    closing = tx.post("prepare")
    assert tx.post("prepare") == closing
    assert status_of(tx.post, f"messages?queue={job.shipments}", b"late") == 400
    assert status_of(tx.post, f"commit?queue={job.shipments}", b"late") == 400
    db.run(*closing["sql"], "commit")
    assert job.stored() == DONE
    assert status_of(tx.roll_back, "unknown", "a bug") == 409
    assert tx.post("commit")["outcome"] == "committed"
    assert status_of(tx.post, f"commit?queue={job.shipments}", b"late") == 400


@pytest.mark.needs("http")
@first("postgres")
def test_a_rollback_over_http_only_asks_after_the_prepare(server: Handfast, job: Job, db: Framework) -> None:
    tx = receive_over_http(server, job)
    db.run("begin", *tx.post(f"enlist?resource={job.database.name}")["sql"])
    db.run(*tx.post("prepare")["sql"])
    assert status_of(tx.roll_back, "unknown", "a bug") == 503
    assert job.is_held()
    db.run("commit")
    assert job.stored() == Stored([], [], [], [])


@pytest.mark.needs("http")
@first("sqlite")
def test_a_second_enlist_after_a_send_rolls_back(server: Handfast, job: Job, db: Framework) -> None:
    tx, enlist = receive_over_http(server, job), f"enlist?resource={job.database.name}"
    db.run("begin", *tx.post(enlist)["sql"])
    tx.post(f"messages?queue={job.shipments}", b"order")
    db.run("rollback")
    assert status_of(tx.post, enlist) == 409
    assert job.stored() == RETURNED


@on("postgres", "sqlite", nightly=("mariadb",))
def test_work_at_a_copy_counts_nothing_until_the_server_follows(
    driver: Driver, own_server: Handfast, database: Database
) -> None:
    with copy_of_registered(own_server, database) as copy:
        hf, db = driver.create("connect", url=own_server.url), Framework(driver, copy)
        job = Job(lambda **settings: Queue(own_server, **settings), copy, db)
        if copy.kind == "sqlite":
            # Without a probe, the first transaction looks like one that its program has ended.
            tx = job.enter(hf)
            with pytest.raises(Failed) as failure:
                tx.call("leave")
            db.run("rollback")
            give_up(tx, failure.value)
            assert job.stored() == REJECTED
            job = Job(lambda **settings: Queue(own_server, **settings), copy, db)
        # The first attempt fails at its prepare at the latest, and the second before its body.
        for steps in (lambda tx: job.work(tx).call("leave"), job.work):
            tx = job.receive(hf)
            with pytest.raises(Failed) as failure:
                steps(tx)
            db.run("rollback")
            give_up(tx, failure.value)
            assert job.stored() == RETURNED
            assert job.orders.counts() == [(0, 0)]
            assert reports_copy(own_server)

        register(own_server, copy)
        tx = job.prepare(hf)
        db.run("commit")
        tx.call("commit")
        assert job.stored() == DONE


@on("mariadb")
def test_work_commits_at_a_tenant_but_not_at_a_copy_in_the_same_instance(
    driver: Driver, own_server: Handfast, database: Database
) -> None:
    _, copy, tenant = databases_of_one_instance(own_server, database)
    hf, db = driver.create("connect", url=own_server.url), Framework(driver, tenant)
    job = Job(lambda **settings: Queue(own_server, **settings), tenant, db)
    tx = job.prepare(hf)
    db.run("commit")
    tx.call("commit")
    assert job.stored() == DONE

    db = Framework(driver, copy)
    job = Job(lambda **settings: Queue(own_server, **settings), copy, db)
    tx = job.receive(hf)
    with pytest.raises(Failed) as failure:
        job.work(tx)
    db.run("rollback")
    give_up(tx, failure.value)
    assert (job.stored(), job.orders.counts()) == (RETURNED, [(0, 0)])
    assert reports_copy(own_server)
