import re
import shutil
import time
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest
from database_copies import copy_of_registered, databases_of_one_instance, register, reports_copy
from driver import Driver, Handle, fails
from private_servers import IS_NIGHTLY, Handfast
from proxy import REPORT_OUTCOME, Proxy
from server_fixtures import Proxies
from stored import Database, Queue, eventually
from work import KINDS, Connection, Databases, Queues, Shop, on


def has_early_marker(to_database: Proxy) -> bool:
    """Whether the client has inserted the marker row already, before its commit."""
    return any(re.search(rb"INSERT INTO \S*handfast_outcome\S? .*X'", each) for each in to_database.requests)


@on(*KINDS)
def test_rows_and_messages_commit_together(hf: Handle, queue: Queue, database: Database, db: Connection) -> None:
    queue.put("one", "two")
    for _ in range(2):
        tx = hf.begin()
        order = tx.receive_text(queue)
        db.book(tx, order)
        tx.send(queue, f"{order} again")
        tx.commit()
    # The connection is as it was before it joined.
    for sql in ("begin", "insert into booking values ('own')", "commit"):
        db.handle.call("execute", sql=sql)
    assert database.has(["one", "own", "two"])
    assert queue.texts() == ["one again", "two again"]


@on("postgres", "mariadb", "sqlite")
def test_a_temporary_table_works_after_a_join(hf: Handle, queue: Queue, database: Database, db: Connection) -> None:
    tx = hf.begin()
    db.join(tx)
    for sql in ("create temporary table draft as select 'row' as body", "insert into booking select body from draft"):
        db.start_execute(tx, sql).result()
    tx.send(queue, "order")
    tx.commit()
    assert (database.bodies(), queue.texts()) == (["row"], ["order"])


@on(*KINDS)
def test_a_rollback_undoes_the_rows_and_a_refused_value_counts_an_attempt(
    hf: Handle, queue: Queue, database: Database, db: Connection
) -> None:
    queue.put("order")
    tx = hf.begin()
    db.book(tx, tx.receive_text(queue))
    tx.call("abandon", text="a bug")
    assert queue.counts() == [(0, 1)]
    tx = hf.begin()
    db.book(tx, tx.receive_text(queue))
    with fails("database", text="(?i)check|constraint") as raised:
        db.insert(tx, "bad")
    tx.abandon(raised.value)
    assert (queue.counts(), database.bodies()) == ([(1, 1)], [])


def fail_at(hf: Handle, queue: Queue, db: Connection, *statements: str, text: str) -> None:
    """Ends a delivery with the error of the last statement."""
    tx = hf.begin()
    tx.receive(queue)
    db.join(tx)
    for sql in statements[:-1]:
        db.start_execute(tx, sql).result()
    with fails("database", text=text) as raised:
        db.start_execute(tx, statements[-1]).result()
    tx.abandon(raised.value)


@on("postgres", "mariadb", "sqlite")
def test_a_missing_table_or_column_counts_nothing(hf: Handle, queue: Queue, db: Connection) -> None:
    queue.put("order")
    fail_at(hf, queue, db, "insert into invoice values ('')", text="invoice")
    fail_at(hf, queue, db, "insert into booking (email) values ('')", text="email")
    assert queue.counts() == [(0, 0)]


@on("postgres")
def test_row_level_security_counts_but_no_missing_partition_or_privilege(
    hf: Handle, queue: Queue, database: Database, db: Connection
) -> None:
    queue.put("order")
    create = "create table sale (month int) partition by list (month)"
    fail_at(hf, queue, db, create, "insert into sale values (1)", text="no partition")
    as_other_role = ("set local role pg_monitor", "insert into booking values ('')")
    fail_at(hf, queue, db, *as_other_role, text="permission denied")
    assert queue.counts() == [(0, 0)]
    database.run("grant insert on booking to public", "alter table booking enable row level security")
    fail_at(hf, queue, db, *as_other_role, text="row-level security")
    assert queue.counts() == [(1, 0)]


@on("postgres", "two-phase")
def test_a_deferred_constraint_counts_an_attempt(hf: Handle, queue: Queue, database: Database, db: Connection) -> None:
    database.run("alter table booking add unique (body) deferrable initially deferred")
    queue.put("order")
    tx = hf.begin()
    db.book(tx, tx.receive_text(queue))
    db.insert(tx, "order")
    with fails("rolled-back", retryable=False, text="duplicate key"):
        tx.commit()
    assert (queue.counts(), database.bodies()) == ([(1, 0)], [])


@on("two-phase")
def test_a_transaction_sees_the_rows_of_the_last_commit(hf: Handle, database: Database, db: Connection) -> None:
    """A commit returns at its decision, so the next join has to wait for phase two (P187)."""
    commits = 50 if IS_NIGHTLY else 15
    for _ in range(commits):
        tx = hf.begin()
        db.join(tx)
        db.start_execute(tx, "insert into booking select count(*) from booking").result()
        tx.commit()
    assert database.has(sorted(str(count) for count in range(commits)))


