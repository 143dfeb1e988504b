"""Tests that a poison message cannot block a worker, and that an outage never dead-letters a valid message."""

import asyncio
import contextlib
import ipaddress
import sqlite3
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any
from unittest import mock

import asyncpg
import MySQLdb
import psycopg
import psycopg2
import psycopg_pool
import pymysql
import pytest
import sqlalchemy
import sqlalchemy.orm
from conftest import Databases, Kind, counts
from private_servers import Handfast, free_port
from server_fixtures import Proxies

import handfast
from handfast._connection._session import Session

pytestmark = pytest.mark.usefixtures("no_retry_delay")


def fail(hf: handfast.Handfast, queue: str, work: Callable[[handfast.Transaction], object]) -> BaseException:
    """Receives a new message, and returns the exception with which `work` ends its transaction."""
    hf.send(queue, "order")
    try:
        with hf.transaction() as tx:
            tx.receive(queue)
            work(tx)
    except BaseException as error:
        return error
    pytest.fail("the transaction has committed")


def raising(error: BaseException) -> Callable[[object], None]:
    def work(_: object) -> None:
        raise error

    return work


def test_a_second_message_that_never_comes_counts_against_the_first(hf: handfast.Handfast, queue: str) -> None:
    assert isinstance(fail(hf, queue, lambda tx: tx.receive(queue, wait=0)), handfast.NoMessage)
    assert counts(hf, queue) == (0, 1)


def test_the_text_names_the_applications_innermost_line(
    server: Handfast, hf: handfast.Handfast, queue: str, dead_letters: str
) -> None:
    def parse(_: object) -> None:
        ipaddress.ip_address("€" * 1000)

    server.run("queue", "set", queue, "--max-abandoned", "1")
    fail(hf, queue, parse)
    letter = hf.receive(dead_letters).dead_letter
    assert letter
    assert letter.error.endswith(f"€ (at test_blame.py:{parse.__code__.co_firstlineno + 1})")


def test_a_statement_with_too_many_parameters_is_no_outage(hf: handfast.Handfast, queue: str) -> None:
    text = "sending query and params failed: number of parameters must be between 0 and 65535"
    fail(hf, queue, raising(psycopg.OperationalError(text)))
    assert counts(hf, queue) == (0, 1)


@pytest.mark.parametrize("connect", [asyncpg.connect, psycopg.AsyncConnection.connect], ids=["asyncpg", "psycopg"])
def test_a_bare_timeout_is_an_outage_only_if_it_has_ended_a_joined_statement(
    server: Handfast, hf: handfast.Handfast, queue: str, databases: Databases, connect: Callable[[str], Any]
) -> None:
    shop = databases("postgres")

    async def work(waited: Callable[[Any], Any]) -> None:
        db = await connect(shop.url())
        async with handfast.AsyncHandfast(server.url) as client:
            with pytest.raises(asyncio.TimeoutError):
                async with client.transaction() as tx:
                    await tx.receive(queue)
                    await tx.join(shop.name, db)
                    await asyncio.wait_for(waited(db), 0.2)
        await db.close()

    for waited, expected in ((lambda db: db.execute("select pg_sleep(60)"), 0), (lambda _: asyncio.sleep(60), 1)):
        hf.send(queue, "lamp")
        asyncio.run(work(waited))
        assert counts(hf, queue) == (0, expected)


def test_an_error_without_a_drivers_class_is_unknown(hf: handfast.Handfast, queue: str, databases: Databases) -> None:
    shop = databases("postgres")

    async def wait_for_pool() -> None:
        async with asyncpg.create_pool(shop.url(), min_size=1, max_size=1) as pool, pool.acquire():
            await pool.acquire(timeout=0.01)

    works: list[Callable[[handfast.Transaction], object]] = [
        lambda _: asyncio.run(wait_for_pool()),
        lambda _: asyncio.run(asyncpg.connect(host="127.0.0.1", port=free_port())),
    ]
    for work in works:
        error = fail(hf, queue, work)
        assert counts(hf, queue) == (0, 1), error


def test_a_value_that_psycopg2_refuses_is_an_attempt(hf: handfast.Handfast, queue: str, databases: Databases) -> None:
    shop = databases("psycopg2")

    def work(tx: handfast.Transaction) -> None:
        tx.join(shop.name, db)
        db.cursor().execute(shop.insert, ["\0"])

    with closing(shop.connect()) as db:
        fail(hf, queue, work)
    assert counts(hf, queue) == (1, 0)


