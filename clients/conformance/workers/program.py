"""Runs a language's worker program, and steers the calls of its handler. README.md has the protocol."""

import contextlib
import os
import queue
import shlex
import socket
import subprocess
import threading
from pathlib import Path

from stored import eventually

# The limit of every wait, in seconds.
PATIENCE = 120


class Call:
    """A running call of the handler, which waits for commands."""

    def __init__(self, connection: socket.socket) -> None:
        connection.settimeout(PATIENCE)
        self._connection = connection
        self._answers = connection.makefile()
        self.body = self._answers.readline().strip()

    def tell(self, command: str) -> None:
        with contextlib.suppress(ConnectionError):
            self._connection.sendall(f"{command}\n".encode())

    def ask(self, command: str) -> str:
        """Returns the answer, which is empty if the handler has ended."""
        self.tell(command)
        return self.answer()

    def answer(self) -> str:
        with contextlib.suppress(ConnectionError):
            return self._answers.readline().strip()
        return ""

    def end(self, *commands: str) -> None:
        assert "" in map(self.ask, commands), f"the handler still runs after {commands}"

    def await_cancellation(self) -> None:
        eventually(lambda: self.ask("cancelled") != "no", 0.25)

    def close(self) -> None:
        self._answers.close()
        self._connection.close()


class Program:
    """One process at a time. Its handlers and variables are set before `start`."""

    def __init__(self, command: str, path: Path, variables: dict[str, str]) -> None:
        self.handlers: list[str] = []
        self.variables = variables
        self.output, self.log = path / "stdout", path / "stderr"
        self._command = shlex.split(command)
        self._calls: dict[str, queue.Queue[Call]] = {}
        self._latest: dict[str, Call] = {}
        self._dismissed: tuple[str, ...] = ()
        self._cleanup = contextlib.ExitStack()
        self._listener = self._cleanup.enter_context(socket.create_server(("127.0.0.1", 0)))
        threading.Thread(target=self._accept, daemon=True).start()

    def start(self) -> None:
        own = {"WORKER_CONTROL": str(self._listener.getsockname()[1]), "WORKER_HANDLERS": " ".join(self.handlers)}
        with self.output.open("a") as output, self.log.open("a") as log:
            variables = {**os.environ, **self.variables, **own}
            self.process = subprocess.Popen(self._command, env=variables, stdout=output, stderr=log)
        self._cleanup.callback(self.process.wait)
        self._cleanup.callback(self.process.kill)

    def exit_code(self) -> int:
        return self.process.wait(PATIENCE)

    def calls(self, body: str) -> queue.Queue[Call]:
        """The calls for this message that no check has taken yet."""
        return self._calls.setdefault(body, queue.Queue())

    def dismiss(self, prefix: str) -> None:
        """Lets the calls whose bodies begin so return, now and in future, so that they keep no lock from other rows."""
        self._dismissed += (prefix,)
        for body, call in self._latest.copy().items():
            if body.startswith(prefix):
                call.tell("return")

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._cleanup.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                call = Call(self._listener.accept()[0])
                self._cleanup.callback(call.close)
                self._latest[call.body] = call
                if call.body.startswith(self._dismissed):
                    call.tell("return")
                self.calls(call.body).put(call)
