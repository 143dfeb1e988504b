"""What a worker needs for the option `OUTBOX`: the check at its start, and the ID and the arrival of a row."""

import contextlib
import re
import shlex
import time
from typing import Any
from urllib.parse import unquote, urlsplit

from django.db import connections

from .. import _wire as wire
from .._clock import monotonic
from .._io import run
from ..errors import HandfastError
from ..messages import Received
from ..worker._consumer import WAIT_UNTIL_EMPTY
from ._backend import client
from ._options import Options
from .models import OUTBOX, OutboxRow

ID_HEADER = "handfast-outbox-id"
# No message's own ID has this form, so a row cannot name the result of such a message.
UUID = re.compile(rb"[0-9a-f]{8}(-?[0-9a-f]{4}){3}-?[0-9a-f]{12}")
# After so many seconds the server, too, reports a row that waits.
SENT_WITHIN = 30

SCHEMA_QUERIES = {
    "postgresql": "SELECT nspname FROM pg_namespace n JOIN pg_class c ON relnamespace = n.oid "
    f"WHERE c.oid = '{OUTBOX}'::regclass",
    "mysql": "SELECT DATABASE()",
    "sqlite": "SELECT 'main'",
}


def own_id(message: Received) -> str:
    """The `id` of the message's outbox row if it can be that of a result, and otherwise the message's ID."""
    found = message.headers.get(ID_HEADER, b"")
    return found.decode() if UUID.fullmatch(found) else message.id


def check_drained(options: Options) -> None:
    """Raises `HandfastError` unless the server sends the rows that `enqueue` inserts."""
    connection = connections[options.database]
    with contextlib.closing(connection):
        if OUTBOX not in connection.introspection.table_names():
            raise HandfastError(f"the table {OUTBOX} is missing; run: manage.py migrate --database {connection.alias}")
        with connection.cursor() as cursor:
            cursor.execute(SCHEMA_QUERIES[connection.vendor])
            [schema] = cursor.fetchone()
        found = run(client()._server.ask(wire.ShowResource(options.resource), wire.Resources)).resources
        state = found[0] if found else wire.ResourceState()
        names = _table_names(connection.vendor, schema, state.resource)
        if not (state.outbox and state.outbox.table.replace('"', "") in names):
            words = [options.resource, *_database_flags(connection, state.resource), "--outbox", names[0]]
            other = f", but {state.outbox.table}" if state.outbox else ""
            raise HandfastError(
                f"the server does not drain the table {names[0]} of {options.resource}{other}; run, "
                f"with --outbox-user USER if the server has users: handfast resource add {shlex.join(words)}"
            )
        # A join is refused if the resource is another database, which may have a table of the same name.
        with client().transaction() as tx:
            tx.join(options.resource, connection)


def _table_names(vendor: str, schema: str, registered: wire.Resource | None) -> list[str]:
    """The names under which the server finds Django's table, beginning with the one to recommend."""
    qualified = f"{schema}.{OUTBOX}"
    if vendor == "mysql" and registered and unquote(urlsplit(registered.address).path[1:]) != schema:
        return [qualified]  # Any database of the instance can join.
    return [qualified, OUTBOX] if vendor == "postgresql" else [OUTBOX, qualified]


def _database_flags(connection: Any, registered: wire.Resource | None) -> list[str]:
    flag = {"postgresql": "--postgres", "sqlite": "--sqlite"}.get(connection.vendor, "--database")
    if registered:
        return [flag, registered.address, *(["--two-phase"] if registered.kind.endswith("two-phase") else [])]
    if connection.vendor == "sqlite":
        return [flag, str(connection.settings_dict["NAME"])]
    return [flag, "URL", *(["--schema", "handfast"] if connection.vendor == "postgresql" else [])]


class Arrivals:
    """Keeps a worker that ends at empty queues from ending before the rows for them have been sent."""

    def __init__(self, using: str, queues: list[str]) -> None:
        self._using, self._queues = using, queues
        self._first: str | None = None
        self._seen_at = 0.0

    def are_complete(self) -> bool:
        rows = OutboxRow.objects.using(self._using).filter(queue__in=self._queues)
        with contextlib.closing(connections[self._using]):
            first = rows.values_list("id", flat=True).first()
        if first != self._first:
            self._first, self._seen_at = first, monotonic()
        if first is None:
            time.sleep(WAIT_UNTIL_EMPTY)  # A message appears a moment after its row's deletion has committed.
        elif monotonic() > self._seen_at + SENT_WITHIN:
            raise HandfastError(f"the server does not send the tasks in {OUTBOX}; for the cause, run: handfast status")
        return first is None
