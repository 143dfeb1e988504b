"""The results that the table expects of a careless handler, which must never store wrong rows."""

import contextlib
import re
import signal
from pathlib import Path

from stored import Queue, eventually

from .job import Job
from .program import Call
from .row import Check

# In seconds after a transaction's timeout. No default limit of a database or a driver is as short.
FREED_WITHIN = 15
BLOB_BYTES = 8_000_000
SNAPSHOT_CONFLICT = "sql signal sqlstate 'HY000' set mysql_errno = 1020"


def _write(job: Job, name: str) -> str:
    """The line for a row whose error the handler ignores."""
    return f"try-sql insert into booking values ('{job.body(name)}')"


def _go_on(call: Call, *commands: str) -> None:
    """Lets the handler run all commands, unless its worker ends it earlier."""
    for command in commands:
        call.ask(command)


def _assert_nothing_stored(job: Job) -> None:
    """The message has failed, and the next one commits."""
    job.dead_letter()
    job.put("second")
    job.work("second").end("return")
    job.assert_committed("second")


def _new_table(job: Job) -> str:
    table = job.queue.name.replace("-", "_")
    job.database.run(f"create table {table} (id int primary key)")
    return table


def undo_send(job: Job, call: Call) -> None:
    """Lets the call make a send that a savepoint undoes."""
    for line in ("sql savepoint step", f"send {job.sent} undone", "sql rollback to savepoint step"):
        assert call.ask(line) == "ok"


def undoes_send(job: Job) -> None:
    """The second message is there because a worker keeps what it has learned in its first transaction."""
    call = job.work()
    undo_send(job, call)
    call.end("return")
    job.assert_committed("first")
    job.put("second")
    call = job.work("second")
    undo_send(job, call)
    call.end("return")
    job.assert_committed("first", "second")


def commits(line: str) -> Check:
    """The handler commits in a loop, and catches each refusal."""

    def check(job: Job) -> None:
        _go_on(job.work(), line, _write(job, "later"), line, _write(job, "latest"), line, "return")
        eventually(lambda: job.is_called() or not job.queue.show()["messages"])
        rows, sent = job.rows(), job.sent.texts()
        if job.is_called():
            # The refusal has ended the session, and the worker has seen only that.
            assert (job.database.kind, rows, sent) == ("postgres", [], [])
            job.work().end("return")
            job.assert_committed("first")
        elif not job.dead.texts():
            assert (rows, sent) == ([job.body(name) for name in ("first", "later", "latest")], [job.body("first")])
        elif job.mode == "join":
            assert (rows, sent) == ([], [])
        else:
            # Only PostgreSQL refuses under `within`. It rolls back, so later statements may commit by themselves.
            assert job.database.kind != "postgres" or job.body("first") not in rows
            assert not sent
            assert not rows or job.dead_letter()["reason"] == "Rejected"

    return check


def catches_deadlock(last: str) -> Check:
    """MariaDB has rolled back the whole transaction, and the handler goes on writing."""

    def check(job: Job) -> None:
        table, call = _new_table(job), job.work()
        assert call.ask(f"sql insert into {table} values (0)") == "ok"
        with contextlib.closing(job.database.connect()) as rival:
            # InnoDB rolls back the transaction that has changed fewer rows.
            rival.cursor().execute(f"insert into {table} select seq from seq_1_to_50")
            call.tell(f"try-sql insert into {table} values (1)")
            rival.cursor().execute(f"insert into {table} values (0)")
        call.answer()
        _go_on(call, _write(job, "later"), last)
        # A client that has seen the deadlock counts nothing.
        eventually(lambda: job.is_called() or job.dead.texts())
        assert (job.rows(), job.sent.texts()) == ([], [])
        if job.is_called():
            job.work().end("return")
            job.assert_committed("first")

    return check


def writes_after_failure(job: Job) -> None:
    """A task outlives its failed handler. It writes before and during the next call, which may get the connection."""
    call = job.work()
    assert call.ask(f"spawn {job.body('task')}") == "ok"
    task = job.call("task")
    call.end("fail no such customer")
    job.dead_letter()
    task.ask(_write(job, "later"))
    job.put("second")
    call = job.work("second")
    _go_on(task, _write(job, "latest"), "return")
    call.end("return")
    job.assert_committed("second")


def writes_after_timeout(job: Job) -> None:
    call = job.work()
    call.await_cancellation()
    _go_on(call, _write(job, "later"), "try-sql commit", "return")
    _assert_nothing_stored(job)


