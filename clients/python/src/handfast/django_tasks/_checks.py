"""The system checks of a backend."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from django.apps import apps
from django.core import checks
from django.db import connections
from django.tasks.exceptions import InvalidTaskBackend

if TYPE_CHECKING:
    from ._backend import HandfastBackend


def check(backend: HandfastBackend) -> Iterator[checks.CheckMessage]:
    if not apps.is_installed("handfast.django_tasks"):
        yield checks.Error("'handfast.django_tasks' is missing from INSTALLED_APPS", id="handfast.E001")
    try:
        options = backend._options
        backend._task_options()
    except InvalidTaskBackend as error:
        yield checks.Error(str(error), id="handfast.E002")
        return
    alias = options.database
    subject = f"TASKS[{backend.alias!r}] needs the database {alias!r}"
    if alias not in connections or connections[alias].vendor not in ("postgresql", "mysql", "sqlite"):
        yield checks.Error(f"{subject} to be PostgreSQL, MariaDB, MySQL or SQLite", id="handfast.E003")
        return
    if not connections[alias].settings_dict["AUTOCOMMIT"]:
        yield checks.Error(f"{subject} to have AUTOCOMMIT", id="handfast.E004")
    if (options.has_atomic_tasks or options.has_outbox) and _begins_deferred(connections[alias]):
        yield checks.Warning(
            f'{subject} to have the option "transaction_mode": "IMMEDIATE"',
            hint='Otherwise transactions that read first fail with "database is locked" while an atomic task runs, '
            "or the server sends from the outbox.",
            id="handfast.W001",
        )


def _begins_deferred(connection: Any) -> bool:
    mode = connection.settings_dict["OPTIONS"].get("transaction_mode") or "DEFERRED"
    return bool(connection.vendor == "sqlite" and mode.upper() == "DEFERRED")
