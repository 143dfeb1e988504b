import hashlib
import re
from pathlib import Path

import pytest

from handfast import _wire as wire
from handfast._connection import _frames

PROTO = Path(__file__).parents[3] / "protocol/wire/proto/handfast.proto"


def test_the_generated_code_is_that_of_the_proto_file() -> None:
    digest = hashlib.sha256(re.sub(rb"//.*|\s", b"", PROTO.read_bytes())).hexdigest()
    is_current = digest in Path(wire.__file__).read_text("utf-8")
    assert is_current, "_wire.py is out of date; run the command in its first line"


def test_a_message_comes_back_as_it_was() -> None:
    properties = wire.Properties("label", b"\x00\xff", priority=0, extension=[wire.Header("ö", b"1"), wire.Header()])
    received = wire.Received("orders", "id-7", None, properties, b"x" * 300, body_length=1 << 63, begun=wire.Begun("g"))
    assert wire.Received.decode(received.encode()) == received
    assert wire.Properties.decode(wire.Properties(priority=None).encode()).priority is None
    # A later version has a field 99.
    assert wire.Begun.decode(b"\x9a\x06\x01x\x98\x06\x07" + wire.Begun("g").encode()) == wire.Begun("g")


def test_a_request_is_framed() -> None:
    assert _frames.request(7, wire.Hello(3, "me")) == bytes.fromhex(
        "0e 0a0c 0807 1208 0a06 0803 1202 6d65".replace(" ", "")
    )


@pytest.mark.parametrize("encoded", [b"\x0a\x05x", b"\x0a", b"\x08\x01", b"\x0f", b"\x0a\x01\xff", b"\x80" * 11])
def test_bytes_that_are_no_message_are_refused(encoded: bytes) -> None:
    with pytest.raises((ValueError, IndexError)):
        wire.Begun.decode(encoded)


def test_every_truncation_is_refused_or_read() -> None:
    encoded = wire.Received("orders", "id", None, wire.Properties("label"), b"body").encode()
    for end in range(len(encoded)):
        try:
            wire.Received.decode(encoded[:end])
        except ValueError, IndexError:
            continue
