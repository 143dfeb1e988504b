from collections.abc import Callable

import pytest
from driver import Driver, Handle, fails, message
from proxy import Proxy
from stored import Queue


def test_a_value_out_of_range_is_named(hf: Handle, queue: Queue) -> None:
    calls: list[tuple[str, Callable[[], object]]] = [
        ("label", lambda: tx.send(queue, message("", label="x" * 250))),
        ("priority", lambda: tx.send(queue, message("", priority=8))),
        ("key", lambda: tx.send(queue, message("", key=""))),
        ("key", lambda: tx.send(queue, message("", key="ö" * 65))),
        ("name", lambda: tx.send("two\nlines", "never")),
        ("1,?000", lambda: tx.poll(queue, max=0)),
        ("1,?000", lambda: tx.poll(queue, max=1_001)),
    ]
    for named, call in calls:
        tx = hf.begin()
        with fails("invalid", "refused", retryable=False, text=named):
            call()
    assert queue.texts() == []


@pytest.mark.needs("dynamic-types")
def test_a_string_is_not_taken_for_a_list_of_messages(hf: Handle, queue: Queue) -> None:
    with fails("invalid", text="list|array"):
        hf.call("send", queue=queue, messages="one text")
    assert queue.texts() == []


def test_a_key_with_a_line_feed_is_refused_and_not_shown(driver: Driver, gate: Proxy, key: str, granted: Queue) -> None:
    with (
        Driver(driver.command, HANDFAST_KEY=f"{key}\r\nHost: other") as shop,
        fails("invalid", "refused", retryable=False, text="HANDFAST_KEY") as raised,
    ):
        shop.connect(gate.url).send(granted, "never")
    assert key not in raised.value.text
    assert key.encode() not in b"".join(gate.requests)


def test_a_fingerprint_that_cannot_be_checked_is_refused(driver: Driver, proxy: Proxy, queue: Queue) -> None:
    address = f"127.0.0.1:{proxy.port}"
    for url in (f"https://{address}#sha256:12", f"http://{address}#sha256:{'0' * 64}"):
        with fails("invalid", retryable=False):
            driver.connect(url).send(queue, "never")
    assert proxy.requests == []
