"""The tables of results and leases, and the outbox.

A task that succeeds at once costs one INSERT, one SELECT and one UPDATE. They are plain SQL, which takes a fraction of
the ORM's time. JSON is stored as text, because the databases' own types refuse NUL and NaN, and reorder keys.
"""

import json
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Any, NamedTuple

from django.db import connections, models, transaction
from django.tasks import TaskResultStatus

from ..messages import Message

# A task can be retried for ever.
ERRORS_MAX = 20

OUTBOX, RESULTS, LEASES = "handfast_outbox", "handfast_tasks_result", "handfast_tasks_lease"
INSERT_ROW = f"INSERT INTO {OUTBOX} (id, queue, body, label, priority, send_at) VALUES (%s, %s, %s, %s, %s, %s)"
HAS_SECONDS = (
    "SELECT 1 FROM information_schema.columns WHERE table_schema = DATABASE() "
    f"AND table_name = '{OUTBOX}' AND column_name = 'send_at' AND data_type = 'decimal'"
)
# The column's check refuses an earlier time.
SECONDS_MIN = 1e9
# The defaults are literals, because the driver takes longer for a parameter than the database for a constant.
INSERT_RESULT = (
    f"INSERT INTO {RESULTS} (id, message_id, body, backend, queue_name, run_after, enqueued_at, is_foreign, status, "
    "return_value, errors, worker_ids) VALUES (%s, %s, %s, %s, %s, %s, %s, false, 'READY', 'null', '[]', '[]')"
)
INSERT_BOTH = f"WITH result AS ({INSERT_RESULT}) {INSERT_ROW}"
# The columns that change after `enqueue`.
CHANGING = (
    *("message_id", "status", "started_at", "last_attempted_at", "finished_at"),
    *("return_value", "errors", "worker_ids", "lease"),
)
UPDATE_RESULT = f"UPDATE {RESULTS} SET {', '.join(f'{name} = %s' for name in CHANGING)} WHERE id = %s"


class RandomId(models.Func):
    """The default `id` of an outbox row."""

    template = "gen_random_uuid()::text"
    output_field = models.CharField()

    def as_mysql(self, compiler: Any, connection: Any) -> Any:
        return self.as_sql(compiler, connection, template="(uuid())")

    def as_sqlite(self, compiler: Any, connection: Any) -> Any:
        return self.as_sql(compiler, connection, template="lower(hex(randomblob(16)))")


class OutboxRow(models.Model):
    """It has the columns that tasks do not use too, because a database has only one outbox."""

    position = models.BigAutoField(primary_key=True)
    id = models.CharField(max_length=128, db_default=RandomId())
    queue = models.TextField()
    body = models.TextField(null=True)
    body_bytes = models.BinaryField(null=True)
    order_key = models.TextField(null=True)
    label = models.TextField(null=True)
    priority = models.SmallIntegerField(null=True)
    send_at = models.DateTimeField(null=True)
    headers = models.JSONField(null=True)

    class Meta:
        db_table = OUTBOX


class Lease(models.Model):
    """The lease of an atomic task, which cannot write its own result while it runs."""

    id = models.CharField(primary_key=True, max_length=64)
    """That of the result."""
    waits = models.SmallIntegerField(default=0)
    """The deliveries that have waited for the task since its last renewal."""


