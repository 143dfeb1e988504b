"""The client for programs and threads that wait."""

from __future__ import annotations

import atexit
import contextlib
import logging
import os
from collections.abc import Iterable
from types import TracebackType
from typing import TYPE_CHECKING, Any

from . import _single as single
from . import _wire as wire
from ._blame import blame
from ._ending import ask_outcome
from ._foreign import Branch
from ._io import Blocking, run
from ._session import Server
from ._work import TIMEOUT, Work
from .errors import HandfastError, Outcome
from .messages import Message, Received

if TYPE_CHECKING:
    from ._branch import Connection

SERVER = "http://127.0.0.1:1801"


def server_url(url: str | None) -> str:
    return url or os.environ.get("HANDFAST_SERVER") or SERVER


class Handfast:
    """A client of one server. Threads can share it, and a forked process opens connections of its own.

    `url`: by default the variable `HANDFAST_SERVER`, or else `http://127.0.0.1:1801`. The first call connects.
    """

    def __init__(self, url: str | None = None) -> None:
        self._server = Server(server_url(url), Blocking())
        # Messages whose receive was interrupted too late to stop it, by process and queue.
        self._kept: dict[tuple[int, str], list[Received]] = {}

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self._server.url_with_fingerprint,)

    def transaction(self, timeout: float = TIMEOUT) -> Transaction:
        """A transaction for a `with` block. The server rolls it back after `timeout` seconds."""
        return Transaction(Work(self._server, timeout))

    def send(self, queue: str, message: str | bytes | Message) -> str:
        """Sends a message in a transaction of its own. Returns its id. The message is durable then."""
        return self.send_many(queue, [message])[0]

    def send_many(self, queue: str, messages: Iterable[str | bytes | Message]) -> list[str]:
        """Sends all of the messages or none, up to 1,000."""
        return run(single.send(self._server, queue, messages))

    def receive(self, queue: str, wait: float = TIMEOUT) -> Received:
        """Receives a message in a transaction of its own. If the work on it may fail, use `transaction()`."""

        def keep(message: Received) -> None:
            self._kept.setdefault((os.getpid(), queue), []).append(message)
            atexit.register(self.close)

        with contextlib.suppress(KeyError, IndexError, TypeError):
            return self._kept[os.getpid(), queue].pop(0)
        return run(single.receive(self._server, queue, wait, keep))

    def outcome(self, id: str) -> Outcome:  # noqa: A002
        """Asks how a transaction ended. Waits up to five seconds if it is not decided yet."""
        return run(ask_outcome(self._server, id))

    def branch(self, timeout: float = TIMEOUT) -> Branch:
        """The queues for another transaction manager, with the two-phase methods of PEP 249."""
        return Branch(self._server, timeout)

    def close(self) -> None:
        """Closes the idle connections. The client can be used again."""
        for process, queue in list(self._kept):
            messages = self._kept.pop((process, queue), [])
            if process == os.getpid():
                self._send_back(queue, messages)
        self._server.close()

    def _send_back(self, queue: str, messages: list[Received]) -> None:
        for old in messages:
            new = Message(
                old.body, old.label, old.correlation_id, old.response_queue, old.priority, headers=old.headers
            )
            try:
                self.send(queue, new)
            except HandfastError as error:
                self._kept.setdefault((os.getpid(), queue), []).append(old)
                logging.getLogger("handfast").error("%r was received and cannot be sent back: %s", old, error)  # noqa: TRY400

    def __enter__(self) -> Handfast:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Transaction:
    """Receives messages, changes databases and sends messages: all of it happens, or nothing does.

    Leaving its block commits. An exception rolls back. Calls from several threads take turns.
    """

    def __init__(self, work: Work) -> None:
        self._work = work

    @property
    def id(self) -> str | None:
        """The id by which the server's tools show the transaction. It begins with its first call."""
        return self._work.id

    @property
    def outcome(self) -> Outcome | None:
        """How the transaction has ended, also if its commit was interrupted. `None` before its end."""
        return self._work.outcome

    def receive(self, queue: str, wait: float | None = None) -> Received:
        """Receives the next message, which stays locked until the end. Raises `NoMessage` after `wait` seconds.

        Without `wait` it waits until the transaction's time is up.
        """
        return run(self._work.receive(queue, wait))

    def send(self, queue: str, message: str | bytes | Message) -> str:
        """Sends a message. Returns its id. It can be received when the transaction has committed."""
        return self.send_many(queue, [message])[0]

    def send_many(self, queue: str, messages: Iterable[str | bytes | Message]) -> list[str]:
        """Sends several messages with one request, in their order."""
        return run(self._work.send(queue, messages))

    def join(self, name: str, connection: Connection) -> None:
        """Lets a registered database join, over a connection of your own that leads to it.

        Use the connection as always from here on, but leave `commit()` and `rollback()` to the transaction.
        """
        run(self._work.join(name, connection))

    def commit(self) -> None:
        """Commits before the end of the block. Raises a `NotCommitted` if that is not certain."""
        run(self._work.commit())

    def rollback(self, error: str | None = None) -> None:
        """Rolls back before the end of the block, without an exception.

        `error`: the received messages are to blame. An attempt is counted, and the last one makes them dead letters.
        """
        run(self._work.roll_back(blame(error)))

    def reject(self, error: str) -> None:
        """Rolls back. The received messages can never be processed, and are dead letters at once."""
        run(self._work.roll_back(blame(error, wire.Blame.REJECT)))

    def __enter__(self) -> Transaction:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        run(self._work.leave(error))
