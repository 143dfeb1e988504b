"""The connections of PyMySQL and mysqlclient. With the flag MULTI_STATEMENTS, a list takes one round trip."""

import re
from collections.abc import Sequence
from typing import Any

from .._wire import Script
from ..errors import EndedByProgram
from ._driver import REFUSED, Driver, StillRunning
from ._facts import error_number, is_answered

MULTI_STATEMENTS = 1 << 16
# The program has not fetched all rows of an unbuffered cursor.
OUT_OF_SYNC = 2014
COMMITS = re.compile(rb"\s*(commit|begin|start transaction)[\s;]*", re.IGNORECASE)


def is_unbuffered(connection: object) -> bool:
    """Whether PyMySQL or aiomysql is reading a result, whose rest the next statement would drop."""
    return bool(getattr(getattr(connection, "_result", None), "unbuffered_active", False))


def read_results(db: Any) -> bool:
    """Drops the further results of the last statement, such as a procedure's. Returns whether one had columns."""
    has_columns = False
    while getattr(getattr(db, "_result", None), "has_next", False):  # PyMySQL
        db.next_result()
        has_columns |= bool(db._result.description)
    while hasattr(db, "store_result") and db.next_result() == 0:
        has_columns |= db.store_result() is not None
    return has_columns


class Mysql(Driver):
    async def is_in_transaction(self, script: Script, within: float) -> bool:
        # mysqlclient does not show the server's status, and PyMySQL misses it after a statement with rows.
        try:
            await self.run([script.require_idle], within)
        except Exception as error:
            if not is_answered(error):
                raise
            return True
        return False

    def guard(self) -> None:
        """Only an XA transaction refuses a commit by itself. A begin commits too, and a ping may reconnect."""
        query, ping = self.connection.query, self.connection.ping

        def refuse() -> object:
            self.was_refused = True
            raise EndedByProgram(REFUSED)

        def guarded(sql: str | bytes, *arguments: object, **options: object) -> object:
            is_commit = COMMITS.fullmatch(sql.encode(errors="replace") if isinstance(sql, str) else sql)
            return refuse() if is_commit else query(sql, *arguments, **options)

        self.connection.ping = lambda *_, **__: ping(False) if isinstance(self, Pymysql) else ping()
        vars(self.connection).update(commit=refuse, begin=refuse, query=guarded)

    def unguard(self) -> None:
        for name in ("commit", "begin", "query", "ping"):
            vars(self.connection).pop(name, None)

    async def wait_until_free(self) -> None:
        try:
            is_busy = is_unbuffered(self.connection) or await self.io.call(lambda: read_results(self.connection))
        except Exception as error:
            if not (is_busy := error_number(error) == OUT_OF_SYNC):
                raise
        if is_busy:
            raise StillRunning

    def is_closed(self) -> bool:
        return not self.connection.open

    def close(self) -> None:
        if self.connection.open:
            self.connection.close()

    async def run(self, statements: Sequence[str], within: float) -> None:
        messages = ["; ".join(statements)] if self.connection.client_flag & MULTI_STATEMENTS else statements
        await self.io.call(lambda: self._send(messages, within))

    def _send(self, messages: Sequence[str], within: float) -> None:
        cursor = self.connection.cursor()
        for message in messages:
            cursor.execute(message)
            cursor.fetchall()  # The program may have chosen an unbuffered cursor.
            while cursor.nextset():
                cursor.fetchall()


class Pymysql(Mysql):
    def is_closed_by_program(self) -> bool:
        # A connection that PyMySQL has lost is not open either, but lacks this flag.
        return bool(getattr(self.connection, "_closed", False))

    def fileno(self) -> int:
        return int(self.connection._sock.fileno())

    def _send(self, messages: Sequence[str], within: float) -> None:
        timeout, self.connection._read_timeout = self.connection._read_timeout, within
        try:
            super()._send(messages, within)
        finally:
            self.connection._read_timeout = timeout


class Mysqlclient(Mysql):
    _is_closed_here = False

    def is_closed_by_program(self) -> bool:
        # A lost connection counts as open.
        return self.is_closed() and not self._is_closed_here

    def fileno(self) -> int:
        return int(self.connection.fileno())

    def close(self) -> None:
        self._is_closed_here = True
        super().close()
        # A second close() raises an error, which would replace the outcome in the program's `with connection:`.
        self.connection.close = lambda: None

    def _send(self, messages: Sequence[str], within: float) -> None:
        try:
            super()._send(messages, within)
        except BaseException as error:
            if not is_answered(error):
                self.close()  # Results may be left unread.
            if error_number(error) == OUT_OF_SYNC:
                raise StillRunning from None
            raise
