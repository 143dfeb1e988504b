"""Tests managing and inspecting queues, moving single messages, dead letters and exclusive readers."""

from __future__ import annotations

import asyncio
import os
import pickle
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest
from conftest import Connect, Proxies, eventually, left, new_queue
from private_servers import Handfast

import handfast
from handfast import Message
from handfast import _wire as wire

LARGE = bytes(range(256)) * 2_000


def test_a_queue_is_created_changed_shown_and_deleted(either: handfast.Handfast) -> None:
    queue = new_queue(either, max_attempts=3, max_abandoned=None, quota="1KiB", ttbr=90, retry=timedelta(seconds=2))
    with pytest.raises(handfast.Refused, match="exists"):
        either.create_queue(queue)
    either.create_queue(queue, exist_ok=True, max_attempts=9)
    either.set_queue(queue, label="orders", quota=None)
    with pytest.raises(handfast.Refused, match="colour"):
        either.set_queue(queue, colour="red")
    either.send_many(queue, ["a", "b"])
    shown = either.queue(queue)
    assert (shown.name, shown.messages, shown.max_attempts, shown.max_abandoned) == (queue, 2, 3, None)
    assert shown.settings.items() >= {"label": "orders", "ttbr": "90s", "retry": "2s"}.items()
    assert "quota" not in shown.settings
    assert either.queue(new_queue(either, **shown.settings)).settings == shown.settings
    assert pickle.loads(pickle.dumps(shown)) == shown
    assert queue in [each.name for each in either.queues()]
    assert either.purge_queue(queue) == 2
    kept, dead = either.send(queue, "kept"), new_queue(either)
    either.set_queue(queue, dead_letter=dead)
    either.delete_queue(queue)
    with pytest.raises(handfast.QueueNotFound):
        either.queue(queue)
    assert either.receive(dead).id == kept


def test_a_peek_pages_through_a_queue_and_locks_nothing(either: handfast.Handfast) -> None:
    queue = new_queue(either)
    either.send_many(queue, [b"one", LARGE, Message("urgent", priority=7)])
    first, second = either.peek(queue, 2)
    [third] = either.peek(queue, after=second.place)
    assert [first.body, second.body, third.body] == [b"urgent", b"one", LARGE]
    assert (first.place[:2], either.peek(queue, after=third.place)) == ("7.", [])
    assert either.peek(queue, 1, before=third.place) == [second]
    previews = [(each.body, each.body_length) for each in either.peek(queue, body_bytes=2)]
    assert previews == [(b"ur", 6), (b"on", 3), (LARGE[:2], len(LARGE))]
    with either.transaction() as tx:
        assert tx.receive_at(queue, third.place).body == LARGE
        assert [each.held_by is not None for each in either.peek(queue, held=True)] == [False, False, True]
        with either.transaction() as other:
            with pytest.raises(handfast.Refused):
                other.receive_at(queue, third.place)
            assert other.receive_at(queue, second.place).text == "one"
    assert left(either, queue) == ["urgent"]


def test_a_peek_omits_a_message_that_is_consumed_before_its_body_is_read(
    server: Handfast, hf: handfast.Handfast, monkeypatch: pytest.MonkeyPatch
) -> None:
    queue = new_queue(hf)
    hf.send_many(queue, [LARGE, "next"])
    frames = wire.frames

    def consume_first(request_id: int, ask: wire.Ask) -> bytes:
        if isinstance(ask, wire.ReadBody):
            monkeypatch.undo()
            hf.receive(queue)
        return frames(request_id, ask)

    monkeypatch.setattr(wire, "frames", consume_first)
    assert [each.text for each in hf.peek(queue, 1)] == ["next"]


def test_single_messages_are_moved_rejected_and_returned(either: handfast.Handfast) -> None:
    dead, by_hand = new_queue(either), new_queue(either)
    queue = new_queue(either, dead_letter=dead)
    either.send_many(queue, ["good", Message("odd", label="kept", key="k"), LARGE])
    with either.transaction() as tx:
        _, odd, bad = tx.receive_many(queue, 3)
        with either.transaction() as other, pytest.raises(ValueError, match="has not received"):
            other.move_to(odd, by_hand)
        with pytest.raises(handfast.QueueNotFound):
            tx.move_to(odd, "missing")
        tx.move_to(odd, by_hand)
        tx.reject_message(bad, "too large")
        assert either.peek(by_hand) == []
    moved, letter = either.receive(by_hand), either.dead_letter(bad.id)
    assert (moved.id, moved.label, moved.key, left(either, queue)) == (odd.id, "kept", "k", [])
    assert letter.dead_letter
    assert (letter.body, letter.dead_letter.reason, letter.dead_letter.error) == (LARGE, "Rejected", "too large")
    either.return_dead_letters(each.id for each in either.peek(dead))
    with either.transaction() as tx:
        tx.reject_message(tx.receive(queue), "again")
    either.return_dead_letters([bad.id], to=by_hand)
    assert (either.receive(by_hand).id, either.peek(dead)) == (bad.id, [])


