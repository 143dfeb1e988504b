"""Starts temporary Handfast, PostgreSQL, MariaDB, MySQL and Virtuoso servers, and the example participant."""

import contextlib
import functools
import glob
import hashlib
import http.client
import json
import os
import pwd
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

IS_NIGHTLY = bool(os.environ.get("HANDFAST_NIGHTLY"))

MESSAGES = "application/vnd.handfast+json"

ODBC_SUPPORT = Path(__file__).resolve().parents[2] / "tests/support/odbc"


def free_port() -> int:
    """Below the range for outgoing connections, so that no client gets the port of a server that is away."""
    for offset in range(12_000):
        port = 20_000 + (os.getpid() * 97 + offset) % 12_000
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return port
    raise RuntimeError("no port is free")


def account() -> dict[str, Any]:
    """PostgreSQL and MariaDB refuse to run as root."""
    if os.geteuid() != 0:
        return {}
    for name in ("postgres", "nobody"):
        with contextlib.suppress(KeyError):
            user = pwd.getpwnam(name)
            return {"user": user.pw_uid, "group": user.pw_gid}
    raise RuntimeError("root needs a user postgres or nobody here")


@contextlib.contextmanager
def directory() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="handfast-clients-") as path:
        owner = account()
        if owner:
            os.chown(path, owner["user"], owner["group"])
        yield Path(path)


def descendants(root: int) -> dict[int, str]:
    """Returns the ID and the name of each live process below `root`."""
    processes = []
    for stat in glob.glob("/proc/[0-9]*/stat"):
        with contextlib.suppress(OSError):
            if found := re.match(r"(\d+) \((.*)\) [^Z] (\d+)", Path(stat).read_text(errors="replace")):
                processes.append((int(found[1]), found[2], int(found[3])))
    below: dict[int, str] = {}
    parents = {root}
    while children := {pid: name for pid, name, parent in processes if parent in parents}:
        below.update(children)
        parents = set(children)
    return below


class Database:
    """The process of a database server. To crash a database, pass one to the function that starts it."""

    @contextlib.contextmanager
    def serving(self, command: list[str], path: Path, stop: int = signal.SIGQUIT) -> Iterator[None]:
        """At SIGQUIT, PostgreSQL ends its other processes, and MariaDB dies."""
        self._command, self._path = command, path
        self._spawn()
        try:
            self._await_start()
            yield
        finally:
            self._process.send_signal(stop)
            self._process.wait()

    def crash(self) -> None:
        """Kills all of its processes, and starts it again."""
        # A stopped server starts no further process.
        self._process.send_signal(signal.SIGSTOP)
        while children := descendants(self._process.pid):
            for pid in children:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
        self._process.kill()
        self._process.wait()
        (self._path / "virtuoso.lck").unlink(missing_ok=True)
        self._spawn()
        self._await_start()

    def _spawn(self) -> None:
        with (self._path / "log").open("w") as log:
            self._process = subprocess.Popen(
                self._command, cwd=self._path, stdout=log, stderr=log, extra_groups=[], **account()
            )

    def _await_start(self) -> None:
        log, until = self._path / "log", time.monotonic() + 60
        while not re.search(r"ready (to accept|for) connections|Server online", log.read_text()):
            if self._process.poll() is not None or time.monotonic() > until:
                raise RuntimeError(f"{self._command[0]} does not serve:\n{log.read_text()}")
            time.sleep(0.05)


def postgres_programs() -> Path:
    return Path(shutil.which("initdb") or max(glob.glob("/usr/lib/postgresql/*/bin/initdb"))).parent


@contextlib.contextmanager
def postgres(database: Database | None = None) -> Iterator[str]:
    """Gives the URL of an empty database."""
    programs = postgres_programs()
    with directory() as path:
        port, data = free_port(), str(path / "data")
        initdb = [str(programs / "initdb"), "-U", "handfast", "-A", "trust", "-E", "UTF8", "--no-sync", "-D", data]
        subprocess.run(initdb, cwd=path, check=True, stdout=subprocess.DEVNULL, extra_groups=[], **account())
        settings = {"listen_addresses": "127.0.0.1", "unix_socket_directories": "", "max_prepared_transactions": "64"}
        # The workers' table runs ten programs with pools at once.
        settings["max_connections"] = "300"
        flags = [flag for name, value in settings.items() for flag in ("-c", f"{name}={value}")]
        with (database or Database()).serving([str(programs / "postgres"), "-D", data, "-p", str(port), *flags], path):
            yield f"postgres://handfast@127.0.0.1:{port}/postgres"


