"""The pytest plugin, which pytest loads through the package's entry point."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ._blocking import Handfast
from .testing import PrivateServer

# The last test's port. Keeping it lets a client that the application has cached reach the next test's server.
_port = 0


@pytest.fixture
def handfast_server(
    tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> Iterator[PrivateServer]:
    """An empty Handfast server for one test. `HANDFAST_SERVER` names it, so `handfast.connect()` reaches it."""
    global _port
    with PrivateServer(tmp_path_factory.mktemp("handfast"), port=_port) as server:
        _port = server.port
        monkeypatch.setenv("HANDFAST_SERVER", server.url)
        for name in ("HANDFAST_KEY", "HANDFAST_KEY_FILE"):
            monkeypatch.delenv(name, raising=False)
        yield server


@pytest.fixture
def handfast_client(handfast_server: PrivateServer) -> Iterator[Handfast]:
    """A blocking client of `handfast_server`."""
    with Handfast(handfast_server.url) as client:
        yield client
