from pathlib import Path

from driver import Driver, Failed, fails
from private_servers import SecureHandfast, free_port
from proxy import ANY, Proxy
from stored import Queue


def test_asking_for_an_outcome_keeps_the_fingerprint_the_key_and_the_list(
    driver: Driver, secure: SecureHandfast, gate: Proxy, key: str, granted: Queue
) -> None:
    with Driver(driver.command, HANDFAST_KEY=key) as shop:
        tx = shop.connect(secure.pinned_url(free_port(), gate.port)).begin()
        tx.send(granted, "order")
        gate.lose_answer_to = ANY
        error = tx.start("commit").error()
        assert not gate.is_armed
        # Under TLS the proxy may have taken a heartbeat for the commit.
        assert (error and error.kind, granted.texts()) in [(None, ["order"]), ("rolled-back", [])]


def test_a_reconnect_does_not_trust_another_server(
    driver: Driver, secure: SecureHandfast, gate: Proxy, key: str, granted: Queue, tmp_path: Path
) -> None:
    with SecureHandfast(tmp_path).running() as other, Driver(driver.command, HANDFAST_KEY=key) as shop:
        other.run("queue", "create", granted.name)
        hf = shop.connect(secure.pinned_url(gate.port))
        tx = hf.begin()
        tx.send(granted, "order")
        gate.to, gate.lose_answer_to = other.port, ANY
        with fails("unknown", "rolled-back") as raised:
            tx.commit()
        with fails("refused", "unreachable", text="certificate|sha256"):
            hf.send(granted, "never")
        if raised.value.kind == "unknown":
            with fails("refused", "unreachable", text="certificate|sha256"):
                tx.call("ask_again")
            gate.to = secure.port
            try:
                outcome = tx.call("ask_again")
            except Failed:  # It has joined an attempt to connect that began before the switch.
                outcome = tx.call("ask_again")
            assert outcome["state"] == ("committed" if granted.texts() else "rolled-back")


def test_the_key_comes_from_a_file_that_others_cannot_write(
    driver: Driver, secure: SecureHandfast, gate: Proxy, key: str, granted: Queue, tmp_path: Path
) -> None:
    file, url = tmp_path / "key", secure.pinned_url(gate.port)
    with Driver(driver.command, HANDFAST_KEY_FILE=str(file)) as shop:
        with fails("refused", "invalid", retryable=False, text=str(file)):
            shop.connect(url).send(granted, "never")
        # An editor on Windows adds a byte order mark.
        file.write_bytes(f"\ufeff{key}\r\n".encode())
        file.chmod(0o666)
        with fails("refused", "invalid", retryable=False, text="chmod"):
            shop.connect(url).send(granted, "never")
        file.chmod(0o644)
        shop.connect(url).send(granted, "order")
    assert granted.texts() == ["order"]
