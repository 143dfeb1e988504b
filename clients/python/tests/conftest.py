from __future__ import annotations

import asyncio
import dataclasses
import inspect
import os
import sqlite3
import threading
import time
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any, Callable, Literal, cast, get_args

import MySQLdb
import private_servers
import psycopg
import psycopg2
import pymysql
import pytest
from private_servers import Handfast
from proxy import Proxy

import handfast

Kind = Literal[
    "postgres", "two-phase", "sqlite", "mariadb", "mariadb-multi", "psycopg2", "psycopg2-two-phase", "mysqlclient"
]

IS_NIGHTLY = bool(os.environ.get("HANDFAST_NIGHTLY"))

# These kinds use the database of another kind, through another driver.
SHARED: dict[Kind, Kind] = {"psycopg2": "postgres", "psycopg2-two-phase": "two-phase", "mysqlclient": "mariadb"}

KINDS: list[Kind] = [kind for kind in get_args(Kind) if IS_NIGHTLY or kind not in SHARED]


@pytest.fixture(scope="session")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Handfast]:
    server = Handfast(tmp_path_factory.mktemp("server"))
    server.start()
    yield server
    server.kill()


@pytest.fixture
def hf(server: Handfast) -> Iterator[handfast.Handfast]:
    with handfast.Handfast(server.url) as hf:
        yield hf


class Awaited:
    """Presents an object of the asyncio client as its blocking twin, so that one test covers both."""

    def __init__(self, loop: asyncio.AbstractEventLoop, target: Any) -> None:
        self._loop, self._target = loop, target

    def __getattr__(self, name: str) -> Any:
        found = getattr(self._target, name)
        if not callable(found):
            return found

        async def call(*args: Any, **options: Any) -> Any:
            result = found(*args, **options)
            result = await result if inspect.isawaitable(result) else result
            return Awaited(self._loop, result) if type(result).__name__.startswith("Async") else result

        return lambda *args, **options: asyncio.run_coroutine_threadsafe(call(*args, **options), self._loop).result()

    def __enter__(self) -> Any:
        return self.__getattr__("__aenter__")()

    def __exit__(self, *error: object) -> None:
        self.__getattr__("__aexit__")(*error)


Connect = Callable[[str], handfast.Handfast]


@pytest.fixture(params=["blocking", "asyncio"])
def connect(request: pytest.FixtureRequest) -> Iterator[Connect]:
    """Makes clients of either kind for a URL."""
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()

    def client(url: str) -> handfast.Handfast:
        made = handfast.Handfast(url) if request.param == "blocking" else Awaited(loop, handfast.AsyncHandfast(url))
        return clients.enter_context(cast(handfast.Handfast, made))

    with ExitStack() as clients:
        yield client
    asyncio.run_coroutine_threadsafe(loop.shutdown_asyncgens(), loop).result()
    loop.call_soon_threadsafe(loop.stop)
    thread.join()
    loop.close()


@pytest.fixture
def either(connect: Connect, server: Handfast) -> handfast.Handfast:
    return connect(server.url)


@pytest.fixture
def own_server(tmp_path: Path) -> Iterator[Handfast]:
    server = Handfast(tmp_path)
    server.start()
    yield server
    server.kill()


def new_queue(hf: handfast.Handfast, **settings: Any) -> str:
    name = f"q-{uuid.uuid4()}"
    hf.create_queue(name, **settings)
    return name


def eventually(condition: Callable[[], object]) -> None:
    until = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < until
        time.sleep(0.01)


@pytest.fixture
def queue(server: Handfast) -> str:
    name = f"q-{uuid.uuid4()}"
    server.run("queue", "create", name)
    return name


@pytest.fixture
def no_retry_delay(server: Handfast, queue: str) -> None:
    server.run("queue", "set", queue, "--retry", "1ms")


def left(hf: handfast.Handfast, queue: str) -> list[str]:
    """The messages in a queue. They are gone then."""
    found = []
    while True:
        try:
            found.append(hf.receive(queue, wait=0).text)
        except handfast.NoMessage:
            return found


def counts(hf: handfast.Handfast, queue: str) -> tuple[int, int]:
    """Receives a message. Returns its `attempts` and `abandoned`."""
    message = hf.receive(queue, wait=30)
    return message.attempts, message.abandoned


@pytest.fixture
def dead_letters(server: Handfast, queue: str) -> str:
    """The dead-letter queue of `queue` alone."""
    server.run("queue", "create", f"{queue}-dead")
    server.run("queue", "set", queue, "--dead-letter", f"{queue}-dead")
    return f"{queue}-dead"


@pytest.fixture(scope="session")
def postgres() -> Iterator[str]:
    with private_servers.postgres() as url:
        yield url


