"""Handfast: receive a message, change a database and send a message in one transaction.

import handfast, psycopg

hf = handfast.connect()
with psycopg.connect("dbname=shop") as db, hf.transaction() as tx:
    order = tx.receive("orders", wait=5)
    tx.join("ledger", db)
    db.execute("insert into orders(body) values (%s)", [order.text])
    tx.send("shipments", "ship it")
"""

from ._asyncio import AsyncHandfast, AsyncTransaction
from ._blocking import Handfast, Transaction
from ._foreign import Branch, Xid
from .errors import (
    EndedByProgram,
    HandfastError,
    Heuristic,
    JoinError,
    Lost,
    NoMessage,
    NotCommitted,
    Outcome,
    Refused,
    RequestError,
    RolledBack,
    Unknown,
    Unreachable,
    Unreadable,
    UnsafeSqliteWarning,
)
from .messages import DeadLetter, Message, Received

connect = Handfast

__all__ = [
    "AsyncHandfast",
    "AsyncTransaction",
    "Branch",
    "DeadLetter",
    "EndedByProgram",
    "Handfast",
    "HandfastError",
    "Heuristic",
    "JoinError",
    "Lost",
    "Message",
    "NoMessage",
    "NotCommitted",
    "Outcome",
    "Received",
    "Refused",
    "RequestError",
    "RolledBack",
    "Transaction",
    "Unknown",
    "Unreachable",
    "Unreadable",
    "UnsafeSqliteWarning",
    "Xid",
    "connect",
]
