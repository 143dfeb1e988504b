"""The driver through which the conformance suite calls the Python client.

`clients/conformance/README.md` has its protocol. Each command is a method. The calls of the blocking client run in
threads, so that the same methods serve both clients.
"""

import asyncio
import contextlib
import gc
import inspect
import json
import os
import pickle
import sqlite3
import sys
import warnings
from base64 import b64encode
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from urllib.parse import urlsplit

import psycopg
import pymysql
import pyodbc
import values
from values import Json

import handfast
from handfast.worker._loop import run_handlers

CAPABILITIES = [
    *("postgres", "mysql", "sqlite", "virtuoso", "threads", "fork"),
    *("shared-transactions", "shared-connections", "joined-savepoints", "serialization", "dynamic-types"),
]


class Commands:
    def __init__(self, *, is_asyncio: bool) -> None:
        self._is_asyncio = is_asyncio
        self._objects: dict[str, Any] = {}
        self._received: dict[str, handfast.Received] = {}
        self._errors: dict[int, BaseException] = {}
        self._in_doubt: dict[str, handfast.Unknown] = {}
        self._bodies: dict[str, Any] = {}
        self._running: dict[int, asyncio.Task[None]] = {}

    async def serve(self) -> None:
        async def respond(command: Json) -> None:
            print(json.dumps(await self._answer(command)), flush=True)
            del self._running[command["id"]]

        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(32))
        # A buffer of its own, whose lock a forked process does not need.
        lines = os.fdopen(os.dup(sys.stdin.fileno()), "rb")
        while line := await asyncio.to_thread(lines.readline):
            command = json.loads(line)
            self._running[command["id"]] = asyncio.ensure_future(respond(command))

    async def _answer(self, command: Json) -> Json:
        if command.pop("elsewhere", False):
            return await asyncio.to_thread(asyncio.run, self._answer(command))
        try:
            target = self._objects[command["on"]] if "on" in command else None
            target = target.queues(command["server"]) if target and "server" in command else target
            return {"id": command["id"], "ok": await getattr(self, command["op"])(target, command) or {}}
        except (Exception, asyncio.CancelledError) as error:
            self._errors[command["id"]] = error
            return {"id": command["id"], **values.failure(error)}

    async def _call(self, function: Callable[..., Any], *args: Any, **options: Any) -> Any:
        if inspect.iscoroutinefunction(function):
            return await function(*args, **options)
        return await asyncio.to_thread(function, *args, **options)

    async def hello(self, _: None, command: Json) -> Json:
        if self._is_asyncio:
            return {"client": "python-asyncio", "capabilities": [*CAPABILITIES, "cancellation"]}
        return {"client": "python", "capabilities": CAPABILITIES}

    async def reset(self, _: None, command: Json) -> None:
        while self._bodies:
            with contextlib.suppress(Exception):
                await self._exit(self._bodies.popitem()[1], values.ApplicationError("reset"))
        # A rollback would wait for the transactions that the suite has left open on its own connections.
        for name in [name for name, each in self._objects.items() if hasattr(each, "cursor")]:
            self._objects[name] = self._objects.pop(name)
        while self._objects:
            target = self._objects.popitem()[1]
            with contextlib.suppress(handfast.HandfastError, pymysql.Error, pyodbc.Error):
                for name in ("close", "rollback", "tpc_rollback"):
                    if hasattr(target, name):
                        await self._call(getattr(target, name))
                        break
        for kept in (self._received, self._errors, self._in_doubt):
            kept.clear()

    async def connect(self, _: None, command: Json) -> None:
        kind = handfast.AsyncHandfast if self._is_asyncio else handfast.Handfast
        self._objects[command["name"]] = kind(command.get("url"))

    async def close(self, target: Any, command: Json) -> None:
        await self._call(target.close)

    async def forget(self, target: Any, command: Json) -> None:
        del self._objects[command["on"]], target
        gc.collect()

    async def abort(self, _: None, command: Json) -> None:
        if task := self._running.get(command["command"]):
            task.cancel()

    async def send(self, target: Any, command: Json) -> Json:
        queue, given, options = command["queue"], command["messages"], values.send_options(command)
        if isinstance(given, str):
            return {"ids": await self._call(target.send_many, queue, given)}
        messages = [values.message(each, command) for each in given]
        if command.get("encrypt"):
            options["encrypt_to"] = await self._call(target.recipient, queue)
        if command.get("with_commit"):
            for message in messages:
                await self._call(target.send_with_commit, queue, message, **options)
            result = []
        elif "once" in command and not hasattr(target, "send_once"):
            result = await self._call(target.send_many, queue, messages, once=command["once"], **options)
        elif "once" in command:
            result = await self._call(target.send_once, queue, messages[0], command["once"], **options)
        elif len(messages) == 1:
            result = await self._call(target.send, queue, messages[0], **options)
        else:
            result = await self._call(target.send_many, queue, messages, **options)
        if isinstance(result, handfast.Sent):
            return result._asdict()
        return {"ids": [result] if isinstance(result, str) else result, "repeated": False}

    async def request(self, client: Any, command: Json) -> Json:
        message, wait = values.message(command["messages"][0], command), command["wait_ms"] / 1000
        options = {name: command[name] for name in ("reply_to", "once") if name in command}
        try:
            reply = await self._call(client.request, command["queue"], message, wait, **options, **values.keys(command))
        except handfast.NoReply:
            return {"messages": []}
        self._received[reply.id] = reply
        return {"messages": [values.describe(reply)]}

    async def reply(self, tx: Any, command: Json) -> None:
        message = values.message(command["messages"][0], command)
        await self._call(tx.reply, self._received[command["message"]], message, **values.keys(command))

    async def verify(self, client: Any, command: Json) -> Json:
        message, signed_for = self._received[command["message"]], command.get("signed_for")
        if "trust" in command:
            signer = message.verify(command["trust"], signed_for=signed_for)
        else:
            signer = await self._call(client.verify, message, signed_for=signed_for)
        signed_at_ms = round(signer.signed_at.timestamp() * 1000)
        return {"signer": signer.name, "key_id": signer.key_id, "nonce": signer.nonce, "signed_at_ms": signed_at_ms}

    async def decrypt(self, _: Any, command: Json) -> Json:
        return {"body": b64encode(self._received[command["message"]].decrypt(*command["keys"])).decode()}

    async def temporary_queue(self, client: Any, command: Json) -> Json:
        queue = self._objects[command["name"]] = await self._call(client.temporary_queue)
        return {"queue": queue.name}

    async def create_topic(self, client: Any, command: Json) -> None:
        await self._call(client.create_queue, command["queue"], topic=True)

    async def subscribe(self, client: Any, command: Json) -> None:
        await self._call(client.subscribe, command["topic"], command["queue"], where=command.get("where", []))

    async def unsubscribe(self, client: Any, command: Json) -> None:
        await self._call(client.unsubscribe, command["topic"], command["queue"], where=command.get("where", []))

    async def subscriptions(self, client: Any, command: Json) -> Json:
        found = await self._call(client.subscriptions, command["topic"])
        return {
            "subscriptions": [{"queue": each.queue, "filters": each.filters, "state": each.state} for each in found]
        }

    async def receive(self, target: Any, command: Json) -> Json:
        queue, wait, key = command["queue"], command.get("wait_ms", 0) / 1000, command.get("key")
        try:
            if "place" in command:
                messages = [await self._call(target.receive_at, queue, command["place"])]
            elif "max" in command:
                messages = await self._call(target.receive_many, queue, command["max"], wait, key=key)
            else:
                messages = [await self._call(target.receive, queue, wait, key=key)]
        except handfast.NoMessage:
            messages = []
        self._received.update({message.id: message for message in messages})
        return {"messages": [values.describe(message) for message in messages]}

    async def peek(self, client: Any, command: Json) -> Json:
        options = {name: command[name] for name in ("after", "before", "held") if name in command}
        wait = command.get("wait_ms", 0) / 1000
        found = await self._call(client.peek, command["queue"], command.get("max", 100), wait=wait, **options)
        return {"messages": [{**values.describe(each), "held": each.held_by is not None} for each in found]}

    async def cancel(self, target: Any, command: Json) -> None:
        await self._call(target.cancel, command["queue"], command["message"])

    async def move(self, tx: Any, command: Json) -> None:
        await self._call(tx.move_to, self._received[command["message"]], command["queue"])

    async def reject(self, tx: Any, command: Json) -> None:
        await self._call(tx.reject_message, self._received[command["message"]], command["text"])

    async def begin(self, target: Any, command: Json) -> None:
        self._objects[command["name"]] = target.transaction(command.get("timeout_ms", 60_000) / 1000)

    async def commit(self, tx: Any, command: Json) -> Json:
        try:
            await self._call(tx.commit)
        except handfast.Unknown as unknown:
            self._in_doubt[command["on"]] = unknown
            raise
        return {"transaction": tx.id}

    async def export(self, tx: Any, command: Json) -> Json:
        return {"token": await self._call(tx.export)}

    async def join_transaction(self, client: Any, command: Json) -> None:
        tx = client.join_transaction(command["token"])
        self._objects[command["name"]] = await self._call(tx.__aenter__ if self._is_asyncio else tx.__enter__)

    async def finish(self, tx: Any, command: Json) -> None:
        await self._call(tx.finish)

    async def rollback(self, tx: Any, command: Json) -> None:
        await self._call(tx.reject if command.get("blame") == "reject" else tx.rollback, command.get("text"))

    async def abandon(self, tx: Any, command: Json) -> None:
        await self._exit(tx, self._thrown(command))

    def _thrown(self, command: Json) -> BaseException:
        return self._errors[command["command"]] if "command" in command else values.ApplicationError(command["text"])

    async def _exit(self, block: Any, error: BaseException | None) -> None:
        details = (type(error), error, error.__traceback__) if error else (None, None, None)
        await self._call(block.__aexit__ if self._is_asyncio else block.__exit__, *details)

    async def enter(self, target: Any, command: Json) -> None:
        db = self._objects[command["connection"]]

        def execute(sql: str) -> object:
            return None if command.get("execute") == "nothing" else db.cursor().execute(sql)

        if isinstance(target, handfast.AsyncHandfast) and "odbc" in type(db).__module__:
            # No default anchor fits an ODBC resource, so the guide tells such a program to connect first.
            await target.connect()
        block = target.within(command["resource"], execute)
        tx = await self._call(block.__aenter__ if self._is_asyncio else block.__enter__)
        self._bodies[command.get("name") or command["on"]] = block
        if "name" in command:
            self._objects[command["name"]] = tx

    async def leave(self, _: Any, command: Json) -> None:
        error = self._thrown(command) if "text" in command else None
        await self._exit(self._bodies.pop(command["on"]), error)
        if error:
            raise error

    async def outcome(self, client: Any, command: Json) -> Json:
        return values.state(await self._call(client.outcome, command["transaction"]))

    async def ask_again(self, _: Any, command: Json) -> Json:
        return values.state(await self._call(self._in_doubt[command["on"]].ask_again))

    async def open(self, _: None, command: Json) -> None:
        url, autocommit = urlsplit(command["url"]), command.get("autocommit", False)
        if url.scheme == "sqlite":
            level = None if autocommit else ""
            connection = await self._call(sqlite3.connect, url.path, check_same_thread=False, isolation_level=level)
        elif url.scheme == "odbc":
            connection = await self._call(pyodbc.connect, url.path, autocommit=autocommit)
        elif url.scheme == "mysql":
            place = {"host": url.hostname, "port": url.port, "user": url.username, "database": url.path[1:]}
            # The client has a path for each setting of this flag.
            flag = pymysql.constants.CLIENT.MULTI_STATEMENTS if self._is_asyncio else 0
            connection = await self._call(
                pymysql.connect, **place, client_flag=flag, ssl_disabled=True, autocommit=autocommit
            )
        else:
            kind = psycopg.AsyncConnection if self._is_asyncio else psycopg.Connection
            connection = await self._call(
                kind.connect, command["url"], sslmode="disable", gssencmode="disable", autocommit=autocommit
            )
        self._objects[command["name"]] = connection

    async def join(self, tx: Any, command: Json) -> None:
        await self._call(
            tx.join, command["resource"], self._objects[command["connection"]], isolation=command.get("isolation")
        )

    async def enlist(self, tx: Any, command: Json) -> Json:
        return {"branch": await self._call(tx.enlist, command["resource"])}

    async def execute(self, target: Any, command: Json) -> None:
        db = self._objects[command["connection"]] if "connection" in command else target
        sql = command["sql"] if isinstance(db, sqlite3.Connection) else command["sql"].replace("?", "%s")
        cursor = db.cursor()
        try:
            await self._call(cursor.execute, sql, *([[command["value"]]] if "value" in command else []))
        finally:
            # A stored error would keep the cursor alive, and with it SQLite's lock after the connection is closed.
            # Virtuoso's driver crashes if the thread of this call frees the cursor during the connection's next call.
            if isinstance(cursor, (sqlite3.Cursor, pyodbc.Cursor)):
                cursor.close()

    async def end_connection(self, db: Any, command: Json) -> None:
        await self._call(getattr(db, command["by"]))

    async def transact(self, db: pyodbc.Connection, command: Json) -> None:
        if command["by"] != "begin":
            await self.end_connection(db, command)
        db.autocommit = command["by"] != "begin"

    async def producer(self, client: Any, command: Json) -> Json:
        producer = await self._call(client.producer, command["producer"], take_over=command.get("take_over", False))
        self._objects[command["name"]] = producer
        return {"epoch": producer.epoch, "next": producer.next}

    async def exclusive(self, client: Any, command: Json) -> None:
        wait = command.get("wait_ms", 0) / 1000
        self._objects[command["name"]] = await self._call(client.open_exclusive, command["queue"], wait)

    async def is_held(self, reader: Any, command: Json) -> Json:
        return {"held": reader.is_held}

    async def create_queue(self, client: Any, command: Json) -> None:
        await self._call(client.create_queue, command["queue"], max_attempts=command["max_attempts"])

    async def show_queue(self, client: Any, command: Json) -> Json:
        shown = await self._call(client.queue, command["queue"])
        return {"messages": shown.messages, "max_attempts": shown.max_attempts}

    async def delete_queue(self, client: Any, command: Json) -> None:
        await self._call(client.delete_queue, command["queue"])

    async def xa_start(self, client: handfast.Handfast, command: Json) -> None:
        branch = client.branch()
        await self._call(branch.tpc_begin, branch.xid(*command["xid"]))
        self._objects[command["name"]] = branch

    async def xa_prepare(self, branch: handfast.Branch, command: Json) -> None:
        await self._call(branch.tpc_prepare)

    async def xa_commit(self, target: Any, command: Json) -> None:
        await self._end_branch(target, "tpc_commit", command)

    async def xa_rollback(self, target: Any, command: Json) -> None:
        await self._end_branch(target, "tpc_rollback", command)

    async def _end_branch(self, target: Any, verb: str, command: Json) -> None:
        if "xid" in command:
            await self._call(getattr(target.branch(), verb), command["xid"])
        else:
            await self._call(getattr(target, verb))

    async def xa_recover(self, client: handfast.Handfast, command: Json) -> Json:
        found = await self._call(client.branch().tpc_recover)
        return {"xids": [[xid.format_id, xid.gtrid.decode(), xid.bqual.decode()] for xid in found]}

    async def copy_error(self, _: None, command: Json) -> Json:
        return values.failure(pickle.loads(pickle.dumps(self._errors[command["command"]])))

    async def fork(self, _: None, command: Json) -> Json:
        async def answers() -> list[Json]:
            return [await self._answer(each) for each in command["commands"]]

        def in_a_child() -> Any:
            reading, writing = os.pipe()
            if (child := os.fork()) == 0:
                try:
                    with os.fdopen(writing, "w") as pipe:
                        json.dump(asyncio.run(answers()), pipe)
                finally:
                    os._exit(0)
            os.close(writing)
            with os.fdopen(reading) as pipe:
                text = pipe.read()
            os.waitpid(child, 0)
            return json.loads(text)

        return {"answers": await asyncio.to_thread(in_a_child)}


def serve(*, is_asyncio: bool) -> None:
    warnings.filterwarnings("ignore", ".*fork", DeprecationWarning)
    run_handlers(Commands(is_asyncio=is_asyncio).serve())