def test_keys_are_listed_with_their_states(either: handfast.Handfast, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("handfast._admin.KEYS_PAGE", 2)
    queue = new_queue(either, order="correlation", retry=3600)
    either.send_many(queue, [Message("", correlation_id=key) for key in (b"a", b"b", b"\xff", b"a")])
    with either.transaction() as tx:
        tx.receive(queue, key="a")
        tx.rollback("fails")
    with either.transaction() as tx:
        tx.receive(queue, key="b")
        a, b, c = either.keys(queue)
        assert [(each.key, each.messages, each.state) for each in (a, b, c)] == [
            ("a", 2, "retry"),
            ("b", 1, "held"),
            (b"\xff", 1, "ready"),
        ]
        assert a.retry_at
        assert b.transaction
        assert (either.keys(queue, blocked=True), either.keys(queue, limit=1)) == ([a, b], [a])


def test_a_single_server_lists_itself(either: handfast.Handfast, server: Handfast) -> None:
    found = either.members()
    assert [(each.role, each.state, each.url) for each in found.members] == [("leader", "ok", server.url)]
    assert (found.may_fail, found.has_leader) == (0, True)


def test_an_exclusive_reader_excludes_everyone_else(either: handfast.Handfast, hf: handfast.Handfast) -> None:
    queue = new_queue(hf)
    hf.send_many(queue, ["a", "b", "c"])
    with ThreadPoolExecutor(1) as threads:
        with either.open_exclusive(queue) as reader:
            for refused in (either.receive, either.open_exclusive):
                with pytest.raises(handfast.Refused, match="exclusive"):
                    refused(queue, 0)
            successor = threads.submit(hf.open_exclusive, queue, 60)
            with reader.transaction() as tx:
                assert tx.receive(queue).text == "a"
                with pytest.raises(handfast.HandfastError, match="one transaction at a time"):
                    reader.transaction().receive(queue)
                tx.rollback()
            with reader.transaction() as tx:
                assert tx.receive(queue).text == "a"
            assert (reader.queue, reader.is_held, successor.done()) == (queue, True, False)
        successor.result().close()
    with pytest.raises(handfast.HandfastError, match="closed"):
        reader.transaction().receive(queue)
    assert left(hf, queue) == ["b", "c"]


def test_an_exclusive_reader_notices_a_lost_connection(connect: Connect, server: Handfast, proxies: Proxies) -> None:
    proxy = proxies(server.port)
    hf = connect(f"http://127.0.0.1:{proxy.port}")
    queue = new_queue(hf)
    with hf.open_exclusive(queue) as reader:
        proxy.lose_request = wire.frames(0, wire.KeepAlive())
        eventually(lambda: not reader.is_held)
        with pytest.raises(handfast.HandfastError, match="lost its lease"):
            reader.transaction().receive(queue)
    hf.open_exclusive(queue, wait=60).close()


@pytest.mark.skipif(not os.environ.get("HANDFAST_NIGHTLY"), reason="takes as long as a lease")
def test_leases_outlast_slow_handlers_and_end_with_forgotten_readers(server: Handfast, hf: handfast.Handfast) -> None:
    """The server's lease is 10 s."""
    first, second = new_queue(hf), new_queue(hf)
    hf.send(first, "a")
    hf.send(second, "b")

    async def main() -> None:
        async with handfast.AsyncHandfast(server.url) as client, await client.open_exclusive(second) as reader:
            async with reader.transaction() as tx:
                await tx.receive(second)
                await asyncio.sleep(10.5)
            assert reader.is_held

    reader = hf.open_exclusive(first)
    with reader.transaction() as tx:
        tx.receive(first)
        asyncio.run(main())
    del reader, tx
    eventually(lambda: not hf.queue(first).has_exclusive_reader)
    assert left(hf, first) == left(hf, second) == []
