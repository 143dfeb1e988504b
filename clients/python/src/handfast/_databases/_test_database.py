"""Turns the database of an application's test into the definition of a resource."""

import getpass
import json
import os
import sys
from typing import Any, NamedTuple
from urllib.parse import parse_qsl, quote, unquote, urlencode, urlsplit

from ._facts import is_of

ENGINES = {"postgres": "postgres", "postgresql": "postgres", "mysql": "mysql", "mariadb": "mysql"}

# Where the drivers on Linux connect if no host is named.
POSTGRES_SOCKETS = "/var/run/postgresql"


def _toml(text: str) -> str:
    """TOML has JSON's strings, but also needs an escape for DEL."""
    return json.dumps(text, ensure_ascii=False).replace("\x7f", "\\u007f")


class Database(NamedTuple):
    engine: str
    address: str
    secret: str = ""
    """The content of the resource's secret file, if the database has a password."""

    def definition(self, name: str, *, two_phase: bool) -> str:
        resource = {"kind": f"{self.engine}-{'two-phase' if two_phase else 'marker'}", "address": self.address}
        if self.engine == "postgres":
            resource["schema"] = "handfast_fixture"  # A test may drop all of the application's tables.
        if _has_django_outbox(name):
            resource["outbox"] = "handfast_outbox"
        return "\n".join([f"[resources.{_toml(name)}]", *(f"{key} = {_toml(each)}" for key, each in resource.items())])


def _has_django_outbox(resource: str) -> bool:
    """Whether a backend of Django's tasks enqueues through this resource's outbox."""
    if "handfast.django_tasks" not in sys.modules:
        return False
    options = (each.get("OPTIONS", {}) for each in sys.modules["django.conf"].settings.TASKS.values())
    return any(each.get("RESOURCE") == resource and each.get("OUTBOX", True) for each in options)


def database_of(given: Any) -> Database:
    if is_of(given, ["django"], "ConnectionProxy", "BaseDatabaseWrapper"):
        return _of_django(given)
    if is_of(given, ["sqlalchemy"], "Engine", "AsyncEngine"):
        return _of_url(given.url.render_as_string(hide_password=False))
    if isinstance(given, os.PathLike):
        return _sqlite(os.fspath(given))
    if isinstance(given, str):
        return _of_url(given)
    kinds = "a URL, the Path of a SQLite file, an engine of SQLAlchemy or Django's connection"
    raise TypeError(f"database must be {kinds}, not {type(given).__name__}")


def _of_django(connection: Any) -> Database:
    if connection.in_atomic_block:
        remedy = "use TransactionTestCase, or pytest-django's transactional_db"
        raise ValueError(f"this test runs in a transaction that never commits, so it would send nothing; {remedy}")
    # pytest-django refuses this while the settings still name the developer's own database.
    connection.ensure_connection()
    settings = connection.settings_dict
    if connection.vendor == "sqlite":
        return _sqlite(os.fspath(settings["NAME"]))
    parts = {name.lower(): settings[name] for name in ("USER", "PASSWORD", "HOST", "PORT")}
    return _on_server(connection.vendor, settings["NAME"], {**parts, **settings["OPTIONS"]})


def _of_url(text: str) -> Database:
    url = urlsplit(text)
    scheme = url.scheme.partition("+")[0]
    if scheme == "sqlite":
        # SQLAlchemy writes three slashes before the path, and the command line none.
        return _sqlite(unquote(url.path[1:]) if "://" in text else text.partition(":")[2])
    login = {"user": url.username, "password": url.password, "host": url.hostname, "port": url.port}
    parts = {name: unquote(str(value or "")) for name, value in login.items()}
    return _on_server(scheme, unquote(url.path[1:]), {**parts, **dict(parse_qsl(url.query))})


def _sqlite(path: str) -> Database:
    if not path or path == ":memory:" or path.startswith("file:"):
        remedy = 'name a file, in Django with "TEST": {"NAME": "test.db"}'
        raise ValueError(f"the server cannot open a SQLite database that is in memory; {remedy}")
    return Database("sqlite", os.path.abspath(path))


def _on_server(scheme: str, name: str, parts: dict[str, Any]) -> Database:
    """Fills in the defaults of the drivers, which the server may not share."""
    engine = ENGINES.get(scheme)
    if engine is None:
        raise ValueError("the database's URL must begin with postgres:, mysql: or sqlite:")

    def part(key: str) -> str:
        return str(parts[key] or (os.environ.get(f"PG{key.upper()}", "") if engine == "postgres" else ""))

    host = part("host") or (
        POSTGRES_SOCKETS if engine == "postgres" and os.path.isdir(POSTGRES_SOCKETS) else "localhost"
    )
    options = {
        key: value
        for key, value in parts.items()
        if key in ("sslmode", "sslrootcert", "socket") or key.startswith("ssl-")
    }
    if engine == "mysql" and host.startswith("/"):
        host, options["socket"] = "localhost", host
    user, password = quote(part("user") or getpass.getuser(), safe=""), quote(part("password"), safe="")
    host = f"[{host}]" if ":" in host else quote(host, safe="")
    port, query = part("port"), urlencode(options, safe="/", quote_via=quote)
    place = f"{host}{port and f':{port}'}/{quote(name, safe='')}{query and f'?{query}'}"
    return Database(engine, f"{engine}://{user}@{place}", password and f"{engine}://{user}:{password}@{place}")