def test_psycopg2_tells_a_refusal_outside_the_transaction(
    hf: handfast.Handfast, queue: str, databases: Databases
) -> None:
    shop = databases("psycopg2")

    def work(tx: handfast.Transaction) -> None:
        tx.join(shop.name, db)
        other.cursor().execute(shop.insert, ["bad"])

    with closing(shop.connect()) as db, closing(shop.connect()) as other:
        fail(hf, queue, work)
    assert counts(hf, queue) == (0, 1)


@pytest.mark.parametrize("kind", ["postgres", "psycopg2"])
def test_the_error_that_aborts_the_transaction_decides(
    hf: handfast.Handfast, queue: str, databases: Databases, kind: Kind
) -> None:
    shop = databases(kind)

    def work(tx: handfast.Transaction) -> None:
        tx.join(shop.name, db)
        try:
            db.cursor().execute("savepoint upsert; insert into booking values ('bad')")
        except Exception:
            try:
                db.cursor().execute("rollback to upsert; do 'begin raise serialization_failure; end'")
            finally:
                db.cursor().execute(shop.insert, ["logged"])

    with (
        closing(shop.connect()) as db,
        mock.patch.object(Session, "start", autospec=True, side_effect=Session.start) as start,
    ):
        assert "aborted" in str(fail(hf, queue, work))
    assert "serialization_failure" in start.call_args.args[1].blame.error
    assert counts(hf, queue) == (0, 0)


def test_a_timeout_behind_a_lock_does_not_count(server: Handfast, queue: str, databases: Databases) -> None:
    shop = databases("postgres")

    def work(tx: handfast.Transaction, sql: str) -> None:
        tx.join(shop.name, db)
        db.execute(f"set local statement_timeout = 200; {sql}")

    works: list[Callable[[handfast.Transaction], object]] = [
        lambda tx: work(tx, "select from booking"),
        lambda tx: work(tx, "select 1"),  # The marker row waits.
        raising(pymysql.OperationalError(1969, "max_statement_time exceeded")),
    ]
    with handfast.Handfast(server.url) as hf, closing(shop.connect()) as db, closing(shop.connect()) as holder:
        holder.execute("lock table booking, handfast_outcome")
        for each in works:
            error = fail(hf, queue, each)
            assert counts(hf, queue) == (0, 0), error


def test_errors_of_unknown_cause_count_as_abandoned(hf: handfast.Handfast, queue: str) -> None:
    works: list[Callable[[handfast.Transaction], object]] = [
        raising(ValueError("a lone surrogate: \ud800")),
        raising(psycopg.ProgrammingError("cannot adapt type 'dict'")),
        raising(psycopg.errors.FeatureNotSupported()),
    ]
    for work in works:
        error = fail(hf, queue, work)
        assert counts(hf, queue) == (0, 1), error
    # An outage that was being handled before the transaction began is not the cause.
    try:
        raise psycopg.OperationalError
    except psycopg.OperationalError:
        fail(hf, queue, raising(KeyError()))
    assert counts(hf, queue) == (0, 1)


def test_interrupts_and_outages_count_nothing(server: Handfast, hf: handfast.Handfast, queue: str) -> None:
    port, full = free_port(), f"{queue}-full"
    server.run("queue", "create", full, "--quota-messages", "1")
    hf.send(full, "first")

    def from_a_pool(_: object) -> None:
        with psycopg_pool.ConnectionPool(f"host=127.0.0.1 port={port}", open=True) as pool:
            pool.getconn(timeout=0.1)

    def wrapped(_: object) -> None:
        try:
            sqlalchemy.create_engine(f"mysql+pymysql://127.0.0.1:{port}").connect()
        except sqlalchemy.exc.OperationalError as error:
            raise RuntimeError("no database") from error

    works: list[Callable[[handfast.Transaction], object]] = [
        *map(raising, (KeyboardInterrupt(), SystemExit(), asyncio.CancelledError(), sqlalchemy.exc.TimeoutError())),
        lambda _: psycopg.connect(f"host=127.0.0.1 port={port}"),
        lambda _: psycopg2.connect(f"host=127.0.0.1 port={port}"),
        lambda _: MySQLdb.connect(host="127.0.0.1", port=port),
        lambda _: pymysql.connect(host="127.0.0.1", port=port),
        lambda _: sqlite3.connect("/no/such/directory/shop.db"),
        from_a_pool,
        wrapped,
        lambda _: handfast.Handfast(f"http://127.0.0.1:{port}").send(queue, "never"),
        lambda tx: tx.send(full, "second"),
    ]
    for work in works:
        error = fail(hf, queue, work)
        assert counts(hf, queue) == (0, 0), error


