"""Tests that an asyncio client's `within` belongs to the database transaction that was open when it was called."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable
from typing import Any, Callable

import psycopg
import pytest
from conftest import Database, Databases, left
from private_servers import Handfast
from proxy import ANY
from server_fixtures import Proxies

import handfast

Program = Callable[[handfast.AsyncHandfast, Any], Awaitable[None]]


@pytest.fixture
def shop(databases: Databases, monkeypatch: pytest.MonkeyPatch) -> Database:
    monkeypatch.setattr("handfast._anchors.BLOCKS_FOR", 60)
    return databases("postgres")


def run(url: str, shop: Database, program: Program) -> None:
    async def main() -> None:
        async with handfast.AsyncHandfast(url) as client, await psycopg.AsyncConnection.connect(shop.url()) as db:
            await program(client, db)

    asyncio.run(main())


async def send(client: handfast.AsyncHandfast, shop: Database, db: Any, queue: str, body: str) -> None:
    async with client.within(shop.name, db.execute) as tx:
        await tx.send(queue, body)


@pytest.mark.parametrize("is_first_call", [True, False])
def test_the_rest_of_a_failed_gather_sends_nothing_with_the_next_transaction(
    server: Handfast, hf: handfast.Handfast, queue: str, shop: Database, is_first_call: bool
) -> None:
    async def fail() -> None:
        raise KeyError

    async def program(client: handfast.AsyncHandfast, db: Any) -> None:
        if not is_first_call:
            await send(client, shop, db, queue, "undone")
            await db.rollback()
        await db.execute(shop.insert, ["undone"])
        sending = asyncio.ensure_future(send(client, shop, db, queue, "undone"))
        with pytest.raises(KeyError):
            await asyncio.gather(sending, fail())
        await db.rollback()
        await db.execute(shop.insert, ["next"])
        with contextlib.suppress(handfast.RolledBack):
            await sending
        await send(client, shop, db, queue, "next")
        await db.commit()

    run(server.url, shop, program)
    assert (hf.receive(queue, wait=30).text, left(hf, queue), shop.bodies()) == ("next", [], ["next"])


def test_concurrent_calls_share_a_transaction(
    server: Handfast, hf: handfast.Handfast, queue: str, shop: Database
) -> None:
    async def program(client: handfast.AsyncHandfast, db: Any) -> None:
        await asyncio.gather(*(send(client, shop, db, queue, body) for body in "abc"))
        await db.commit()

    run(server.url, shop, program)
    assert sorted(hf.receive(queue, wait=30).text for _ in "abc") == list("abc")


def test_a_lost_server_leaves_the_transaction_usable(
    server: Handfast, queue: str, shop: Database, proxies: Proxies
) -> None:
    async def program(client: handfast.AsyncHandfast, db: Any) -> None:
        await send(client, shop, db, queue, "sent")
        await db.execute(shop.insert, ["kept"])
        proxy.lose_request = ANY
        with pytest.raises(handfast.Lost):
            await send(client, shop, db, queue, "never")
        await db.commit()

    proxy = proxies(server.port)
    run(proxy.url, shop, program)
    assert shop.bodies() == ["kept"]


def test_a_server_that_has_become_older_needs_no_anchor(
    server: Handfast, hf: handfast.Handfast, queue: str, shop: Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def program(client: handfast.AsyncHandfast, db: Any) -> None:
        for body in "abc":
            await send(client, shop, db, queue, body)
            await db.commit()
            monkeypatch.setattr("handfast._session.VERSION", 14)
            client.close()

    run(server.url, shop, program)
    assert [hf.receive(queue, wait=30).text for _ in "abc"] == list("abc")
