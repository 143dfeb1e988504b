"""Tests the search for public queues and the tracing of messages, with two servers in a directory."""

from collections.abc import Iterator

import pytest
from conftest import Connect
from private_servers import Handfast
from stored import eventually

import handfast


@pytest.fixture(scope="module")
def plant(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Handfast]:
    """A server in whose directory the machine `shop` has two public queues."""

    def server(name: str) -> Handfast:
        return Handfast(tmp_path_factory.mktemp(name), "--name", name)

    with server("plant").running() as plant, server("shop").running() as shop:
        plant.run("directory", "create", "acme", "--site", "main")
        shop.run("directory", "join", plant.url, "--site", "main")
        with handfast.Handfast(shop.url) as there, handfast.Handfast(plant.url) as here:
            there.create_queue("orders", public=True, label="Web shop", type="order", base_priority=-7)
            there.create_queue("returns", public=True)
            there.create_queue("payroll")
            eventually(lambda: len(here.find_queues()) == 2)
        yield plant


def test_public_queues_are_found(plant: Handfast, connect: Connect) -> None:
    hf = connect(plant.url)
    [found] = hf.find_queues("WEB")
    assert (found.address, found.site, found.type, found.base_priority) == ("orders@shop", "main", "order", -7)
    assert hf.find_queues(type="order", site="main", machine="shop") == [found]
    assert [each.name for each in hf.find_queues()] == ["orders", "returns"]
    assert hf.find_queues(machine="plant") == hf.find_queues("payroll") == []


def test_a_traced_message_is_reported(plant: Handfast) -> None:
    with handfast.Handfast(plant.url) as hf:
        hf.create_queue("reports")
        sent = hf.send("orders@shop", handfast.Message("x", trace_to="reports"))
        report = ("received at shop", sent.encode())
        eventually(lambda: report in [(each.label, each.correlation_id) for each in hf.peek("reports")])


def test_a_server_without_a_directory_refuses_the_search(hf: handfast.Handfast) -> None:
    with pytest.raises(handfast.Refused, match="directory") as refused:
        hf.find_queues()
    assert (refused.value.code, refused.value.is_retryable) == (45, False)
