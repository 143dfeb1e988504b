"""Handfast: receive a message, change a database and send a message in one transaction.

```python
import handfast, psycopg

hf = handfast.connect()
with psycopg.connect("dbname=shop") as db, hf.transaction() as tx:
    order = tx.receive("orders", wait=5)
    tx.join("ledger", db, isolation="read committed")
    db.execute("insert into orders(body) values (%s)", [order.text])
    tx.send("shipments", "ship it")
```
"""

from ._asyncio import AsyncDependent, AsyncExclusiveReader, AsyncHandfast, AsyncTransaction
from ._blocking import Dependent, ExclusiveReader, Handfast, Transaction
from ._foreign import Branch, Xid
from ._operations import AsyncQueuesBranch, QueuesBranch
from ._producer import AsyncProducer, Producer
from ._temporary import AsyncTemporaryQueue, TemporaryQueue
from .errors import (
    BadEncryption,
    BadSignature,
    EndedByProgram,
    HandfastError,
    Heuristic,
    JoinError,
    Lost,
    NoMessage,
    NoReply,
    NotCommitted,
    NotReached,
    Outcome,
    QueueFull,
    QueueNotFound,
    Refused,
    RequestError,
    RequestFailed,
    RetryAfter,
    RolledBack,
    Unknown,
    Unreachable,
    Unreadable,
)
from .keypairs import PrivateKey, PublicKey, TrustedKeys
from .messages import DeadLetter, Message, PeekedMessage, Received, Sent, Signer
from .views import KeyView, MembersView, MemberView, PublicQueueView, QueueView, SubscriptionView

connect = Handfast

__all__ = [
    "AsyncDependent",
    "AsyncExclusiveReader",
    "AsyncHandfast",
    "AsyncProducer",
    "AsyncQueuesBranch",
    "AsyncTemporaryQueue",
    "AsyncTransaction",
    "BadEncryption",
    "BadSignature",
    "Branch",
    "DeadLetter",
    "Dependent",
    "EndedByProgram",
    "ExclusiveReader",
    "Handfast",
    "HandfastError",
    "Heuristic",
    "JoinError",
    "KeyView",
    "Lost",
    "MemberView",
    "MembersView",
    "Message",
    "NoMessage",
    "NoReply",
    "NotCommitted",
    "NotReached",
    "Outcome",
    "PeekedMessage",
    "PrivateKey",
    "Producer",
    "PublicKey",
    "PublicQueueView",
    "QueueFull",
    "QueueNotFound",
    "QueueView",
    "QueuesBranch",
    "Received",
    "Refused",
    "RequestError",
    "RequestFailed",
    "RetryAfter",
    "RolledBack",
    "Sent",
    "Signer",
    "SubscriptionView",
    "TemporaryQueue",
    "Transaction",
    "TrustedKeys",
    "Unknown",
    "Unreachable",
    "Unreadable",
    "Xid",
    "connect",
]
