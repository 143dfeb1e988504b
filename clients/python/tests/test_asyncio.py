import asyncio
import inspect
from collections.abc import Callable
from contextlib import closing

import pytest
from conftest import Database, counts
from private_servers import Handfast

import handfast


def test_tasks_share_a_client(server: Handfast, queue: str, database: Database) -> None:
    async def work(hf: handfast.AsyncHandfast) -> None:
        with closing(database.connect()) as db:
            while True:
                try:
                    async with hf.transaction() as tx:
                        order = await tx.receive(queue, wait=0)
                        await tx.join(database.name, db)
                        db.cursor().execute(database.insert, [order.text])
                except handfast.NoMessage:
                    return

    async def main() -> None:
        async with handfast.AsyncHandfast(server.url) as hf:
            await hf.send_many(queue, [f"{number:02}" for number in range(20)])
            await asyncio.gather(*(work(hf) for _ in range(4)))

    asyncio.run(main())
    assert database.has([f"{number:02}" for number in range(20)])


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
def test_a_call_without_await_rolls_back(server: Handfast, hf: handfast.Handfast, queue: str) -> None:
    async def main(forget: Callable[[handfast.AsyncTransaction], object]) -> None:
        async with handfast.AsyncHandfast(server.url) as client, client.transaction() as tx:
            assert inspect.iscoroutinefunction(tx.send)
            await tx.receive(queue)
            forget(tx)

    for forget in (lambda tx: tx.send(queue, "never"), lambda tx: tx.reject("no id")):
        hf.send(queue, "order")
        with pytest.raises(handfast.RolledBack, match=r"tx\.(send|reject)\(\) failed: it was never awaited"):
            asyncio.run(main(forget))
        assert counts(hf, queue) == (0, 1)
