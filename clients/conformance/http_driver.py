"""The driver of a program that has no client library, and takes the steps of `docs/guides/http.md` itself.

It has only the commands that the cases of `[http]` in `features.toml` need, and runs them one after the other.
"""

import contextlib
import dataclasses
import http.client
import json
import sqlite3
import sys
import traceback
from base64 import b64decode, b64encode
from collections.abc import Callable
from typing import Any
from urllib.parse import urlsplit

import psycopg
import pymysql

Json = dict[str, Any]

DATABASE_ERRORS = (psycopg.Error, pymysql.Error, sqlite3.Error)
# At MariaDB and at Virtuoso.
CHECK_FAILED = (4025, "22023")


class ProgramError(Exception):
    """An error in the terms of the driver protocol, with the blame that a rollback gives for it."""

    def __init__(self, kind: str, text: str, *, status: int = 0, code: str = "", blame: str = "unknown") -> None:
        super().__init__(text)
        self.kind, self.status, self.code, self.blame = kind, status, code, blame
        self.is_retryable = False
        self.sql: list[str] = []
        self.database_code = ""


class Server:
    def __init__(self, url: str) -> None:
        self._address = urlsplit(url).netloc

    def request(self, method: str, path: str, body: bytes | None = None, **headers: str) -> tuple[Any, str]:
        """Returns the response's JSON, if it has any, and the ID of the transaction that it has begun."""
        try:
            with contextlib.closing(http.client.HTTPConnection(self._address, timeout=60)) as web:
                web.request(method, f"/v1{path}", body, {name.replace("_", "-"): headers[name] for name in headers})
                response = web.getresponse()
                answer = json.loads(response.read() or "null")
        except (OSError, http.client.HTTPException) as error:
            raise ProgramError("lost", str(error), blame="outage") from None
        if response.status >= 300:
            kinds = {(409, "ROLLED_BACK"): "rolled-back", (503, "UNKNOWN"): "unknown"}
            kind = kinds.get((response.status, answer["code"]), "refused")
            refusal = ProgramError(kind, answer["detail"], status=response.status, code=answer["code"])
            refusal.sql = answer.get("sql", [])
            raise refusal
        return answer, response.getheader("Handfast-Transaction", "")

    def close(self) -> None:
        """No connection is kept."""


@dataclasses.dataclass
class Transaction:
    server: Server
    id: str
    execute: Callable[[str], None] = lambda _: None
    probe: str = ""
    outage_errors: list[str] = dataclasses.field(default_factory=list)
    send_sql: list[str] = dataclasses.field(default_factory=list)
    receives: int = 0
    rows: int = 0

    def post(self, path: str, body: bytes | None = None, **headers: str) -> Any:
        return self.server.request("POST", f"/transactions/{self.id}/{path}", body, **headers)[0]

    def write_row(self) -> str:
        """Precedes a send, and returns its parameter. After an error the program makes no send."""
        if not self.send_sql:
            return ""
        self.rows += 1
        for sql in self.send_sql:
            self.execute(sql.replace("{row}", f"{self.rows:08x}"))
        return f"row={self.rows}"

    def prepare(self) -> None:
        try:
            closing = self.post("prepare")["sql"]
        except ProgramError as refusal:
            for sql in refusal.sql:
                self.execute(sql)
            raise
        for sql in closing:
            self.execute(sql)

    def roll_back(self, blame: str, error: str) -> None:
        self.server.request("DELETE", f"/transactions/{self.id}", json.dumps({"blame": blame, "error": error}).encode())

    def close(self) -> None:
        self.roll_back("none", "")


def run(db: Any, sql: str, *parameters: list[object]) -> None:
    try:
        db.cursor().execute(sql, *parameters)
    except Exception as error:
        raise of_database(error) from None


def of_database(error: Exception) -> ProgramError:
    """The errors of PyMySQL start with a number, and those of pyodbc with the SQLSTATE."""
    blame, code = "unknown", error.args[0]
    if isinstance(error, (psycopg.IntegrityError, sqlite3.IntegrityError)) or code in CHECK_FAILED:
        blame = "message"
    elif isinstance(error, psycopg.errors.SerializationFailure) or code == "40001":
        blame = "outage"
    failure = ProgramError("database", str(error), blame=blame)
    # SQLite's code for a missing table is 1.
    code = 1 if isinstance(error, sqlite3.Error) else code
    failure.database_code = str(error.sqlstate if isinstance(error, psycopg.Error) else code)
    return failure


