"""The blocking (synchronous) client."""

from __future__ import annotations

import atexit
import contextlib
import dataclasses
import os
from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager
from datetime import datetime, timedelta
from types import TracebackType
from typing import TYPE_CHECKING, Any

from . import _temporary as temporary
from . import _wire as wire
from ._administration import Administration
from ._arguments import as_text, as_wanted_key
from ._commit._blame import blame
from ._commit._ending import ask_outcome
from ._commit._state import TIMEOUT
from ._connection._session import log
from ._connection._target import Target
from ._databases._branch import Isolation
from ._dependent import DependentWork
from ._foreign import Branch
from ._io import Blocking, run
from ._lease import BaseReader, Lease
from ._names import as_queue
from ._operations import BaseTransaction, QueueOperations, QueuesBranch
from ._producer import Producer, ProducerStream
from ._protection import SIGNATURE
from ._queues import _registered_keys as registered_keys
from ._queues import _single as single
from ._queues._admin import Setting
from ._queues._requests import WAIT, Request
from ._sends import Outgoing
from ._temporary import TemporaryQueue
from ._within._following import Execute
from ._work import Work
from .errors import HandfastError, Outcome
from .keypairs import EncryptTo, PublicKey, Sign
from .messages import Message, Received, Sent, Signer

if TYPE_CHECKING:
    from ._databases._driver import Connection


