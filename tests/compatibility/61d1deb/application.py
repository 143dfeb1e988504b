"""A program that was written against the Python client of commit 61d1deb. Programs like it have to go on working, so this
file is never changed.

Arguments: the server's program, the URL of a PostgreSQL, and the port of a MariaDB with the database `shop`.
"""

import asyncio
import contextlib
import json
import os
import sqlite3
import subprocess
import sys
import time
from datetime import datetime

import psycopg
import pymysql

import handfast
from handfast.errors import NoMessage, Refused
from handfast.messages import Message

PROGRAM, POSTGRES, MARIADB_PORT = sys.argv[1:]
SHOP = POSTGRES.rpartition("/")[0] + "/compatibility"


def command(*words):
    return subprocess.run([PROGRAM, *words], check=True, capture_output=True, text=True).stdout


def raised(kind, call, *arguments, **keywords):
    try:
        call(*arguments, **keywords)
    except kind as error:
        return error
    raise AssertionError(f"{call} did not raise {kind}")


def set_up():
    """Returns a connection and the sign for a parameter, by the name of the resource."""
    for queue in ("orders", "shipments"):
        command("queue", "create", queue, "--max-attempts", "2", "--retry", "10ms")
    command("queue", "create", "small", "--quota-messages", "1")
    maria = pymysql.connect(host="127.0.0.1", port=int(MARIADB_PORT), user="app", database="shop")
    databases = {
        "lite": (sqlite3.connect("shop.db"), "?"),
        "pg": (psycopg.connect(SHOP), "%s"),
        "maria": (maria, "%s"),
    }
    for db, _ in databases.values():
        db.cursor().execute("create table compatible (body varchar(20) check (body <> 'bad'))")
        db.commit()
    command("resource", "add", "lite", "--sqlite", os.path.abspath("shop.db"))
    command("resource", "add", "pg", "--postgres", SHOP)
    command("resource", "add", "maria", "--database", f"mysql://app@127.0.0.1:{MARIADB_PORT}/shop")
    while not all(each["attached"] for each in json.loads(command("resource", "list", "--output", "json"))):
        time.sleep(0.05)
    return databases


def messages(hf):
    first = hf.send(queue="orders", message=Message("ö", "label", b"id", "shipments", 5, 600.0, False, {"a": b"1"}))
    rest = hf.send_many(queue="orders", messages=(bytes(300_000), Message.json({"id": 2}, label="json")))
    order = hf.receive(queue="orders", wait=5)
    assert isinstance(order, handfast.Received)
    assert (order.id, order.queue, order.text, order.body) == (first, "orders", "ö", "ö".encode())
    assert (order.label, order.correlation_id, order.response_queue) == ("label", b"id", "shipments")
    assert (order.priority, order.headers, order.attempts, order.abandoned) == (5, {"a": b"1"}, 0, 0)
    assert isinstance(order.sent_at, datetime) and order.arrived_at.tzinfo and order.dead_letter is None
    assert hf.receive("orders").id == rest[0] and hf.receive("orders").json() == {"id": 2}


def book(hf, name, db, sign):
    with hf.transaction(timeout=30) as tx:
        order = tx.receive("orders", wait=10)
        tx.join(name=name, connection=db)
        db.cursor().execute(f"insert into compatible values ({sign})", [order.text])
        tx.send("shipments", order.text)
    return tx.id


def transactions(hf, name, db, sign):
    hf.send("orders", "good")
    state, reason = hf.outcome(id=book(hf, name, db, sign))
    assert (state, reason, hf.receive("shipments").text) == ("committed", "", "good")
    hf.send("orders", "bad")
    for _ in range(2):
        raised((sqlite3.Error, psycopg.Error, pymysql.Error), book, hf, name, db, sign)
    dead = hf.receive("dead-letter", wait=10)
    assert isinstance(dead.dead_letter, handfast.DeadLetter) and dead.dead_letter.died_at
    assert (dead.text, dead.dead_letter.queue, dead.dead_letter.reason) == ("bad", "orders", "MaxAttempts")
    cursor = db.cursor()
    cursor.execute("select body from compatible")
    assert list(cursor.fetchall()) == [("good",)]
    db.rollback()
    with contextlib.suppress(handfast.RolledBack), hf.transaction() as tx:
        tx.join(name, db)
        db.commit()
        tx.commit()
        raise AssertionError("a commit of the program went unnoticed")


