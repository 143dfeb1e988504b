"""A registered handler with its validated options."""

import contextlib
import inspect
from annotationlib import Format
from collections.abc import Callable, Mapping
from typing import Any

from .._arguments import RECEIVE_MESSAGES_MAX, as_batch_size, as_count, as_seconds, as_selector, as_text
from .._databases._branch import Isolation, as_level
from .._names import as_queue
from .._within._following import Execute
from ..errors import HandfastError
from ._depth import PREFETCH_MAX

CONCURRENCY_MAX = 1_000

Adapter = Callable[[Callable[[Any, Execute], Any]], object]


class Reject(Exception):
    """Raise it in a handler to roll back and dead-letter the message at once, with this text as the error.

    The messages of a batch are redelivered one at a time instead, so that only the bad one is rejected.
    """


class Cancelled(HandfastError):
    """The failure of a call whose `tx.cancelled` was set, whatever its handler did. A hook sees it."""

    def __init__(self, reason: str, *, is_timeout: bool = False) -> None:
        super().__init__(reason)
        self.is_timeout = is_timeout
        """False if the worker is stopping, has lost the message, or will repeat a group singly. Nothing counts then."""


class Handler:
    def __init__(
        self,
        function: Callable[..., object],
        queue: str,
        concurrency: int,
        batch: int | None,
        join: Mapping[str, Callable[[], Any]],
        timeout: float,
        isolation: Isolation | None,
        prefetch: int,
        within: Mapping[str, Adapter] | None,
        selector: str | None,
        commit_every: int,
    ) -> None:
        self.function = function
        self.queue = as_queue("queue", queue)
        self.concurrency = as_count("concurrency", concurrency, "threads or tasks", 1, CONCURRENCY_MAX)
        self.batch = None if batch is None else as_batch_size(batch, "batch")
        self.prefetch = as_count("prefetch", prefetch, "transactions", 0, PREFETCH_MAX)
        self.commit_every = as_count("commit_every", commit_every, "calls", 1, RECEIVE_MESSAGES_MAX)
        if self.commit_every > 1 and (self.batch or self.prefetch):
            raise ValueError(f"give either commit_every or {'batch' if self.batch else 'prefetch'}, not both")
        self.join = _as_join(join)
        self.timeout = as_seconds("timeout", timeout)
        if self.timeout < 0.001:
            raise ValueError("timeout must be more than 0 seconds")
        self.selector = as_selector(selector) or None
        self.passes_failed = False
        """Its receives pass a failed message without a key, whatever the queue's order. Django's tasks set it."""
        self.is_async = _is_async(function)
        self.within = {} if within is None else _as_within(within, is_async=self.is_async)
        if self.within and self.join:
            raise ValueError("give either join or within, not both")
        if self.within and isolation:
            raise ValueError("isolation applies to the connections of join; with within, the adapter sets it")
        if self.prefetch and (self.within or self.selector):
            raise ValueError(f"give either prefetch or {'within' if self.within else 'selector'}, not both")
        self.isolation = isolation
        if as_level(isolation) and not self.join:
            raise ValueError("isolation applies to the connections of join; pass it to tx.join for others")
        self._check_function()

    def _check_function(self) -> None:
        """A function that cannot work would otherwise dead-letter every message, or consume them unprocessed."""
        if inspect.isgeneratorfunction(self.function) or inspect.isasyncgenfunction(self.function):
            raise TypeError(f"the handler of {self.queue} must not be a generator")
        arguments = ["tx", "message" if self.batch is None else "messages", *self.join, *self.within]
        check_takes(self.function, arguments, f"the handler of {self.queue} must take ({', '.join(arguments)})")


def check_takes(function: Callable[..., object], arguments: list[str], demand: str) -> None:
    # Some built-in functions have no signature. A decorator may supply arguments of the function that it wraps.
    with contextlib.suppress(ValueError):
        try:
            inspect.signature(function, follow_wrapped=False, annotation_format=Format.FORWARDREF).bind(*arguments)
        except TypeError as error:
            raise TypeError(f"{demand}: {error}") from None


def _as_join(join: Mapping[str, Callable[[], Any]]) -> dict[str, Callable[[], Any]]:
    example = 'as in join={"ledger": lambda: psycopg.connect("dbname=shop")}'
    if not isinstance(join, Mapping):
        raise TypeError(f"join must be a dict, {example}")
    for name, connect in join.items():
        as_text("a name in join", name)
        # A connection of sqlite3 is callable.
        if not callable(connect) or (hasattr(connect, "cursor") and not isinstance(connect, type)):
            raise TypeError(f"join[{name!r}] must be a function that opens a connection, {example}")
    return dict(join)


def _as_within(within: Mapping[str, Adapter], *, is_async: bool) -> dict[str, Adapter]:
    if not isinstance(within, Mapping) or len(within) != 1:
        raise TypeError('within must be a dict with one database, as in within={"shop": adapter}')
    [(name, adapter)] = within.items()
    as_text("the name in within", name)
    text = "a function that takes a callback, and calls callback(db, execute) in a transaction"
    check_takes(adapter, ["callback"], f"within[{name!r}] must be {text}")
    if _is_async(adapter) != is_async:
        raise TypeError(f"within[{name!r}] and its handler must both be async def, or neither")
    return {name: adapter}


def _is_async(function: object) -> bool:
    return any(map(inspect.iscoroutinefunction, (function, type(function).__call__)))
