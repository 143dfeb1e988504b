"""A program that was written against commit e60f778f. It has to go on working, so this file is never changed."""

from __future__ import annotations

import asyncio
import sqlite3
import warnings
from collections.abc import Iterator
from contextlib import closing, contextmanager
from datetime import timedelta

import handfast
from handfast import Handfast, Message, Received
from handfast.worker import Reject, Worker


@contextmanager
def failing(kind: type[handfast.HandfastError], what: str) -> Iterator[None]:
    try:
        yield
    except kind as error:
        print(f"{what}: {kind.__name__}", *([error.code] if isinstance(error, handfast.Refused) else []))


def sends(hf: Handfast) -> None:
    hf.create_queue("invoices", exist_ok=True, max_attempts=3, quota="1MiB", ttbr=timedelta(days=1))
    first = hf.send("invoices", "17", once="invoice-17")
    again = hf.send_once("invoices", "17", "invoice-17")
    print("repeated:", again.repeated, again.ids == [first])
    with failing(handfast.Refused, "used id"):
        hf.send("invoices", "other", once="invoice-17")
    hf.producer("billing", take_over=True).send_many("invoices", ["18", "19"])
    print("producer:", hf.producer("billing").next)
    later = hf.send(r".\private$\invoices", "20", after=timedelta(hours=1))
    view = hf.queue("invoices")
    print("queue:", view.messages, view.scheduled, view.max_attempts)
    page = hf.peek("invoices", limit=2)
    with hf.transaction() as tx:
        tx.cancel("invoices", later)
        tx.reject_message(tx.receive_at("invoices", page[1].place), "no amount")
    letter = hf.dead_letter(page[1].id).dead_letter
    assert letter
    print("dead letter:", letter.queue, letter.reason, letter.error)
    hf.return_dead_letters([page[1].id])
    print("after the first:", *(each.text for each in hf.peek("invoices", after=page[0].place)))
    hf.set_queue("invoices", quota_messages=3)
    with failing(handfast.QueueFull, "full"):
        hf.send("invoices", "21", wait=0.01)
    print("purged:", hf.purge_queue("invoices"))
    hf.send("invoices", "22", express=True)
    with hf.open_exclusive("invoices", wait=30) as reader, reader.transaction() as tx:
        print("exclusive:", reader.is_held, tx.receive("invoices").text)
    hf.delete_queue("invoices", discard=True)
    with failing(handfast.QueueNotFound, "deleted"):
        hf.queue("invoices")


def orders(hf: Handfast) -> None:
    hf.create_queue("orders", order="key", max_attempts=1)
    hf.create_queue("shipments")
    hf.send_many("orders", ["lamp", "desk"], key="ann")
    hf.send_many("orders", [Message(body, key="bob") for body in ("chair", "bad", "")])
    print("keys:", sorted((each.key, each.messages, each.state) for each in hf.keys("orders")))
    with closing(sqlite3.connect("shop.db")) as db, hf.transaction() as tx:
        batch = tx.receive_many("orders", max=10, wait=30, key="ann")
        tx.join("ledger", db)
        db.executemany("insert into booking values (?)", [[order.text] for order in batch])
        tx.move_to(batch[0], "shipments")
    print("batch:", len(batch), tx.outcome and tx.outcome.state, hf.receive("shipments").id == batch[0].id)

    worker = Worker()

    @worker.handler("orders", concurrency=2, join={"ledger": lambda: sqlite3.connect("shop.db")}, timeout=120)
    def book(tx: handfast.Transaction, order: Received, db: sqlite3.Connection) -> None:
        if not order.body:
            worker.stop()
            raise Reject("empty")
        db.execute("insert into booking values (?)", [order.text])
        tx.send_with_commit("shipments", order.to_message())

    worker.run()
    shipment = hf.receive("shipments")
    print("shipped:", shipment.text, shipment.key)
    for letter in (hf.receive("dead-letter"), hf.receive("dead-letter")):
        print("failed:", repr(letter.text), letter.dead_letter and letter.dead_letter.reason)
    with closing(sqlite3.connect("shop.db")) as db:
        print("rows:", *(body for (body,) in db.execute("select body from booking")))


def topics(hf: Handfast) -> None:
    hf.create_queue("prices", topic=True)
    hf.create_queue("acks")
    with hf.temporary_queue() as mine:
        hf.subscribe("prices", mine.name, where="region=emea")
        print("subscriptions:", [(each.filters, each.state) for each in hf.subscriptions("prices")])
        hf.send("prices", Message("70", headers={"region": "apac"}), wait_reached=30)
        price = Message("71", headers={"region": "emea"}, acknowledge=["receive"], acknowledge_to="acks")
        sent = hf.send("prices", price)
        copy, ack = hf.receive(mine.name), hf.receive("acks")
        print("copy:", copy.text, copy.topic)
        print("acknowledged:", ack.acknowledgment_class, ack.class_number, ack.correlation_id.decode() == sent)
        hf.unsubscribe("prices", mine.name)


def signatures(hf: Handfast) -> None:
    hf.create_queue("salaries", recipient=handfast.PublicKey.read("payroll.pub"), require="encrypted")
    with failing(handfast.Refused, "plaintext"):
        hf.send("salaries", "100")
    hf.send("salaries", "100", sign="shop.key", encrypt_to=hf.recipient("salaries"))
    salary, signers = hf.receive("salaries"), handfast.TrustedKeys.read("shop.pub")
    print("signed:", salary.verify(signers).name, salary.decrypt(handfast.PrivateKey.read("payroll.key")))
    with failing(handfast.BadSignature, "other queue"):
        salary.verify(signers, signed_for="orders")
    with failing(handfast.BadSignature, "unregistered"):
        hf.verify(salary)
    with failing(handfast.BadEncryption, "other key"):
        salary.decrypt(handfast.PrivateKey.read("shop.key"))


def shared(hf: Handfast) -> None:
    with hf.transaction() as tx:
        with handfast.connect() as other, other.join_transaction(tx.export()) as part:
            part.send("shipments", "pick")
        with failing(handfast.NoMessage, "before the commit"):
            hf.receive("shipments", wait=0)
    print("shared:", hf.receive("shipments").text)
    with failing(handfast.RolledBack, "unused token"), hf.transaction() as tx:
        tx.export()


async def requests() -> None:
    worker = Worker()

    @worker.handler("quotes", batch=10)
    async def quote(tx: handfast.AsyncTransaction, batch: list[Received]) -> None:
        for request in batch:
            if "item" in request.json():
                await tx.reply(request, Message.json({"price": request.json()["item"] * 2}))
            else:
                await tx.reject_message(request, "no item")

    async with handfast.AsyncHandfast() as hf:
        await hf.create_queue("quotes")
        await hf.create_queue("replies", order="correlation")
        with failing(handfast.NoReply, "no responder"):
            await hf.request("quotes", '{"item": 4}', wait=0.05, reply_to="replies", once="quote-4")
        serving = asyncio.create_task(worker.serve())
        print("late reply:", (await hf.request("quotes", '{"item": 4}', reply_to="replies", once="quote-4")).json())
        print("reply:", (await hf.request("quotes", Message.json({"item": 7}))).json())
        with failing(handfast.RequestFailed, "rejected request"):
            await hf.request("quotes", "{}")
        worker.stop()
        await serving


warnings.simplefilter("ignore", handfast.UnsafeSqliteWarning)
with handfast.connect() as client:
    for step in (sends, orders, topics, signatures, shared):
        step(client)
asyncio.run(requests())
