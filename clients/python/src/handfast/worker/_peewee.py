"""Peewee keeps a lost connection until it is closed, so each later message of its thread would fail too."""

import contextlib
import traceback
from typing import Any

from .._databases._facts import causes, fact_of, is_of


def close_after_outage(error: Exception, *, is_counted: bool) -> None:
    """Closes this thread's connection at each database that the error has passed, if that reconnects by itself."""
    found = causes(error, None)
    for cause in found if not is_counted and any(map(fact_of, found)) else []:
        for frame, _ in traceback.walk_tb(cause.__traceback__):
            database: Any = frame.f_locals.get("self")
            if is_of(database, ["peewee"], "Database") and database.autoconnect:
                with contextlib.suppress(Exception):  # It forgets the connection also if the driver cannot close it.
                    database.close()
