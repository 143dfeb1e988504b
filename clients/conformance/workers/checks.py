"""The results that the table expects at timeouts, stops and crashes."""

import contextlib
import queue
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psycopg
from private_servers import Handfast
from stored import eventually

from .job import PORTS, Job
from .row import Check

# The seconds that a worker gets to do what it must not. A slow host can only hide a fault.
OBSERVED_FOR = 2.5


def counts_timeout(job: Job) -> None:
    """The handler is cancelled, and its return commits nothing."""
    call = job.work()
    call.await_cancellation()
    call.end("return")
    assert job.dead_letter()["reason"] == "MaxAbandoned"
    job.assert_committed()


def keeps_message(job: Job) -> None:
    """The next message starts only when the cancelled handler has ended."""
    call = job.work()
    job.put("second")
    call.await_cancellation()
    time.sleep(OBSERVED_FOR)
    assert not job.is_called("second")
    call.end("return")
    job.work("second").end("return")
    assert job.dead_letter()["reason"] == "MaxAbandoned"
    job.assert_committed("second")


def fails_worker(job: Job) -> None:
    job.call()
    assert job.program.exit_code() != 0
    assert job.dead_letter()["reason"] == "MaxAbandoned"


def cancels_others(*, is_stopping: bool) -> Check:
    """A healthy handler is cancelled and ignores that. The process still ends before the server frees the message."""

    def check(job: Job) -> None:
        job.sent.put(job.body("other"))
        other = job.call("other")
        job.call()
        if is_stopping:
            job.program.process.terminate()
        eventually(lambda: other.ask("cancelled") == "yes")
        assert job.dead_letter()["reason"] == "MaxAbandoned"
        assert job.program.process.wait(OBSERVED_FOR) != 0

    return check


def starts_no_other(job: Job) -> None:
    """The redelivery times out without a call, and the worker goes on."""
    call = job.call()
    assert job.dead_letter()["reason"] == "MaxAbandoned"
    job.put("second")
    job.call("second").end("return")
    call.end("return")


def frees_slot(job: Job) -> None:
    """Both consumers handle other messages while the redelivery waits for its earlier run."""
    call = job.call()
    call.await_cancellation()
    time.sleep(OBSERVED_FOR)
    job.put("second", "third")
    for other in [job.call("second"), job.call("third")]:
        other.end("return")
    call.end("return")
    job.call().end("return")
    job.assert_committed()
    assert job.dead.texts() == []


def awaits_earlier_run(job: Job) -> None:
    """A lone consumer starts no other message while the redelivery waits for its earlier run."""
    call = job.call()
    job.put("second")
    call.await_cancellation()
    time.sleep(2 * OBSERVED_FOR)
    assert not job.is_called("second")
    call.end("return")
    for name in ("first", "second"):
        assert job.next_called("second", "first") == name
        job.call(name).end("return")
    job.assert_committed()


def reports_hang(job: Job) -> None:
    """The hook sees a failure while the handler still runs."""
    call = job.call()
    eventually(lambda: f"after {call.body} failed" in job.program.output.read_text())
    call.end("return")


def cancels_at_loss(job: Job) -> None:
    """The handler is cancelled, and the idle consumer starts the message only when that handler has ended."""
    call = job.work()
    assert call.ask("cancelled") == "no"
    with PORTS:
        job.server.kill()
        job.server.start()
    call.await_cancellation()
    time.sleep(OBSERVED_FOR)
    assert not (job.is_called() and call.ask("cancelled"))
    call.end("return")
    job.work().end("return")
    job.assert_committed("first")


def returns_message(job: Job) -> None:
    """The message returns long before the handler's timeout."""
    job.work()
    job.program.process.kill()
    assert job.queue.counts() == [(0, 1)]
    job.assert_committed(left=1)


def resumes_in_order(job: Job) -> None:
    """A lone consumer that is killed and started again gets the same message first."""
    job.work()
    job.put("second")
    job.program.process.kill()
    job.program.start()
    for name in ("first", "second"):
        assert job.next_called("second", "first") == name
        job.work(name).end("return")
    job.assert_committed("first", "second")


def lets_finish(job: Job) -> None:
    """The handler sees the stop and commits, and the next message stays in the queue."""
    call = job.work()
    job.put("second")
    assert call.ask("stopping") == "no"
    job.program.process.terminate()
    eventually(lambda: call.ask("stopping") == "yes")
    assert call.ask("cancelled") == "no"
    call.end("return")
    assert job.program.exit_code() == 0
    job.assert_committed("first", left=1)
    assert job.queue.counts() == [(0, 0)]


def gives_back(job: Job) -> None:
    """The handler is cancelled, and its return neither commits nor counts."""
    call = job.work()
    job.program.process.terminate()
    call.await_cancellation()
    call.end("return")
    assert job.program.exit_code() == 0
    assert job.queue.counts() == [(0, 0)]
    job.assert_committed(left=1)


def empties_queues(job: Job) -> None:
    """A handler that has found its queue empty still gets what a slower one sends."""
    call = job.call()
    time.sleep(OBSERVED_FOR)
    call.end(f"send {job.sent} {job.body('second')}", "return")
    job.call("second").end("return")
    assert job.program.exit_code() == 0
    assert job.queue.texts() == job.sent.texts() == job.dead.texts() == []


