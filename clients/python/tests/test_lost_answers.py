"""Tests that the client learns the outcome of a commit whose response was lost."""

from __future__ import annotations

import contextlib
from typing import Callable

import pytest
from conftest import Database, Databases, Kind, Proxies, left
from private_servers import Handfast
from proxy import BRANCH_COMMIT, COMMIT, REPORT_OUTCOME, SEND

import handfast


def book(hf: handfast.Handfast, queue: str, database: Database, port: int, armed: Callable[[], None]) -> None:
    """Works on one message. The proxy is armed when the work is done."""
    with contextlib.closing(database.connect(port)) as db, hf.transaction() as tx:
        tx.join(database.name, db)
        db.cursor().execute(database.insert, [tx.receive(queue, wait=5).text])
        armed()


@pytest.mark.parametrize(("request_", "is_committed"), [(REPORT_OUTCOME, True), (COMMIT, False)])
def test_an_answer_of_the_server_is_lost(
    server: Handfast,
    hf: handfast.Handfast,
    queue: str,
    database: Database,
    proxies: Proxies,
    request_: bytes,
    is_committed: bool,
) -> None:
    hf.send(queue, "order")
    proxy = proxies(server.port)

    def arm() -> None:
        proxy.lose_answer_to = request_

    with handfast.Handfast(f"http://127.0.0.1:{proxy.port}") as far:
        if is_committed or database.is_two_phase:
            # With a database that prepares, the server's answer is the outcome, and the client asks for it again.
            book(far, queue, database, database.port, arm)
            assert database.has(["order"])
            return
        with pytest.raises(handfast.RolledBack):
            book(far, queue, database, database.port, arm)
    assert database.has([])
    assert hf.receive(queue, wait=5).text == "order"


@pytest.mark.parametrize("kind", ["postgres", "psycopg2", "mariadb", "mysqlclient"])
@pytest.mark.parametrize("is_answer", [True, False])
def test_the_database_is_lost_while_it_commits(
    hf: handfast.Handfast,
    queue: str,
    databases: Databases,
    proxies: Proxies,
    kind: Kind,
    is_answer: bool,
) -> None:
    database = databases(kind)
    hf.send(queue, "order")
    proxy = proxies(database.port)

    def arm() -> None:
        commit = b"COMMIT AND" if database.is_mariadb else b"COMMIT"
        if is_answer:
            proxy.lose_answer_to = commit
        else:
            proxy.lose_request = commit

    if is_answer:
        book(hf, queue, database, proxy.port, arm)
        assert database.has(["order"])
    else:
        with pytest.raises(handfast.RolledBack):
            book(hf, queue, database, proxy.port, arm)
        assert database.has([])
        order = hf.receive(queue, wait=5)
        assert (order.text, order.attempts) == ("order", 0)


@pytest.mark.parametrize("kind", ["two-phase", "psycopg2-two-phase"])
def test_a_prepared_transaction_whose_answer_is_lost_is_rolled_back(
    hf: handfast.Handfast, queue: str, databases: Databases, proxies: Proxies, kind: Kind
) -> None:
    database = databases(kind)
    hf.send(queue, "order")
    proxy = proxies(database.port)

    def arm() -> None:
        proxy.lose_answer_to = b"PREPARE TRANSACTION"

    with pytest.raises(handfast.RolledBack):
        book(hf, queue, database, proxy.port, arm)
    assert hf.receive(queue, wait=5).text == "order"


def test_a_lost_send_is_retryable_only_inside_a_transaction(
    server: Handfast, hf: handfast.Handfast, queue: str, proxies: Proxies
) -> None:
    proxy = proxies(server.port)
    with handfast.Handfast(f"http://127.0.0.1:{proxy.port}") as far:
        proxy.lose_answer_to = SEND
        with pytest.raises(handfast.Lost) as inside, far.transaction() as tx:
            tx.send(queue, "never")
        proxy.lose_answer_to = SEND
        with pytest.raises(handfast.Lost, match="may have taken effect") as outside:
            far.send(queue, "once")
        branch = far.branch()
        branch.tpc_begin(branch.xid(7, queue, "queues"))
        branch.send(queue, "branch")
        proxy.lose_answer_to = BRANCH_COMMIT
        with pytest.raises(handfast.Lost) as one_phase:
            branch.tpc_commit()
    assert [each.value.is_retryable for each in (inside, outside, one_phase)] == [True, False, False]
    assert left(hf, queue) == ["once", "branch"]


def test_an_outcome_that_is_not_known_yet_can_be_asked_for(queue: str, hf: handfast.Handfast) -> None:
    with hf.transaction() as tx:
        tx.send(queue, "order")
    assert tx.id
    error = handfast.Unknown(tx.id, lambda: hf.outcome(tx.id or ""))
    assert error.ask_again().state == "committed"