def test_a_busy_sqlite_counts_nothing(hf: handfast.Handfast, queue: str, databases: Databases) -> None:
    database = databases("sqlite")
    hf.send(queue, "order")
    with closing(database.connect()) as other, closing(database.connect()) as db:
        other.execute("begin immediate")
        with pytest.raises(handfast.JoinError, match="locked"), hf.transaction(timeout=4) as tx:
            tx.receive(queue)
            tx.join(database.name, db)
    assert counts(hf, queue) == (0, 0)


@pytest.mark.parametrize("kind", ["postgres", "psycopg2", "mariadb", "mysqlclient"])
def test_a_lost_database_counts_nothing_if_its_error_is_caught(
    hf: handfast.Handfast, queue: str, databases: Databases, proxies: Proxies, kind: Kind
) -> None:
    database = databases(kind)
    proxy = proxies(database.port)

    def work(tx: handfast.Transaction) -> None:
        tx.join(database.name, db)
        proxy.lose_request = b"select"
        with contextlib.suppress(Exception):
            db.cursor().execute("select 1")

    with closing(database.connect(proxy.port)) as db:
        error = fail(hf, queue, work)
    assert isinstance(error, handfast.RolledBack)
    assert error.is_retryable
    assert counts(hf, queue) == (0, 0)


def test_a_message_that_is_too_large_for_mariadb_counts(
    hf: handfast.Handfast, queue: str, databases: Databases
) -> None:
    hf.send(queue, "x" * 4_000_000)
    with closing(databases("mariadb").connect()) as admin:
        admin.cursor().execute("set global max_allowed_packet = 65536")
        try:
            database = databases("mariadb", 2)  # The server reads the limit when it first connects.
            db = database.connect()
        finally:
            admin.cursor().execute("set global max_allowed_packet = default")
    with closing(db), pytest.raises(pymysql.OperationalError), hf.transaction() as tx:
        tx.join(database.name, db)
        db.cursor().execute(database.insert, [tx.receive(queue).text])
    assert counts(hf, queue) == (0, 1)


@pytest.mark.parametrize("is_caught", [False, True])
def test_a_deadlock_at_mariadb_is_no_commit_of_the_program(
    hf: handfast.Handfast, queue: str, databases: Databases, is_caught: bool
) -> None:
    database, lock = databases("mariadb"), "update stock set amount = amount + 1 where id = %s"

    def work(tx: handfast.Transaction) -> None:
        tx.join(database.name, db)
        db.cursor().execute(lock, [1])
        # InnoDB rolls back the transaction that has changed less.
        other.cursor().executemany(database.insert, [["other"]] * 50)
        other.cursor().execute(lock, [2])
        threads.submit(other.cursor().execute, lock, [1])
        with contextlib.suppress(pymysql.OperationalError) if is_caught else contextlib.nullcontext():
            db.cursor().execute(lock, [2])

    with closing(database.connect()) as other, ThreadPoolExecutor() as threads, closing(database.connect()) as db:
        db.cursor().execute("drop table if exists stock")
        db.cursor().execute("create table stock (id int primary key, amount int)")
        db.cursor().execute("insert into stock values (1, 0), (2, 0)")
        db.commit()
        error = fail(hf, queue, work)
    assert type(error) is (handfast.RolledBack if is_caught else pymysql.OperationalError)
    assert counts(hf, queue) == (0, int(is_caught))


@pytest.mark.parametrize("statement", ["start transaction", "set autocommit = 1", "create view other as select 1"])
def test_mariadb_refuses_an_implicit_commit(
    hf: handfast.Handfast, queue: str, databases: Databases, statement: str
) -> None:
    database = databases("mariadb")

    def work(tx: handfast.Transaction) -> None:
        tx.join(database.name, db)
        db.cursor().execute(database.insert, ["never"])
        with contextlib.suppress(pymysql.Error):
            db.cursor().execute(database.insert, ["bad"])
        db.cursor().execute(statement)

    with closing(database.connect()) as db:
        error = fail(hf, queue, work)
    assert (type(error), "to Handfast" in str(error)) == (handfast.EndedByProgram, True)
    assert (database.bodies(), counts(hf, queue)) == ([], (0, 1))


