"""Starts the consumers of a worker, replaces those whose handler hangs, and waits for them to finish."""

import asyncio
import math
import weakref
from collections.abc import Callable

from .._clock import monotonic
from .._connection._session import Server
from .._io import Asyncio, Blocking
from ..errors import HandfastError
from ._cancellation import Canceller
from ._consumer import POLL, Consumer, Shared, TaskConsumer, ThreadConsumer, log
from ._depth import BYTES_MAX
from ._group import Sizer
from ._handler import CONCURRENCY_MAX, Handler
from ._held_up import HeldUp
from ._hook import Hook
from ._runs import OUTLIVING_MAX, Runs

# Python cannot end a thread. With more than so many that hang, the worker exits so that it can be restarted.
HANGING_MAX = 100
# How long a stuck worker waits for its other handlers. The server holds the message for ten more seconds (P171).
STUCK_WAIT = 5.0


class Stuck(HandfastError):
    """A handler hangs with messages, locks or threads that only the end of the process frees."""


class Supervisor:
    _concurrency_max = CONCURRENCY_MAX

    def __init__(self, url: str, handlers: list[Handler], shared: Shared, grace: float | None = None) -> None:
        self.new_thread: Callable[[Handler, Server, Shared], Consumer] = ThreadConsumer
        self._handlers = handlers
        self._blocking, self._asyncio = Server(url, Blocking()), Server(url, Asyncio())
        self._shared = shared
        self._grace = grace
        self._canceller = Canceller(self._blocking)
        self._held_up = HeldUp()
        self._leaves_at = math.inf
        shared.bytes_ahead = BYTES_MAX // max(1, sum(each.concurrency for each in handlers if each.prefetch))
        shared.sizers = {each: Sizer(each.commit_every, each.timeout) for each in handlers if each.commit_every > 1}
        self._consumers: list[Consumer] = []
        self._hanging: list[Consumer] = []
        self._replaced: weakref.WeakSet[Consumer] = weakref.WeakSet()
        self._is_complete: Callable[[], bool] | None = None
        # The `last_end` after which no message was on its way.
        self._complete_after: object = None

    async def run(
        self, is_stopped: Callable[[], bool], hook: Hook | None, runs: Runs, is_complete: Callable[[], bool] | None
    ) -> None:
        self._shared.hook, self._shared.runs, self._is_complete = hook, runs, is_complete
        try:
            for handler in self._handlers:
                log.info("receiving from %s at %s", handler.queue, self._blocking.url)
                for _ in range(min(handler.concurrency, self._concurrency_max)):
                    self._start(handler)
            while not is_stopped() and self._shared.error is None and not await self._is_done():
                await self._watch()
                if self._shared.outliving.count_hanging(monotonic()) > OUTLIVING_MAX:
                    self._fail_stuck(f"more than {OUTLIVING_MAX} calls of asyncio.to_thread hang")
        finally:
            await self._finish()
        if self._shared.error:
            raise self._shared.error

    def _start(self, handler: Handler) -> None:
        if handler.is_async:
            self._consumers.append(TaskConsumer(handler, self._asyncio, self._shared))
        else:
            self._consumers.append(self.new_thread(handler, self._blocking, self._shared))

    async def _is_done(self) -> bool:
        last_end = self._shared.last_end
        if not await self._is_idle():
            return False
        for each in self._consumers:
            if held_up := each.held_up:
                self._held_up.note(each.handler.queue, held_up)
                self._shared.last_end = object()
                break
        return last_end is self._shared.last_end and await self._is_idle()

    async def _is_idle(self) -> bool:
        last_end = self._shared.last_end
        is_empty = self._shared.until_empty and all(each.empty_after is last_end for each in self._consumers)
        is_blocked = any(each.is_alive and each.work and each.work.is_held for each in self._hanging)
        if is_empty and self._is_complete and self._complete_after is not last_end:
            if await asyncio.to_thread(self._is_complete):
                self._complete_after = last_end
            return False
        return is_empty and not is_blocked and last_end is self._shared.last_end

    async def _pause(self) -> None:
        await asyncio.sleep(POLL)

    async def _watch(self) -> None:
        await self._pause()
        self._replace_leaving()
        now = monotonic()
        self._canceller.watch([work for each in self._consumers if (work := each.work) and work.is_running], now)
        for consumer in [each for each in self._consumers if each.deadline < now]:
            text = f"{consumer.subject}: no result within the timeout of {consumer.handler.timeout:g} s"
            log.error("%s", text)
            if consumer.work:
                self._shared.outliving.add(consumer.work.offloaded, now)
            consumer.report_hang()
            consumer.give_up()
            self._consumers.remove(consumer)
            self._hanging = [each for each in (*self._hanging, consumer) if each.is_alive]
            if self._shared.raises:
                self._shared.error = HandfastError(text)
            elif len(self._hanging) > HANGING_MAX:
                self._shared.error = HandfastError(f"more than {HANGING_MAX} handlers hang; restart the worker")
            elif not self._shared.stopping.is_set():
                self._start(consumer.handler)
        for consumer in self._hanging:
            is_overdue = consumer.deadline + consumer.handler.timeout < now
            if is_overdue and consumer.work and consumer.work.is_held:
                self._fail_stuck(f"the handler of {consumer.subject} hangs, and others wait for it")
            if is_overdue and isinstance(consumer, ThreadConsumer):
                self._fail_for_locks(consumer)

    def _replace_leaving(self) -> None:
        for consumer in [each for each in self._consumers if each.is_leaving]:
            if consumer not in self._replaced and not self._shared.stopping.is_set():
                self._replaced.add(consumer)
                self._start(consumer.handler)
            if not consumer.is_alive:
                self._consumers.remove(consumer)

    def _fail_stuck(self, problem: str) -> None:
        self._shared.error = Stuck(f"{problem}; restart the worker")
        self._shared.stopping.set()
        self._leaves_at = min(self._leaves_at, monotonic() + STUCK_WAIT)
        for consumer in self._consumers:
            if consumer.work:
                consumer.work.interrupt("the worker has failed")

    def _fail_for_locks(self, consumer: Consumer) -> None:
        """Only the end of the process frees these locks, which would make the following messages time out too."""
        for name in consumer.handler.within:
            self._fail_stuck(f"a handler hangs in its transaction at {name}")
        for branch in consumer.work.open_branches if consumer.work else ():
            if branch.joining.resource.kind == "sqlite-marker":
                self._fail_stuck(f"a handler hangs while it has the write lock of {branch.name}")

    async def _await_outliving(self) -> None:
        """Python would wait for these calls without a limit, while another worker retries their messages."""
        while (deadline := self._shared.outliving.last_deadline) and not isinstance(self._shared.error, Stuck):
            if deadline + STUCK_WAIT < monotonic():
                if self._shared.error:
                    log.error("the worker has failed", exc_info=self._shared.error)
                self._fail_stuck("a call of asyncio.to_thread hangs, and prevents the stop")
            await self._watch()

    async def _finish(self) -> None:
        self._shared.stopping.set()
        if self._grace is not None:
            self._canceller.grace_ends_at = monotonic() + self._grace
        log.info("finishing the current transactions")
        try:
            while any(each.is_alive for each in self._consumers) and monotonic() < self._leaves_at:
                await self._watch()
            await self._await_outliving()
        finally:
            # Consumers are left only by a stuck worker, and after a cancellation during this wait.
            for consumer in self._consumers:
                consumer.give_up()
            self._canceller.close()
            self._blocking.close()
            self._asyncio.close()
        log.info("stopped")
