"""The Python worker's program for the table in clients/conformance/workers."""

import contextlib
import os
import socket
import sqlite3
from collections.abc import Callable, Iterator
from http.client import HTTPConnection
from typing import Any
from urllib.parse import unquote, urlsplit

import psycopg
import pymysql

from handfast import Handfast, Received, Transaction
from handfast.worker import Reject, RetryAfter, Worker, _policy

RESOURCE = os.environ["WORKER_RESOURCE"]

# Each driver's placeholder, and a value that it refuses to send.
BAD_VALUES: dict[type, tuple[str, object]] = {
    psycopg.Connection: ("%s", "\0"),
    pymysql.Connection: ("%s", float("nan")),
    sqlite3.Connection: ("?", 1 << 64),
}


def connect(url: str = os.environ["WORKER_DATABASE"]) -> Any:
    at = urlsplit(url)
    if at.scheme == "sqlite":
        return sqlite3.connect(at.path, timeout=60)
    if at.scheme == "mysql":
        user, password = at.username, unquote(at.password or "")
        return pymysql.connect(
            host=at.hostname, port=at.port or 3306, user=user, password=password, database=at.path[1:]
        )
    return psycopg.connect(url)


def adapter(callback: Callable[[Any, Any], object]) -> None:
    with contextlib.closing(connect()) as db:
        try:
            callback(db, db.cursor().execute)
            db.commit()
        except BaseException:
            with contextlib.suppress(Exception):
                db.rollback()
            raise


def execute(tx: Transaction, db: Any, command: str, argument: str) -> str:
    if command in ("cancelled", "stopping"):
        return "yes" if getattr(tx, command).is_set() else "no"
    if command == "id":
        return str(tx.id)
    if command in ("send-id", "send-waiting"):
        queue, body = argument.split()
        return tx.send(queue, body, wait=1 if command == "send-waiting" else 0)
    if command == "sql":
        db.cursor().execute(argument)
    elif command == "wrapped":
        try:
            db.cursor().execute(argument)
        except Exception as error:
            raise RuntimeError("could not save") from error
    elif command == "bad-value":
        mark, value = BAD_VALUES[type(db)]
        db.cursor().execute(f"insert into booking values ({mark})", [value])
    elif command == "outside":
        url, _, statement = argument.partition(" ")
        with contextlib.closing(connect(url)) as other:
            other.cursor().execute(statement)
    elif command == "send":
        queue, body = argument.split()
        tx.send(queue, body)
    elif command == "within":
        queue, body = argument.split()
        with contextlib.closing(connect()) as own, Handfast() as hf:
            own.cursor().execute(f"insert into booking values ('{body}')")
            with hf.within(RESOURCE, own.cursor().execute) as web:
                web.send(queue, body)
            own.commit()
    elif command.startswith("try-"):
        calls: dict[str, Callable[[], object]] = {
            "try-commit": tx.commit,
            "try-db-commit": lambda: db.commit(),
            "try-receive": lambda: tx.receive(argument, 0),
            "try-send": lambda: execute(tx, db, "send", argument),
        }
        with contextlib.suppress(Exception):
            calls[command]()
    elif command == "call":
        HTTPConnection("127.0.0.1", int(argument)).request("GET", "/")
    elif command == "misuse":
        tx.join(RESOURCE, db)
    elif command == "reject":
        raise Reject(argument)
    elif command == "retry":
        raise RetryAfter(int(argument) / 1000)
    else:
        raise RuntimeError(argument)
    return "ok"


def follow(tx: Transaction, db: Any, control: socket.socket, lines: Iterator[str]) -> None:
    while (line := next(lines).strip()) != "return":
        command, _, argument = line.partition(" ")
        try:
            answer = execute(tx, db, "sql" if command == "try-sql" else command, argument)
        except Exception:
            if command != "try-sql":
                raise
            control.sendall(b"ok\n")
            follow(tx, db, control, lines)
            return
        control.sendall(f"{answer}\n".encode())


def handle(tx: Transaction, message: Received, db: object = None) -> None:
    address = "127.0.0.1", int(os.environ["WORKER_CONTROL"])
    with socket.create_connection(address) as control, control.makefile() as lines:
        control.sendall(f"{message.text}\n".encode())
        follow(tx, db, control, lines)


@contextlib.contextmanager
def report(messages: list[Received]) -> Iterator[None]:
    os.write(1, f"before {messages[0].text}\n".encode())
    result = "failed"
    try:
        yield
        result = "ok"
    finally:
        os.write(1, f"after {messages[0].text} {result}\n".encode())


def main() -> None:
    grace, batch = os.environ.get("WORKER_GRACE_MS"), os.environ.get("WORKER_BATCH")
    _policy.time_factor = int(os.environ["WORKER_GROUP_TIME_FACTOR"])
    worker = Worker(grace=int(grace) / 1000 if grace else None)
    worker.around(report)
    for handler in os.environ["WORKER_HANDLERS"].split():
        queue, mode, concurrency, timeout, *group = handler.split(",")
        worker.handler(
            queue,
            concurrency=int(concurrency),
            timeout=int(timeout) / 1000,
            commit_every=int(group[0]) if group else 1,
            prefetch=int(os.environ.get("WORKER_PREFETCH", "0")),
            batch=int(batch) if batch else None,
            join={RESOURCE: connect} if mode == "join" else None,
            within={RESOURCE: adapter} if mode == "within" else None,
        )(handle)
    worker.run(until_empty="WORKER_UNTIL_EMPTY" in os.environ)


if __name__ == "__main__":
    main()
