"""The pytest fixtures for servers, databases, keys and proxies. The tests of the Python client use them too."""

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import cache
from pathlib import Path

import private_servers
import psycopg
import pymysql
import pytest
from key_files import Keys
from private_servers import Handfast, Stock
from proxy import Proxy
from stored import CREATE_BOOKING, Database

Proxies = Callable[[int], Proxy]
Registered = Callable[[str, int], Database]


@pytest.fixture(scope="session")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Handfast]:
    with Handfast(tmp_path_factory.mktemp("server")).running() as server:
        yield server


@pytest.fixture
def own_server(tmp_path: Path) -> Iterator[Handfast]:
    with Handfast(tmp_path).running() as server:
        yield server


@pytest.fixture(scope="session")
def postgres() -> Iterator[str]:
    with private_servers.postgres() as url:
        yield url


@pytest.fixture(scope="session")
def mariadb() -> Iterator[int]:
    with private_servers.mariadb() as port:
        yield port


@pytest.fixture(scope="session")
def mysql() -> Iterator[int]:
    with private_servers.mysql() as port:
        yield port


@pytest.fixture(scope="session")
def virtuoso() -> Iterator[int]:
    with private_servers.virtuoso() as port:
        yield port


@pytest.fixture(scope="session")
def stock(server: Handfast, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stock]:
    """The participant that is registered as `stock`."""
    with Stock(tmp_path_factory.mktemp("stock")) as stock:
        server.add("stock", "--participant", stock.url)
        yield stock


@pytest.fixture(scope="session")
def registered(
    request: pytest.FixtureRequest, server: Handfast, tmp_path_factory: pytest.TempPathFactory
) -> Registered:
    """Gives a database by its kind and a number, and registers it on first use."""

    @cache
    def register(kind: str, number: int) -> Database:
        name = f"{kind}-{number}"
        address, port = name.replace("-", "_"), 0
        if kind == "virtuoso":
            assert number == 1, "Virtuoso has a single database"
            database = Database(name, kind, request.getfixturevalue(kind), "")
            database.run(CREATE_BOOKING)
            server.add_over_odbc(name, database.data_source(), "--commits-are-durable")
            return database
        if kind == "sqlite":
            address = str(tmp_path_factory.mktemp(name) / "shop.db")
            with closing(sqlite3.connect(address)) as new:
                new.execute("create table made (number int)")
        elif kind.startswith(("mariadb", "mysql")):
            port = request.getfixturevalue(kind.partition("-")[0])
            with pymysql.connect(host="127.0.0.1", port=port, user="app") as maria:
                maria.cursor().execute(f"create database {address}")
        else:
            with psycopg.connect(request.getfixturevalue("postgres"), autocommit=True) as db:
                db.execute(f"create database {address}")
                port = db.info.port
        database = Database(name, kind, port, address)
        if kind == "odbc":
            server.add_over_odbc(name, database.data_source(), "--commits-are-durable")
        else:
            server.add(name, "--database", database.url(), *(["--two-phase"] if database.is_two_phase else []))
        return database

    return register


@pytest.fixture(scope="session")
def keys(tmp_path_factory: pytest.TempPathFactory) -> Keys:
    return Keys(tmp_path_factory.mktemp("keys"))


@pytest.fixture
def proxies() -> Iterator[Proxies]:
    made: list[Proxy] = []

    def proxy(port: int) -> Proxy:
        made.append(Proxy(port))
        return made[-1]

    yield proxy
    for each in made:
        each.close()
