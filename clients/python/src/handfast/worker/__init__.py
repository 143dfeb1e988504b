"""Runs a function for each message of a queue, in a transaction. Start it with `python -m handfast.worker MODULE`.

```python
from handfast.worker import Worker

worker = Worker()

@worker.handler("orders")
def ship(tx, order):
    tx.send("shipments", order.body)
```
"""

import asyncio
import os
import signal
import threading
from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import Future, wait
from typing import Any, TypeVar

from .._arguments import as_seconds
from .._connection._target import Target
from .._databases._branch import Isolation
from .._io import Blocking
from ..errors import HandfastError, RetryAfter
from ._consumer import POLL, WAIT, WAIT_UNTIL_EMPTY, Shared
from ._handler import Adapter, Cancelled, Handler, Reject
from ._hook import Hook, check_hook
from ._loop import run_in_new_loop
from ._runs import Runs
from ._supervisor import Supervisor

__all__ = ["Cancelled", "Reject", "RetryAfter", "Worker"]

_F = TypeVar("_F", bound=Callable[..., object])
_H = TypeVar("_H", bound=Hook)


class Worker:
    """A set of handlers. `url` defaults to the value that `HANDFAST_SERVER` has when the worker starts.

    `grace` is the number of seconds after a stop at which running handlers are cancelled. By default they can finish.
    """

    def __init__(self, url: str | None = None, *, grace: float | None = None) -> None:
        self._url = url
        self._grace = None if grace is None else as_seconds("grace", grace)
        self._hook: Hook | None = None
        self._runs = Runs()
        # Whether no message is on its way to the handlers' queues. It may block.
        self._is_complete: Callable[[], bool] | None = None
        self._handlers: list[Handler] = []
        self._running = threading.Lock()
        self._is_stopped = False
        # Held by whoever runs the handlers: `serve`, or the drain of a test.
        self._supervising = threading.Lock()
        # The drains that wait for their turn, with their results.
        self._drains: list[tuple[Supervisor, Future[None]]] = []

    def handler(
        self,
        queue: str,
        *,
        concurrency: int = 1,
        batch: int | None = None,
        join: Mapping[str, Callable[[], Any]] | None = None,
        timeout: float = 60.0,
        isolation: Isolation | None = None,
        prefetch: int = 0,
        within: Mapping[str, Adapter] | None = None,
        selector: str | None = None,
        commit_every: int = 1,
    ) -> Callable[[_F], _F]:
        """Registers `function(tx, message, *connections)`. Returning commits `tx`, and an exception rolls it back.

        The function runs in `concurrency` threads, or in as many tasks if it is `async`. With `batch`, it gets a list
        of up to so many messages. `join` maps the name of each database to a function that opens a connection, which
        the worker joins to the transaction with `isolation`, and passes on. `timeout` is that of the transaction, in
        seconds. With `prefetch`, each thread or task receives for up to so many transactions ahead, at most 64.
        With `selector`, the function gets only the messages that match. A queue can have a handler for each selector.

        With `commit_every`, up to so many calls share a transaction while messages are waiting. If one of them fails,
        all are repeated singly. It does not suit a function that calls other systems or relies on `SET LOCAL`.

        Each thread or task has its own connections of `join`, and replaces them after an exception. A session of
        SQLAlchemy is replaced after every transaction. The `getconn` of a psycopg pool can open a connection too.

        `within` takes the place of `join`, and maps the name of one database to an adapter. That is a function which
        begins an ORM's transaction, calls `callback(db, execute)`, and commits, or rolls back after an exception. The
        handler gets `db`, and `execute` runs one statement in that transaction. An `async` handler needs an `async`
        adapter, which awaits the callback.

        At the timeout, `tx.cancelled` is set, and a task is cancelled. A thread cannot be ended, so the worker
        disconnects its databases and starts another. The worker fails if more than 100 threads hang. It also fails if,
        after twice the timeout, one still has SQLite's write lock, the transaction of `within`, or a message of a queue
        with an order or `max-active`.
        """
        if callable(queue):
            raise TypeError('handler needs the name of a queue, as in @worker.handler("orders")')

        def register(function: _F) -> _F:
            handler = Handler(
                function,
                queue,
                concurrency,
                batch,
                join or {},
                timeout,
                isolation,
                prefetch,
                within,
                selector,
                commit_every,
            )
            if any((each.queue, each.selector) == (handler.queue, handler.selector) for each in self._handlers):
                raise ValueError(f"queue {handler.queue} has a handler already")
            self._handlers.append(handler)
            return function

        return register

    def around(self, hook: _H) -> _H:
        """Registers `hook(messages)`, which returns a context manager for each call of any handler.

        The context encloses the join or the adapter, the handler and the commit, in the handler's thread or task. It
        sees their exceptions, and cannot suppress them. It may be asynchronous if all handlers are.

        Where calls share a transaction, it encloses only the handler, whose failure it sees as `Cancelled`.
        """
        if self._hook:
            raise ValueError("the worker has a hook already; enter several context managers in that one")
        self._hook = hook
        return hook

    def run(self, *, until_empty: bool = False) -> None:
        """Runs the handlers until `stop`, SIGTERM or SIGINT, and lets them finish. A second signal ends the process.

        With `until_empty` it also returns once no message is available, and raises an outage's error instead of waiting
        for its end. It goes on while messages wait behind a failed one, and raises if one has waited for two minutes.
        Signals are handled only in the main thread.
        """
        numbers = (signal.SIGTERM, signal.SIGINT) if threading.current_thread() is threading.main_thread() else ()
        process = os.getpid()

        def stop(received: int, _: object) -> None:
            if os.getpid() != process:  # A process that a handler has forked inherits this function.
                signal.signal(received, previous[received] or signal.SIG_DFL)
                signal.raise_signal(received)
                return
            self.stop()
            for number in numbers:
                signal.signal(number, signal.SIG_DFL)

        previous: dict[int, Any] = {number: signal.signal(number, stop) for number in numbers}
        try:
            self._run_loop(self.serve(until_empty=until_empty))
        finally:
            for number, handler in previous.items():
                signal.signal(number, handler or signal.SIG_DFL)

    def _run_loop(self, serving: Awaitable[None]) -> None:
        run_in_new_loop(serving)

    async def serve(self, *, until_empty: bool = False) -> None:
        """Like `run`, but in the running event loop and without signal handlers. A cancellation acts as `stop`."""
        url = Target(self._url, Blocking()).server.url_with_fingerprint
        if not self._running.acquire(blocking=False):
            raise HandfastError("the worker is running already")
        try:
            while not self._supervising.acquire(blocking=False):  # noqa: ASYNC110
                await asyncio.sleep(POLL)
            try:
                while True:
                    shared = Shared(until_empty, WAIT_UNTIL_EMPTY if until_empty else WAIT)
                    supervisor = Supervisor(url, list(self._handlers), shared, self._grace)
                    await self._supervise(supervisor, lambda: self._is_stopped or bool(self._drains))
                    if self._is_stopped or not self._drains:
                        return
                    await self._run_drains()
            finally:
                self._supervising.release()
        finally:
            self._is_stopped = False
            self._running.release()

    async def _drain(self, drain: Supervisor) -> None:
        """A running worker pauses for the drain, and runs it in its own event loop, where the handlers' pools are."""
        result: Future[None] = Future()
        self._drains.append((drain, result))
        try:
            while not result.done():
                if self._supervising.acquire(blocking=False):
                    try:
                        await self._run_drains()
                    finally:
                        self._supervising.release()
                else:
                    await asyncio.to_thread(wait, [result], POLL)
        finally:
            result.cancel()
            self._is_stopped &= self._running.locked()
        result.result()

    async def _run_drains(self) -> None:
        while self._drains:
            drain, result = self._drains.pop(0)
            if result.set_running_or_notify_cancel():
                try:
                    await self._supervise(drain, lambda: self._is_stopped)
                    result.set_result(None)
                except BaseException as error:
                    result.set_exception(error)
                    if not isinstance(error, Exception):
                        raise

    async def _supervise(self, supervisor: Supervisor, is_stopped: Callable[[], bool]) -> None:
        if not self._handlers:
            raise HandfastError('the worker has no handler; register one with @worker.handler("QUEUE")')
        if self._hook is not None:
            check_hook(self._hook, self._handlers)
        await supervisor.run(is_stopped, self._hook, self._runs, self._is_complete)

    def stop(self) -> None:
        """Makes the worker return after its current transactions. Any thread, handler or signal handler may call it."""
        self._is_stopped = True
