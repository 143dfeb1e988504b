"""What a row works with: a server with its database, and the queues and stored results of one handler."""

import contextlib
import queue
import socket
import sqlite3
import tempfile
import threading
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import psycopg
import pymysql
from private_servers import Handfast
from stored import Database, Queue, eventually

from .program import PATIENCE, Call, Program
from .row import Setup

# Held while a server's port is not bound, because another server could take it.
PORTS = threading.Lock()

# Stands among a row's commands, and waits until PostgreSQL has ended the handler's session for being idle.
IDLE = "idle"


class Site(NamedTuple):
    server: Handfast
    database: Database
    coordinator: Handfast
    """Has the database, and the worker's connection. It is `server`, unless the program runs under a coordinator."""
    postgres: str
    """The URL of a database that is not registered."""

    def program(self, command: str) -> contextlib.closing[Program]:
        url = f"sqlite://{self.database.address}" if self.database.kind == "sqlite" else _as_server(self.database)
        database = {"WORKER_DATABASE": url, "WORKER_RESOURCE": self.database.name}
        path = Path(tempfile.mkdtemp(dir=self.server.path))
        return contextlib.closing(Program(command, path, {"HANDFAST_SERVER": self.coordinator.url, **database}))

    def with_database(self, database: Database) -> Site:
        self.coordinator.add(database.name, "--database", _as_server(database))
        return self._replace(database=database)


def _as_server(database: Database) -> str:
    return database.url().replace("//app@", "//server@")


def _schema(kind: str) -> str:
    return (Path(__file__).with_name("schema") / f"{kind}.sql").read_text()


def new_mariadb(port: int) -> Database:
    """The user `server` sees only this database."""
    database = Database("shop-mariadb", "mariadb", port, f"shop_{uuid.uuid4().hex}")
    with pymysql.connect(host="127.0.0.1", port=port, user="app") as db:
        db.cursor().execute(f"create database {database.address}")
        db.cursor().execute("create user if not exists server")
        db.cursor().execute(f"grant all on {database.address}.* to server")
    database.run(*_schema("mariadb").split(";")[:-1])
    return database


def new_sqlite(path: Path) -> Database:
    database = Database("shop-sqlite", "sqlite", 0, str(path / "shop.db"))
    with contextlib.closing(sqlite3.connect(database.address)) as db:
        db.executescript(_schema("sqlite"))
    return database


@contextlib.contextmanager
def new_site(postgres: str, path: Path, command: str) -> Iterator[Site]:
    with psycopg.connect(postgres, autocommit=True) as db:
        database = Database("shop", "postgres", db.info.port, f"shop_{uuid.uuid4().hex}")
        db.execute(f"create database {database.address}")
    database.run(_schema("postgres"))
    with contextlib.ExitStack() as stack:
        with PORTS:
            server = stack.enter_context(Handfast(Path(tempfile.mkdtemp(dir=path))).running())
            coordinator = server
            if "WORKER_AT=north" in command:
                coordinator = Handfast(Path(tempfile.mkdtemp(dir=path)), is_coordinator=True)
                stack.enter_context(coordinator.running()).add("north", "--service", server.url)
        coordinator.add(database.name, "--database", database.url())
        yield Site(server, database, coordinator, postgres)


class Job:
    """Adds a handler to the program. A check begins with the message "first" in its queue."""

    def __init__(self, site: Site, program: Program, setup: Setup, mode: str) -> None:
        self.server, self.database, self.coordinator, self.postgres = site
        self.program, self.setup, self.mode = program, setup, mode
        self.dead, self.sent = Queue(self.server), Queue(self.server)
        limits = {"max_attempts": setup.failures, "max_abandoned": setup.failures, "max_active": setup.max_active}
        self.queue = Queue(self.server, dead_letter=self.dead, order=setup.order, max_rate=setup.max_rate, **limits)
        handled = [(self.queue, setup.timeout)]
        if setup.until_empty or setup.has_second_handler:
            handled.append((self.sent, Setup().timeout))
        if setup.until_empty:
            program.variables["WORKER_UNTIL_EMPTY"] = "1"
        if setup.grace is not None:
            program.variables["WORKER_GRACE_MS"] = str(setup.grace * 1000)
        program.variables.update(setup.variables, WORKER_GROUP_TIME_FACTOR=str(setup.time_factor))
        group = "" if setup.commit_every is None else f",{setup.commit_every}"
        program.handlers += [f"{each},{mode},{setup.concurrency},{timeout * 1000}{group}" for each, timeout in handled]

    def body(self, name: str) -> str:
        """Makes the name unique among the rows that share a program and a database."""
        return f"{self.queue}/{name}"

    def put(self, *names: str) -> None:
        """Sends the messages at once."""
        key = {"key": self.setup.key} if self.setup.key else {}
        messages = [{"body": self.body(name), **key} for name in names]
        self.server.request("POST", f"/v1/queues/{self.queue}/messages", messages)

    def call(self, name: str = "first") -> Call:
        """Waits for the next call of the handler with this message."""
        for _ in range(PATIENCE):
            with contextlib.suppress(queue.Empty):
                return self.program.calls(self.body(name)).get(timeout=1)
            assert self.program.process.poll() is None, "the worker has exited"
            assert self.body(name) not in self.dead.texts(), f"it is a dead letter: {self.dead_letter()}"
        raise AssertionError(f"the handler is not called: {self.queue.show()}")

    def is_called(self, name: str = "first") -> bool:
        return not self.program.calls(self.body(name)).empty()

    def next_called(self, *names: str) -> str:
        """Waits for a call with one of these messages, and returns its name."""
        eventually(lambda: any(map(self.is_called, names)))
        return next(filter(self.is_called, names))

    def work(self, name: str = "first") -> Call:
        """Lets the next call write a row and send a message, both with the name of the received one."""
        call = self.call(name)
        assert call.ask(f"sql insert into booking values ('{call.body}')") == "ok"
        assert call.ask(f"send {self.sent} {call.body}") == "ok"
        return call

    def fail(self, *commands: str) -> None:
        """Lets the next call work, and then run the commands, of which only the last one may end it."""
        call = self.work()
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            port = closed.getsockname()[1]
            places = {"closed_port": port, "closed_database": self.database.url(port), "other_postgres": self.postgres}
            *first, last = (each.format(**places) for each in commands)
            for command in first:
                if command == IDLE:
                    self._await_idle_timeout(call)
                elif not call.ask(command):
                    # A client may report a refused send at once, or only at the commit.
                    assert last == "return", f"the handler has ended at {command}"
            call.end(last)

    def _await_idle_timeout(self, call: Call) -> None:
        assert call.ask(f"sql set application_name = '{self.queue}'") == "ok"
        assert call.ask("sql set local idle_in_transaction_session_timeout = 200") == "ok"
        session = "select from pg_stat_activity where application_name = %s"
        with psycopg.connect(self.postgres, autocommit=True) as db:
            eventually(lambda: not db.execute(session, [self.queue.name]).rowcount)

    def dead_letter(self) -> dict[str, str]:
        eventually(lambda: self.is_called() or self.dead.show()["messages"])
        assert not self.is_called(), "the message was delivered again"
        [message] = self.dead.messages()
        return message

    def rows(self) -> list[str]:
        return [body for body in self.database.bodies() if body.startswith(self.body(""))]

    def assert_committed(self, *names: str, left: int = 0) -> None:
        """Waits until only `left` messages are in the queue, and compares the rows and sends of `work`."""
        eventually(lambda: self.queue.show()["messages"] == left)
        assert self.rows() == self.sent.texts() == [self.body(name) for name in names]
