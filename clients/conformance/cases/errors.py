import pytest
from driver import Driver, Failed, Handle, fails
from private_servers import IS_NIGHTLY, free_port
from proxy import SEND, Proxy
from stored import Queue


def test_a_send_that_is_too_large_says_so(hf: Handle, queue: Queue) -> None:
    for count, size in [(1_001, 0), (1, 5 << 20), *([(5_000, 4_000)] if IS_NIGHTLY else [])]:
        sender = hf.begin() if size else hf
        with fails("refused", "invalid", retryable=False, text="too (large|many|long)|at most|limit"):
            sender.send(queue, *[bytes(size)] * count)
    assert queue.texts() == []


def test_an_unreachable_server_is_named(driver: Driver) -> None:
    address = f"127.0.0.1:{free_port()}"
    with fails("unreachable", text=f"{address}.*is it running"):
        driver.connect(f"http://{address}").send("orders", "never")


def test_a_commit_names_the_earlier_failure_that_prevents_it(hf: Handle, queue: Queue) -> None:
    tx = hf.begin()
    tx.send(queue, "never")
    assert tx.start("receive", queue="no-such-queue").error()
    with fails("rolled-back", text="no-such-queue"):
        tx.commit()


@pytest.mark.needs("serialization")
def test_a_serialized_error_keeps_its_fields(driver: Driver, far: Handle, proxy: Proxy, queue: Queue) -> None:
    tx = far.begin()
    errors = [tx.start_send("no-such-queue", "never").error()]
    proxy.lose_answer_to = SEND
    errors += [tx.start_send(queue, "never").error(), tx.start("commit").error()]
    proxy.lose_answer_to = SEND
    errors += [far.start_send(queue, "once").error()]
    for error in errors:
        assert error
        assert vars(Failed({"id": error.command, **driver.call("copy_error", command=error.command)})) == vars(error)
