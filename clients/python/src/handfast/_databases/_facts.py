"""Reads the exceptions of database drivers, and describes them to the server, which decides their blame (P170).

Only an exception's class and fields are read, never its traceback. Classes are recognized by name, because they can be
raised before `join`, by a driver that this package has not imported, or by a second copy of a module, as after
`pymysql.install_as_MySQLdb()`.
"""

import functools
import re
from collections.abc import Sequence

from .._location import shortened
from .._wire import DatabaseError
from ..errors import HandfastError, JoinError, NoMessage, Refused, RequestError, Unknown

POSTGRES_DRIVERS = ("psycopg", "psycopg2", "asyncpg")
MYSQL_DRIVERS = ("pymysql", "MySQLdb", "mysql")
DRIVERS = {"postgres": POSTGRES_DRIVERS, "mysql": MYSQL_DRIVERS, "sqlite": ("sqlite3",)}

# The errors of PostgreSQL that can follow an earlier one: of the connection, the transaction's state or a savepoint.
POSTGRES_SEQUELS = ("08", "25", "2D", "3B", "57P")

# Drivers refuse these values with exceptions whose classes have other uses too.
REFUSED_VALUES = {
    "A string literal cannot contain NUL (0x00) characters.": "postgres",
    "nan can not be used with MySQL": "mysql",
    "inf can not be used with MySQL": "mysql",
    "Python int too large to convert to SQLite INTEGER": "sqlite",
}


def fact_of(error: BaseException) -> DatabaseError | None:
    """`None` for an error that does not come from a database, its driver or its pool."""
    if error.args and isinstance(text := error.args[0], str) and text in REFUSED_VALUES:
        return DatabaseError(DatabaseError.BAD_VALUE, REFUSED_VALUES[text])
    if isinstance(error, HandfastError):
        return None
    if is_of(error, DRIVERS["sqlite"]) and not hasattr(error, "sqlite_errorcode"):
        return None  # The driver has raised it, not SQLite.
    if sqlstate(error) or error_number(error):
        condition = DatabaseError.ANSWERED
    elif is_of(error, POSTGRES_DRIVERS, "DataError"):
        condition = DatabaseError.BAD_VALUE
    elif _is_of_connection(error):
        condition = DatabaseError.CONNECTION
    else:
        return None
    database = next((name for name, packages in DRIVERS.items() if is_of(error, packages)), "")
    fact = DatabaseError(condition, database, sqlstate=sqlstate(error), number=str(error_number(error) or ""))
    diagnostic = getattr(error, "diag", None)
    routine = getattr(diagnostic, "source_function", None) or getattr(error, "server_source_function", None)
    # The statement and the details are left out, because the application's values in them could match a rule.
    message = getattr(diagnostic, "message_primary", None) or getattr(error, "message", error)
    fact.routine, fact.message = str(routine or ""), shortened(str(message))
    return fact


def _is_of_connection(error: BaseException) -> bool:
    """Whether an error without a code means that the connection is lost or refused, or that its pool has none."""
    if is_of(error, POSTGRES_DRIVERS):
        if "number of parameters must be" in str(error):  # libpq refuses the statement, and the connection is sound.
            return False
        # The errors of psycopg_pool are of the first class too. psycopg2 has the last one for a closed connection.
        is_closed = is_of(error, POSTGRES_DRIVERS, "InterfaceError") and "connection" in str(error)
        return is_closed or is_of(error, POSTGRES_DRIVERS, "OperationalError", "PoolError")
    is_of_pool = is_of(error, ("sqlalchemy",), "TimeoutError", "DisconnectionError")
    return is_of_pool or is_of(error, MYSQL_DRIVERS, "InterfaceError", "PoolError")


def withhold(fact: DatabaseError) -> None:
    """Removes the text that may quote an encrypted message (S24), except for that of a check of the script."""
    found = re.search(r"handfast_[a-z_]+|this is a copy of the database [\w ,-]+", fact.message)
    fact.message, fact.withheld = found[0] if found else "", True


def is_answered(error: BaseException) -> bool:
    """Whether the database has sent this error. MySQL's client libraries have numbers of their own."""
    fact = fact_of(error)
    is_of_library = is_of(error, MYSQL_DRIVERS) and error_number(error) // 1000 in (2, 5)
    return bool(fact and fact.condition == fact.ANSWERED) and not is_of_library


def causes(error: BaseException, outer: BaseException | None) -> list[BaseException]:
    """Returns the error and its causes, because a library may wrap or group the driver's exception."""
    found = [error]
    for each in found:
        members = getattr(each, "exceptions", None)
        behind = [each.__cause__ or each.__context__, getattr(each, "orig", None)]
        for cause in [*behind, *(members if isinstance(members, tuple) else ())]:
            if isinstance(cause, BaseException) and all(cause is not seen for seen in (outer, *found)):
                found.append(cause)
    return found


def without_undone(errors: list[BaseException]) -> list[BaseException]:
    """Cuts `causes` behind the error that has aborted PostgreSQL's transaction. A savepoint has undone earlier ones."""
    for count, error in enumerate(errors, 1):
        if is_of(error, POSTGRES_DRIVERS) and sqlstate(error) and not sqlstate(error).startswith(POSTGRES_SEQUELS):
            return errors[:count]
    return errors


def is_outage(error: BaseException) -> bool:
    """Whether the error is one of Handfast's that no message has caused. The server judges those of databases."""
    if isinstance(error, Refused):
        return error.is_retryable or error.may_have_happened
    if isinstance(error, JoinError):
        return not error._is_misuse
    if isinstance(error, (RequestError, Unknown)):
        return True
    return isinstance(error, HandfastError) and error.is_retryable and not isinstance(error, NoMessage)


def is_of(value: object, packages: Sequence[str], *names: str) -> bool:
    """Whether `value` has a class from one of the packages; with `names`, a class of one of these names."""
    return _has_class(type(value).__mro__, tuple(packages), names)


@functools.lru_cache(256)  # Each join asks about its connection several times.
def _has_class(kinds: tuple[type, ...], packages: tuple[str, ...], names: tuple[str, ...]) -> bool:
    return any(
        kind.__module__.partition(".")[0] in packages and (not names or kind.__name__ in names) for kind in kinds
    )


def sqlstate(error: BaseException) -> str:
    return str(getattr(error, "sqlstate", None) or getattr(error, "pgcode", None) or odbc_state(error))


def error_number(error: BaseException) -> int:
    """The database's own number of a PEP 249 error, or zero. At SQLite it is the primary result code."""
    if is_of(error, DRIVERS["sqlite"]):
        return getattr(error, "sqlite_errorcode", 0) & 0xFF
    if odbc_state(error):
        found = re.search(r"\((-?\d+)\) \(SQL\w+\)", str(error.args[1]))
        return int(found[1]) if found else 0
    if not error.args or all(kind.__name__ != "DatabaseError" for kind in type(error).__mro__):
        return 0
    number = getattr(error.args[0], "code", error.args[0])  # Oracle's driver has an object there.
    return number if isinstance(number, int) else 0


def odbc_state(error: BaseException) -> str:
    """The SQLSTATE of a PEP 249 error that has it before its text, as those of ODBC have."""
    state = error.args[0] if len(error.args) == 2 else None
    is_state = isinstance(state, str) and re.fullmatch("[0-9A-Z]{5}", state)
    return str(state) if is_state and any(kind.__name__ == "Error" for kind in type(error).__mro__) else ""
