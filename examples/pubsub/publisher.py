"""Applies changes to the stock and publishes them. Each line of standard input is ID,KIND,ITEM,EVENT,PIECES."""

import csv
import sqlite3
import sys

import handfast

CHANGE = """
    insert into stock (item, kind, pieces, recalled, version) values (?, ?, ?, ?, ?)
    on conflict (item) do update
    set pieces = pieces + excluded.pieces, recalled = recalled or excluded.recalled, version = excluded.version
    where version < excluded.version
    returning *"""

hf = handfast.connect()
db = sqlite3.connect("hq.db", timeout=60)
db.row_factory = sqlite3.Row

for number, kind, item, event, pieces in csv.reader(sys.stdin):
    with hf.transaction() as tx:
        tx.join("stock", db)
        rows = db.execute(CHANGE, [item, kind, pieces, event == "recall", number]).fetchall()
        if not rows:
            continue  # an earlier run has applied and published this change
        [row] = rows
        headers = {"kind": kind}  # subscribers filter by this
        priority = 7 if event == "recall" else 3
        tx.send("goods", handfast.Message.json(dict(row), label=event, headers=headers, priority=priority))
        if event == "delivery":
            offer = handfast.Message.json(
                dict(row), label="offer", headers=headers, time_to_be_received=2, drop_expired=True
            )
            tx.send("goods", offer)