TIMEOUT = 3
# More than the promised five seconds, for a busy host. No limit of a database or a driver is as short.
FREED_WITHIN = 15
# The exceptions of docs/reference/transactions.md: the clients whose running statement goes on, by the database.
KEEP_STATEMENT = {"postgres": {"dotnet"}, "mariadb": {"python", "python-asyncio", "node", "dotnet"}}
KEEP_LOCK_OF_SQLITE = {"python", "python-asyncio", "dotnet"}


@on("postgres", "mariadb", "sqlite")
def test_a_timeout_frees_the_locks_and_lets_no_later_statement_commit(
    driver: Driver, hf: Handle, database: Database, db: Connection
) -> None:
    """Each transaction adds to the row of its number: 1 commits in time, 2 idles, and 3 waits for a lock on row 4."""
    client, is_sqlite = driver.call("hello")["client"], database.kind == "sqlite"
    create = "create table stock (id int primary key, amount int)"
    database.run("drop table if exists stock", create, "insert into stock values (1, 0), (2, 0), (3, 0), (4, 0)")
    add = "update stock set amount = amount + 1 where id = {}".format
    connections = {1: db, **{number: Connection(driver, database) for number in ([2] if is_sqlite else [2, 3])}}

    def begin(number: int, timeout: int = TIMEOUT) -> Handle:
        tx = hf.begin(timeout_ms=1000 * timeout)
        connections[number].join(tx)
        connections[number].start_execute(tx, add(number)).result()
        return tx

    begin(1, 60).call("rollback")  # A driver's first transaction is slow.
    begin(1).commit()
    moved_on = None if is_sqlite else begin(1, 60)
    with closing(database.connect()) as holder, closing(database.connect()) as other:
        late = {number: begin(number) for number in list(connections)[1:]}
        if not is_sqlite:
            holder.cursor().execute(add(4))
            blocked = connections[3].start_execute(late[3], add(4))
        time.sleep(TIMEOUT + 2)
        if client in KEEP_STATEMENT.get(database.kind, ()):
            holder.rollback()
        if not is_sqlite or client not in KEEP_LOCK_OF_SQLITE:
            limits = {"postgres": "set lock_timeout = '{}s'", "mariadb": "set innodb_lock_wait_timeout = {}"}
            other.cursor().execute(limits.get(database.kind, "pragma busy_timeout = {}000").format(FREED_WITHIN))
            for number in late:
                other.cursor().execute(add(number))
            other.rollback()
        holder.rollback()
        if not is_sqlite:
            blocked.error()
        for number, tx in late.items():
            connections[number].start_execute(tx, add(number)).error()
            with fails("rolled-back"):
                tx.commit()
        if moved_on:
            moved_on.commit()
        amounts = other.cursor()
        amounts.execute("select amount from stock order by id")
        assert [amount for (amount,) in amounts.fetchall()] == [1 if is_sqlite else 2, 0, 0, 0]


@pytest.mark.needs("postgres")
@on("sqlite", nightly=("mariadb",))
def test_several_databases_commit_together(
    driver: Driver, hf: Handle, queue: Queue, databases: Databases, database: Database
) -> None:
    three = [databases("two-phase"), databases("two-phase", 2), database]
    connections = [Connection(driver, each) for each in three]
    for body, end in [("never", "rollback"), ("row", "commit")]:
        tx = hf.begin()
        for db in connections:
            db.book(tx, body)
        tx.send(queue, body)
        tx.call(end)
    assert all(each.has(["row"]) for each in three)
    assert queue.texts() == ["row"]


@on("postgres", "sqlite")
def test_another_database_cannot_join(
    driver: Driver, hf: Handle, databases: Databases, database: Database, tmp_path: Path
) -> None:
    if database.kind == "sqlite":
        other = str(shutil.copy(database.address, tmp_path))
    else:
        other = databases("two-phase").address
    tx = hf.begin()
    with fails("join", retryable=False, text=database.name):
        Connection(driver, replace(database, address=other)).join(tx)
    with fails("rolled-back"):
        tx.commit()
    with fails("refused", text="no-ledger"):
        Connection(driver, replace(database, name="no-ledger")).join(hf.begin())


@pytest.mark.finds("no-marker")
@pytest.mark.needs("postgres")
def test_the_marker_row_decides_if_the_report_is_lost(
    driver: Driver, far: Handle, proxy: Proxy, queue: Queue, databases: Databases
) -> None:
    database, tx = databases("postgres"), far.begin()
    queue.put("order")
    Connection(driver, database).book(tx, tx.receive_text(queue))
    proxy.lose_request = REPORT_OUTCOME
    error = tx.start("commit").error()
    assert (database.bodies(), queue.texts(), error) == (["order"], [], None)
    assert not proxy.is_armed


