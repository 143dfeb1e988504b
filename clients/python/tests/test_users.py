"""Tests API key authentication and TLS."""

from __future__ import annotations

import asyncio
import functools
import json
import pickle
from pathlib import Path

import pytest
from private_servers import Handfast

import handfast
from handfast._ending import ask_blocking


def test_a_key_lets_its_user_in(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    server = Handfast(tmp_path)
    server.start()
    try:
        key = json.loads(server.run("user", "add", "shop", "--output", "json"))["key"]
        server.run("queue", "create", "orders")
        server.run("queue", "grant", "orders", "shop", "WriteMessage")
        with handfast.Handfast(server.url) as hf, pytest.raises(handfast.Refused, match="set HANDFAST_KEY"):
            hf.send("orders", "1")
        monkeypatch.setenv("HANDFAST_KEY", f"{key}\r\nHost: other")
        with handfast.Handfast(server.url) as hf, pytest.raises(handfast.Refused, match="HANDFAST_KEY has") as raised:
            hf.send("orders", "1")
        assert key not in str(raised.value)
        monkeypatch.setenv("HANDFAST_KEY", key + "\n")
        with handfast.Handfast(server.url) as hf:
            hf.send("orders", "2")
            # The next connection is of the same user.
            hf.close()
            monkeypatch.delenv("HANDFAST_KEY")
            with pytest.raises(handfast.Refused, match="shop may not receive from orders"):
                hf.receive("orders")
    finally:
        server.kill()


def test_the_two_lines_of_user_add_are_enough_on_a_network(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    server = Handfast(tmp_path)
    server.start(is_open=True)
    try:
        added = json.loads(server.run("user", "add", "shop", "--output", "json"))
        server.run("queue", "create", "orders")
        server.run("queue", "grant", "orders", "shop", "WriteMessage", "ReceiveMessage")
        monkeypatch.setenv("HANDFAST_KEY", added["key"])
        monkeypatch.setenv("HANDFAST_SERVER", added["server"])
        large = "x" * 3_000_000
        with handfast.connect() as hf:
            hf.send("orders", large)
            with hf.transaction() as tx:
                assert tx.receive("orders").text == large
                tx.send("orders", "2")

        async def receive() -> str:
            async with handfast.AsyncHandfast() as hf:
                return (await hf.receive("orders")).text

        assert asyncio.run(receive()) == "2"
        # A pickle has the fingerprint and no key.
        monkeypatch.delenv("HANDFAST_SERVER")
        unknown = handfast.Unknown(tx.id or "", functools.partial(ask_blocking, hf._server, tx.id or ""))
        pickled = pickle.dumps((hf, unknown))
        assert added["key"].encode() not in pickled
        with pickle.loads(pickled)[0] as copy:
            assert copy.outcome(unknown.id) == unknown.ask_again() == pickle.loads(pickled)[1].ask_again()
        address, _, fingerprint = added["server"].partition("#")
        other = fingerprint[:-4] + ("0000" if fingerprint[-4:] != "0000" else "1111")
        for url, reason in [
            (f"{address}#{other}", f"the server shows {fingerprint}, and {other} was expected"),
            (address, "certificate verify failed"),
            (address.replace("https", "http"), "use https://"),
        ]:
            with handfast.Handfast(url) as hf, pytest.raises(handfast.Refused, match=reason):
                hf.send("orders", "3")
    finally:
        server.kill()


def test_a_malformed_address_is_named() -> None:
    for url in ["https://localhost#sha256:12", "http://localhost#sha256:" + 64 * "0", "ftp://localhost", "localhost"]:
        with pytest.raises(ValueError, match=r"fingerprint|not the URL"):
            handfast.Handfast(url)
