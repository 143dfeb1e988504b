"""Tests a commit whose deferred work outlasts the client's time limit."""

import pytest
from conftest import Databases, counts

import handfast


def test_a_slow_deferred_trigger_is_given_up(
    hf: handfast.Handfast, queue: str, databases: Databases, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop = databases("postgres")
    hf.send(queue, "order")
    with shop.connect() as other, shop.connect() as db:
        other.execute(
            "create or replace function slow() returns trigger language plpgsql "
            "as 'begin perform pg_advisory_xact_lock(1); return null; end'; "
            "create constraint trigger slow after insert on booking initially deferred "
            "for each row execute function slow(); select pg_advisory_lock(1)"
        )
        other.commit()
        with pytest.raises(handfast.RolledBack, match="no answer in time"), hf.transaction() as tx:
            tx.join(shop.name, db)
            db.execute(shop.insert, [tx.receive(queue).text])
            monkeypatch.setattr("handfast._databases._branch.COMMIT_WITHIN", 0.1)
    assert (counts(hf, queue), shop.bodies()) == ((0, 0), [])
