"""The work of an application, and a loop that repeats it with a fault at each of its requests in turn.

Requests are counted and not named, because clients differ in how many they need.
"""

import contextlib
import itertools
import os
from collections.abc import Callable, Iterator

import pytest
from driver import Call, Driver, Failed, Handle
from proxy import ANY, Proxy
from stored import Database, Queue

INSERT = "insert into booking values (?)"

CAPABILITY_OF_KIND = {"postgres": "postgres", "two-phase": "postgres", "mariadb": "mysql", "sqlite": "sqlite"}
# Only MySQL has two phases, and only the nightly run has MySQL.
if os.environ.get("HANDFAST_MYSQL"):
    CAPABILITY_OF_KIND["mysql-two-phase"] = "mysql"
# The kinds that can join. Only `within` can use an ODBC resource.
KINDS = tuple(CAPABILITY_OF_KIND)
# "odbc" is a PostgreSQL that the server reaches over ODBC.
CAPABILITY_OF_KIND |= {"virtuoso": "virtuoso", "odbc": "virtuoso"}

Databases = Callable[..., Database]
Queues = Callable[..., Queue]


def on(*kinds: str, nightly: tuple[str, ...] = ()) -> pytest.MarkDecorator:
    """Runs a case with each of these kinds as its `database`."""

    def marks(kind: str) -> list[pytest.MarkDecorator]:
        return [pytest.mark.needs(CAPABILITY_OF_KIND[kind]), *([pytest.mark.nightly] if kind in nightly else [])]

    params = [pytest.param(kind, marks=marks(kind)) for kind in (*kinds, *nightly)]
    return pytest.mark.parametrize("database", params, indirect=True)


class Connection:
    """A database connection in the driver. `port` is that of a proxy."""

    def __init__(self, driver: Driver, database: Database, port: int | None = None) -> None:
        self.handle = driver.create("open", url=database.url(port))
        self._fields = {"resource": database.name, "connection": self.handle}

    def start_join(self, tx: Handle, **options: str) -> Call:
        return tx.start("join", **self._fields, **options)

    def join(self, tx: Handle, **options: str) -> None:
        self.start_join(tx, **options).result()

    def start_execute(self, tx: Handle, sql: str, **value: str) -> Call:
        return tx.start("execute", sql=sql, **self._fields, **value)

    def insert(self, tx: Handle, body: str) -> None:
        self.start_execute(tx, INSERT, value=body).result()

    def book(self, tx: Handle, body: str) -> None:
        self.join(tx)
        self.insert(tx, body)

    def close(self) -> None:
        self.handle.call("close")


class Framework:
    """A connection in the driver on which the suite begins and ends transactions, as a framework does."""

    def __init__(self, driver: Driver, database: Database) -> None:
        self.handle = driver.create("open", url=database.url(), autocommit=True)
        self._fields = {"resource": database.name, "connection": self.handle}
        self._is_odbc = database.kind == "virtuoso"

    def start(self, sql: str) -> Call:
        if self._is_odbc and sql.lower() in ("begin", "commit", "rollback"):
            return self.handle.start("transact", by=sql.lower())
        return self.handle.start("execute", sql=sql)

    def run(self, *statements: str) -> None:
        for sql in statements:
            self.start(sql).result()

    def insert(self, body: str) -> None:
        self.run(INSERT.replace("?", f"'{body}'"))

    def enter(self, tx: Handle, **options: str) -> None:
        """Starts the `within` of a transaction. Its body lasts until `leave`."""
        tx.call("enter", **self._fields, **options)

    def enter_client(self, hf: Handle) -> Handle:
        """Starts the `within` of a client, and returns the transaction of its body."""
        return hf.create("enter", **self._fields)

    def send(self, hf: Handle, queue: Queue, body: str) -> None:
        """Sends a message if the open transaction commits."""
        tx = self.enter_client(hf)
        tx.send(queue, body)
        tx.call("leave")


