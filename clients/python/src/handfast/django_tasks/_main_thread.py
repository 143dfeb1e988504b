"""Runs all tasks of a worker in the thread that has started it, one at a time, as `django-tasks-db` does."""

import asyncio
import os
import queue
import threading
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import Future

from .._connection._session import Server
from .._io import run
from ..worker.__main__ import EXIT_WAIT
from ..worker._consumer import Shared, ThreadConsumer, log
from ..worker._django import close_all
from ..worker._handler import Handler
from ..worker._loop import run_in_new_loop
from ..worker._supervisor import Stuck


class MainThread:
    """Executes the calls of other threads, in their order."""

    def __init__(self) -> None:
        self._calls: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._is_free = threading.Event()

    def call[T](self, function: Callable[[], T]) -> T:
        result: Future[T] = Future()
        self._calls.put(lambda: _resolve(result, function))
        return result.result()

    def serve(self, serving: Awaitable[None]) -> None:
        """Runs the worker's event loop in another thread, and executes calls until that has ended."""
        result: Future[None] = Future()

        def supervise() -> None:
            _resolve(result, lambda: run_in_new_loop(serving))
            self._calls.put(None)
            if isinstance(result.exception(), Stuck) and not self._is_free.wait(EXIT_WAIT):
                log.critical("%s", result.exception())
                os._exit(1)

        threading.Thread(target=supervise, name="handfast-supervisor", daemon=True).start()
        with asyncio.Runner():  # Sets the loop that a task gets from `asyncio.get_event_loop()`.
            while call := self._calls.get():
                call()
        self._is_free.set()
        close_all()
        result.result()


def _resolve[T](result: Future[T], function: Callable[[], T]) -> None:
    try:
        result.set_result(function())
    except BaseException as error:
        result.set_exception(error)


class MainConsumer(ThreadConsumer):
    """Receives only when the main thread is free, so that other workers get the tasks meanwhile.

    `polls`: other queues share the main thread, so a receive must not wait there.
    """

    def __init__(self, main: MainThread, polls: bool, handler: Handler, server: Server, shared: Shared) -> None:
        self._main, self._polls = main, polls
        super().__init__(handler, server, shared)

    async def _attempt(self) -> Exception | None:
        if self._polls and self._wait == self._shared.wait:
            self._wait = 0
        if self._polls and self.empty_after:
            time.sleep(self._shared.wait / 10)
        attempt = super()._attempt
        return self._main.call(lambda: run(attempt()) if self._is_wanted else None)