def test_a_rollback_between_the_check_and_the_commit_loses_no_message(
    hf: handfast.Handfast, queue: str, databases: Databases
) -> None:
    database = databases("sqlite")

    class Shared(sqlite3.Connection):
        """Stands for another task that runs while the commit waits for the server."""

        is_checked = False

        def cursor(self, *args: Any) -> Any:
            if self.is_checked:
                self.is_checked = False
                self.rollback()
                self.execute("begin")
            return super().cursor(*args)

    def trace(sql: str) -> None:
        db.is_checked |= sql.startswith("RELEASE")

    def work(tx: handfast.Transaction) -> None:
        tx.join(database.name, db)
        db.execute(database.insert, ["order"])

    with closing(sqlite3.connect(database.address, factory=Shared)) as db:
        db.set_trace_callback(trace)
        assert isinstance(fail(hf, queue, work), handfast.RolledBack)
    assert database.has([])
    assert counts(hf, queue) == (0, 0)


def test_sqlalchemy_works_on_a_joined_connection(hf: handfast.Handfast, queue: str, databases: Databases) -> None:
    database = databases("postgres")
    engine = sqlalchemy.create_engine("postgresql+psycopg://", creator=database.connect, poolclass=sqlalchemy.NullPool)

    def work(tx: handfast.Transaction, body: str) -> None:
        driver: Any = session.connection().connection.driver_connection
        tx.join(database.name, driver)
        session.execute(sqlalchemy.text("insert into booking values (:body)"), {"body": body})

    with sqlalchemy.orm.Session(engine) as session:
        with hf.transaction() as tx:
            work(tx, "good")
        assert isinstance(fail(hf, queue, lambda tx: work(tx, "bad")), sqlalchemy.exc.IntegrityError)
    assert database.has(["good"])
    assert counts(hf, queue) == (1, 0)


AS_MYSQLDB = """
import contextlib, sys, pymysql
pymysql.install_as_MySQLdb()
import MySQLdb.converters, MySQLdb.err, MySQLdb.connections, handfast
url, queue, name, port, database = sys.argv[1:]
db = MySQLdb.connect(host="127.0.0.1", port=int(port), user="app", database=database)
with contextlib.suppress(MySQLdb.Error), handfast.connect(url).transaction() as tx:
    tx.join(name, db)
    db.cursor().execute("insert into booking values (%s)", [tx.receive(queue).text])
"""


def test_a_refusal_counts_if_pymysql_is_installed_as_mysqldb(
    server: Handfast, hf: handfast.Handfast, queue: str, databases: Databases
) -> None:
    database = databases("mariadb")
    hf.send(queue, "bad")
    arguments = [server.url, queue, database.name, str(database.port), database.address]
    subprocess.run([sys.executable, "-c", AS_MYSQLDB, *arguments], check=True)
    assert counts(hf, queue) == (1, 0)


def test_a_rollback_of_the_program_is_no_commit(hf: handfast.Handfast, queue: str, databases: Databases) -> None:
    def work(tx: handfast.Transaction) -> None:
        tx.join(database.name, db)
        db.cursor().execute(database.insert, ["never"])
        db.rollback()
        raise KeyboardInterrupt

    for database in map(databases, ("postgres", "psycopg2", "sqlite")):
        with closing(database.connect()) as db:
            assert isinstance(fail(hf, queue, work), KeyboardInterrupt)
        assert (counts(hf, queue), database.bodies()) == ((0, 0), [])


@pytest.mark.parametrize("kind", ["postgres", "psycopg2", "psycopg2-two-phase", "mariadb", "mysqlclient", "sqlite"])
def test_a_commit_of_the_program_is_refused_each_time(
    hf: handfast.Handfast, queue: str, databases: Databases, kind: Kind
) -> None:
    database = databases(kind)

    def save() -> None:
        db.cursor().execute(database.insert, ["never"])
        db.commit()

    def work(tx: handfast.Transaction) -> None:
        tx.join(database.name, db)
        try:
            save()
        finally:
            for _ in range(2):
                with contextlib.suppress(Exception):
                    save()
                with contextlib.suppress(Exception):
                    db.rollback()

    with closing(database.connect()) as db:
        if kind == "sqlite":
            db.isolation_level = None
        elif not database.is_mariadb:
            db.autocommit = True
        error = fail(hf, queue, work)
        assert (type(error), "to Handfast" in str(error)) == (handfast.EndedByProgram, True)
        assert (database.bodies(), counts(hf, queue)) == ([], (0, 1))
        db.cursor().execute(database.insert, ["own"])
        if database.is_mariadb:
            db.commit()
        assert database.bodies() == ["own"]