class Unit:
    """The work of a transaction at a database, which begins at once in the mode "join" or "within"."""

    def __init__(self, tx: Handle, database: Database, mode: str) -> None:
        self.tx, self._db = tx, (Connection if mode == "join" else Framework)(tx.driver, database)
        if isinstance(self._db, Connection):
            self._db.join(tx)
        else:
            self._db.run("begin")
            self._db.enter(tx)

    def run(self, *statements: str) -> None:
        for sql in statements:
            (self._db.start_execute(self.tx, sql) if isinstance(self._db, Connection) else self._db.start(sql)).result()

    def commit_database(self) -> None:
        """Takes the framework's part of the commit, if there is a framework."""
        if isinstance(self._db, Framework):
            self.tx.call("leave")
            self._db.run("commit")

    def commit(self) -> None:
        self.commit_database()
        self.tx.commit()


class Fault:
    """Calls `action` while the proxies hold back the request with this number, counted from `arm`."""

    def __init__(self, number: int, proxies: list[Proxy], action: Callable[[], object]) -> None:
        self._left, self._proxies, self._action = number, proxies, action

    @property
    def has_happened(self) -> bool:
        return self._left <= 0

    def arm(self) -> None:
        for proxy in self._proxies:
            proxy.before_request = self._count

    def _count(self) -> None:
        self._left -= 1
        if self._left == 0:
            self._action()


def at_each_request(proxies: list[Proxy], action: Callable[[], object]) -> Iterator[Fault]:
    """Yields a fault for the first request, then for the second, and so on, until one is not reached."""
    for number in itertools.count(1):
        fault = Fault(number, proxies, action)
        yield fault
        for proxy in proxies:
            proxy.heal()
        if not fault.has_happened:
            assert number > 1, "no request has passed the proxy"
            return


class Shop:
    """Receives an order, inserts it if there is a database, and sends a shipment."""

    def __init__(self, queues: Queues, database: Database | None = None, port: int | None = None) -> None:
        self.orders, self.shipments, self._others = queues(max_abandoned=1_000), queues(), queues()
        self._database, self._port = database, port
        self._done: list[str] = []
        self._is_ordered = False

    def lose_each(self, hf: Handle, proxy: Proxy, lost: str, *, from_start: bool) -> None:
        """Loses each "request" or "answer" at `proxy` in turn: those of the commit, or those of all the work."""
        attribute = {"request": "lose_request", "answer": "lose_answer_to"}[lost]
        for fault in at_each_request([proxy], lambda: setattr(proxy, attribute, ANY)):
            db = self._prepare(hf)
            tx = hf.begin()
            if from_start:
                fault.arm()
            try:
                order = tx.receive_text(self.orders)
                if db:
                    db.book(tx, order)
                tx.send(self.shipments, order)
            except Failed as failed:
                with contextlib.suppress(Failed):
                    tx.abandon(failed)
                error: Failed | None = failed
            else:
                fault.arm()
                error = tx.start("commit").error()
            proxy.heal()
            assert fault.has_happened or error is None, error
            self._check(tx, error, is_server_lost=proxy.port != self._port)
            if db:
                db.close()

    def _prepare(self, hf: Handle) -> Connection | None:
        """Commits a transaction without a fault, so that every round finds the client in the same state."""
        if not self._is_ordered:
            self.orders.put(f"{len(self._done):02}")
            self._is_ordered = True
        # The client may not have noticed the last round's fault yet.
        hf.start("receive", queue="no-such-queue").error()
        db, tx = Connection(hf.driver, self._database, self._port) if self._database else None, hf.begin()
        if db:
            db.join(tx)
        tx.send(self._others, "filler")
        tx.commit()
        return db

    def _check(self, tx: Handle, error: Failed | None, *, is_server_lost: bool) -> None:
        left = self.orders.counts()
        if not left:
            self._done.append(f"{len(self._done):02}")
            self._is_ordered = False
        if self._database:
            assert self._database.has(self._done), f"the rows differ from the consumed orders after {error}"
        assert self.shipments.texts() == self._done
        if error is None:
            assert not left, "the commit was confirmed, but the order is still there"
        elif error.kind == "unknown":
            assert tx.call("ask_again")["state"] == ("rolled-back" if left else "committed")
        else:
            assert left, f"the transaction has committed, but the client reports {error}"
            assert error.is_retryable or error.kind == "database", error
        # The server counts a consumer that it has lost as abandoned.
        assert all(attempts == 0 and (is_server_lost or abandoned == 0) for attempts, abandoned in left), left
