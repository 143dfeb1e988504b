"""Tells whether an attempt is still alive, when its message is delivered again.

A lease counts the deliveries that have found it, and its worker resets that count. A count, unlike a time, needs no
common clock, and stands still while the database is down.

A task that is not atomic has its lease in its result. An atomic task keeps its result locked instead, but it can
outlive its transaction, as at its timeout. So it takes a `Lease` too, unless it ends within a second.
"""

import contextlib
import threading
from collections.abc import Iterator
from typing import Any

from django import db
from django.db.models import F

from .._clock import monotonic, repeat
from ..worker._consumer import log
from .models import LEASES, RESULTS, Lease

# The seconds between two deliveries that wait. After `WAITS_MAX` of them in a row, the attempt counts as crashed.
WAIT = 5.0
WAITS_MAX = 12
RENEWAL = 10.0
TAKEN_AFTER = 1.0
POLL = 0.25

RENEW_IN_RESULT = f"UPDATE {RESULTS} SET lease = 0 WHERE id = %s AND lease > 0"
RENEW = f"UPDATE {LEASES} SET waits = 0 WHERE id = %s"
TAKE = f"INSERT INTO {LEASES} (id, waits) VALUES (%s, 0)"
RELEASE = f"DELETE FROM {LEASES} WHERE id = %s"

# The threads that would keep the leases of the running atomic tasks, and when each is to start.
_keepers: dict[threading.Thread, float] = {}


def _change(original: Any, result_id: str, *statements: str) -> bool:
    """Tries the statements until one changes a row. Its connection is not from the pool, which tasks may exhaust."""
    options = {name: each for name, each in original.settings_dict["OPTIONS"].items() if name != "pool"}
    connection = type(original)({**original.settings_dict, "OPTIONS": options}, original.alias)
    try:
        with contextlib.closing(connection), connection.cursor() as cursor:
            for statement in statements:
                cursor.execute(statement, [result_id])
                if cursor.rowcount:
                    return True
    except db.Error as error:
        log.warning("the lease of task %s is not updated: %s", result_id, error)
    return False


class Renewal:
    """Renews the lease in a result until `stop`."""

    def __init__(self, connection: Any, result_id: str) -> None:
        self._stopped = threading.Event()
        threading.Thread(target=self._run, args=[connection, result_id], name="handfast-lease", daemon=True).start()

    def _run(self, connection: Any, result_id: str) -> None:
        while not self._stopped.wait(RENEWAL):
            _change(connection, result_id, RENEW_IN_RESULT)

    def stop(self) -> None:
        self._stopped.set()


@contextlib.contextmanager
def held(connection: Any, result_id: str, deadline: float) -> Iterator[None]:
    """Encloses an atomic task. At SQLite it needs no lease, because nothing takes its write lock away."""

    def keep() -> None:
        while not ended.is_set():
            ended.wait(RENEWAL if _change(connection, result_id, RENEW, TAKE) else TAKEN_AFTER)
        _change(connection, result_id, RELEASE)

    ended, keeper = threading.Event(), threading.Thread(target=keep, name="handfast-lease", daemon=True)
    if connection.vendor != "sqlite":
        repeat(_start_keepers, POLL)
        _keepers[keeper] = min(deadline, monotonic() + TAKEN_AFTER)
    try:
        yield
    finally:
        _keepers.pop(keeper, None)
        ended.set()
        if keeper.is_alive():
            keeper.join(WAIT)


def _start_keepers() -> None:
    """One thread watches all tasks, so that a short task starts none."""
    for keeper, at in _keepers.copy().items():
        if at <= monotonic() and _keepers.pop(keeper, None) is not None:
            keeper.start()


def count_wait(using: str, result_id: str) -> None:
    """Counts a delivery that has found a `Lease`, and deletes that once it has expired."""
    lease = Lease.objects.using(using).filter(pk=result_id)
    lease.update(waits=F("waits") + 1)
    lease.filter(waits__gte=WAITS_MAX).delete()