def freezes(*, is_in_statement: bool) -> Check:
    """The database frees the locks of a process that has stopped, and the process stores nothing when it resumes."""

    def check(job: Job) -> None:
        table, call = _new_table(job), job.work()
        assert call.ask(f"sql insert into {table} values (1)") == "ok"
        with contextlib.closing(job.database.connect()) as db:
            cursor, is_mariadb = db.cursor(), job.database.is_mariadb
            if is_in_statement:
                call.tell(f"try-sql select {'sleep' if is_mariadb else 'pg_sleep'}(600) from {table}")
                _await_statement(job, table)
            job.program.process.send_signal(signal.SIGSTOP)
            limit = "set innodb_lock_wait_timeout = {}" if is_mariadb else "set lock_timeout = '{}s'"
            cursor.execute(limit.format(2 * job.setup.timeout + FREED_WITHIN))
            cursor.execute(f"insert into {table} values (1)")
        job.program.process.send_signal(signal.SIGCONT)
        _go_on(call, _write(job, "later"), "return")
        eventually(lambda: job.is_called() or job.dead.texts())
        assert (job.rows(), job.sent.texts()) == ([], [])

    return check


def _await_statement(job: Job, table: str) -> None:
    running = "info from information_schema.processlist" if job.database.is_mariadb else "query from pg_stat_activity"
    eventually(lambda: any(f"(600) from {table}" in str(text) for (text,) in job.database.select(running)))


def catches_refused_send(job: Job) -> None:
    _go_on(job.work(), "try-send dead-letter lamp", _write(job, "later"), "return")
    _assert_nothing_stored(job)


def catches_full_queue(job: Job) -> None:
    """Nothing commits or counts until the queue has room."""
    full = Queue(job.server, quota_messages=1)
    full.put("earlier")
    _go_on(job.work(), f"try-send {full} lamp", "return")
    eventually(lambda: job.is_called() or not job.queue.show()["messages"])
    assert (job.rows(), job.sent.texts(), job.dead.texts()) == ([], [], [])
    job.work().end("return")
    job.assert_committed("first")


def commits_beside(job: Job) -> None:
    """A handler without a database calls a web application's function, whose rows would repeat with the message."""
    job.call().end(f"within {job.sent} {job.body('first')}")
    assert job.dead_letter()["reason"] == "MaxAbandoned"
    job.assert_committed()


def _add_myisam(job: Job) -> str:
    """Makes a table that the server's user cannot see, and returns its database."""
    legacy = job.queue.name.replace("-", "_")
    job.database.run(f"create database {legacy}", f"create table {legacy}.history (id int) engine = MyISAM")
    return legacy


def grant_myisam(job: Job) -> None:
    """Gives the worker a user of its own, who can write to such a table."""
    user = _add_myisam(job)
    job.database.run(
        f"create user {user}", *(f"grant all on {each}.* to {user}" for each in (user, job.database.address))
    )
    job.program.variables["WORKER_DATABASE"] = job.database.url().replace("//app@", f"//{user}@")


def may_write_to_myisam(job: Job) -> None:
    """No row is written that a crash would repeat, and the message waits until the table is converted."""
    legacy = job.queue.name.replace("-", "_")
    try:
        eventually(lambda: job.is_called() or job.queue.show()["failures"])
        if job.is_called():
            # The database joins with the first statement.
            job.call().end(f"sql insert into {legacy}.history values (1)")
        assert not job.database.select(f"id from {legacy}.history")
    finally:
        job.database.run(f"alter table {legacy}.history engine = InnoDB")
    job.work().end("return")
    job.assert_committed("first")


def writes_to_myisam_unseen(job: Job) -> None:
    """Only the definer of a procedure can see the table, whose row outlasts the rollback and must not repeat."""
    legacy = _add_myisam(job)
    try:
        job.database.run(f"create procedure {legacy}() insert into {legacy}.history values (1)")
        job.work().end(f"sql call {legacy}()", "fail no such customer")
        assert job.dead_letter()["reason"] == "Rejected"
        assert job.queue.show()["paused"]
    finally:
        job.database.run(f"drop database {legacy}")


def leaves_checkpoints(job: Job) -> None:
    """An old SQLite can lose rows in a checkpoint, which would write the bytes of a large commit a second time."""

    def written() -> int:
        return int(re.findall(r"wchar: (\d+)", Path(f"/proc/{job.program.process.pid}/io").read_text())[0])

    call, before = job.work(), written()
    call.end(f"sql insert into scan values (zeroblob({BLOB_BYTES}))", "return")
    job.assert_committed("first")
    job.put("second")
    job.work("second").end("return")
    assert written() - before < 1.5 * BLOB_BYTES


def outlasts_conflicts(job: Job) -> None:
    """The conflicts of `innodb_snapshot_isolation` are no outages, of which five would end the run."""
    for _ in range(8):
        job.call().end(SNAPSHOT_CONFLICT)
    job.work().end("return")
    job.call("first").end("return")
    assert job.program.exit_code() == 0
    assert (job.rows(), job.dead.texts()) == ([job.body("first")], [])