def mariadb(database: Database | None = None) -> contextlib.AbstractContextManager[int]:
    """Gives the port. The user `app` may do everything and has no password; the database is `shop`."""
    flags = ["--auth-root-authentication-method=normal", "--skip-test-db", "--innodb-log-file-size=4M"]
    install = ["mariadb-install-db", "--no-defaults", *flags]
    server = ["/usr/sbin/mariadbd", "--no-defaults", *os.environ.get("HANDFAST_TEST_MARIADB_OPTION", "").split()]
    return _mysql_or_mariadb(install, server, database or Database())


def mysql() -> contextlib.AbstractContextManager[int]:
    """Like `mariadb`, with the programs in the directory HANDFAST_MYSQL."""
    program = [f"{os.environ['HANDFAST_MYSQL']}/mysqld", "--no-defaults"]
    return _mysql_or_mariadb([*program, "--initialize-insecure"], [*program, "--mysqlx=0"], Database())


@contextlib.contextmanager
def _mysql_or_mariadb(install: list[str], server: list[str], database: Database) -> Iterator[int]:
    with directory() as path:
        # A starting server deletes the temporary tables in its tmpdir, including those of other servers.
        own = [f"--datadir={path / 'data'}", f"--tmpdir={path}"]
        subprocess.run([*install, *own], cwd=path, check=True, stdout=subprocess.DEVNULL, extra_groups=[], **account())
        (path / "init.sql").write_text(
            # MySQL 8.0.30 runs this file with utf8mb3, whatever the server's character set is.
            "SET collation_server = @@global.collation_server;\n"
            "CREATE DATABASE IF NOT EXISTS shop;\nCREATE USER IF NOT EXISTS app@'%';\n"
            "GRANT ALL ON *.* TO app@'%' WITH GRANT OPTION;\n",
            "utf-8",
        )
        port = free_port()
        places = [f"--socket={path / 'socket'}", f"--pid-file={path / 'pid'}", f"--init-file={path / 'init.sql'}"]
        network = ["--bind-address=127.0.0.1", "--skip-name-resolve", f"--port={port}"]
        with database.serving([*server, *own, *places, *network, "--innodb-buffer-pool-size=16M"], path):
            yield port


@contextlib.contextmanager
def virtuoso(database: Database | None = None) -> Iterator[int]:
    """Gives the port, which only names a Unix socket. Virtuoso would listen on all addresses, so it has no network."""
    with directory() as path, socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        port: int = reserved.getsockname()[1]
        (path / "virtuoso.ini").write_text((ODBC_SUPPORT / "virtuoso.ini").read_text().replace("{port}", str(port)))
        command = ["unshare", "--map-root-user", "--net", "virtuoso-t", "+foreground"]
        try:
            with (database or Database()).serving(command, path, signal.SIGKILL):
                yield port
        finally:
            Path(f"/tmp/virt_{port}").unlink(missing_ok=True)


def odbc_driver(file: str) -> str:
    return max(glob.glob(f"/usr/lib/*/odbc/{file}"))


class Stock:
    """The example participant, `examples/participant/stock.py`."""

    def __init__(self, path: Path) -> None:
        self.data = path / "stock.db"
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"

    def start(self) -> None:
        program = Path(__file__).resolve().parents[2] / "examples/participant/stock.py"
        command = [sys.executable, str(program), "--port", str(self.port), "--data", str(self.data)]
        self._process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        assert self._process.stdout
        assert self._process.stdout.readline().startswith("listening on ")

    def kill(self) -> None:
        self._process.kill()
        self._process.communicate()

    def request(self, method: str, path: str) -> tuple[int, bytes]:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)) as web:
            web.request(method, path)
            response = web.getresponse()
            return response.status, response.read()

    def reserve(self, branch: str, item: int) -> bool:
        return self.request("POST", f"/reserve?branch={branch}&item={item}")[0] == 200

    def reserved(self) -> list[int]:
        return list(json.loads(self.request("GET", "/reserved")[1]))

    def prepared(self) -> list[str]:
        return list(json.loads(self.request("GET", "/branches")[1]))

    def __enter__(self) -> Stock:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()


