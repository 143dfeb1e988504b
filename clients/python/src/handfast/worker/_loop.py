"""The event loop of `Worker.run` and `TestServer.drain`, and the thread pools of handlers."""

import asyncio
import contextlib
import functools
import sys
from collections.abc import Awaitable, Callable, Coroutine
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, TypeVar, cast

from .._databases._facts import is_of
from .._work import handled
from ._runs import OUTLIVING_MAX
lazy from ._supervisor import Stuck

T = TypeVar("T")

# How long the loop of a stuck worker waits for its remaining tasks and threads.
CLEANUP_WAIT = 0.5


class TrackingExecutor(ThreadPoolExecutor):
    """Notes the calls of `asyncio.to_thread` in their handler's work, because they outlive its cancellation."""

    def submit(self, function: Callable[..., T], /, *args: Any, **kwargs: Any) -> Future[T]:
        future, handling = super().submit(function, *args, **kwargs), handled.get()
        if handling:
            handling[0].offloaded.add(future)
            future.add_done_callback(handling[0].offloaded.discard)
        return future


@functools.cache
def follow_thread_pools() -> None:
    """Makes a call in a thread pool a part of its handler, as that of `asyncio.to_thread` is."""

    @functools.wraps(submit := cast(Any, ThreadPoolExecutor.submit))
    def passed(executor: Any, function: Callable[..., object], /, *args: object, **kwargs: object) -> object:
        def run() -> object:
            with handled.set(handler):
                return function(*args, **kwargs)

        # A call for another interpreter is pickled.
        handler = None if is_of(executor, ["concurrent"], "InterpreterPoolExecutor") else handled.get()
        return submit(executor, run) if handler else submit(executor, function, *args, **kwargs)

    ThreadPoolExecutor.submit = passed  # type: ignore[method-assign,assignment]


def run_handlers(main: Coroutine[Any, Any, None]) -> None:
    """Like `asyncio.run`, but in a loop that psycopg accepts."""
    asyncio.run(main, loop_factory=asyncio.SelectorEventLoop if _needs_selector_loop() else None)


def _needs_selector_loop() -> bool:
    """psycopg refuses the default loop of Windows. Other programs keep that loop, because only it runs subprocesses."""
    if sys.platform == "win32" and "psycopg" in sys.modules:
        with contextlib.closing(asyncio.new_event_loop()) as loop:
            return isinstance(loop, asyncio.ProactorEventLoop)
    return False


def run_in_new_loop(serving: Awaitable[None]) -> None:
    stuck: Stuck | None = None

    async def main() -> None:
        nonlocal stuck
        loop = asyncio.get_running_loop()
        loop.set_default_executor(TrackingExecutor(2 * OUTLIVING_MAX, thread_name_prefix="asyncio"))
        try:
            await serving
        except Stuck as error:
            stuck = error
            # `asyncio.run` would wait for the handler that hangs. A stop makes it raise a RuntimeError instead.
            loop.call_later(CLEANUP_WAIT, loop.stop)

    try:
        run_handlers(main())
    except RuntimeError:
        if stuck is None:
            raise
    if stuck:
        raise stuck
