"""Runs the Python sections of the guide to frameworks as written, each with a good and a bad message."""

from __future__ import annotations

import ast
import asyncio
import re
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import asyncpg
import flask
import flask_sqlalchemy
import pytest
from conftest import KINDS, Database, Databases, left, new_queue
from private_servers import Handfast
from stored import eventually
from test_sqlalchemy import url

import handfast
from handfast.worker import Worker

GUIDE = Path(__file__).parents[3] / "docs" / "guides" / "frameworks.md"


# `within` refuses a resource with two phases, and the guide has no connection for multiple statements.
@pytest.fixture(params=[kind for kind in KINDS if not kind.endswith(("two-phase", "multi"))])
def database(request: pytest.FixtureRequest, databases: Databases) -> Database:
    return databases(request.param)


class Shop:
    def __init__(self, hf: handfast.Handfast, database: Database) -> None:
        self._hf, self._database = hf, database
        self._dead, self._shipments = new_queue(hf), new_queue(hf)
        self.orders = new_queue(hf, dead_letter=self._dead, max_attempts=1)

    def run(self, heading: str, **variables: object) -> Any:
        """Runs the code of a section with this shop's names. Returns a coroutine if the code awaits."""
        found = re.search(rf"\n#+ {heading}\n.*?```python\n(.*?)```", GUIDE.read_text("utf-8"), re.DOTALL)
        assert found, f"the guide has no section {heading}"
        code = found[1].replace("%s", "?") if self._database.kind == "sqlite" else found[1]
        for written, name in (("shop", self._database.name), ("orders", self.orders), ("shipments", self._shipments)):
            code = code.replace(f'"{written}"', f'"{name}"')
        self.variables: dict[str, Any] = variables
        return eval(compile(code, heading, "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT), variables)

    def stored(self) -> tuple[list[str], ...]:
        """The rows, the shipments and the dead letters."""
        eventually(lambda: self._hf.queue(self.orders).messages == 0)
        return self._database.bodies(), left(self._hf, self._shipments), left(self._hf, self._dead)


@contextmanager
def flask_shop(server: Handfast, hf: handfast.Handfast, database: Database) -> Iterator[Shop]:
    shop, app = Shop(hf, database), flask.Flask(__name__)
    app.config["SQLALCHEMY_DATABASE_URI"] = url(database)
    db: Any = flask_sqlalchemy.SQLAlchemy(app)
    booking = type("Booking", (db.Model,), {"body": db.Column(db.String, primary_key=True)})
    shop.run("Flask-SQLAlchemy", app=app, db=db, hf=hf, worker=Worker(server.url), Booking=booking)
    try:
        yield shop
    finally:
        with app.app_context():
            db.engine.dispose()


def test_flask_sqlalchemy(server: Handfast, hf: handfast.Handfast, database: Database) -> None:
    database.run("drop table booking", "create table booking (body varchar(99) check (body not like '% bad'))")
    with flask_shop(server, hf, database) as shop:
        client = shop.variables["app"].test_client()
        assert [client.post(f"/orders/{each}").status_code for each in ("bad", "lamp")] == [500, 201]
        eventually(lambda: hf.peek(shop.orders))
        hf.send(shop.orders, "bad")
        shop.variables["worker"].run(until_empty=True)
    assert shop.stored() == (["ordered lamp", "shipped lamp"], ["lamp"], ["bad"])


def test_db_api(hf: handfast.Handfast, database: Database) -> None:
    shop = Shop(hf, database)
    hf.send_many(shop.orders, ["lamp", "bad"])
    with closing(database.connect()) as db:
        shop.run("Python's DB-API", hf=hf, db=db)
        with pytest.raises(db.Error, match=r"(?i)constraint"):
            shop.run("Python's DB-API", hf=hf, db=db)
    assert shop.stored() == (["lamp"], ["lamp"], ["bad"])


def test_asyncpg(server: Handfast, hf: handfast.Handfast, databases: Databases) -> None:
    database = databases("postgres")
    shop = Shop(hf, database)
    hf.send_many(shop.orders, ["lamp", "bad"])

    async def main() -> None:
        async with (
            handfast.AsyncHandfast(server.url) as client,
            asyncpg.create_pool(database.url(), min_size=1) as pool,
        ):
            await shop.run("asyncpg", hf=client, pool=pool)
            with pytest.raises(asyncpg.CheckViolationError):
                await shop.run("asyncpg", hf=client, pool=pool)

    asyncio.run(main())
    assert shop.stored() == (["lamp"], ["lamp"], ["bad"])
