"""Looks after the Django connections that handlers have opened, which Django itself does only between requests."""

import contextlib
import functools
import logging
import sys
from collections.abc import Callable
from typing import Any

from .._databases._facts import is_of

log = logging.getLogger("handfast.worker")


def _open_connections() -> list[Any]:
    """Those of the current thread. There are none unless the application uses Django."""
    if "django.db" not in sys.modules or not sys.modules["django.conf"].settings.configured:
        return []
    made = sys.modules["django.db"].connections.all(initialized_only=True)
    return [each for each in made if each.connection is not None]


def guard() -> None:
    if "django.db" in sys.modules:
        from ._django_guard import install

        install()


def _close(connection: Any) -> None:
    with contextlib.suppress(sys.modules["django.db"].Error):
        connection.close()


def _is_broken(connection: Any) -> bool:
    is_suspect, connection.errors_occurred = connection.errors_occurred, False
    return bool(is_suspect) and not connection.is_usable()


def close_all() -> None:
    for connection in _open_connections():
        _close(connection)


def close_broken_and_pooled() -> None:
    """A thread that kept its connection from a pool could starve the other threads."""
    for connection in _open_connections():
        if getattr(connection, "pool", None) or _is_broken(connection):
            _close(connection)


def isolate_callbacks() -> None:
    """Keeps an `on_commit` callback that fails from skipping those of a group's other messages."""
    for connection in _open_connections():
        connection.run_on_commit = [
            (savepoints, each if is_of(each, ["handfast"]) else functools.partial(_run_callback, each), *rest)
            for savepoints, each, *rest in connection.run_on_commit
        ]


def _run_callback(callback: Callable[[], object]) -> None:
    try:
        callback()
    except Exception:
        log.exception("an on_commit callback failed after its group had committed")


async def close_broken_of_async_queries() -> None:
    """Django runs the queries of all tasks in one thread, so a sound connection may be in use."""
    from asgiref.sync import sync_to_async

    def close_broken() -> None:
        for connection in filter(_is_broken, _open_connections()):
            _close(connection)

    await sync_to_async(close_broken)()
