"""Runs Flask-SQLAlchemy against the table of events in the guide to frameworks, and judges by rows and messages."""

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, nullcontext
from dataclasses import dataclass, field
from typing import Any

import pytest
from conftest import Database, Databases, Kind
from private_servers import IS_NIGHTLY, Handfast
from proxy import Proxy
from server_fixtures import Proxies
from sqlalchemy.exc import DBAPIError
from stored import Queue, eventually
from test_frameworks import flask_shop

import handfast
from handfast import EndedByProgram, JoinError, Lost, RolledBack, Unknown

RETURNED, DEAD, DONE = {"orders": ["lamp"]}, {"dead": ["lamp"]}, {"rows": ["lamp"], "shipments": ["lamp"]}
ROW, OTHER_ROW = {"rows": ["lamp"]}, {"rows": ["other"]}
ALL = "postgres mariadb sqlite"
WORK = ("within", "book")

# The databases, the handler's steps before its commit, its error, and what is stored.
EVENTS: list[tuple[str, list[Any], Any, dict[str, list[str]]]] = [
    (ALL, [(*WORK, "disconnect")], (Lost, RolledBack), RETURNED),
    (ALL, [WORK, "disconnect"], None, DONE),
    (ALL, [WORK, "disconnect", "rollback"], RolledBack, RETURNED),
    ("postgres mariadb", [("within_on_pool", "fail")], (DBAPIError, JoinError), RETURNED),
    ("sqlite", [("within_on_pool", "book")], EndedByProgram, DEAD),
    ("postgres", [(*WORK, "commit")], DBAPIError, RETURNED),
    ("mariadb sqlite", [(*WORK, "commit")], EndedByProgram, DEAD | ROW),
    ("postgres", [("catch", (*WORK, "fail"))], DBAPIError, RETURNED),
    ("mariadb sqlite", [("catch", (*WORK, "fail"))], EndedByProgram, DEAD | ROW),
    # The session begins another transaction by itself, so later rows stay only if the body commits them.
    (ALL, [(*WORK, "rollback", "insert")], EndedByProgram, DEAD),
    (ALL, [(*WORK, "rollback", "insert", "commit")], EndedByProgram, DEAD | OTHER_ROW),
    (ALL, [(*WORK, "rollback", "insert", "commit", "book")], EndedByProgram, DEAD | OTHER_ROW),
    ("mariadb", [(*WORK, "swallow_deadlock", "insert")], EndedByProgram, DEAD),
    ("postgres mariadb", [("within_without_sql", "book")], EndedByProgram, DEAD),
    (ALL, ["send_on_client", "rollback", "send_on_client"], None, {"shipments": ["client"]}),
    (ALL, [WORK, "rollback", WORK], RolledBack, RETURNED),
    (ALL, ["insert", ("catch", ("savepoint", WORK, "fail"))], RolledBack, RETURNED | OTHER_ROW),
    (ALL, [(*WORK, ("catch", ("savepoint", "insert", "send_on_client", "fail")))], None, DONE),
    (ALL, [("within", ("catch", ("savepoint", "book", "fail")))], None, {}),
]
if IS_NIGHTLY:
    EVENTS += [
        (ALL, [(*WORK, "restart")], (Lost, RolledBack), RETURNED),
        (ALL, [WORK, "restart"], None, DONE),
        (ALL, [WORK, "restart", "rollback"], RolledBack, RETURNED),
        (ALL, [WORK, ("catch", "ask")], None, DONE),
    ]

CASES = [
    pytest.param(kind, steps, error, stored, id=f"{kind} {steps}".replace("'", ""))
    for kinds, steps, error, stored in EVENTS
    for kind in kinds.split()
    if IS_NIGHTLY or kind == "postgres"
]


class BugError(Exception):
    pass


@dataclass
class Handler:
    server: Handfast
    proxy: Proxy
    hf: handfast.Handfast
    tx: handfast.Transaction
    database: Database
    shipments: str
    db: Any
    model: Any
    execute: Callable[[str], None]
    sends: list[str] = field(default_factory=list)
    """The transactions of the client's `within`, which end a moment after that of the database."""

    def take(self, steps: Sequence[Any]) -> None:
        """A step is the name of a method, or a tuple of the name of a block and the steps in it."""
        for step in steps:
            if isinstance(step, str):
                getattr(self, step)()
                continue
            with getattr(self, step[0])():
                self.take(step[1:])

    def within(self) -> Any:
        return self.tx.within(self.database.name, self.execute)

    def within_on_pool(self) -> Any:
        def execute(sql: str) -> None:
            with self.db.engine.begin() as connection:
                connection.execute(self.db.text(sql))

        return self.tx.within(self.database.name, execute)

    def within_without_sql(self) -> Any:
        return self.tx.within(self.database.name, lambda _: None)

    def savepoint(self) -> Any:
        return self.db.session.begin_nested()

    def catch(self) -> Any:
        return pytest.raises((BugError, Unknown))

    def fail(self) -> None:
        raise BugError

    def book(self) -> None:
        self.insert("lamp")
        self.tx.send(self.shipments, "lamp")

    def insert(self, body: str = "other") -> None:
        self.db.session.add(self.model(body=body))
        self.db.session.flush()

    def send_on_client(self) -> None:
        with self.hf.within(self.database.name, self.execute) as tx:
            tx.send(self.shipments, "client")
        assert tx.id
        self.sends.append(tx.id)

    def commit(self) -> None:
        self.db.session.commit()

    def rollback(self) -> None:
        self.db.session.rollback()

    def ask(self) -> None:
        self.tx.commit()

    def disconnect(self) -> None:
        self.proxy.cut()

    def restart(self) -> None:
        self.server.kill()
        self.server.start()

    def swallow_deadlock(self) -> None:
        with closing(self.database.connect()) as rival, ThreadPoolExecutor() as threads:
            # InnoDB rolls back the transaction that has changed fewer rows.
            rival.cursor().execute("insert into booking select seq from seq_1_to_20")
            threads.submit(rival.cursor().execute, "select * from booking for update")
            with pytest.raises(DBAPIError, match="Deadlock"):
                self.execute("select * from booking for update")


@pytest.mark.parametrize(("kind", "steps", "error", "stored"), CASES)
def test_event(
    server: Handfast, proxies: Proxies, databases: Databases, kind: Kind, steps: list[Any], error: Any, stored: object
) -> None:
    database, proxy, shipments, dead = databases(kind), proxies(server.port), Queue(server), Queue(server)
    orders = Queue(server, dead_letter=dead)
    orders.put("lamp")
    with handfast.Handfast(proxy.url) as hf, flask_shop(database) as (app, db, model, execute):
        with pytest.raises(error) if error else nullcontext(), hf.transaction() as tx, app.app_context():
            tx.receive(orders.name)
            handler = Handler(server, proxy, hf, tx, database, shipments.name, db, model, execute)
            handler.take([*steps, "commit"])
        if "restart" in str(steps):
            # At SQLite, the server attaches only after the handler has released the write lock.
            server.await_resource(database.name)
        eventually(lambda: all(hf.outcome(each).state != "undecided" for each in handler.sends))
        found = {"orders": orders.texts(), "shipments": shipments.texts(), "dead": dead.texts()}
    found["rows"] = database.bodies()
    assert {name: texts for name, texts in found.items() if texts} == stored
