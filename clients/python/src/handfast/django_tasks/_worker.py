"""Makes the worker of a backend, with a handler for each queue."""

import contextlib
import functools
import os
import socket
import threading
from collections.abc import Awaitable, Callable

from django import db
from django.utils.module_loading import autodiscover_modules, import_string

from .._blocking import Transaction
from ..errors import ACCESS_DENIED, INVALID, HandfastError, Refused
from ..messages import Received
from ..worker import Reject, Worker
from ..worker._consumer import Shared, log
from ..worker._hook import Hook, check_hook
from ..worker._supervisor import Supervisor
from ._backend import HandfastBackend, client
from ._main_thread import MainConsumer, MainThread
from ._options import RunOptions
from ._outbox import Arrivals, check_drained
from ._resending import resend_lost
from ._runner import Attempt, around

# The worker receives ahead only for tasks that take milliseconds.
PREFETCH = 16
# The seconds between two searches for tasks without a message.
SEARCH_INTERVAL = 60.0


class TaskWorker(Worker):
    def __init__(self, backend: HandfastBackend, names: list[str]) -> None:
        autodiscover_modules("tasks")
        options, self._of_tasks = backend._options, backend._task_options()
        super().__init__(grace=options.grace)
        self._backend, self._names, self._id = backend, names, f"{socket.gethostname()}:{os.getpid()}"
        self._options_of = functools.cache(self._run_options)
        self._main: MainThread | None = None
        if options.has_outbox:
            check_drained(options)
        for name in names:
            try:
                client().create_queue(options.prefix + name, exist_ok=True)
            except Refused as error:
                if error.code not in (ACCESS_DENIED, INVALID):
                    raise
                # The user may lack only the permission to create. The worker reports a queue that is missing.
                log.debug("%s", error)
            queue = options.of(name)
            self.handler(
                options.prefix + name,
                concurrency=queue.concurrency,
                timeout=queue.timeout,
                commit_every=queue.commit_every,
                prefetch=PREFETCH if queue.is_atomic and queue.commit_every == 1 else 0,
            )(functools.partial(self._handle, name))
        for handler in self._handlers:
            handler.passes_failed = True
        hook: Hook = import_string(options.around) if options.around else contextlib.nullcontext
        check_hook(hook, self._handlers)
        self.around(functools.partial(around, hook))

    def _handle(self, queue: str, tx: Transaction, message: Received) -> None:
        Attempt(self._backend, queue, self._id, tx, message).run(self._options_of)

    def _run_options(self, queue: str, task: str) -> RunOptions:
        try:
            return self._backend._options.of(queue, self._of_tasks.get(task))
        except ValueError as error:
            raise Reject(f"{task} cannot run in the queue {queue!r}: {error}") from None

    def _run_loop(self, serving: Awaitable[None]) -> None:
        if not all(self._backend._options.of(name).needs_main_thread for name in self._names):
            return super()._run_loop(serving)
        self._main = MainThread()
        try:
            return self._main.serve(serving)
        finally:
            self._main = None

    async def _supervise(self, supervisor: Supervisor, is_stopped: Callable[[], bool]) -> None:
        if self._main:
            supervisor.new_thread = functools.partial(MainConsumer, self._main, len(self._names) > 1)
        options, searched, ended = self._backend._options, threading.Event(), threading.Event()
        arrivals = Arrivals(options.database, [options.prefix + name for name in self._names])
        self._is_complete = lambda: searched.is_set() and (not options.has_outbox or arrivals.are_complete())
        search = functools.partial(self._search, supervisor._shared, searched, ended)
        threading.Thread(target=search, name="handfast-search", daemon=True).start()
        try:
            await super()._supervise(supervisor, is_stopped)
        finally:
            ended.set()

    def _search(self, shared: Shared, searched: threading.Event, ended: threading.Event) -> None:
        while not ended.is_set():
            for name in self._names:
                try:
                    with contextlib.closing(db.connections[self._backend._options.database]):
                        if resend_lost(self._backend, name):
                            shared.last_end = object()
                except Exception as error:
                    is_expected = isinstance(error, HandfastError | db.Error)
                    log.warning("the search for lost tasks of %r failed: %s", name, error, exc_info=not is_expected)
            searched.set()
            ended.wait(SEARCH_INTERVAL)
