"""The results that the table expects of a handler's errors."""

import time

from stored import eventually

from .job import Job
from .row import Failure


def _dead_letter(reason: str, commands: tuple[str, ...], error: str) -> Failure:
    def expect(job: Job) -> None:
        letter = job.dead_letter()
        assert letter["reason"] == reason, letter["error"]
        assert error in letter["error"]
        job.put("second")
        job.work("second").end("return")
        job.assert_committed("second")

    return Failure(commands, expect)


def attempt(*commands: str, error: str = "") -> Failure:
    return _dead_letter("MaxAttempts", commands, error)


def abandoned(*commands: str, error: str = "") -> Failure:
    return _dead_letter("MaxAbandoned", commands, error)


def rejected(*commands: str, error: str) -> Failure:
    return _dead_letter("Rejected", commands, error)


def outage(*commands: str) -> Failure:
    def expect(job: Job) -> None:
        job.work().end("return")
        job.assert_committed("first")

    return Failure(commands, expect)


def postponed(*commands: str) -> Failure:
    def expect(job: Job) -> None:
        eventually(lambda: job.queue.show()["scheduled"])
        job.server.run("queue", "retry", job.queue.name)
        job.work().end("return")
        job.assert_committed("first")

    return Failure(commands, expect)


def pauses(job: Job) -> None:
    """The fifth pause lasts at least 0.8 seconds. The queue has no retry delay, so it is the consumer that waits."""
    for _ in range(5):
        call, failed = job.call(), time.monotonic()
        call.end("sql call disconnect()")
    call = job.work()
    assert time.monotonic() - failed >= 0.8
    call.end("return")
    job.assert_committed("first")


def waits_for_migration(job: Job) -> None:
    """A good message passes those that need a new column, which keep their order."""
    broken, table = ["first", "m1", "m2"], f'"{job.queue}"'
    insert = f"sql insert into {table} (price) values (1)"
    job.database.run(f"create table {table} ()")
    job.put(*broken[1:])

    failures = dict.fromkeys(broken, 0)
    while min(failures.values()) < 3:
        name = job.next_called(*broken)
        job.call(name).end(insert)
        failures[name] += 1
    assert job.dead.texts() == []

    job.put("good")
    while (name := job.next_called("good", *broken)) != "good":
        job.call(name).end(insert)
    call = job.work("good")
    job.database.run(f"alter table {table} add price int")
    call.end("return")

    order = []
    for _ in broken:
        order.append(job.next_called(*broken))
        job.call(order[-1]).end(insert, "return")
    # The server learns of the migration from the commit of whichever message it tries next.
    assert order[1:] == [name for name in broken if name != order[0]]
    job.assert_committed("good")
    assert job.dead.texts() == []
