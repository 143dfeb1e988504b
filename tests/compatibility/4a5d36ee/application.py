"""A program that was written against commit 4a5d36ee. It has to go on working, so this file is never changed."""

from __future__ import annotations

import asyncio
import sqlite3
import warnings
from contextlib import closing

import aiosqlite

import handfast
from handfast import AsyncHandfast, Handfast, Message, Received
from handfast.worker import Worker

INSERT = "insert into booking values (?)"


def connect() -> sqlite3.Connection:
    return sqlite3.connect("shop.db", timeout=30)


def within(hf: Handfast, db: sqlite3.Connection) -> None:
    for body, end in (("ghost", db.rollback), ("lamp", db.commit)):
        db.execute("begin immediate")
        with hf.within("ledger", db.execute, timeout=120) as tx:
            tx.send("orders", body)
        end()
    for row in ("bad", "lamp"):
        try:
            with hf.transaction() as tx, db:
                order = tx.receive("orders", wait=60)
                print("order:", order.text, order.attempts, order.deliveries, order.redelivered)
                db.execute("begin immediate")
                with tx.within("ledger", db.execute):
                    tx.send("shipments", row)
                    db.execute(INSERT, [row])
        except sqlite3.IntegrityError:
            print("refused:", row)
    print("shipped:", tx.outcome and tx.outcome.state, hf.receive("shipments", wait=60).text)


async def awaited() -> None:
    async with AsyncHandfast() as hf, aiosqlite.connect("shop.db", timeout=30) as db:
        await hf.connect()
        await db.execute("begin immediate")
        async with hf.within("ledger", db.execute, timeout=120) as tx:
            await tx.send("orders", "desk")
        await db.commit()
        async with hf.transaction() as tx:
            order = await tx.receive("orders", wait=60)
            await db.execute("begin immediate")
            async with tx.within("ledger", db.execute):
                await db.execute(INSERT, [order.text])
                await tx.send("shipments", order.text)
            await db.commit()
        print("asyncio:", (await hf.receive("shipments", wait=60)).text)


def subscriber(hf: Handfast, db: sqlite3.Connection) -> None:
    hf.create_queue("offers", topic=True)
    hf.subscribe("offers", "orders", where="selector~=region IN ('emea', 'amer')")
    regions = {"safe": "apac", "chair": "emea", "shelf": "amer", "pen": "emea"}
    hf.send_many("offers", [Message(body, headers={"region": region}) for body, region in regions.items()])
    with hf.transaction() as tx:
        order = tx.receive("orders", wait=60)
        tx.join("ledger", db, isolation="serializable")
        db.execute(INSERT, [order.text])

    worker = Worker()

    @worker.handler("orders", join={"ledger": connect}, isolation="serializable", prefetch=8)
    def book(tx: handfast.Transaction, order: Received, db: sqlite3.Connection) -> None:
        db.execute(INSERT, [order.text])
        if order.text == "pen":
            worker.stop()

    worker.run()


warnings.simplefilter("ignore", handfast.UnsafeSqliteWarning)
with handfast.connect() as client, closing(connect()) as shop:
    client.create_queue("orders", retry="1ms")
    client.create_queue("shipments", order="key", max_blocked="1h")
    within(client, shop)
    asyncio.run(awaited())
    subscriber(client, shop)
    print("rows:", *(body for (body,) in shop.execute("select body from booking")))