def endings(hf):
    hf.send("orders", "order")
    with contextlib.suppress(KeyError), hf.transaction() as tx:
        tx.receive("orders")
        raise KeyError
    tx = hf.transaction()
    assert tx.id is None and tx.receive("orders", wait=10).attempts == 0
    tx.rollback()
    with hf.transaction() as tx:
        assert tx.receive("orders", wait=10).attempts == 0
        tx.rollback(error="no id")
    with hf.transaction() as tx:
        assert tx.receive("orders", wait=10).attempts == 1
        tx.reject(error="never")
    assert hf.receive("dead-letter", wait=10).dead_letter.error == "never"


def errors(hf):
    assert raised(NoMessage, hf.receive, "orders", wait=0).is_retryable
    missing = raised(Refused, hf.send, "missing", "body")
    assert (missing.code, missing.is_retryable, missing.may_have_happened) == (2, False, False)
    hf.send("small", "first")
    full = raised(handfast.RequestError, hf.send, "small", "second")
    assert (full.code, full.is_retryable) == (8, True)
    with contextlib.suppress(handfast.NotCommitted), hf.transaction() as tx:
        raised(handfast.JoinError, tx.join, "pg", sqlite3.connect(":memory:"))
    raised(ValueError, handfast.Handfast, url="localhost")
    raised(TypeError, hf.send, "orders", 7)
    for kind in (handfast.Unreachable, handfast.Lost, handfast.Unreadable, handfast.Heuristic):
        assert isinstance(kind("text"), handfast.HandfastError)
    assert not handfast.RolledBack("text", "id", is_retryable=False).is_retryable
    assert handfast.Unknown("id", lambda: handfast.Outcome("committed")).ask_again().state == "committed"


def branches(hf):
    branch = hf.branch(timeout=30)
    xid = branch.xid(7, "global", b"queues")
    assert xid == handfast.Xid(format_id=7, gtrid=b"global", bqual=b"queues")
    branch.tpc_begin(xid)
    branch.send_many("orders", ["one", "two"])
    branch.tpc_prepare()
    assert branch.tpc_recover() == [xid]
    hf.branch().tpc_commit(xid)
    for end in ("tpc_rollback", "tpc_commit"):
        branch = hf.branch()
        branch.tpc_begin(branch.xid(7, end, "queues"))
        assert branch.receive("orders", wait=10).text == "one"
        getattr(branch, end)()
    assert hf.receive("orders").text == "two"


async def tasks():
    async with handfast.AsyncHandfast(os.environ["HANDFAST_SERVER"]) as hf:
        await asyncio.gather(hf.send("orders", "one"), hf.send_many("orders", ["two"]))
        async with await psycopg.AsyncConnection.connect(SHOP) as db:
            async with hf.transaction(30) as tx:
                order = await tx.receive("orders", 10)
                await tx.join("pg", db)
                await db.execute("insert into compatible values (%s)", [order.text])
                await tx.send("shipments", order.body)
        assert (await hf.outcome(tx.id)).state == "committed"
        assert {(await hf.receive(queue)).text for queue in ("orders", "shipments")} == {"one", "two"}


def main():
    with psycopg.connect(POSTGRES, autocommit=True) as db:
        db.execute("create database compatibility")
    databases = set_up()
    with handfast.connect() as hf:
        messages(hf)
        for name, (db, sign) in databases.items():
            transactions(hf, name, db, sign)
        endings(hf)
        errors(hf)
        hf.close()
        branches(hf)
    asyncio.run(tasks())
    print("everything works")


main()