@on("postgres", "mariadb")
def test_a_commit_that_recovery_has_overtaken_is_rolled_back(
    driver: Driver, far: Handle, proxy: Proxy, proxies: Proxies, queue: Queue, database: Database
) -> None:
    to_database, tx = proxies(database.port), far.begin()
    queue.put("order")
    Connection(driver, database, to_database.port).book(tx, tx.receive_text(queue))
    if has_early_marker(to_database):
        # Recovery cannot overtake a marker that is open, so the order follows the database.
        to_database.before_request = lambda: proxy.cut() if b"COMMIT" in to_database.requests[-1] else None
        tx.commit()
        assert (queue.texts(), database.bodies()) == ([], ["order"])
        return
    seen: list[list[str]] = []

    def let_recovery_decide() -> None:
        """The server loses the client, writes a rollback marker (P12), and releases the order."""
        if not seen and b"handfast_outcome" in to_database.requests[-1]:
            proxy.cut()
            seen.append(queue.texts())

    to_database.before_request = let_recovery_decide
    with fails("rolled-back", retryable=True):
        tx.commit()
    assert (seen, queue.texts(), database.bodies()) == ([["order"]], ["order"], [])


@on("sqlite")
def test_sqlite_syncs_its_commit_whatever_the_connection_had_set(
    hf: Handle, database: Database, db: Connection
) -> None:
    db.handle.call("execute", sql="pragma synchronous = off")
    tx = hf.begin()
    db.join(tx)
    db.start_execute(tx, "insert into booking select synchronous from pragma_synchronous").result()
    tx.commit()
    # FULL or EXTRA, depending on the journal mode (P13).
    assert database.bodies() in (["2"], ["3"])


@on("sqlite")
def test_a_name_that_is_registered_anew_means_the_new_database(
    driver: Driver, server: Handfast, hf: Handle, queue: Queue, database: Database, tmp_path: Path
) -> None:
    old, new = (replace(database, name=queue.name, address=str(tmp_path / file)) for file in ("old.db", "new.db"))
    for each in (old, new):
        each.empty()
        server.add(each.name, "--database", each.url())
        if each is new:
            tx = hf.begin()
            with fails("join", "rolled-back"):
                Connection(driver, old).book(tx, "never")
                tx.send(queue, "never")
                tx.commit()
            tx.start("rollback").error()
        tx = hf.begin()
        Connection(driver, each).book(tx, "row")
        tx.commit()
        server.run("resource", "remove", each.name)
    assert (old.bodies(), new.bodies(), queue.texts()) == (["row"], ["row"], [])


@on(*KINDS)
@pytest.mark.parametrize("lost", ["request", "answer"])
def test_the_server_is_lost_at_each_step(
    far: Handle, proxy: Proxy, queues: Queues, database: Database, lost: str
) -> None:
    Shop(queues, database).lose_each(far, proxy, lost, from_start=IS_NIGHTLY)


@on("postgres", "two-phase", "mariadb")
@pytest.mark.parametrize("lost", ["request", "answer"])
def test_the_database_is_lost_at_each_step(
    hf: Handle, proxies: Proxies, queues: Queues, database: Database, lost: str
) -> None:
    proxy = proxies(database.port)
    Shop(queues, database, proxy.port).lose_each(hf, proxy, lost, from_start=IS_NIGHTLY)


@on("postgres", nightly=("two-phase", "mariadb"))
def test_a_join_at_a_copy_consumes_nothing_until_the_server_follows(
    driver: Driver, own_server: Handfast, database: Database
) -> None:
    with copy_of_registered(own_server, database) as copy:
        hf, orders = driver.create("connect", url=own_server.url), Queue(own_server)
        orders.put("one")
        first = hf.begin()
        Connection(driver, copy).book(first, first.receive_text(orders))
        assert first.start("commit").error()
        eventually(lambda: reports_copy(own_server))
        assert (orders.texts(), copy.bodies()) == (["one"], [])

        register(own_server, copy)
        if copy.is_two_phase:
            eventually(copy.has_no_prepared_transaction)
        hf = driver.create("connect", url=own_server.url)
        second = hf.begin()
        Connection(driver, copy).book(second, second.receive_text(orders))
        second.call("commit")
        assert (orders.texts(), copy.bodies()) == ([], ["one"])
        assert not reports_copy(own_server)


@on(*(kind for kind in KINDS if kind.startswith(("mariadb", "mysql"))))
def test_a_join_commits_at_a_tenant_but_not_at_a_copy_in_the_same_instance(
    driver: Driver, own_server: Handfast, database: Database
) -> None:
    instance = databases_of_one_instance(own_server, database)
    hf, orders = driver.create("connect", url=own_server.url), Queue(own_server)
    orders.put("one", "two", "three")

    def book(at: Database) -> Handle:
        tx = hf.begin()
        Connection(driver, at).book(tx, tx.receive_text(orders))
        return tx

    book(instance.tenant).call("commit")
    book(instance.registered).call("commit")
    assert not reports_copy(own_server)
    # The session's earlier commits prove nothing about this connection.
    assert book(instance.copy).start("commit").error()
    eventually(lambda: reports_copy(own_server))
    assert (orders.texts(), orders.counts()) == (["three"], [(0, 0)])
    assert [each.bodies() for each in instance] == [["two"], [], ["one"]]
