"""Keeps the queries of a handler in its transaction: refuses writes beside it, and routes reads to it.

It replaces methods of Django's classes, because a connection's `execute_wrappers` exist only in its own thread.
"""

import contextlib
import functools
import re
from collections.abc import Callable
from typing import Any

from django import db
from django.db.backends.utils import CursorWrapper

from .._orms._django import takes_part
from .._work import Work, handled
from ..errors import JoinError

WRITE = re.compile(
    r"(?:\s|--.*?\n|/\*.*?\*/)*+(?:insert|update|delete|replace|merge|truncate|call"
    r"|with\b.*[()]\s*(?:insert|update|delete|merge))\b",
    re.IGNORECASE | re.DOTALL,
)


def _running() -> Work | None:
    """The transaction of the current handler, unless that has ended it."""
    work, _ = handled.get() or (None, None)
    return work if work and work.outcome is None else None


def _refusing_writes(execute: Callable[..., object]) -> Callable[..., object]:
    @functools.wraps(execute)
    def guarded(cursor: Any, sql: Any, *args: object, **kwargs: object) -> object:
        if (work := _running()) and not takes_part(cursor.db, work):
            text = sql.as_string(cursor.cursor) if hasattr(sql, "as_string") else str(sql)
            if WRITE.match(text):
                error = JoinError._misuse(
                    f"Django's connection {cursor.db.alias!r} has not joined the handler's transaction, so each "
                    "delivery would repeat this write; call tx.join first, or use handfast.django.outside_handler()"
                )
                work.state.fail("a write", error)  # Even if the program catches the error.
                raise error
        return execute(cursor, sql, *args, **kwargs)

    return guarded


def _reading_own_rows(db_for_read: Callable[..., str]) -> Callable[..., str]:
    def routed(model: type, **hints: object) -> str:
        if db.router.routers and (work := _running()):
            with contextlib.suppress(Exception):  # A router may refuse to name a database for a read-only model.
                alias: str = db.router.db_for_write(model, **hints)
                if takes_part(db.connections[alias], work):
                    return alias
        return db_for_read(model, **hints)

    return routed


@functools.cache
def install() -> None:
    CursorWrapper.execute = _refusing_writes(CursorWrapper.execute)
    CursorWrapper.executemany = _refusing_writes(CursorWrapper.executemany)
    db.router.db_for_read = _reading_own_rows(db.router.db_for_read)