class Handfast(Administration):
    """A client for one server or cluster. Threads can share it, and a forked process opens its own connections.

    `url` defaults to the environment variable `HANDFAST_SERVER`, or to `http://127.0.0.1:1801` if that is not set. The
    client connects on first use. For a cluster, `url` may list several members: `https://alpha:1801,beta:1801`.

    The client keeps the key that it first connected with until the server refuses it, and a pickle has no key. Members
    that the URL does not list get the key only if the URL has a fingerprint, or if they are on the same host.

    A failover raises the same exceptions as a restart. The client notices a silent leader within 1.5 seconds, and the
    next call waits about 3 seconds for a new one before it raises `Unreachable`.

    A call that is interrupted, as by `KeyboardInterrupt`, waits for its result, unless it is interrupted again:

    - After a send or a request, `getattr(interrupt, "handfast_ids", [])` lists the sent messages, or is `None` if the
      server did not respond. `handfast_reply` has a reply that was already consumed.
    - If `receive` has consumed a message, the next `receive` from that queue returns it, unless that has a selector or
      another key. If the client is closed or the process exits first, a copy is sent to the back of the queue.
    - A producer's send may have taken effect. Repeat it, or open the producer again and resume at `next`.
    """

    def __init__(self, url: str | None = None) -> None:
        self._target = Target(url, Blocking())
        # Messages whose receive was interrupted too late to stop it, by process and queue.
        self._kept: dict[tuple[int, str], list[Received]] = {}

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self._server.url_with_fingerprint,)

    def transaction(self, timeout: float = TIMEOUT) -> Transaction:
        """Creates a transaction for a `with` block. The server rolls it back after `timeout` seconds."""
        return Transaction(Work(self._server, timeout))

    @contextlib.contextmanager
    def within(self, name: str, execute: Execute, *, timeout: float = TIMEOUT) -> Iterator[Transaction]:
        """Gives a `with` block a transaction that commits if the open one at the registered database `name` does.

        `execute` runs one statement in that transaction, as `cursor.execute` does. Commit the database after the block,
        or roll it back after an exception. The server reads the outcome there.
        """
        with self.transaction(timeout) as tx, tx._within(name, execute, ends_with_it=True):
            yield tx

    def join_transaction(self, token: str) -> Dependent:
        """Joins another process's transaction in a `with` block, with a token from its `export()`.

        Leaving the block finishes this part of the work, and an exception rolls back the whole transaction. Entering it
        raises `Refused` if the token has been used, or if its transaction has ended.
        """
        return Dependent(DependentWork(self._server, token))

    def send(
        self,
        queue: str,
        message: str | bytes | Message,
        *,
        key: str | None = None,
        after: float | timedelta | None = None,
        at: datetime | None = None,
        wait: float = 0,
        once: str | None = None,
        express: bool = False,
        wait_reached: float | None = None,
        sign: Sign = None,
        encrypt_to: EncryptTo = None,
    ) -> str:
        """Sends a message in its own transaction, and returns its ID once the message is durable.

        `key` is the order key. `after` (seconds) or `at` schedules the delivery. If the queue is full, the send waits
        up to `wait` seconds for capacity, and then raises `QueueFull`. `once` is the ID of an idempotent send.

        With `express`, the call returns before the message is durable, so a crash of the server may lose the last
        messages. After a lost connection, the next express send raises `Lost` once.

        With `wait_reached`, the call returns when the message is in its queue, which may be on a remote. It raises
        `NotReached` if the remote refuses the message, or after so many seconds.

        `sign` is the private key that signs the message, and `encrypt_to` the public key that its body is encrypted to.
        Each may also be the path of the key's file, which is then read for each call.
        """
        outgoing = Outgoing(queue, [message], key, after, at, wait, wait_reached, sign=sign, encrypt_to=encrypt_to)
        return run(single.send(self._server, outgoing, once, express=express)).ids[0]

    def send_many(
        self,
        queue: str,
        messages: Iterable[str | bytes | Message],
        *,
        key: str | None = None,
        after: float | timedelta | None = None,
        at: datetime | None = None,
        wait: float = 0,
        once: str | None = None,
        express: bool = False,
        wait_reached: float | None = None,
        sign: Sign = None,
        encrypt_to: EncryptTo = None,
    ) -> list[str]:
        """Sends up to 1,000 messages atomically, and returns their IDs. The options of `send` apply to all."""
        outgoing = Outgoing(queue, messages, key, after, at, wait, wait_reached, sign=sign, encrypt_to=encrypt_to)
        return run(single.send(self._server, outgoing, once, express=express)).ids

    def send_once(
        self,
        queue: str,
        message: str | bytes | Message,
        id: str,  # noqa: A002
        *,
        key: str | None = None,
        after: float | timedelta | None = None,
        at: datetime | None = None,
        wait: float = 0,
        sign: Sign = None,
        encrypt_to: EncryptTo = None,
    ) -> Sent:
        """Like `send` with `once=id`, but also reports whether the message had been sent before.

        The client retries such a send only in a cluster. Otherwise, call it again if the error `is_retryable`.
        """
        outgoing = Outgoing(queue, [message], key, after, at, wait, sign=sign, encrypt_to=encrypt_to)
        return run(single.send(self._server, outgoing, as_text("id", id)))

    def request(
        self,
        queue: str,
        message: str | bytes | Message,
        wait: float = WAIT,
        *,
        key: str | None = None,
        reply_to: str | None = None,
        once: str | None = None,
        sign: Sign = None,
        encrypt_to: EncryptTo = None,
    ) -> Received:
        """Sends a message in its own transaction, and returns the reply that a consumer sends with `reply`.

        Raises `NoReply` after `wait` seconds, and `RequestFailed` if the message is dead-lettered or purged. By default
        the reply comes to a temporary queue, and a request that nobody receives in time is dropped.

        `reply_to` names a queue with the order "correlation" instead, and the request then stays until it is received.
        If it also has the ID `once`, the same call again sends nothing and waits for the same reply.
        `receive(reply_to, key=error.id)` fetches a late one. Without `reply_to`, a lost connection loses the reply.
        """
        return run(Request(queue, message, wait, key, sign, encrypt_to).call(self._server, reply_to, once))

    def temporary_queue(self, **settings: Setting) -> TemporaryQueue:
        """Creates a queue that ends with its `with` block or its connection. `settings` are those of `create_queue`."""
        session, name = run(temporary.create(self._server, settings))
        return TemporaryQueue(session, name)

    def cancel(self, queue: str, id: str) -> None:  # noqa: A002
        """Cancels a scheduled message in its own transaction. Raises `Refused` if it is already due."""
        run(single.cancel(self._server, queue, id))

    def producer(self, name: str, *, take_over: bool = False, timeout: float = TIMEOUT) -> Producer:
        """Opens an idempotent producer, which resumes where the last one of this name has stopped.

        With `take_over` it starts again at 0, and its first send fences every other producer of this name. Each send
        is retried for `timeout` seconds while the server is unreachable. After an error that `may_have_happened`, the
        producer accepts no other send until that one has been repeated.
        """
        return Producer(run(ProducerStream.open(self._server, name, take_over, timeout)))

    def open_exclusive(self, queue: str, wait: float = 0) -> ExclusiveReader:
        """Becomes the only reader of `queue`. Raises `Refused` if another exclusive reader stays for `wait` seconds."""
        return ExclusiveReader(run(Lease.open(self._server, queue, wait)))

    def receive(
        self, queue: str, wait: float = TIMEOUT, *, key: str | bytes | None = None, selector: str | None = None
    ) -> Received:
        """Receives and consumes a message in its own transaction. Use `transaction()` if processing can fail."""
        asked, wanted = (os.getpid(), as_queue("queue", queue)), as_wanted_key(key)

        def keep(message: Received) -> None:
            self._kept.setdefault(asked, []).append(message)
            atexit.register(self.close)

        for kept in list(self._kept.get(asked, [])):
            # Only the server can evaluate a selector.
            if selector is None and wanted in (b"", (kept.key or "").encode(), kept.correlation_id):
                # Another thread may have taken it.
                with contextlib.suppress(KeyError, ValueError):
                    self._kept[asked].remove(kept)
                    return kept
        return run(single.receive(self._server, queue, wait, key, selector, keep))

    def verify(self, message: Received, *, signed_for: str | None = None) -> Signer:
        """Like `Received.verify`, with the signing keys that are registered for the server's users."""
        return run(registered_keys.verify(self._server, message, signed_for))

    def recipient(self, queue: str) -> PublicKey:
        """Returns the queue's key for `encrypt_to`. Raises `BadEncryption` if it has none."""
        return run(registered_keys.recipient(self._server, queue))

    def outcome(self, id: str) -> Outcome:  # noqa: A002
        """Returns the outcome of a transaction, waiting up to five seconds if it is still undecided."""
        return run(ask_outcome(self._server, id))

    def branch(self, timeout: float = TIMEOUT) -> Branch:
        """Creates a `Branch`, through which an external transaction manager can coordinate the queues (PEP 249)."""
        return Branch(self._server, timeout)

    def close(self) -> None:
        """Closes idle connections. The client remains usable."""
        for process, queue in list(self._kept):
            messages = self._kept.pop((process, queue), [])
            if process == os.getpid():
                self._send_back(queue, messages)
        self._target.close()

    def _send_back(self, queue: str, messages: list[Received]) -> None:
        for old in messages:
            try:
                again = old.to_message()
                if SIGNATURE in old.headers:
                    again = dataclasses.replace(again, correlation_id=old.correlation_id)
                self.send(queue, again)
            except HandfastError as error:
                self._kept.setdefault((os.getpid(), queue), []).append(old)
                log.error("%r was received and cannot be sent back: %s", old, error)

    def __enter__(self) -> Handfast:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Transaction(QueueOperations, BaseTransaction):
    """A transaction that atomically receives messages, updates databases and sends messages.

    It commits when its `with` block exits, and rolls back on an exception. Concurrent calls are serialized.
    It belongs to the process and event loop of its first call. The commit fails if a receive is still waiting.

    Outages are recognized in the exceptions of drivers and pools, also if another exception wraps them. They count no
    failure, and neither do `RetryAfter`, a cancellation, `KeyboardInterrupt` and `SystemExit`.

    After a cancellation or an interrupt:

    - A receive that is the first call has no effect. A message that arrives just then may count as `abandoned` once.
    - Any other call leaves a transaction that can only be rolled back, and `join` may close its connection. To limit a
      wait and keep the transaction usable, pass `wait`.
    - A commit is rolled back if that is still possible, and `outcome` has the result. If that is `undecided`, call
      `Handfast.outcome` later.
    """

    def queues(self, name: str) -> QueuesBranch:
        """Returns the queues of the queue manager that is registered as the service `name`. It joins on first use."""
        return QueuesBranch(self._work, name)

    def join(self, name: str, connection: Connection, *, isolation: Isolation | None = None) -> None:
        """Adds the registered database `name` to the transaction, using your own connection to that database.

        It may also be a session or connection of SQLAlchemy, or Django's connection.
        Use it as usual afterwards, but do not call its `commit()` or `rollback()`.

        With `sqlite3`, the join replaces the connection's authorizer. With PyMySQL, the client flag
        `MULTI_STATEMENTS` saves round trips.

        `isolation` sets the level of the database's transaction, which cannot change after the join.
        """
        run(self._work.join(name, connection, isolation))

    def within(self, name: str, execute: Execute) -> AbstractContextManager[None]:
        """Makes the transaction commit with the open transaction at the registered database `name`, in a `with` block.

        `execute` runs one statement in that transaction, as `cursor.execute` does. Do the database work and the sends
        inside the block. Then commit the database, or roll it back after an exception, and end this transaction last.

        It can be entered once. If the database's transaction is still open, the end of this one raises `Unknown` after
        2 seconds. An exception after the database's commit undoes nothing.
        """
        return self._within(name, execute, ends_with_it=False)

    @contextlib.contextmanager
    def _within(self, name: str, execute: Execute, *, ends_with_it: bool) -> Iterator[None]:
        with self._work.within.around(ends_with_it=ends_with_it):
            run(self._work.enter_within(name, execute))
            try:
                yield
            except Exception as error:
                run(self._work.check_within(execute, error))
                raise
            run(self._work.within.leave(execute))

    def enlist(self, name: str) -> str:
        """Adds the service that is registered as the participant `name`, and returns the name of its branch.

        Pass that name in your own requests to the service. Its work commits or rolls back with the transaction.
        """
        return run(self._work.enlist(name))

    def send_with_commit(
        self,
        queue: str,
        message: str | bytes | Message,
        *,
        key: str | None = None,
        after: float | timedelta | None = None,
        at: datetime | None = None,
        sign: Sign = None,
        encrypt_to: EncryptTo = None,
    ) -> None:
        """Like `send`, but saves its round trip: the message travels with the commit, behind those of `send`.

        If the server refuses the message, the commit raises `RolledBack`.
        """
        outgoing = Outgoing(queue, [message], key, after, at, 0, sign=sign, encrypt_to=encrypt_to)
        run(self._work.send_with_commit(outgoing))

    def export(self) -> str:
        """Returns a token with which one other process can join this transaction, once.

        The commit rolls back unless the dependent of every token has finished, so export a token only for a call that
        you make, and wait for that call. A transaction has at most 16 tokens.
        """
        return run(self._work.export())

    def commit(self) -> None:
        """Commits without waiting for the block to exit. Raises `NotCommitted` unless the commit is confirmed."""
        run(self._work.commit())

    def rollback(self, error: str | None = None) -> None:
        """Rolls back without waiting for the block to exit, and without raising an exception.

        Pass `error` if the received messages caused the failure. This counts as a failed attempt, and messages that
        reach the queue's attempt limit are dead-lettered. After a batch, see `receive_many`.
        """
        run(self._work.roll_back(blame(error)))

    def reject(self, error: str) -> None:
        """Rolls back and immediately dead-letters the received messages. Use it if they can never be processed.

        The messages of a batch are redelivered one at a time instead, so that only the bad one is rejected. To keep
        the rest of the work, use `reject_message`.
        """
        run(self._work.roll_back(blame(error, wire.Blame.REJECT)))

    def __enter__(self) -> Transaction:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        run(self._work.leave(error))


class Dependent(Transaction):
    """This process's part in a transaction that another one commits. Its databases must use two-phase commit.

    The outcome is not known when the block ends. So Django's `on_commit` callbacks do not run, and a SQLAlchemy session
    expires its objects. If the block raises `Unknown`, the part may have finished; report a failure to the owner.
    """

    _work: DependentWork

    def finish(self) -> None:
        """Prepares this part without waiting for the block to exit. Raises `NotCommitted` unless that is confirmed."""
        run(self._work.finish())

    def __enter__(self) -> Dependent:
        run(self._work.begin())
        return self


class ExclusiveReader(BaseReader):
    """A lease under which only its own transactions can receive from a queue. A background thread renews it.

    The lease lasts 10 seconds. A lost connection or an interrupted call can end it, so check `is_held` in your loop.
    """

    def transaction(self, timeout: float = TIMEOUT) -> Transaction:
        """Creates a transaction that can receive from the queue. A reader runs one at a time."""
        return Transaction(self._lease.work(timeout))

    def close(self) -> None:
        """Releases the lease, and rolls back a transaction that is still active."""
        run(self._lease.close())

    def __enter__(self) -> ExclusiveReader:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