def allows_five_outages(job: Job) -> None:
    """Only the fifth outage in a row ends the worker, and none counts against a message."""
    for _ in range(4):
        job.call().end("sql call refuse('53300')")
    call = job.call()
    job.put("second")
    call.end("return")
    for _ in range(5):
        job.call("second").end("sql call refuse('53300')")
    assert job.program.exit_code() != 0
    assert job.queue.counts() == [(0, 0)]


def fails_at_delayed(job: Job, failure: tuple[str, ...] = ("sql insert into invoice values (1)",)) -> None:
    """A good message passes one that waits for a migration, but the queue is not empty then."""
    call = job.call()
    job.put("second")
    call.end(*failure)
    while job.program.process.poll() is None:
        for name, commands in (("first", failure), ("second", ("return",))):
            with contextlib.suppress(queue.Empty):
                job.program.calls(job.body(name)).get(timeout=0.1).end(*commands)
    assert job.program.exit_code() != 0
    assert job.queue.texts() == [job.body("first")]


def fails_at_missing_queue(job: Job) -> None:
    fails_at_delayed(job, ("send no-such-queue lamp", "return"))


def _delay_retries(job: Job, delay: str) -> None:
    job.server.run("queue", "set", job.queue.name, "--retry", delay)


def keeps_order(job: Job) -> None:
    """No message passes one that waits after an error, a refused value or `RetryAfter`."""
    names = ["first", *(f"m{number}" for number in range(1, 8))]
    _delay_retries(job, "300ms")
    job.put(*names[1:])
    for name in names:
        if name == "m4":
            for command in ("fail busy", "fail busy", "sql insert into booking values ('bad')", "retry 300"):
                assert job.next_called(*names) == name
                job.work(name).end(command)
        assert job.next_called(*names) == name
        job.work(name).end("return")
    job.assert_committed(*names)


def passes_beside(job: Job) -> None:
    """One consumer waits for the failed message, and the two others work at the same time."""
    _delay_retries(job, "20s")
    for _ in ("the first retry comes at once", "the second waits"):
        job.call().end("fail busy")
    eventually(lambda: job.queue.counts() == [(0, 2)])
    job.put("second", "third")
    calls = [job.call("second"), job.call("third")]
    assert not job.is_called()
    for call in calls:
        call.end("return")
    job.server.run("queue", "retry", job.queue.name)
    job.call().end("return")
    job.assert_committed()


def outlasts_retry(job: Job) -> None:
    """The run goes on while a message waits behind a failed one, for longer than any receive waits."""
    call = job.call()
    _delay_retries(job, "3s")
    job.put("second")
    call.end("fail busy")
    for command in ("fail busy", "retry 3000", "return"):
        assert job.next_called("first", "second") == "first"
        job.call().end(command)
    job.call("second").end("return")
    assert job.program.exit_code() == 0
    assert job.queue.texts() == []


def fails_when_held_up(job: Job) -> None:
    """The run ends with an error when a message has waited for two minutes."""
    call = job.call()
    job.put("second")
    call.end("retry 3600000")
    assert job.program.process.wait(180) != 0
    assert "has been held up for" in job.program.log.read_text()
    assert job.queue.counts() == [(0, 0), (0, 0)]


def names_other_way(job: Job) -> None:
    """A worker that is started at a standalone coordinator fails, and says what to do instead."""
    job.program.process.kill()
    with contextlib.ExitStack() as stack:
        with PORTS:
            coordinator = Handfast(Path(tempfile.mkdtemp(dir=job.server.path)), is_coordinator=True)
            job.program.variables["HANDFAST_SERVER"] = stack.enter_context(coordinator.running()).url
        job.program.start()
        assert job.program.exit_code() != 0
    assert "handfast resource add NAME --service URL" in job.program.log.read_text()


def calls_hook(job: Job) -> None:
    """The hook encloses each call, and sees the failures of the handler and of the commit."""

    def lines() -> list[str]:
        body, printed = f" {job.body('first')}", job.program.output.read_text().splitlines()
        return [line.replace(body, "") for line in printed if body in line]

    call = job.work()
    eventually(lambda: lines() == ["before"])
    call.end("fail no such customer")
    job.work().end("sql insert into stock (amount) values (2), (2)", "return")
    job.work().end("return")
    job.assert_committed("first")
    eventually(lambda: len(lines()) >= 6)
    assert lines() == ["before", "after failed", "before", "after failed", "before", "after ok"]


def goes_on(job: Job) -> None:
    """Handfast's tables are dropped during a commit, which only an operator can then decide (P145)."""
    job.work().end("sql insert into slow_commit default values", "return")
    sessions = "from pg_stat_activity where datname = current_database() and wait_event = %s"
    with psycopg.connect(job.database.url(), autocommit=True) as db, ThreadPoolExecutor() as pool:
        eventually(lambda: db.execute(f"select {sessions}", ["PgSleep"]).rowcount)
        drop = pool.submit(job.database.run, "drop table handfast_outcome, handfast_resource cascade")
        eventually(lambda: drop.done() or db.execute(f"select {sessions}", ["relation"]).rowcount)
        db.execute(f"select pg_terminate_backend(pid) {sessions}", ["PgSleep"])
        drop.result()
    job.coordinator.run("resource", "repair", job.database.name)
    job.put("second")
    job.work("second").end("return")
    eventually(lambda: job.queue.show()["messages"] == 1)
    assert job.database.bodies() == [job.body("second")]
    # The second send is held behind the first, which may have committed.
    assert (job.queue.show()["in_doubt"], job.sent.show()["in_doubt"] > 0) == (1, True)
