from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

import pytest
from driver import Driver, fails
from private_servers import Handfast, SecureHandfast
from proxy import BRANCH_END, COMMIT, Proxy
from server_fixtures import Proxies
from stored import Database, Queue, eventually
from work import Connection, Framework, Queues, Unit


class World(NamedTuple):
    """The server of the other cases is registered as `north`."""

    coordinator: Handfast
    south: Handfast
    south_proxy: Proxy
    ledger: Database


@pytest.fixture(scope="module")
def world(server: Handfast, tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with (
        Handfast(tmp_path_factory.mktemp("south")).running() as south,
        closing(Proxy(south.port)) as proxy,
        Handfast(tmp_path_factory.mktemp("coordinator"), is_coordinator=True).running() as coordinator,
    ):
        ledger = Database("ledger", "sqlite", 0, str(coordinator.path / "shop.db"))
        ledger.empty()
        coordinator.add("ledger", "--database", ledger.url())
        coordinator.add("north", "--service", server.url)
        coordinator.add("south", "--service", proxy.url)
        yield World(coordinator, south, proxy, ledger)


def one_order(world: World, queues: Queues) -> tuple[Queue, Queue]:
    """Empties the ledger, and returns a queue of `north` with one order, and its dead-letter queue."""
    dead = queues()
    orders = queues(dead_letter=dead)
    orders.put("order")
    world.ledger.empty()
    return orders, dead


@pytest.mark.needs("sqlite")
def test_two_servers_and_a_database_commit_or_count_together(driver: Driver, world: World, queues: Queues) -> None:
    orders, by_hand, shipments = queues(), queues(), Queue(world.south)
    orders.put("order", "odd", "bad")
    world.ledger.empty()
    hf, db = driver.connect(world.coordinator.url), Connection(driver, world.ledger)
    tx = hf.begin()
    db.book(tx, tx.receive_text(orders, server="north"))
    tx.call("move", server="north", message=tx.receive(orders, server="north")["id"], queue=by_hand)
    tx.send(shipments, "ship it", server="south")
    tx.commit()
    tx = hf.begin()
    tx.send(shipments, "never", server="south")
    with fails("database") as raised:
        db.book(tx, tx.receive_text(orders, server="north"))
    tx.abandon(raised.value)
    assert (orders.counts(), by_hand.texts(), shipments.texts()) == ([(1, 0)], ["odd"], ["ship it"])
    assert world.ledger.bodies() == ["order"]


@pytest.mark.parametrize("missing", ["north", "south", "resource"])
def test_a_missing_queue_or_resource_counts_nothing_at_another_server(
    driver: Driver, world: World, queues: Queues, missing: str
) -> None:
    orders, _ = one_order(world, queues)
    tx = driver.connect(world.coordinator.url).begin()
    tx.receive(orders, server="north")
    with fails("refused") as raised:
        tx.send("no-such-queue", "never", server="sooth" if missing == "resource" else missing)
    tx.abandon(raised.value)
    assert orders.counts() == [(0, 0)]


@pytest.mark.needs("savepoints")
@pytest.mark.parametrize("mode", [pytest.param("join", marks=pytest.mark.needs("joined-savepoints")), "within"])
def test_a_savepoint_undoes_a_send_to_another_server(driver: Driver, world: World, queues: Queues, mode: str) -> None:
    (orders, _), shipments = one_order(world, queues), Queue(world.south)
    tx = driver.connect(world.coordinator.url).begin()
    tx.receive(orders, server="north")
    unit = Unit(tx, world.ledger, mode)
    tx.send(shipments, "before", server="south")
    unit.run("savepoint s")
    tx.send(shipments, "undone", server="south")
    tx.send(orders, "undone", server="north")
    unit.run("rollback to savepoint s")
    tx.send(shipments, "after", server="south")
    unit.commit()
    assert (orders.texts(), shipments.texts()) == ([], ["before", "after"])


@pytest.mark.needs("within")
@pytest.mark.parametrize("event", ["the framework commits", "the body commits", "the body rolls back"])
def test_the_messages_of_another_server_follow_the_framework(
    driver: Driver, world: World, queues: Queues, event: str
) -> None:
    (orders, dead), shipments = one_order(world, queues), Queue(world.south)
    db, tx = Framework(driver, world.ledger), driver.connect(world.coordinator.url).begin()
    order = tx.receive_text(orders, server="north")
    db.run("begin")
    db.enter(tx)
    tx.send(shipments, order, server="south")
    if event == "the body rolls back":
        db.run("rollback")
    db.insert(order)
    if event == "the body commits":
        db.run("commit")
    error = tx.start("leave", **({"text": "a bug"} if event == "the body commits" else {})).error()
    if error:
        tx.start("abandon", command=error.command, text=error.text).error()
    else:
        db.run("commit")
        tx.commit()
    assert (orders.texts(), world.ledger.bodies()) == ([], ["order"])
    assert (shipments.texts(), dead.texts()) == (
        (["order"], []) if event == "the framework commits" else ([], ["order"])
    )


@pytest.mark.needs("within")
def test_a_commit_before_the_death_of_a_program_dead_letters_at_another_server(
    driver: Driver, world: World, queues: Queues
) -> None:
    orders, dead = one_order(world, queues)
    with Driver(driver.command) as program:
        db, tx = Framework(program, world.ledger), program.connect(world.coordinator.url).begin()
        order = tx.receive_text(orders, server="north")
        db.run("begin")
        db.enter(tx)
        db.insert(order)
        db.run("commit")
        program.kill()
    eventually(lambda: dead.texts() == ["order"])
    assert (orders.texts(), world.ledger.bodies()) == ([], ["order"])


@pytest.mark.needs("shared-connections")
def test_a_commit_of_the_application_dead_letters_at_another_server(
    driver: Driver, world: World, queues: Queues
) -> None:
    orders, dead = one_order(world, queues)
    db, tx = Connection(driver, world.ledger), driver.connect(world.coordinator.url).begin()
    db.book(tx, tx.receive_text(orders, server="north"))
    is_refused = db.handle.start("end_connection", by="commit").error()
    tx.start("abandon", text="a bug").error()
    stored = (orders.texts(), dead.texts(), world.ledger.bodies())
    assert stored == ((["order"], [], []) if is_refused else ([], ["order"], ["order"]))


@pytest.mark.parametrize("lost", ["the end of a branch", "the commit", "the answer to the commit"])
def test_a_lost_connection_leaves_both_or_neither(
    driver: Driver, world: World, queue: Queue, proxies: Proxies, lost: str
) -> None:
    shipments, proxy = Queue(world.south), proxies(world.coordinator.port)
    queue.put("order")
    tx = driver.connect(proxy.url).begin()
    tx.send(shipments, tx.receive_text(queue, server="north"), server="south")
    if lost == "the answer to the commit":
        proxy.lose_answer_to = COMMIT
        tx.commit()
        assert (queue.texts(), shipments.texts()) == ([], ["order"])
        return
    if lost == "the commit":
        proxy.lose_request = COMMIT
    else:
        world.south_proxy.lose_answer_to = BRANCH_END
    with fails("rolled-back", retryable=True):
        tx.commit()
    # The coordinator counts a consumer that it has lost as abandoned, unless the client's own rollback arrives first.
    allowed = [[(0, 0)], [(0, 1)]] if lost == "the commit" else [[(0, 0)]]
    eventually(lambda: queue.counts() in allowed)
    assert shipments.texts() == []


def test_only_a_registered_queue_manager_joins(driver: Driver, world: World) -> None:
    hf = driver.connect(world.coordinator.url)
    with fails("refused", text="west"):
        hf.begin().send("orders", "never", server="west")
    with fails("join", retryable=False, text="ledger"):
        hf.begin().send("orders", "never", server="ledger")


def test_another_server_at_the_registered_address_cannot_join(
    driver: Driver, server: Handfast, world: World, queue: Queue
) -> None:
    tx = driver.connect(world.coordinator.url).begin()
    # The coordinator keeps the connection that it has.
    world.south_proxy.to = server.port
    try:
        with fails("join", retryable=False, text="south"):
            tx.send(queue, "never", server="south")
    finally:
        world.south_proxy.to = world.south.port
    assert tx.start("commit").error()
    assert queue.texts() == []


def test_the_key_for_the_coordinator_goes_to_no_other_server(
    driver: Driver, proxy: Proxy, queue: Queue, tmp_path: Path
) -> None:
    coordinator = SecureHandfast(tmp_path)
    with coordinator.running():
        key = coordinator.add_user("shop", "--administrator")
        coordinator.add("north", "--service", proxy.url)
        with Driver(driver.command, HANDFAST_KEY=key) as shop:
            tx = shop.connect(coordinator.pinned_url()).begin()
            tx.send(queue, "order", server="north")
            tx.commit()
    assert queue.texts() == ["order"]
    assert key.encode() not in b"".join(proxy.requests)
