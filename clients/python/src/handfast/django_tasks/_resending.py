"""Sends the tasks again that are due and have no message, as after a purge or the loss of the server's data.

A result names its only valid message, and a worker drops any other. So a message that the search misses does no harm.
"""

import itertools
import time
from datetime import UTC, datetime, timedelta

from django.db import connections
from django.db.models import Q
from django.tasks import TaskResultStatus
from django.utils import timezone

from ..django import atomic
from ..errors import QueueNotFound
from ..views import QueueView
from ..worker._consumer import log
from ._backend import DeadLettered, HandfastBackend, as_stored, client, find_dead_letter, store_death
from ._calls import Call
from ._outbox import own_id
from .models import OutboxRow, Result

PAGE = 1_000
BATCH = 100
# The seconds for which a message can be on its way to or from its queue.
IN_TRANSIT = 1.0


def resend_lost(backend: HandfastBackend, name: str) -> bool:
    """Returns whether a task of this queue may have been sent."""
    using, queue = backend._options.database, backend._options.prefix + name
    try:
        view = client().queue(queue)
    except QueueNotFound:
        client().create_queue(queue, exist_ok=True)
        view = client().queue(queue)
    # In a backlog, only the tasks before its oldest message are searched for.
    backlog_since = view.oldest_at if view.messages > PAGE else None
    due = as_stored(backlog_since - timedelta(minutes=1) if backlog_since else datetime.now(UTC))
    rows = Result.objects.using(using).filter(backend=backend.alias, queue_name=name, finished_at=None)
    rows = rows.filter(Q(run_after=None) | Q(run_after__lte=due), enqueued_at__lte=due, message_id__isnull=False)
    unfinished = rows.values_list("message_id", "id")
    lost = _without_message(dict(unfinished.all()), using, queue)
    if lost and (lost := {each: result for each, result in unfinished.all() if each in lost}):
        time.sleep(IN_TRANSIT)
        for each in list(_without_message(lost, using, queue)):
            if letter := find_dead_letter(each):
                store_death(using, lost.pop(each), letter)
        for batch in itertools.batched(lost.items(), BATCH, strict=False):
            _resend(backend, view, dict(batch))
    return bool(lost)


def _without_message(results: dict[str, str], using: str, queue: str) -> dict[str, str]:
    """Removes from these result IDs, by their message IDs, those whose message is waiting or held."""
    for each in OutboxRow.objects.using(using).filter(queue=queue).values_list("id", flat=True) if results else ():
        results.pop(str(each), None)
    for place in (queue, f"{queue}+later"):
        after = None
        while results and (page := client().peek(place, PAGE, after=after, body_bytes=0, held=True)):
            after = page[-1].place
            for message in page:
                results.pop(own_id(message), None)
    return results


def _resend(backend: HandfastBackend, queue: QueueView, results: dict[str, str]) -> None:
    """A result that is locked belongs to a running task, or to the search of another worker."""
    using, limits = backend._options.database, list(filter(None, (queue.max_attempts, queue.max_abandoned)))
    rows = Result.objects.using(using).filter(pk__in=results.values(), message_id__in=results, finished_at=None)
    with atomic(backend._options.resource, using=using, client=client()) as tx:
        for row in rows.select_for_update(skip_locked=connections[using].features.has_select_for_update_skip_locked):
            if row.status == TaskResultStatus.FAILED or any(len(row.pad_attempts(0)) >= each for each in limits):
                row.status, row.finished_at, row.message_id = TaskResultStatus.FAILED.value, timezone.now(), ""
                row.add_error(DeadLettered, "the task has failed for good, and its message is gone")
            else:
                log.warning("task %s has no message in %s, and is sent again", row.id, queue.name)
                row.message_id = tx.send(queue.name, Call.parse(row.body).message(row.id))
            row.store(using)
