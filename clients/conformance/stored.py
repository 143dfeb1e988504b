"""Sets up queues and databases, and reads what they hold through the command line, HTTP and SQL."""

import dataclasses
import json
import sqlite3
import time
import uuid
from base64 import b64decode
from collections.abc import Callable
from contextlib import closing
from typing import Any

import psycopg
import pymysql
from private_servers import Handfast, odbc_driver

# What one peek over HTTP returns for certain. That is much cheaper than the command, which reads any amount.
PAGE_MESSAGES, PAGE_BYTES = 1_000, 100_000

CREATE_BOOKING = "create table booking (body varchar(99) check (body <> 'bad'))"


def eventually(condition: Callable[[], object], longest_pause: float = 0.1) -> None:
    until, pause = time.monotonic() + 60, 0.005
    while not condition():
        assert time.monotonic() < until, "the condition has not come true within a minute"
        time.sleep(pause)
        pause = min(2 * pause, longest_pause)


class Queue:
    """A new queue without a retry delay. The `settings` are those of the HTTP API."""

    def __init__(self, server: Handfast, **settings: object) -> None:
        self.name = f"q-{uuid.uuid4()}"
        self._server = server
        values = {name: value.name if isinstance(value, Queue) else value for name, value in settings.items()}
        server.request("PUT", f"/v1/queues/{self}", {"retry": "1ms", **values})

    def __str__(self) -> str:
        return self.name

    def put(self, *bodies: str) -> None:
        self._server.request("POST", f"/v1/queues/{self}/messages", [{"body": body} for body in bodies])

    def show(self) -> dict[str, Any]:
        return dict(json.loads(self._server.request("GET", f"/v1/queues/{self}")))

    def messages(self, *, scheduled: bool = False) -> list[dict[str, Any]]:
        """Waits until no transaction holds a message, and returns all of them with their bodies as bytes."""
        found: list[dict[str, Any]] = []
        name, count = (f"{self}+later", "scheduled") if scheduled else (self.name, "messages")

        def is_settled() -> bool:
            shown = self.show()
            if shown["locked"] or shown["in_doubt"]:
                return False
            if not shown[count]:
                found.clear()
            elif not scheduled and shown[count] <= PAGE_MESSAGES and shown["bytes"] <= PAGE_BYTES:
                found[:] = json.loads(self._server.request("GET", f"/v1/queues/{self}/messages?limit={PAGE_MESSAGES}"))
            else:
                found[:] = json.loads(self._server.run("peek", name, "--output", "json"))
            # A peek omits a message while it is locked, also for counting a failure.
            return bool(len(found) == shown[count])

        eventually(is_settled)
        for each in found:
            each["body"] = b64decode(each["body"]) if "body_encoding" in each else each["body"].encode()
        return found

    def texts(self) -> list[str]:
        return [each["body"].decode() for each in self.messages()]

    def counts(self) -> list[tuple[int, int]]:
        """The `attempts` and `abandoned` of each message."""
        return [(each["attempts"], each["abandoned"]) for each in self.messages()]


@dataclasses.dataclass
class Database:
    """A registered database with a table `booking (body)`, which refuses the body "bad"."""

    name: str
    kind: str
    port: int
    address: str
    """The file of SQLite, or the name of the database on its server."""

    @property
    def is_two_phase(self) -> bool:
        return self.kind.endswith("two-phase")

    @property
    def is_mariadb(self) -> bool:
        return self.kind.startswith(("mariadb", "mysql"))

    def data_source(self) -> dict[str, object]:
        """The settings of ODBC for Virtuoso or PostgreSQL."""
        if self.kind == "virtuoso":
            place = f"localhost:{self.port}"
            return {"Driver": odbc_driver("virtodbc_r.so"), "Address": place, "Host": place, "UID": "dba", "PWD": "dba"}
        login = {"Servername": "127.0.0.1", "Port": self.port, "Username": "handfast", "Database": self.address}
        return {"Driver": odbc_driver("psqlodbcw.so"), **login}

    def url(self, port: int | None = None) -> str:
        if self.kind == "virtuoso":
            return "odbc:" + ";".join(f"{key}={value}" for key, value in self.data_source().items())
        if self.kind == "sqlite":
            return f"sqlite:{self.address}"
        start = "mysql://app" if self.is_mariadb else "postgres://handfast"
        return f"{start}@127.0.0.1:{port or self.port}/{self.address}"

    def connect(self, port: int | None = None) -> Any:
        if self.kind == "sqlite":
            return sqlite3.connect(self.address)
        if self.kind == "virtuoso":
            import pyodbc

            db = pyodbc.connect(self.url().removeprefix("odbc:"))
            # Virtuoso's wide characters are wider than those of unixODBC.
            for kind in (pyodbc.SQL_CHAR, pyodbc.SQL_WCHAR):
                db.setdecoding(kind, "utf-8", pyodbc.SQL_CHAR)
            return db
        if not self.is_mariadb:
            return psycopg.connect(self.url(port), sslmode="disable", gssencmode="disable")
        # Preparing for TLS would take longer than everything else.
        place: dict[str, Any] = {"host": "127.0.0.1", "port": port or self.port, "ssl_disabled": True}
        flag = pymysql.constants.CLIENT.MULTI_STATEMENTS if self.kind == "mariadb-multi" else 0
        return pymysql.connect(**place, user="app", database=self.address, client_flag=flag)

    def run(self, *statements: str) -> None:
        with closing(self.connect()) as db:
            for statement in statements:
                db.cursor().execute(statement)
            db.commit()

    def empty(self) -> None:
        if self.kind == "virtuoso":
            self.run("delete from booking")
            return
        # A lock that a client has left behind must not block the suite. SQLite has a timeout by default.
        timeout = "set lock_wait_timeout = 60" if self.is_mariadb else "set lock_timeout = '60s'"
        self.run(
            *([] if self.kind == "sqlite" else [timeout]),
            "drop table if exists booking",
            CREATE_BOOKING,
        )

    def select(self, query: str) -> list[Any]:
        with closing(self.connect()) as db:
            cursor = db.cursor()
            cursor.execute(f"select {query}")
            return list(cursor.fetchall())

    def bodies(self) -> list[str]:
        return [body for (body,) in self.select("body from booking order by body")]

    def has_no_prepared_transaction(self) -> bool:
        return not self.select("from pg_prepared_xacts where database = current_database()")

    def has(self, bodies: list[str]) -> bool:
        """Whether the table has these rows. Those of a prepared transaction come a moment after its outcome."""
        until = time.monotonic() + (20 if self.is_two_phase else 0)
        while self.bodies() != bodies:
            if time.monotonic() >= until:
                return False
            time.sleep(0.01)
        return True
