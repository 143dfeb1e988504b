"""Tells whether the attempt of a task that is not atomic is still alive, when its message is delivered again.

The result counts the deliveries that have found it running, and its worker resets that count. A count, unlike a time,
needs no common clock, and stands still while the database is down.
"""

import contextlib
import threading
from typing import Any

from django import db

from ..worker._consumer import log
from .models import RENEW_LEASE

# The seconds between two deliveries that wait. After `WAITS_MAX` of them in a row, the attempt counts as crashed.
WAIT = 5.0
WAITS_MAX = 12
RENEWAL = 10.0


class Renewal:
    """Renews a lease until `stop`. Its connection is not from the pool, which the running tasks may exhaust."""

    def __init__(self, connection: Any, result_id: str) -> None:
        self._stopped = threading.Event()
        threading.Thread(target=self._run, args=[connection, result_id], name="handfast-lease", daemon=True).start()

    def _run(self, original: Any, result_id: str) -> None:
        options = {name: each for name, each in original.settings_dict["OPTIONS"].items() if name != "pool"}
        while not self._stopped.wait(RENEWAL):
            connection = type(original)({**original.settings_dict, "OPTIONS": options}, original.alias)
            try:
                with contextlib.closing(connection), connection.cursor() as cursor:
                    cursor.execute(RENEW_LEASE, [result_id])
            except db.Error as error:
                log.warning("the lease of task %s is not renewed: %s", result_id, error)

    def stop(self) -> None:
        self._stopped.set()
