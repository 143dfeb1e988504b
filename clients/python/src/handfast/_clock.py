"""The clock of all timeouts. Unlike `time.monotonic`, it keeps running in a test that uses freezegun."""

import functools
import os
import sys
import threading
import time
from collections.abc import Callable

if sys.platform == "linux":
    monotonic = functools.partial(time.clock_gettime, time.CLOCK_MONOTONIC)
else:
    # freezegun would replace a plain reference.
    monotonic = functools.partial(time.monotonic)


def repeat(function: Callable[[], None], seconds: float) -> None:
    """Calls `function` at this interval from now on, in one thread of each process that asks for it."""
    _start(function, seconds, os.getpid())


@functools.cache
def _start(function: Callable[[], None], seconds: float, process: int) -> None:
    def run(never: threading.Event) -> None:
        while not never.wait(seconds):
            function()

    threading.Thread(target=run, args=[threading.Event()], name=f"handfast-timer-{process}", daemon=True).start()
