"""Tests transactions over the queues of several servers, under a standalone coordinator."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

import pytest
from conftest import Connect, Proxies, counts, left, new_queue
from private_servers import Handfast
from proxy import COMMIT, Proxy

import handfast
from handfast._service_keys import service_key

BRANCH_END = b"\xa2\x02"


class World(NamedTuple):
    coordinator: Handfast
    south: handfast.Handfast
    """The server of the other tests is `north`."""
    south_proxy: Proxy


@pytest.fixture(scope="module")
def world(server: Handfast, tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    south = Handfast(tmp_path_factory.mktemp("south"))
    south.start()
    coordinator, proxy = Handfast(tmp_path_factory.mktemp("coordinator"), is_coordinator=True), Proxy(south.port)
    try:
        coordinator.start()
        with closing(sqlite3.connect(coordinator.path / "shop.db")) as db:
            db.execute("create table booking (body text check (body <> 'bad'))")
        coordinator.add("ledger", "--sqlite", str(coordinator.path / "shop.db"))
        coordinator.add("north", "--service", server.url)
        coordinator.add("south", "--service", f"http://127.0.0.1:{proxy.port}")
        with handfast.Handfast(south.url) as client:
            yield World(coordinator, client, proxy)
    finally:
        proxy.close()
        coordinator.kill()
        south.kill()


def test_two_servers_and_a_database_commit_together(world: World, connect: Connect, hf: handfast.Handfast) -> None:
    orders, by_hand, shipments = new_queue(hf), new_queue(hf), new_queue(world.south)
    hf.send_many(orders, [orders, "odd"])
    with closing(sqlite3.connect(world.coordinator.path / "shop.db", check_same_thread=False)) as db:
        with connect(world.coordinator.url).transaction() as tx:
            north, south = tx.queues("north"), tx.queues("south")
            order, odd = north.receive_many(orders, 2)
            tx.join("ledger", db)
            db.execute("insert into booking values (?)", [order.text])
            south.send(shipments, "ship it")
            with pytest.raises(ValueError, match="has not received"):
                south.move_to(odd, shipments)
            north.move_to(odd, by_hand)
        assert db.execute("select count(*) from booking where body = ?", [orders]).fetchall() == [(1,)]
    assert (left(hf, orders), left(hf, by_hand), left(world.south, shipments)) == ([], ["odd"], ["ship it"])
    with pytest.raises(handfast.HandfastError, match="has ended"):
        south.send(shipments, "late")


def test_a_failure_counts_at_the_server_of_the_message(world: World, hf: handfast.Handfast) -> None:
    orders, shipments = new_queue(hf), new_queue(world.south)
    hf.send(orders, "bad")
    with (
        handfast.Handfast(world.coordinator.url) as client,
        closing(sqlite3.connect(world.coordinator.path / "shop.db")) as db,
        pytest.raises(sqlite3.IntegrityError),
        client.transaction() as tx,
    ):
        order = tx.queues("north").receive(orders)
        tx.queues("south").send(shipments, "ship it")
        tx.join("ledger", db)
        db.execute("insert into booking values (?)", [order.text])
    assert (counts(hf, orders), left(world.south, shipments)) == ((1, 0), [])


@pytest.mark.parametrize("lost", ["the end of a branch", "the commit", "the answer to the commit"])
def test_a_lost_connection_leaves_both_or_neither(
    world: World, hf: handfast.Handfast, proxies: Proxies, lost: str
) -> None:
    orders, shipments = new_queue(hf), new_queue(world.south)
    hf.send(orders, "order")
    proxy = proxies(world.coordinator.port)
    with handfast.Handfast(f"http://127.0.0.1:{proxy.port}") as client:
        tx = client.transaction()
        tx.queues("south").send(shipments, tx.queues("north").receive(orders).text)
        if lost == "the answer to the commit":
            proxy.lose_answer_to = COMMIT
            tx.commit()
            assert (world.south.receive(shipments, wait=30).text, left(hf, orders)) == ("order", [])
            return
        if lost == "the commit":
            proxy.lose_request = COMMIT
        else:
            world.south_proxy.lose_answer_to = BRANCH_END
        with pytest.raises(handfast.RolledBack) as raised:
            tx.commit()
    assert raised.value.is_retryable
    assert (counts(hf, orders), left(world.south, shipments)) == ((0, 0), [])


def test_only_a_registered_queue_manager_joins(world: World) -> None:
    with handfast.Handfast(world.coordinator.url) as client, client.transaction() as tx:
        with pytest.raises(handfast.Refused, match="west"):
            tx.queues("west").send("orders", "body")
        with pytest.raises(handfast.JoinError, match="use join"):
            tx.queues("ledger").send("orders", "body")
        tx.rollback()


def test_s13_a_key_goes_only_to_the_servers_that_it_is_for(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    file = tmp_path / "pgpass"
    file.write_text("#c:1:*:*:no\na:1:shop:*:no\na:1:handfast:handfast:k\\:1\nb:*:*:*:k\\:1\n\\:\\:2:1:*:*:k2\n")
    file.chmod(0o600)
    monkeypatch.setenv("PGPASSFILE", str(file))
    monkeypatch.setenv("HANDFAST_KEY", "own")
    urls = ["https://a:1#sha256:00", "https://a:1,b:2", "https://[::2]:1", "https://a:1,c:1", "http://127.0.0.1:1"]
    assert [service_key("far-north", url) for url in urls] == ["k:1", "k:1", "k2", "", ""]
    monkeypatch.setenv("HANDFAST_PASSWORD_FAR_NORTH", "local")
    assert service_key("far-north", "http://127.0.0.1:1") == "local"
    with pytest.raises(handfast.JoinError, match="c:1:handfast:handfast:KEY"):
        service_key("far-north", "https://127.0.0.1:1,c:1")
    file.chmod(0o644)
    assert service_key("south", "https://a:1") == ""
    assert "chmod 600" in caplog.text
