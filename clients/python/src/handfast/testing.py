"""A private server for an application's tests. The pytest fixture `handfast_server` starts one for each test."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sysconfig
import time
from pathlib import Path

from .errors import HandfastError

__all__ = ["PrivateServer"]

STARTED_WITHIN = 60.0


class PrivateServer:
    """A server process on a loopback port, with its data and log in `directory`. A `with` block starts and kills it.

    The program is the one in `HANDFAST_PROGRAM`, that of the package `handfast-server`, or `handfast` on the `PATH`.
    It listens on `port` if that is free, and otherwise on any free port.
    """

    def __init__(self, directory: str | os.PathLike[str], *, port: int = 0) -> None:
        self.directory = Path(directory).resolve()
        self.port = port
        self._program = _program()
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    @property
    def log(self) -> str:
        """Everything that the server has logged."""
        return (self.directory / "server.log").read_text("utf-8", "replace")

    def start(self) -> None:
        """Returns when the server is ready. After `kill`, it recovers its data."""
        if self._process:
            raise HandfastError("the server is running already")
        self.directory.mkdir(parents=True, exist_ok=True)
        if not self._serve(self.port) and not (self.port and self._serve(0)):
            raise HandfastError(f"{self._program} does not start:\n{self.log}")

    def _serve(self, port: int) -> bool:
        command = [self._program, "serve", "--data", "data", "--listen", f"127.0.0.1:{port}", "--reserve", "256MiB"]
        ready = self.directory / "server.out"
        with ready.open("wb") as output, (self.directory / "server.log").open("ab") as log:
            process = self._process = subprocess.Popen(
                command, cwd=self.directory, env=_environment(), stdin=subprocess.DEVNULL, stdout=output, stderr=log
            )
        until = time.monotonic() + STARTED_WITHIN
        try:
            while process.poll() is None and time.monotonic() < until:
                line, is_whole, _ = ready.read_text("utf-8").partition("\n")
                if is_whole:
                    self.port = int(line.rpartition(":")[2])
                    return True
                time.sleep(0.005)
        except BaseException:
            self.kill()
            raise
        self.kill()
        return False

    def kill(self) -> None:
        """Ends the server as a crash would."""
        if self._process:
            self._process.kill()
            self._process.wait()
            self._process = None

    def run(self, *args: str | os.PathLike[str]) -> str:
        """Runs `handfast` with these arguments against this server, and returns its output. Raises if it fails."""
        ended = subprocess.run(
            [self._program, *args],
            env={**_environment(), "HANDFAST_SERVER": self.url},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            check=False,
        )
        if ended.returncode != 0:
            raise HandfastError(f"handfast exited with {ended.returncode}: {(ended.stderr or ended.stdout).strip()}")
        return ended.stdout

    def add_resource(self, name: str, *args: str | os.PathLike[str]) -> None:
        """Registers a database with the flags of `handfast resource add`, and waits until transactions can join it."""
        self.run("resource", "add", name, *args)
        until = time.monotonic() + STARTED_WITHIN
        while True:
            listed = json.loads(self.run("resource", "list", "--output", "json"))
            if any(each["name"] == name and each["attached"] for each in listed):
                return
            if time.monotonic() >= until:
                raise HandfastError(f"the server does not reach {name}:\n{self.log}")
            time.sleep(0.01)

    def __enter__(self) -> PrivateServer:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()


def _program() -> str:
    named = os.environ.get("HANDFAST_PROGRAM")
    # The wheel's scripts are not on the PATH unless its virtual environment is activated.
    path = os.pathsep.join([sysconfig.get_path("scripts"), os.environ.get("PATH", os.defpath)])
    found = shutil.which(named or "handfast", path=path)
    if found is None and named:
        raise HandfastError(f"HANDFAST_PROGRAM names {named}, which is not a program")
    if found is None:
        raise HandfastError("the program handfast is missing; install handfast-server, or name it in HANDFAST_PROGRAM")
    return os.path.abspath(found)


def _environment() -> dict[str, str]:
    """Omits the developer's own server settings, such as a cluster to join. Database passwords are kept."""
    return {
        name: value
        for name, value in os.environ.items()
        if not name.startswith("HANDFAST_") or name.startswith("HANDFAST_PASSWORD_")
    }
