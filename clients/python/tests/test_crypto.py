"""Tests what the conformance suite cannot express of signatures and encryption."""

import dataclasses
import pickle
import subprocess
import sys
from base64 import b64decode
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import psycopg
import pytest
from conftest import Databases, new_queue
from cryptography.hazmat.bindings._rust import openssl
from key_files import VECTORS, Keys

import handfast
from handfast import _p256
from handfast import _wire as wire
from handfast.messages import received


def message_of(vector: dict[str, Any]) -> handfast.Received:
    given = vector["message"]
    properties = wire.Properties(given["label"], b64decode(given["correlation_id"]), given["response_queue"] or "")
    properties.priority = given["priority"]
    properties.extension = [wire.Header(name, b64decode(value)) for name, value in given["headers"]]
    body = b64decode(given["body"])
    return received(wire.Received(vector["queue"], "id", None, properties, body, order_key=given["key"]))


def test_each_vector_is_verified_or_refused_also_after_pickling(keys: Keys) -> None:
    trusted = handfast.TrustedKeys.read(keys.trust)
    for vector in VECTORS["messages"]:
        message = pickle.loads(pickle.dumps(message_of(vector)))
        try:
            result = message.verify(trusted, signed_for=vector.get("signed_for")).name
        except handfast.BadSignature as error:
            result = str(error)
        assert result == vector["verify"].get("signer", vector["verify"].get("error")), vector["name"]


def test_the_suite_of_hpke_is_that_of_the_vector_of_rfc_9180() -> None:
    """The vector has associated data, which the library takes only through its function for tests."""
    vector = VECTORS["hpke"]
    key = handfast.PrivateKey.from_pem(vector["private"])
    assert key.public_key.der.hex().endswith(vector["pkRm"])
    sealed, info, aad = map(bytes.fromhex, (vector["enc"] + vector["ct"], vector["info"], vector["aad"]))
    assert openssl.hpke._decrypt_with_aad(_p256.HPKE, sealed, key._key, info, aad).hex() == vector["pt"]


def test_a_compressed_point_has_the_id_of_its_key(keys: Keys) -> None:
    for file, flags in ((keys.shop.private, []), (keys.shop.public, ["-pubin"])):
        command = ["openssl", "ec", "-in", file, *flags, "-conv_form", "compressed"]
        text = subprocess.run(command, capture_output=True, check=True).stdout
        key = handfast.PublicKey.from_pem(text) if flags else handfast.PrivateKey.from_pem(text).public_key
        assert (key.id, key) == (keys.shop.id, handfast.PublicKey.read(keys.shop.public))


def test_a_mistake_names_its_remedy_and_never_quotes_a_key(
    hf: handfast.Handfast, queue: str, keys: Keys, tmp_path: Path
) -> None:
    key, text = handfast.PrivateKey.generate(), Path(keys.shop.private).read_text()
    hf.send(queue, "pay", sign=keys.shop.private, encrypt_to=key.public_key)
    [truncated], message = hf.peek(queue, body_bytes=5), hf.receive(queue)
    wrong: Any = key
    mistakes: list[tuple[type[Exception], str, Callable[[], object]]] = [
        (handfast.BadEncryption, f"encrypted for key {key.public_key.id}", lambda: message.text),
        (handfast.BadEncryption, f"encrypted for key {key.public_key.id}", message.json),
        (ValueError, "truncated", lambda: truncated.verify(keys.trust)),
        (ValueError, "truncated", lambda: truncated.decrypt(key)),
        (ValueError, "has no file NAME.pub", lambda: message.verify(tmp_path)),
        (ValueError, "use from_pem", lambda: hf.send(queue, "never", sign=text)),
        (ValueError, "encrypted already", lambda: hf.send(queue, message.to_message(), sign=key)),
        (TypeError, "encrypt_to must be a handfast.PublicKey", lambda: hf.send(queue, "never", encrypt_to=wrong)),
    ]
    for kind, remedy, mistake in mistakes:
        with pytest.raises(kind, match=remedy) as raised:
            mistake()
        assert text.splitlines()[1] not in str(raised.value)
    assert hf.peek(queue) == []


def test_a_message_is_sent_on_as_it_is_or_for_another_key(hf: handfast.Handfast, queue: str, keys: Keys) -> None:
    recipient = handfast.PublicKey.read(keys.bank.public)
    bank = new_queue(hf, recipient=recipient, require="encrypted")
    hf.send(queue, "pay", sign=keys.shop.private, encrypt_to=keys.payroll.public)
    hf.send(bank, hf.receive(queue).to_message())
    message = hf.receive(bank)
    assert message.verify(keys.trust, signed_for=queue).name == "shop"
    again = dataclasses.replace(message.to_message(), body=message.decrypt(keys.payroll.private))
    hf.send(bank, again, encrypt_to=hf.recipient(bank))
    message = hf.receive(bank)
    assert (message.decrypt(keys.bank.private), list(message.headers)) == (b"pay", ["handfast-encryption"])


@pytest.mark.parametrize("failure", ["exception", "statement", "commit"])
def test_s24_the_text_of_an_error_stays_in_the_program(
    hf: handfast.Handfast, keys: Keys, databases: Databases, failure: str
) -> None:
    letters, database = new_queue(hf), databases("postgres")
    queue = new_queue(hf, dead_letter=letters, max_attempts=1, max_abandoned=1)
    hf.send(queue, "secret", encrypt_to=keys.payroll.public)

    def work(db: Any) -> None:
        with hf.transaction() as tx:
            text = tx.receive(queue).decrypt(keys.payroll.private).decode()
            if failure == "exception":
                int(text)
            tx.join(database.name, db)
            if failure == "statement":
                db.execute("select %s::integer", [text])
            db.execute("create temporary table pay (what text unique deferrable initially deferred)")
            db.execute("insert into pay values (%s), (%s)", [text, text])

    with closing(database.connect()) as db, pytest.raises((ValueError, psycopg.DataError, handfast.RolledBack)):
        work(db)
    letter = hf.receive(letters, wait=30).dead_letter
    assert letter
    assert "the text is hidden" in letter.error
    assert "secret" not in letter.error


def test_without_the_extra_only_a_key_fails_and_names_it() -> None:
    program = "import sys; sys.modules['cryptography'] = None; import handfast; print('ok'); "
    program += "handfast.PrivateKey.generate()"
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert (ended.stdout, ended.stderr.endswith("pip install 'handfast[crypto]'\n")) == ("ok\n", True)