@pytest.fixture(scope="session")
def mariadb() -> Iterator[int]:
    with private_servers.mariadb() as port:
        yield port


@dataclasses.dataclass
class Database:
    """A registered database with a table `booking (body)`, which refuses the body "bad"."""

    name: str
    kind: Kind
    port: int
    address: str
    """The file of SQLite, or the name of the database on its server."""

    @property
    def insert(self) -> str:
        return f"insert into booking values ({'?' if self.kind == 'sqlite' else '%s'})"

    @property
    def is_two_phase(self) -> bool:
        return self.kind.endswith("two-phase")

    @property
    def is_mariadb(self) -> bool:
        return SHARED.get(self.kind, self.kind).startswith("mariadb")

    def connect(self, port: int | None = None) -> Any:
        if self.kind == "sqlite":
            return sqlite3.connect(self.address)
        if self.kind in ("postgres", "two-phase"):
            return psycopg.connect(f"host=127.0.0.1 port={port or self.port} user=handfast dbname={self.address}")
        if self.kind.startswith("psycopg2"):
            return psycopg2.connect(host="127.0.0.1", port=port or self.port, user="handfast", dbname=self.address)
        if self.kind == "mysqlclient":
            return MySQLdb.connect(host="127.0.0.1", port=port or self.port, user="app", database=self.address)
        flag = pymysql.constants.CLIENT.MULTI_STATEMENTS if self.kind == "mariadb-multi" else 0
        port = port or self.port
        return pymysql.connect(host="127.0.0.1", port=port, user="app", database=self.address, client_flag=flag)

    def has(self, bodies: list[str]) -> bool:
        """Whether the table has these rows. Those of a prepared transaction come a moment after its outcome."""
        until = time.monotonic() + (20 if self.is_two_phase else 0)
        while self.bodies() != bodies:
            if time.monotonic() >= until:
                return False
            time.sleep(0.01)
        return True

    def bodies(self) -> list[str]:
        with closing(self.connect()) as db:
            cursor = db.cursor()
            cursor.execute("select body from booking order by body")
            return [row[0] for row in cursor.fetchall()]


Databases = Callable[..., Database]
Proxies = Callable[[int], Proxy]


@pytest.fixture(scope="session")
def registered(request: pytest.FixtureRequest, server: Handfast, tmp_path_factory: pytest.TempPathFactory) -> Databases:
    made: dict[tuple[Kind, int], Database] = {}

    def register(kind: Kind, number: int) -> Database:
        name = f"{kind}-{number}"
        address = name.replace("-", "_")
        if kind == "sqlite":
            file = str(tmp_path_factory.mktemp(name) / "shop.db")
            with closing(sqlite3.connect(file)) as new:
                new.execute("create table made (number int)")
            server.add(name, "--sqlite", file)
            return Database(name, kind, 0, file)
        if kind in ("postgres", "two-phase"):
            url = request.getfixturevalue("postgres")
            with psycopg.connect(url, autocommit=True) as db:
                db.execute(f"create database {address}")
                port = db.info.port
            flags = ["--two-phase"] if kind == "two-phase" else []
            server.add(name, "--postgres", url.replace("/postgres", f"/{address}"), *flags)
            return Database(name, kind, port, address)
        port = request.getfixturevalue("mariadb")
        with pymysql.connect(host="127.0.0.1", port=port, user="app") as maria:
            maria.cursor().execute(f"create database {address}")
        server.add(name, "--database", f"mysql://app@127.0.0.1:{port}/{address}")
        return Database(name, kind, port, address)

    def get(kind: Kind, number: int = 1) -> Database:
        if kind in SHARED:
            return dataclasses.replace(get(SHARED[kind], number), kind=kind)
        if (kind, number) not in made:
            made[kind, number] = register(kind, number)
        return made[kind, number]

    return get


@pytest.fixture
def databases(registered: Databases) -> Databases:
    """Gives a registered database with an empty table, by its kind and a number."""

    def empty(kind: Kind, number: int = 1) -> Database:
        database = registered(kind, number)
        with closing(database.connect()) as db:
            db.cursor().execute("drop table if exists booking")
            db.cursor().execute("create table booking (body varchar(99) check (body <> 'bad'))")
            db.commit()
        return database

    return empty


@pytest.fixture(params=KINDS)
def database(request: pytest.FixtureRequest, databases: Databases) -> Database:
    return databases(request.param)


@pytest.fixture
def proxies() -> Iterator[Callable[[int], Proxy]]:
    made: list[Proxy] = []

    def proxy(port: int) -> Proxy:
        made.append(Proxy(port))
        return made[-1]

    yield proxy
    for each in made:
        each.close()
