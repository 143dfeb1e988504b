"""Validates the `OPTIONS` of a backend."""

from collections.abc import Collection
from typing import Any, NamedTuple

from .._arguments import as_batch_size, as_count, as_seconds, as_text
from .._commit._state import TIMEOUT
from ..worker._handler import CONCURRENCY_MAX

OF_TASK = ("ATOMIC", "MAX_ATTEMPTS")
OF_QUEUE = ("TIMEOUT", "CONCURRENCY", "COMMIT_EVERY", *OF_TASK)
OF_BACKEND = ("RESOURCE", "DATABASE", "PREFIX", "OUTBOX", "AROUND", "GRACE", "QUEUE_OPTIONS", "TASK_OPTIONS", *OF_QUEUE)

ATTEMPTS_MAX = 1_000_000
# The server's limit. It is the default for the options that run tasks as `django-tasks-db` does, which has no timeout.
TIMEOUT_MAX = 24 * 3600


class RunOptions(NamedTuple):
    is_atomic: bool
    max_attempts: int | None
    timeout: float
    concurrency: int
    commit_every: int
    needs_main_thread: bool


class Options:
    """Raises `TypeError` or `ValueError`. If `queues` is empty, Django allows any name."""

    def __init__(self, given: object, queues: Collection[str]) -> None:
        options = _as_dict("OPTIONS", given, OF_BACKEND)
        if "RESOURCE" not in options:
            raise ValueError("OPTIONS needs RESOURCE, the database's name in: handfast resource add NAME")
        self.resource = as_text("RESOURCE", options["RESOURCE"])
        self.database = as_text("DATABASE", options.get("DATABASE", "default"))
        self.prefix = as_text("PREFIX", options.get("PREFIX", f"{self.resource}."))
        self.has_outbox = options.get("OUTBOX", True)
        if not isinstance(self.has_outbox, bool):
            raise TypeError("OUTBOX must be True or False")
        self.around = as_text("AROUND", options.get("AROUND", ""))
        self.grace = None if options.get("GRACE") is None else as_seconds("GRACE", options["GRACE"])
        self._given = options
        self._queues = _as_overrides("QUEUE_OPTIONS", options, queues, OF_QUEUE)
        self.tasks = _as_overrides("TASK_OPTIONS", options, (), OF_TASK)
        self.defaults = _as_run_options(options)
        used = [self.of(name) for name in queues or ("", *self._queues)]
        self.has_atomic_tasks = any(each.is_atomic for each in used) or any(
            own.get("ATOMIC") for own in self.tasks.values()
        )

    def of(self, queue: str, task: dict[str, Any] | None = None) -> RunOptions:
        """The options of a queue, or of a task in it that has this entry of `TASK_OPTIONS`."""
        return _as_run_options({**self._given, **self._queues.get(queue, {}), **(task or {})})


def _as_overrides(
    name: str, options: dict[str, Any], subjects: Collection[str], keys: Collection[str]
) -> dict[str, dict[str, Any]]:
    given = _as_dict(name, options.get(name, {}), subjects)
    return {as_text(f"a key of {name}", key): _as_dict(f"{name}[{key!r}]", own, keys) for key, own in given.items()}


def _as_dict(name: str, value: object, keys: Collection[str]) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise TypeError(f"{name} must be a dict, not {type(value).__name__}")
    for key in value:
        if keys and key not in keys:
            raise ValueError(f"{name} has the unknown key {key!r}; it takes {', '.join(sorted(keys))}")
    return value


def _as_run_options(options: dict[str, Any]) -> RunOptions:
    is_atomic, attempts = options.get("ATOMIC", True), options.get("MAX_ATTEMPTS")
    is_as_before = attempts == 1 and not is_atomic
    found = RunOptions(
        is_atomic,
        None if attempts is None else as_count("MAX_ATTEMPTS", attempts, "attempts", 1, ATTEMPTS_MAX),
        as_seconds("TIMEOUT", options.get("TIMEOUT", TIMEOUT_MAX if is_as_before else TIMEOUT)),
        as_count("CONCURRENCY", options.get("CONCURRENCY", 1), "threads", 1, CONCURRENCY_MAX),
        as_batch_size(options.get("COMMIT_EVERY", 1), "COMMIT_EVERY"),
        is_as_before and "CONCURRENCY" not in options,
    )
    if not isinstance(found.is_atomic, bool):
        raise TypeError("ATOMIC must be True or False")
    if not found.timeout:
        raise ValueError("TIMEOUT must be more than 0 seconds")
    if found.commit_every > 1 and not found.is_atomic:
        raise ValueError("COMMIT_EVERY must be 1 where ATOMIC is False")
    return found