class Handfast:
    """A server of the program in HANDFAST_PROGRAM."""

    def __init__(self, path: Path, *flags: str, is_coordinator: bool = False) -> None:
        self.program = os.environ["HANDFAST_PROGRAM"]
        self._serving = f"{self.program}-coordinator" if is_coordinator else self.program
        self._flags = flags
        self._headers: dict[str, str] = {}
        self.path = path
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self._process: subprocess.Popen[str] | None = None
        self._sources = odbc = path / "odbc"
        self._odbc = {"ODBCINI": str(odbc / "odbc.ini"), "ODBCSYSINI": str(odbc), "HANDFAST_SECRETS": str(odbc)}

    def start(self) -> None:
        command = [self._serving, "serve", "--data", "data", "--listen", f"127.0.0.1:{self.port}", *self._flags]
        self._sources.mkdir(exist_ok=True)
        environment, pipe = {**os.environ, **self._odbc}, subprocess.PIPE
        with (self.path / "serve.log").open("a") as log:
            self._process = subprocess.Popen(
                command, cwd=self.path, env=environment, stdout=pipe, stderr=log, text=True
            )
        assert self._process.stdout
        line = self._process.stdout.readline()
        assert line.startswith("listening on "), (self.path / "serve.log").read_text()

    @property
    def pid(self) -> int:
        assert self._process
        return self._process.pid

    def kill(self) -> None:
        if self._process:
            self._process.kill()
            self._process.communicate()
            self._process = None

    @contextlib.contextmanager
    def running(self, *, keeps_data: bool = False) -> Iterator[Handfast]:
        """Unless the block raises, the data directory with its preallocated log segments is deleted afterwards."""
        try:
            self.start()
            yield self
        finally:
            self.kill()
        if not keeps_data:
            shutil.rmtree(self.path / "data", ignore_errors=True)

    def add(self, name: str, *args: str) -> None:
        """Registers a resource, and waits until the server has reached it."""
        self.run("resource", "add", name, *args)
        self.await_resource(name)

    def remove(self, name: str) -> None:
        """Removes a resource, which the server refuses while it is deleting marker rows."""
        deadline = time.monotonic() + 30
        while any(each["name"] == name for each in self.resources()):
            try:
                self.run("resource", "remove", name)
            except AssertionError:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.05)

    def add_over_odbc(self, name: str, source: dict[str, object], *args: str) -> None:
        """Registers a resource for a new data source with these settings. A password goes into its secret file."""
        with open(self._odbc["ODBCINI"], "a") as sources:
            sources.writelines([f"[{name}]\n", *(f"{key}={value}\n" for key, value in source.items())])
        user = ""
        if "PWD" in source:
            user = f"{source['UID']}@"
            (self._sources / name).write_text(f"odbc://{source['UID']}:{source['PWD']}@{name}")
        self.add(name, "--database", f"odbc://{user}{name}", *args)

    def await_resource(self, name: str) -> None:
        until = time.monotonic() + 30
        while not any(each["name"] == name and each["attached"] for each in self.resources()):
            assert time.monotonic() < until, self.resources()
            time.sleep(0.01)

    def resources(self) -> list[dict[str, Any]]:
        if self._serving == self.program:
            return list(json.loads(self.request("GET", "/v1/resources")))
        return list(json.loads(self.run("resource", "list", "--output", "json")))

    def request(self, method: str, path: str, body: object = None) -> bytes:
        """Calls the HTTP API, which is much cheaper than a command. `body` is settings or a list of messages."""
        headers = {**self._headers, **({"Content-Type": MESSAGES} if isinstance(body, list) else {})}
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)) as web:
            web.request(method, path, None if body is None else json.dumps(body), headers)
            response = web.getresponse()
            if response.status >= 300:
                raise RuntimeError(f"{method} {path}: {response.read().decode()}")
            return response.read()

    def run(self, *args: str) -> str:
        """Runs a command of the program. Returns its output."""
        environment = {**os.environ, **self._odbc, "HANDFAST_SERVER": self.url, "HANDFAST_KEY_FILE": ""}
        command = [self.program, *args]
        ended = subprocess.run(command, cwd=self.path, env=environment, capture_output=True)
        if ended.returncode != 0:
            raise RuntimeError(f"handfast {' '.join(args)}: {ended.stderr.decode()}")
        return ended.stdout.decode()


class SecureHandfast(Handfast):
    """A server that requires keys, and speaks TLS with its built-in CA. On loopback, `--client-ca` turns TLS on."""

    def __init__(self, path: Path) -> None:
        super().__init__(path, "--client-ca", "clients.pem")
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", str(path / "clients.key")]
        _openssl(b"", "req", "-x509", "-subj", "/CN=clients", *key, "-out", str(path / "clients.pem"))

    def start(self) -> None:
        super().start()
        self._headers = self._headers or {"Authorization": f"Bearer {self.add_user('admin', '--administrator')}"}

    def add_user(self, name: str, *flags: str) -> str:
        """Returns the user's key."""
        return str(json.loads(self.run("user", "add", name, *flags, "--output", "json"))["key"])

    @functools.cached_property
    def fingerprint(self) -> str:
        public_key = _openssl(self.request("GET", "/ca.pem"), "x509", "-pubkey", "-noout")
        return "sha256:" + hashlib.sha256(_openssl(public_key, "pkey", "-pubin", "-outform", "der")).hexdigest()

    def pinned_url(self, *ports: int) -> str:
        return f"https://{','.join(f'127.0.0.1:{port}' for port in ports or [self.port])}#{self.fingerprint}"


def _openssl(given: bytes, *args: str) -> bytes:
    return subprocess.run(["openssl", *args], input=given, capture_output=True, check=True).stdout