class Result(models.Model):
    id = models.CharField(primary_key=True, max_length=64)
    """The `id` of the outbox row, or else the ID of the first message."""
    message_id = models.CharField(max_length=64, null=True)
    """The only message that may run the task. Without one, the message has the arguments, and is never sent again."""
    body = models.TextField()
    backend = models.TextField()
    queue_name = models.TextField()
    run_after = models.DateTimeField(null=True)
    is_foreign = models.BooleanField(default=False)
    """The message was not sent by `enqueue`, so nothing vouches for the module that it names."""
    status = models.CharField(max_length=10, default=TaskResultStatus.READY.value)
    enqueued_at = models.DateTimeField()
    started_at = models.DateTimeField(null=True)
    last_attempted_at = models.DateTimeField(null=True)
    finished_at = models.DateTimeField(null=True)
    """A `FAILED` task lacks it until its message is known to be a dead letter. Until then it must not run again."""
    return_value = models.TextField(default="null")
    errors = models.TextField(default="[]")
    worker_ids = models.TextField(default="[]")
    """One for each attempt. It is empty for an attempt that has left no record, as after a crash."""
    lease = models.SmallIntegerField(null=True)
    """While an attempt runs that is not atomic, the deliveries that have waited for it since its last renewal."""

    class Meta:
        indexes = (models.Index(fields=["finished_at"], name="handfast_tasks_finished_at"),)

    @staticmethod
    def locked(using: str, result_id: str) -> Result | None:
        """Its attribute `has_lease_row` tells whether it has a `Lease`."""
        sql = f"SELECT *, EXISTS (SELECT 1 FROM {LEASES} WHERE id = %s) AS has_lease_row FROM {RESULTS} WHERE id = %s"
        if connections[using].vendor == "sqlite":  # It cannot wait for its write lock after a read.
            _execute(connections[using], f"UPDATE {RESULTS} SET id = id WHERE false", ())
        else:
            sql += " FOR UPDATE"
        return next(iter(Result.objects.using(using).raw(sql, [result_id] * 2)), None)

    def store(self, using: str) -> None:
        _execute(connections[using], UPDATE_RESULT, [getattr(self, name) for name in (*CHANGING, "id")])

    def as_update(self, connection: Any) -> str:
        """The statement of `store` with its values, for PostgreSQL."""
        return str(connection.ops.compose_sql(UPDATE_RESULT, [getattr(self, name) for name in (*CHANGING, "id")]))

    def pad_attempts(self, count: int) -> list[str]:
        """Adds the attempts that only the server has counted, and returns `worker_ids`."""
        workers: list[str] = json.loads(self.worker_ids)
        workers += [""] * (count - len(workers))
        self.worker_ids = json.dumps(workers)
        return workers

    def add_error(self, kind: type[Any], traceback: str) -> None:
        error = {"exception_class_path": f"{kind.__module__}.{kind.__qualname__}", "traceback": traceback}
        self.errors = json.dumps([*json.loads(self.errors), error][-ERRORS_MAX:])


class NewResult(NamedTuple):
    """What `enqueue` stores of a result. It is faster to construct than a model."""

    id: str
    message_id: str
    body: str
    backend: str
    queue_name: str
    run_after: datetime | None
    enqueued_at: datetime

    def insert(self, connection: Any) -> None:
        _execute(connection, INSERT_RESULT, self)

    def insert_with_message(self, connection: Any, queue: str, message: Message, at: datetime | None) -> None:
        """Atomically adds the message to the outbox too."""
        row = self.id, queue, message.body, message.label, message.priority
        if connection.vendor == "postgresql":
            _execute(connection, INSERT_BOTH, (*self, *row, at))
            return
        with transaction.atomic(connection.alias, savepoint=False):
            self.insert(connection)
            _execute(connection, INSERT_ROW, (*row, at and _send_at(connection, at)))


def _send_at(connection: Any, at: datetime) -> datetime | float:
    """At MariaDB and MySQL, the table of `handfast resource sql` has seconds, and that of the migration a time."""
    if connection.vendor == "mysql":
        with connection.cursor() as cursor:
            cursor.execute(HAS_SECONDS)
            if cursor.fetchone():
                return max(at.timestamp(), SECONDS_MIN)
    # The server reads a time without a zone as UTC, whereas Django would store the database's TIME_ZONE.
    return at.astimezone(UTC).replace(tzinfo=None)


def _execute(connection: Any, sql: str, values: Iterable[object]) -> None:
    adapt = connection.ops.adapt_datetimefield_value
    with transaction.mark_for_rollback_on_error(connection.alias), connection.cursor() as cursor:
        cursor.execute(sql, [adapt(value) if isinstance(value, datetime) else value for value in values])
