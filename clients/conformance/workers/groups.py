"""The results that the table expects of groups, in which several calls of a handler share a transaction.

The message "first" commits alone, after which a group has up to four calls. The backlog's messages are numbered from 1.
"""

import itertools
import json
import re
import time
from collections.abc import Iterable

from stored import eventually

from .careless import undo_send
from .job import Job
from .program import Call
from .row import Check

MIB = 1 << 20
# In seconds: the work that a group is sized for, the time after which it starts no call, and its limit of lock waits.
WORK, WORK_MAX, LOCK_TIMEOUT = 0.2, 0.6, 0.1


def _names(last: int, first: int = 1) -> list[str]:
    return [f"m{number:03}" for number in range(first, last + 1)]


FOUR = A, B, C, D = _names(4)


def _begin(job: Job, backlog: list[str] = FOUR) -> None:
    call = job.call()
    job.put(*backlog)
    call.end("return")


def _finish(job: Job, name: str, *commands: str) -> str:
    """Lets a call work and return. Returns the ID of its transaction."""
    call = job.work(name)
    transaction = call.ask("id")
    assert all(map(call.ask, commands))
    call.end("return")
    return transaction


def _sizes(transactions: Iterable[str]) -> list[int]:
    return [len(list(calls)) for _, calls in itertools.groupby(transactions)]


def _run(job: Job, names: list[str]) -> list[int]:
    """Returns the number of calls in each transaction."""
    return _sizes(_finish(job, name) for name in names)


def _assert_repeated_singly(job: Job, names: list[str]) -> None:
    call = job.work(names[0])
    waiting = json.loads(job.server.request("GET", f"/v1/queues/{job.queue}/messages?limit=9"))
    assert {(each["attempts"], each["abandoned"]) for each in waiting} == {(0, 0)}
    call.end("return")
    assert set(_run(job, names[1:])) == {1}


def grows(job: Job) -> None:
    """The size grows fourfold up to the option, and no group waits for more messages."""
    _begin(job, _names(12))
    assert _run(job, _names(12)) == [4, 6, 2]
    job.assert_committed(*_names(12))


def runs_alone(job: Job) -> None:
    """The failure of a lone message counts at once."""
    _begin(job, [A])
    job.work(A).end("reject no such article")
    assert job.dead_letter()["reason"] == "Rejected"


def keeps_rate(job: Job) -> None:
    """Each message of a group counts as a delivery, at two a second."""
    call, began = job.call(), time.monotonic()
    job.put(*_names(6))
    call.end("return")
    _run(job, _names(6))
    assert time.monotonic() - began > 2
    job.assert_committed(*_names(6))


def splits(*commands: str, is_at_commit: bool = False) -> Check:
    """The second call fails the group, and nothing is counted."""

    def check(job: Job) -> None:
        _begin(job)
        _finish(job, A)
        job.work(B).end(*(each.format(queue=job.queue) for each in commands))
        if is_at_commit:
            _run(job, [C, D])
        _assert_repeated_singly(job, FOUR)
        job.assert_committed(*FOUR)

    return check


def halves(job: Job) -> None:
    _begin(job, _names(8))
    job.work(A).end("fail no such customer")
    assert _run(job, _names(8)) == [1, 1, 1, 1, 2, 2]
    job.assert_committed(*_names(8))


def splits_beside_idle(job: Job) -> None:
    """A consumer whose receive was waiting during the failure does not run the messages as a group again."""
    first = job.call()
    job.put("second")
    job.call("second").end("return")
    first.end("return")
    eventually(lambda: job.queue.show()["messages"] == 0 and job.queue.show()["waiting_receives"] == 2)
    job.put(*FOUR)
    job.work(A).end("fail no such customer")
    assert _run(job, FOUR) == [1, 1, 1, 1]


def spares_neighbours(job: Job) -> None:
    _begin(job)
    for _ in ("in the group", "alone"):
        _finish(job, A)
        job.work(B).end("fail no such customer")
    _run(job, [C, D])
    job.assert_committed(A, C, D)
    assert job.dead.texts() == [job.body(B)]


def survives_crash(job: Job) -> None:
    """The second message kills its worker each time."""
    _begin(job)
    for _ in ("in the group", "alone"):
        _finish(job, A)
        job.work(B)
        job.program.process.kill()
        job.program.exit_code()
        job.program.start()
    _run(job, [C, D])
    job.assert_committed(A, C, D)
    assert job.dead.texts() == [job.body(B)]


def survives_timeout(job: Job) -> None:
    _begin(job)
    _finish(job, A)
    call = job.work(B)
    call.await_cancellation()
    call.end("return")
    assert _run(job, FOUR) == [1, 1, 1, 1]
    job.assert_committed(*FOUR)


def runs_slow_calls_singly(job: Job) -> None:
    call = job.call()
    job.put(A, B)
    time.sleep(WORK)
    call.end("return")
    assert _run(job, [A, B]) == [1, 1]


def _await_pair(job: Job) -> tuple[Call, list[str]]:
    """Returns the first call of a group of two, and its messages. On a slow host, that may take several rounds."""
    call = job.call()
    for first in range(1, 100, 2):
        pair = _names(first + 1, first)
        job.put(*pair)
        call.end("return")
        call = job.call(pair[0])
        if not json.loads(job.server.request("GET", f"/v1/queues/{job.queue}/messages")):
            return call, pair
        call.end("return")
        call = job.call(pair[1])
    raise AssertionError("no group has formed")


