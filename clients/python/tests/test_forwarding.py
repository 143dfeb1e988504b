"""Tests that a received message can be sent on with its properties."""

from __future__ import annotations

import pytest

import handfast


def test_a_received_message_is_sent_on_with_its_properties(hf: handfast.Handfast, queue: str) -> None:
    sent = handfast.Message(b"order", "label", b"request-1", "replies", 6, headers={"shop": b"north"}, key="account-7")
    hf.send(queue, sent)
    with pytest.raises(ValueError, match="truncated"):
        hf.peek(queue, body_bytes=2)[0].to_message()
    first = hf.receive(queue)
    with pytest.raises(TypeError, match="to_message"):
        hf.send(queue, first)  # type: ignore[arg-type]
    hf.send(queue, first.to_message())
    assert hf.peek(queue)[0].to_message() == hf.receive(queue).to_message() == sent
