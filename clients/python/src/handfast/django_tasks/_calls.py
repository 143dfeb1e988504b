"""The call that a result or a message holds, and the search for the task that it names."""

import bisect
import functools
import importlib
import json
import sys
from collections.abc import Callable
from typing import Any, NamedTuple

from django.tasks.base import TASK_MAX_PRIORITY, TASK_MIN_PRIORITY, Task
from django.tasks.exceptions import InvalidTask

from ..messages import Message

# The lowest priority of Django for each of Handfast's from 1 to 7. The defaults, 0 and 3, correspond.
PRIORITIES = (-49, -9, 0, 1, 10, 50, 100)
LABEL_MAX = 249


class Call(NamedTuple):
    task: str
    args: list[Any]
    kwargs: dict[str, Any]
    priority: int
    result: str | None = None
    """Set in a message whose result has the call. It is empty if that result has the message's own ID."""

    @classmethod
    def parse(cls, body: str | bytes) -> Call:
        """Raises `ValueError`. Only `task` is required, so that a schedule's message is short."""
        try:
            given = json.loads(body)
        except (ValueError, RecursionError) as error:
            raise ValueError(f"it is not JSON: {error}") from None
        if not isinstance(given, dict) or not set(given) <= set(cls._fields):
            raise ValueError(f"it must be an object with no other keys than {', '.join(cls._fields)}")
        call = cls(**{"task": None, "args": [], "kwargs": {}, "priority": 0, **given})
        for name, value, kind in zip(cls._fields, call, (str, list, dict, int), strict=False):
            if type(value) is not kind:
                raise ValueError(f"{name} must be {kind.__name__}, not {type(value).__name__}")
        if not TASK_MIN_PRIORITY <= call.priority <= TASK_MAX_PRIORITY:
            raise ValueError(f"priority must be from {TASK_MIN_PRIORITY} to {TASK_MAX_PRIORITY}")
        if not isinstance(call.result, str | None) or not (call.result or "").isprintable():
            raise ValueError("result must be the ID of a result")
        return call

    def body(self) -> str:
        return json.dumps({"task": self.task, "args": self.args, "kwargs": self.kwargs, "priority": self.priority})

    def message(self, result: str = "") -> Message:
        body = json.dumps({"task": self.task, "result": result})
        return Message(body, self.task[-LABEL_MAX:], priority=bisect.bisect(PRIORITIES, self.priority))


def find_task(path: str, may_import: Callable[[], bool]) -> Task:
    """An import runs code, so a message alone must not cause one."""
    module = path.rpartition(".")[0]
    if module not in sys.modules and not may_import():
        raise InvalidTask(f"{path!r} is not a task of a module that this process has imported")
    return _declared(module, path)


@functools.cache
def _declared(module: str, path: str) -> Task:
    names = dict(vars(importlib.import_module(module)))
    # `isinstance` would evaluate Django's lazy objects.
    tasks = {name: value for name, value in names.items() if issubclass(type(value), Task)}
    for task in tasks.values():
        if task.module_path == path:
            return task
    if moved := tasks.get(path.rpartition(".")[2]):
        return moved
    raise InvalidTask(f"{path!r} is not declared with @task")
