"""Starts temporary Handfast, PostgreSQL and MariaDB servers for tests, each with its own directory and port."""

from __future__ import annotations

import contextlib
import glob
import json
import os
import pwd
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any


def free_port() -> int:
    """Below the range for outgoing connections, so that no client gets the port of a server that is away."""
    for port in range(20_000 + os.getpid() * 97 % 12_000, 32_000):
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
    with tempfile.TemporaryDirectory(prefix="handfast-python-") as path:
        owner = account()
        if owner:
            os.chown(path, owner["user"], owner["group"])
        yield Path(path)


@contextlib.contextmanager
def serving(command: list[str], path: Path) -> Iterator[None]:
    log = path / "log"
    with log.open("w") as output:
        process = subprocess.Popen(command, cwd=path, stdout=output, stderr=output, extra_groups=[], **account())
    try:
        until = time.monotonic() + 60
        while not re.search(r"ready (to accept|for) connections", log.read_text()):
            if process.poll() is not None or time.monotonic() > until:
                raise RuntimeError(f"{command[0]} does not serve:\n{log.read_text()}")
            time.sleep(0.05)
        yield
    finally:
        # PostgreSQL ends its other processes at this signal, and MariaDB dies of it.
        process.send_signal(signal.SIGQUIT)
        process.wait()


def postgres_programs() -> Path:
    return Path(shutil.which("initdb") or max(glob.glob("/usr/lib/postgresql/*/bin/initdb"))).parent


@contextlib.contextmanager
def postgres() -> Iterator[str]:
    """Gives the URL of an empty database."""
    programs = postgres_programs()
    with directory() as path:
        port, data = free_port(), str(path / "data")
        initdb = [str(programs / "initdb"), "-U", "handfast", "-A", "trust", "-E", "UTF8", "--no-sync", "-D", data]
        subprocess.run(initdb, cwd=path, check=True, stdout=subprocess.DEVNULL, extra_groups=[], **account())
        settings = {"listen_addresses": "127.0.0.1", "unix_socket_directories": "", "max_prepared_transactions": "64"}
        flags = [flag for name, value in settings.items() for flag in ("-c", f"{name}={value}")]
        with serving([str(programs / "postgres"), "-D", data, "-p", str(port), *flags], path):
            yield f"postgres://handfast@127.0.0.1:{port}/postgres"


@contextlib.contextmanager
def mariadb() -> Iterator[int]:
    """Gives the port. The user `app` may do everything and has no password; the database is `shop`."""
    with directory() as path:
        port, data = free_port(), f"--datadir={path / 'data'}"
        install = ["mariadb-install-db", "--no-defaults", "--auth-root-authentication-method=normal", "--skip-test-db"]
        install += ["--innodb-log-file-size=4M", data]
        subprocess.run(install, cwd=path, check=True, stdout=subprocess.DEVNULL, extra_groups=[], **account())
        (path / "init.sql").write_text(
            "CREATE DATABASE shop;\nCREATE USER app@'%';\nGRANT ALL ON *.* TO app@'%';\n", "utf-8"
        )
        places = [f"--socket={path / 'socket'}", f"--pid-file={path / 'pid'}", f"--init-file={path / 'init.sql'}"]
        network = ["--bind-address=127.0.0.1", "--skip-name-resolve", f"--port={port}"]
        server = ["/usr/sbin/mariadbd", "--no-defaults", data, *places, *network, "--innodb-buffer-pool-size=16M"]
        with serving(server, path):
            yield port


class Handfast:
    """A server of the program in HANDFAST_PROGRAM."""

    def __init__(self, path: Path, *, is_coordinator: bool = False) -> None:
        self.program = os.environ["HANDFAST_PROGRAM"]
        self._serving = f"{self.program}-coordinator" if is_coordinator else self.program
        self.path = path
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self._process: subprocess.Popen[str] | None = None

    def start(self, *, is_open: bool = False) -> None:
        """`is_open`: it speaks TLS, as on a network."""
        listen = ["0.0.0.0", "--advertise", "127.0.0.1"] if is_open else ["127.0.0.1"]
        command = [self._serving, "serve", "--data", "data", "--listen", f"{listen[0]}:{self.port}", *listen[1:]]
        with (self.path / "serve.log").open("a") as log:
            self._process = subprocess.Popen(command, cwd=self.path, stdout=subprocess.PIPE, stderr=log, text=True)
        assert self._process.stdout
        line = self._process.stdout.readline()
        assert line.startswith("listening on "), (self.path / "serve.log").read_text()

    def kill(self) -> None:
        if self._process:
            self._process.kill()
            self._process.communicate()
            self._process = None

    def add(self, name: str, *args: str) -> None:
        """Registers a resource, and waits until the server has reached it."""
        self.run("resource", "add", name, *args)
        until = time.monotonic() + 30
        while not any(each["name"] == name and each["attached"] for each in self.resources()):
            assert time.monotonic() < until, self.resources()
            time.sleep(0.01)

    def resources(self) -> list[dict[str, Any]]:
        found: list[dict[str, Any]] = json.loads(self.run("resource", "list", "--output", "json"))
        return found

    def run(self, *args: str) -> str:
        """Runs a command of the program. Returns its output."""
        environment = {**os.environ, "HANDFAST_SERVER": self.url}
        ended = subprocess.run(
            [self.program, *args], cwd=self.path, env=environment, capture_output=True, text=True, check=False
        )
        assert ended.returncode == 0, ended.stderr
        return ended.stdout
