"""Tests managing and inspecting queues, moving single messages, dead letters and exclusive readers."""

import pickle
from datetime import timedelta

import pytest
from conftest import left, new_queue
from private_servers import Handfast
from stored import eventually

import handfast
from handfast import Message
from handfast import _wire as wire
from handfast._connection import _frames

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


def test_a_peek_can_truncate_bodies(either: handfast.Handfast) -> None:
    queue = new_queue(either)
    either.send_many(queue, [b"one", LARGE])
    previews = [(each.body, each.body_length) for each in either.peek(queue, body_bytes=2)]
    assert previews == [(b"on", 3), (LARGE[:2], len(LARGE))]


def test_a_peek_omits_a_message_that_is_consumed_before_its_body_is_read(
    server: Handfast, hf: handfast.Handfast, monkeypatch: pytest.MonkeyPatch
) -> None:
    queue = new_queue(hf)
    hf.send_many(queue, [LARGE, "next"])
    encode = _frames.request

    def consume_first(request_id: int, ask: wire.Ask) -> bytes:
        if isinstance(ask, wire.ReadBody):
            monkeypatch.undo()
            hf.receive(queue)
        return encode(request_id, ask)

    monkeypatch.setattr(_frames, "request", consume_first)
    assert [each.text for each in hf.peek(queue, 1)] == ["next"]


def test_dead_letters_are_shown_and_returned(either: handfast.Handfast) -> None:
    dead, by_hand = new_queue(either), new_queue(either)
    queue = new_queue(either, dead_letter=dead)
    either.send(queue, LARGE)
    with either.transaction() as tx:
        bad = tx.receive(queue)
        with either.transaction() as other, pytest.raises(ValueError, match="has not received"):
            other.move_to(bad, by_hand)
        tx.reject_message(bad, "too large")
    letter = either.dead_letter(bad.id)
    assert letter.dead_letter
    assert (letter.body, letter.dead_letter.reason, letter.dead_letter.error) == (LARGE, "Rejected", "too large")
    either.return_dead_letters(each.id for each in either.peek(dead))
    with either.transaction() as tx:
        tx.reject_message(tx.receive(queue), "again")
    either.return_dead_letters([bad.id], to=by_hand)
    assert (either.receive(by_hand).id, either.peek(dead)) == (bad.id, [])


def test_keys_are_listed_with_their_states(either: handfast.Handfast, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("handfast._queues._admin.KEYS_PAGE", 2)
    queue = new_queue(either, order="correlation", retry=3600)
    either.send_many(queue, [Message("", correlation_id=key) for key in (b"a", b"b", b"\xff", b"a")])
    with either.transaction() as tx:
        tx.receive(queue, key="a")
        tx.rollback("fails")
    # The server counts the attempt after it has answered.
    eventually(lambda: either.keys(queue)[0].state == "retry")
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


def test_an_exclusive_reader_has_one_transaction_at_a_time_until_it_is_closed(either: handfast.Handfast) -> None:
    queue = new_queue(either)
    either.send_many(queue, ["a", "b"])
    with either.open_exclusive(queue) as reader, reader.transaction() as tx:
        tx.receive(queue)
        with pytest.raises(handfast.Refused, match="exclusive"):
            either.receive(queue, 0)
        with pytest.raises(handfast.HandfastError, match="one transaction at a time"):
            reader.transaction().receive(queue)
    with pytest.raises(handfast.HandfastError, match="closed"):
        reader.transaction().receive(queue)
    assert left(either, queue) == ["b"]


def test_a_forgotten_exclusive_reader_releases_its_lease(hf: handfast.Handfast) -> None:
    queue = new_queue(hf)
    reader = hf.open_exclusive(queue)
    assert hf.queue(queue).has_exclusive_reader
    del reader
    eventually(lambda: not hf.queue(queue).has_exclusive_reader)


def test_a_correlation_id_can_be_the_key(hf: handfast.Handfast, queue: str) -> None:
    replies = f"{queue}-replies"
    hf.create_queue(replies, order="correlation")
    hf.send_many(replies, [Message("other", correlation_id="id"), Message("mine", correlation_id=b"\xff\x00")])
    assert hf.receive(replies, key=b"\xff\x00").text == "mine"
