from argparse import ArgumentParser
from datetime import timedelta

from django.core.management.base import BaseCommand, CommandError
from django.db.models.functions import Coalesce
from django.tasks import TaskResultStatus, task_backends
from django.utils import timezone

from .... import _wire as wire
from ...._io import run
from ....errors import HandfastError
from ..._backend import HandfastBackend, client, find_dead_letter
from ...models import Lease, Result

BATCH = 500
DAYS_MAX = 36_500


class Command(BaseCommand):
    help = "Deletes the results of tasks that have finished long ago, and their dead letters."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("--days", type=float, default=14, help="The age of the oldest result to keep. Default: 14.")
        parser.add_argument(
            "--unfinished",
            action="store_true",
            help="Also delete, and so cancel, the tasks that have been due for so long.",
        )

    def handle(self, *, days: float, unfinished: bool, **_: object) -> str:
        if not 0 <= days <= DAYS_MAX:
            raise CommandError(f"--days must be from 0 to {DAYS_MAX}")
        limit, count = timezone.now() - timedelta(days=days), 0
        old = Result.objects.filter(finished_at__lt=limit)
        if unfinished:
            latest = Coalesce("finished_at", "last_attempted_at", "run_after", "enqueued_at")
            old = Result.objects.alias(latest=latest).filter(latest__lt=limit, enqueued_at__lt=limit)
        for using in {each._options.database for each in task_backends.all() if isinstance(each, HandfastBackend)}:
            rows, ids = old.using(using), [""]
            while ids := list(rows.filter(pk__gt=ids[-1]).order_by("pk").values_list("pk", flat=True)[:BATCH]):
                batch = rows.filter(pk__in=ids)
                for result, message in batch.exclude(status=TaskResultStatus.SUCCESSFUL).values_list(
                    "pk", "message_id"
                ):
                    _discard_dead_letter(message or result)
                count += batch.delete()[0]
            Lease.objects.using(using).exclude(pk__in=Result.objects.using(using).values("pk")).delete()
        return f"Results deleted: {count}"


def _discard_dead_letter(message_or_row: str) -> None:
    try:
        if letter := find_dead_letter(message_or_row):
            run(client()._server.ask(wire.RemoveMessage(letter.id), wire.Done))
    except HandfastError as error:
        raise CommandError(f"the dead letter {message_or_row} cannot be discarded: {error}") from None
