"""Tests failures that look like an outage but recur with one message."""

import asyncio

import asyncpg
import pytest
from conftest import Databases, counts
from private_servers import Handfast

import handfast

pytestmark = pytest.mark.usefixtures("no_retry_delay")


def test_a_failure_beside_a_running_statement_of_asyncpg_is_counted(
    server: Handfast, hf: handfast.Handfast, queue: str, databases: Databases
) -> None:
    shop = databases("postgres")
    hf.send(queue, "order")

    async def main() -> None:
        db = await asyncpg.connect(host="127.0.0.1", port=shop.port, user="handfast", database=shop.address)
        async with handfast.AsyncHandfast(server.url) as client, client.transaction() as tx:
            await tx.receive(queue)
            await tx.join(shop.name, db)
            await asyncio.gather(db.execute("select pg_sleep(1)"), db.execute("select 1"))

    with pytest.raises(asyncpg.InterfaceError, match="another operation"):
        asyncio.run(main())
    assert counts(hf, queue) == (0, 1)