class Commands:
    def __init__(self) -> None:
        self._objects: dict[str, Any] = {}
        self._errors: dict[int, ProgramError] = {}

    def answer(self, command: Json) -> Json:
        try:
            target = self._objects[command["on"]] if "on" in command else None
            return {"ok": getattr(self, command["op"])(target, command) or {}}
        except ProgramError as error:
            self._errors[command["id"]] = error
            return {"error": error.kind, "text": str(error), "retryable": error.is_retryable}
        except Exception:
            return {"error": "driver", "text": traceback.format_exc()}

    def _thrown(self, command: Json) -> ProgramError:
        return (
            self._errors[command["command"]] if "command" in command else ProgramError("application", command["text"])
        )

    def hello(self, _: None, command: Json) -> Json:
        return {"client": "http", "capabilities": ["postgres", "mysql", "sqlite", "virtuoso"]}

    def reset(self, _: None, command: Json) -> None:
        # The server answers a rollback only after the database's transaction has ended.
        for target in sorted(self._objects.values(), key=lambda each: isinstance(each, Transaction)):
            with contextlib.suppress(ProgramError, pymysql.Error):
                target.close()
        self._objects.clear()
        self._errors.clear()

    def connect(self, _: None, command: Json) -> None:
        self._objects[command["name"]] = Server(command["url"])

    def open(self, _: None, command: Json) -> None:
        url = urlsplit(command["url"])
        db: Any
        if url.scheme == "sqlite":
            db = sqlite3.connect(url.path, isolation_level=None)
        elif url.scheme == "odbc":
            import pyodbc

            db = pyodbc.connect(url.path, autocommit=True)
        elif url.scheme == "mysql":
            place: Json = {"host": url.hostname, "port": url.port, "user": url.username, "database": url.path[1:]}
            db = pymysql.connect(**place, autocommit=True, ssl_disabled=True)
        else:
            db = psycopg.connect(command["url"], autocommit=True, sslmode="disable", gssencmode="disable")
        self._objects[command["name"]] = db

    def close(self, target: Any, command: Json) -> None:
        self._objects.pop(command["on"]).close()

    def execute(self, db: Any, command: Json) -> None:
        run(db, command["sql"])

    def transact(self, db: Any, command: Json) -> None:
        try:
            if command["by"] != "begin":
                getattr(db, command["by"])()
            db.autocommit = command["by"] != "begin"
        except Exception as error:
            raise of_database(error) from None

    def begin(self, server: Server, command: Json) -> None:
        _, begun = server.request("POST", f"/transactions?timeout={command.get('timeout_ms', 60_000)}ms")
        self._objects[command["name"]] = Transaction(server, begun)

    def receive(self, tx: Transaction, command: Json) -> Json:
        tx.receives += 1
        path = f"/queues/{command['queue']}/receive?wait={command.get('wait_ms', 0)}ms&sequence={tx.receives}"
        found, _ = tx.server.request("POST", path, Handfast_Transaction=tx.id)
        return {"messages": [{**found, "body": b64encode(found["body"].encode()).decode()}] if found else []}

    def send(self, tx: Transaction, command: Json) -> Json:
        body = json.dumps([{**each, "body": b64decode(each["body"]).decode()} for each in command["messages"]]).encode()
        once = {"Idempotency_Key": command["once"]} if "once" in command else {}
        path = f"messages?queue={command['queue']}&{tx.write_row()}"
        return {"ids": tx.post(path, body, Content_Type="application/vnd.handfast+json", **once)["ids"]}

    def reply(self, tx: Transaction, command: Json) -> None:
        tx.post(f"reply?{tx.write_row()}", b64decode(command["messages"][0]["body"]))

    def enter(self, target: Server | Transaction, command: Json) -> None:
        if isinstance(target, Server):
            self.begin(target, command)
        tx, db = self._objects[command.get("name") or command["on"]], self._objects[command["connection"]]
        if command.get("execute") != "nothing":
            tx.execute = lambda sql: run(db, sql)
        try:
            enlisted = tx.post(f"enlist?resource={command['resource']}")
        except ProgramError as error:
            error.is_retryable = error.kind == "rolled-back"
            raise
        tx.probe, tx.outage_errors, tx.send_sql = enlisted["probe"], enlisted["outage_errors"], enlisted["send"]
        for sql in enlisted.get("settings", []):
            with contextlib.suppress(ProgramError):
                tx.execute(sql)
        for sql in enlisted["sql"]:
            tx.execute(sql)

    def leave(self, tx: Transaction, command: Json) -> None:
        if "text" in command:
            raise self._thrown(command)
        try:
            tx.prepare()
        except ProgramError as error:
            if error.code == "MARKER_ABSENT" or (error.kind == "database" and error.blame != "outage"):
                try:
                    tx.execute(tx.probe)
                    error.blame = "reject"
                except ProgramError as failure:
                    error.args = (f"{error} ({failure})",)
                error.kind = "rolled-back"
            raise

    def commit(self, tx: Transaction, command: Json) -> Json:
        try:
            tx.post("commit")
        except ProgramError as error:
            error.kind = "unknown" if error.kind == "lost" else error.kind
            raise
        return {"transaction": tx.id}

    def rollback(self, tx: Transaction, command: Json) -> None:
        tx.roll_back(command.get("blame", "none"), command.get("text", ""))

    def abandon(self, tx: Transaction, command: Json) -> None:
        error = self._thrown(command)
        entries = (entry.partition(" ") for entry in tx.outage_errors)
        is_listed = any(code == error.database_code and text in str(error) for code, _, text in entries)
        tx.roll_back("outage" if is_listed else error.blame, str(error))

    def outcome(self, server: Server, command: Json) -> Json:
        return {"state": server.request("GET", f"/transactions/{command['transaction']}")[0]["outcome"]}

    def ask_again(self, tx: Transaction, command: Json) -> Json:
        return self.outcome(tx.server, {"transaction": tx.id})


if __name__ == "__main__":
    commands = Commands()
    for line in sys.stdin:
        given = json.loads(line)
        print(json.dumps({"id": given["id"], **commands.answer(given)}), flush=True)