def test_sqlite_refuses_the_commit_of_a_with_block_and_a_script(
    hf: handfast.Handfast, queue: str, databases: Databases
) -> None:
    def in_block(tx: handfast.Transaction) -> None:
        tx.join(database.name, db)
        with db:
            db.execute(database.insert, ["never"])

    def in_script(tx: handfast.Transaction) -> None:
        tx.join(database.name, db)
        db.execute(database.insert, ["never"])
        db.executescript("select 1")

    database = databases("sqlite")
    with closing(database.connect()) as db:
        for work in (in_block, in_script):
            assert isinstance(fail(hf, queue, work), handfast.EndedByProgram)
            assert (database.bodies(), counts(hf, queue)) == ([], (0, 1))


def test_a_connection_that_has_joined_another_transaction_is_left_alone(
    hf: handfast.Handfast, databases: Databases
) -> None:
    database, first, second = databases("postgres"), hf.transaction(), hf.transaction()
    with closing(database.connect()) as db:
        first.join(database.name, db)
        db.rollback()  # As a pool does before it lends the connection again.
        second.join(database.name, db)
        db.execute(database.insert, ["other"])
        with pytest.raises(handfast.EndedByProgram):
            first.commit()
        second.commit()
        assert (database.bodies(), db.read_only) == (["other"], None)


@pytest.mark.parametrize("kind", ["psycopg2", "mariadb"])
def test_a_lost_connection_that_the_program_closes_counts_nothing(
    hf: handfast.Handfast, queue: str, databases: Databases, proxies: Proxies, kind: Kind
) -> None:
    database = databases(kind)
    proxy = proxies(database.port)

    def work(tx: handfast.Transaction) -> None:
        with closing(database.connect(proxy.port)) as db:
            tx.join(database.name, db)
            proxy.lose_request = b"select"
            db.cursor().execute("select 1")

    assert isinstance(fail(hf, queue, work), (psycopg2.OperationalError, pymysql.OperationalError))
    assert counts(hf, queue) == (0, 0)


def test_the_first_receive_waits_longer_than_the_transaction_may_last(hf: handfast.Handfast, queue: str) -> None:
    begun = time.monotonic()
    with pytest.raises(handfast.NoMessage, match=r"within 0\.5 s"), hf.transaction(timeout=0.1) as tx:
        tx.receive(queue, wait=0.5)
    assert time.monotonic() - begun > 0.4


def test_a_slow_deferred_trigger_is_given_up(
    hf: handfast.Handfast, queue: str, databases: Databases, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop = databases("postgres")
    hf.send(queue, "order")
    with shop.connect() as other, shop.connect() as db:
        other.execute(
            "create or replace function slow() returns trigger language plpgsql "
            "as 'begin perform pg_advisory_xact_lock(1); return null; end'; "
            "create constraint trigger slow after insert on booking initially deferred "
            "for each row execute function slow(); select pg_advisory_lock(1)"
        )
        other.commit()
        with pytest.raises(handfast.RolledBack, match="no answer in time"), hf.transaction() as tx:
            tx.join(shop.name, db)
            db.execute(shop.insert, [tx.receive(queue).text])
            monkeypatch.setattr("handfast._databases._branch.COMMIT_WITHIN", 0.1)
    assert (counts(hf, queue), shop.bodies()) == ((0, 0), [])


def test_the_exception_of_a_dependent_counts_against_the_owners_message(either: handfast.Handfast, queue: str) -> None:
    either.send(queue, "order")
    owner = either.transaction()
    owner.receive(queue)
    with contextlib.suppress(KeyError), either.join_transaction(owner.export()):
        raise KeyError
    with pytest.raises(handfast.RolledBack, match="dependent 1 refused"):
        owner.commit()
    assert counts(either, queue) == (0, 1)