def gives_up_when_late(job: Job) -> None:
    call, pair = _await_pair(job)
    time.sleep(WORK_MAX * job.setup.time_factor)
    call.end("return")
    _assert_repeated_singly(job, pair)
    job.assert_committed(*pair)


def hides_lock_timeout(job: Job) -> None:
    """A call that has lasted so long may have caught the group's timeout, and stored it as a result."""
    call, pair = _await_pair(job)
    call.end("return")
    call = job.work(pair[1])
    time.sleep(LOCK_TIMEOUT * job.setup.time_factor)
    call.end("return")
    _assert_repeated_singly(job, pair)
    job.assert_committed(*pair)


def limits_lock_waits(job: Job) -> None:
    _begin(job, _names(6))
    expect = "sql call expect_lock_timeout('{}')".format
    _finish(job, A, expect("0"))
    for name in B, C, D:
        _finish(job, name, expect("100ms"))
    fifth, sixth = _names(6, 5)
    _finish(job, fifth, expect("0"), "sql set local lock_timeout = 99")
    _finish(job, sixth, expect("99ms"))
    job.assert_committed(*_names(6))


def orders_sends(*commands: str, size: int = 0) -> Check:
    """Each call makes these sends. They arrive in order, with the IDs that the handler has got."""

    def check(job: Job) -> None:
        _begin(job)
        sent: list[tuple[str, bytes]] = []
        transactions = []
        for call in map(job.call, FOUR):
            for command in commands:
                body = str(len(sent)).ljust(size, "x")
                sent.append((call.ask(f"{command} {job.sent} {body}"), body.encode()))
            transactions.append(call.ask("id"))
            call.end("return")
        assert _sizes(transactions) == [4]
        eventually(lambda: job.sent.show()["messages"] >= len(sent))
        assert [(each["id"], each["body"]) for each in job.sent.messages()] == sent

    return check


def undoes_sends(job: Job) -> None:
    """A savepoint undoes no send of another call."""
    _begin(job)
    transactions = []
    for name in FOUR:
        call = job.work(name)
        if name in (B, D):
            undo_send(job, call)
        transactions.append(call.ask("id"))
        call.end("return")
    assert _sizes(transactions) == [4]
    job.assert_committed(*FOUR)


def limits_bytes(job: Job) -> None:
    _begin(job)
    _run(job, [A, B, C])
    call, large = job.call(D), _names(15, 5)
    for name in large:
        job.put(name.ljust(3 * MIB))
    call.end("return")
    job.call(large[0])
    eventually(lambda: 3 * MIB * job.queue.show()["locked"] <= 32 * MIB)


def repeats_no_row(job: Job) -> None:
    """After a handler's own rollback, later rows may have committed by themselves (P129)."""
    _begin(job)
    job.call(A).end("sql rollback", "return")
    eventually(lambda: job.is_called(A) or job.is_called(B))
    if job.is_called(A):
        # The worker has seen the rollback, and repeats the group.
        assert (job.rows(), job.sent.texts()) == ([], [])
        return
    call = job.call(B)
    # A driver that refuses the row has ended the call, and the group may be repeated.
    if has_written := call.ask(f"sql insert into booking values ('{call.body}')") == "ok":
        # The send's row may fail, which ends the call too.
        call.end(f"send {job.sent} {call.body}", "fail no such customer")
    eventually(lambda: job.is_called(A) or job.dead.show()["messages"] == len(FOUR))
    assert not job.is_called(A) if has_written else call.body not in job.rows()
    assert job.sent.texts() == []


def finishes_at_stop(job: Job) -> None:
    _begin(job, _names(5))
    call = job.work(A)
    job.program.process.terminate()
    eventually(lambda: call.ask("stopping") == "yes")
    call.end("return")
    assert _run(job, [B, C, D]) == [3]
    assert job.program.exit_code() == 0
    job.assert_committed(*FOUR, left=1)


def gives_back(job: Job) -> None:
    _begin(job)
    _finish(job, A)
    call = job.work(B)
    job.program.process.terminate()
    call.await_cancellation()
    call.end("return")
    assert job.program.exit_code() == 0
    assert not job.is_called(C)
    job.assert_committed(left=4)
    assert job.queue.counts() == [(0, 0)] * 4


def calls_hook(job: Job) -> None:
    def lines() -> list[str]:
        printed = job.program.output.read_text().splitlines()
        return [line.replace(job.body(""), "") for line in printed if job.body("m") in line]

    _begin(job, [A, B])
    _finish(job, A)
    job.work(B).end("fail no such customer")
    _run(job, [A, B])
    eventually(lambda: len(lines()) >= 8)
    ends = (A, "ok"), (B, "failed"), (A, "ok"), (B, "ok")
    assert lines() == [line for name, end in ends for line in (f"before {name}", f"after {name} {end}")]


def is_refused(job: Job) -> None:
    assert job.program.exit_code() != 0
    assert re.search("commit.?every", job.program.log.read_text(), re.IGNORECASE)
    assert job.queue.counts() == [(0, 0)]
