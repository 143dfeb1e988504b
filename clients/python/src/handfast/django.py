"""Django's `atomic`, with messages: rows, sends and receives commit together.

```python
with handfast.django.atomic("shop") as tx:
    order = Order.objects.create(article="lamp")
    tx.send("orders", str(order.pk))
```
"""

import contextlib
import functools
import threading
from collections.abc import Iterator
from typing import Any

from django.db import transaction

from ._arguments import as_text
from ._blocking import Handfast, Transaction
from ._commit._state import TIMEOUT
from ._connection._target import server_url
from ._orms._django import Enclosed, joined
from ._work import Work, handled
from .errors import JoinError

__all__ = ["atomic", "outside_handler"]


@functools.cache
def _shared_client(url: str) -> Handfast:
    return Handfast(url)


def _handler_within(resource: str, connection: Any) -> Work | None:
    """The transaction of the running handler, if that is inside `within` on this connection."""
    work, thread = handled.get() or (None, None)
    is_inside = work and work.within.is_inside(resource) and connection.in_atomic_block
    return work if is_inside and thread is threading.current_thread() else None


def _join_handler(resource: str, connection: Any) -> None:
    """A transaction of its own would commit again with each delivery of the handler's message."""
    work, thread = handled.get() or (None, None)
    if work is None or work.outcome is not None or joined(connection):
        return
    own = "pass client= for a transaction of its own"
    if thread is not threading.current_thread():
        text = "Django cannot join the transaction of an async handler, or from another thread"
        raise JoinError._misuse(f"{text}; use a plain function as the handler or aenqueue in a task, or {own}")
    if connection.in_atomic_block:
        text = f"Django's connection {connection.alias!r} cannot join the handler's transaction inside an atomic block"
        raise JoinError._misuse(f"{text}; call tx.join({resource!r}, connection) before that block, or {own}")
    Transaction(work).join(resource, connection)


@contextlib.contextmanager
def outside_handler() -> Iterator[None]:
    """Lets a handler write through connections that have not joined its transaction, as for a long job's progress.

    These writes, and the block's `atomic` and enqueues, commit by themselves. Each delivery repeats them.
    """
    token = handled.set(None)
    try:
        yield
    finally:
        handled.reset(token)


@contextlib.contextmanager
def atomic(
    resource: str, *, using: str | None = None, timeout: float = TIMEOUT, client: Handfast | None = None
) -> Iterator[Transaction]:
    """An atomic block of the Django database `using`, which is registered as `resource`. Gives its transaction.

    Inside another atomic block, as under `ATOMIC_REQUESTS`, this is a savepoint, and the messages commit with the
    outermost block. Nested blocks of one database share a transaction, with the `timeout` and `client` of the first.
    Without `client`, a block in a worker's handler is a savepoint of the handler's transaction, and any other block
    uses a shared client for `HANDFAST_SERVER`.

    `tx.commit()`, `tx.rollback()` and `tx.reject()` end an outermost block, so later queries commit by themselves.
    `on_commit` callbacks do not run if the commit raises `Unknown`. Inside another atomic block, `tx.commit()` is
    refused, and on MariaDB, MySQL and SQLite the first send or receive can raise `JoinError`.
    """
    as_text("the name of the resource", resource)
    connection = transaction.get_connection(using)
    if client is None and (handling := _handler_within(resource, connection)):
        # Unlike the handler's own receives, those of a client's `within` roll back with their savepoint.
        client = _shared_client(handling.state.server.url_with_fingerprint)
        with (
            transaction.atomic(using),
            connection.cursor() as cursor,
            client.within(resource, cursor.execute, timeout=timeout) as tx,
        ):
            try:
                yield tx
            finally:
                if fault := tx._work.state.fault:  # A refused send fails the handler, even if that catches the error.
                    handling.state.fail(*fault)
        return
    if client is None:
        _join_handler(resource, connection)
        client = _shared_client(server_url(None))
    elif not isinstance(client, Handfast):
        raise TypeError(f"client must be a Handfast, not {type(client).__name__}")
    if not connection.in_atomic_block:
        with client.transaction(timeout) as tx:
            with outside_handler():  # In a handler, `client` has asked for a transaction of its own.
                tx.join(resource, connection)
            yield tx
        return
    outer = joined(connection)
    if outer is not None:
        if outer.resource != resource:
            raise JoinError._misuse(
                f"Django's connection {connection.alias!r} has joined as {outer.resource}, not {resource}"
            )
        with transaction.atomic(using):
            yield Transaction(outer.work)
        return
    tx, enclosed = client.transaction(timeout), None
    try:
        with transaction.atomic(using):
            enclosed = Enclosed(connection, tx._work, resource)
            yield tx
    finally:
        if enclosed is not None:
            enclosed.end_if_undone()
            enclosed.end_if_unused()
