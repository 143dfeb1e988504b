"""A proxy that simulates a connection failure by dropping the response to a chosen request."""

from __future__ import annotations

import contextlib
import socket
import threading
from typing import Callable

# The beginnings of these requests on the wire.
SEND, BRANCH_COMMIT, COMMIT, REPORT_OUTCOME = b"\xa2\x01", b"\x82\x02", b"\xa2\x03", b"\xaa\x03"
RECEIVE_MANY = b"\xfa\x06"


class Proxy:
    """Passes everything on to a port of this machine, until `lose_answer_to` comes by."""

    def __init__(self, port: int) -> None:
        self._to = port
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self._listener.getsockname()[1]
        self.lose_answer_to: bytes | None = None
        self.lose_request: bytes | None = None
        self.before_request: Callable[[], None] = lambda: None
        """Called while a request is held back, and its sender waits for the answer."""
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self._listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                near, _ = self._listener.accept()
                far = socket.create_connection(("127.0.0.1", self._to))
                threading.Thread(target=self._requests, args=(near, far), daemon=True).start()
                threading.Thread(target=self._answers, args=(near, far), daemon=True).start()

    def _requests(self, near: socket.socket, far: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := near.recv(64 << 10):
                if self.lose_request and self.lose_request in data:
                    self.lose_request = None
                    break
                if self.lose_answer_to and self.lose_answer_to in data:
                    self.lose_answer_to = None
                    self._losing = near
                self.before_request()
                far.sendall(data)
        _close(near, far)

    _losing: socket.socket | None = None

    def _answers(self, near: socket.socket, far: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := far.recv(64 << 10):
                if self._losing is near:
                    break
                near.sendall(data)
        _close(near, far)


def _close(*sockets: socket.socket) -> None:
    for each in sockets:
        with contextlib.suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)
        each.close()
