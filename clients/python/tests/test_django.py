"""Tests that Django's atomic blocks, rollback flag and commit hooks keep rows and messages together."""

import contextlib
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from typing import Any

import django
import pytest
from conftest import Database, Databases, Kind, counts, left, new_queue, sent
from django import db, http, test, urls
from django.conf import settings
from django.db import transaction
from django.dispatch import Signal
from private_servers import IS_NIGHTLY, free_port
from server_fixtures import Proxies

import handfast
import handfast.django

settings.configure(
    DATABASES={"default": {}, "other": {}}, ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], LOGGING_CONFIG=None
)
django.setup()

pytestmark = pytest.mark.usefixtures("no_retry_delay")

urlpatterns: list[object] = []

Atomic = Callable[[], AbstractContextManager[handfast.Transaction]]
Block = Callable[[], AbstractContextManager[object]]


@contextlib.contextmanager
def configured(shop: Database, alias: str = "default", **more: object) -> Iterator[None]:
    engine = "sqlite3" if shop.kind == "sqlite" else "mysql" if shop.is_mariadb else "postgresql"
    place = {"HOST": "127.0.0.1", "PORT": shop.port, "USER": "app" if shop.is_mariadb else "handfast"}
    before = db.connections.settings[alias]
    db.connections.settings[alias] = {
        **before,
        **place,
        "ENGINE": f"django.db.backends.{engine}",
        "NAME": shop.address,
        **more,
    }
    connection = db.connections[alias] = db.connections.create_connection(alias)
    try:
        yield
        assert not connection.in_atomic_block
        assert not {"commit", "rollback", "close", "savepoint_rollback"} & set(vars(connection))
        assert not connection.execute_wrappers
    finally:
        connection.close()
        if getattr(connection, "pool", None):
            connection.close_pool()
        db.connections.settings[alias] = before
        del db.connections[alias]


@pytest.fixture(params=["postgres", "mysqlclient", *(["sqlite", "two-phase"] if IS_NIGHTLY else [])])
def shop(request: pytest.FixtureRequest, databases: Databases) -> Iterator[Database]:
    shop = databases(request.param)
    with configured(shop):
        yield shop


@pytest.fixture
def atomic(hf: handfast.Handfast, shop: Database) -> Atomic:
    return lambda: handfast.django.atomic(shop.name, client=hf)


@pytest.fixture(params=[contextlib.nullcontext, transaction.atomic], ids=["outermost", "enclosed"])
def outer(request: pytest.FixtureRequest) -> Block:
    block: Block = request.param
    return block


def book(body: str, using: str = "default") -> None:
    with db.connections[using].cursor() as cursor:
        cursor.execute("insert into booking values (%s)", [body])


def test_rows_messages_and_hooks_follow_the_outermost_block(
    hf: handfast.Handfast, queue: str, shop: Database, atomic: Atomic, outer: Block
) -> None:
    hf.send(queue, "order")
    seen = []
    with outer(), atomic() as tx:
        book(tx.receive(queue).text)
        transaction.on_commit(lambda: seen.append((shop.bodies(), sent(hf, queue))))
        with pytest.raises(db.DatabaseError), transaction.atomic():
            transaction.on_commit(pytest.fail)
            book("never")
            book("bad")
        with atomic() as inner:
            book("nested")
            inner.send(queue, "sent")
        assert (inner.id, shop.bodies(), seen) == (tx.id, [], [])
    assert seen == [(["nested", "order"], ["sent"])]
    book("plain")
    assert shop.bodies() == ["nested", "order", "plain"]


def test_each_way_to_roll_back_undoes_rows_and_messages(
    hf: handfast.Handfast, queue: str, shop: Database, atomic: Atomic, outer: Block
) -> None:
    def reject_inside(tx: handfast.Transaction) -> None:
        with transaction.atomic(), transaction.atomic():
            tx.rollback("the order has no id")
            with pytest.raises(transaction.TransactionManagementError):
                book("later")

    def commit_inside(tx: handfast.Transaction) -> None:
        with transaction.atomic():
            tx.commit()

    def undo_a_receive(tx: handfast.Transaction) -> None:
        with contextlib.suppress(KeyError), transaction.atomic():
            tx.receive(other)
            raise KeyError

    other = new_queue(hf)
    hf.send(other, "stays")
    is_enclosed = outer is transaction.atomic
    cases: list[tuple[Callable[[handfast.Transaction], object], type[Exception] | None, tuple[int, int]]] = [
        (lambda _: {}[0], KeyError, (0, 1)),  # type: ignore[index, unused-ignore]
        (lambda _: book("bad"), db.DatabaseError, (0, 1) if is_enclosed else (1, 0)),
        (lambda _: transaction.set_rollback(True), None, (0, 1)),
        (lambda _: transaction.commit(), transaction.TransactionManagementError, (0, 1)),
        (lambda _: transaction.rollback(), transaction.TransactionManagementError, (0, 1)),
        (lambda _: db.connection.close(), None if is_enclosed else handfast.RolledBack, (0, 1)),
        (lambda tx: tx.rollback("the order has no id"), None, (1, 0)),
        (reject_inside, handfast.RolledBack if is_enclosed else None, (1, 0)),
        (commit_inside, handfast.RolledBack, (0, 1)),
        (undo_a_receive, handfast.RolledBack, (0, 1)),
    ]
    for number, (end, error, counted) in enumerate(cases):
        hf.send(queue, "order")
        with pytest.raises(error) if error else contextlib.nullcontext(), outer(), atomic() as tx:
            book(tx.receive(queue).text)
            tx.send(queue, "never")
            transaction.on_commit(pytest.fail)
            end(tx)
        assert tx.outcome
        assert (number, tx.outcome.state, shop.bodies(), counts(hf, queue)) == (number, "rolled back", [], counted)
    book("plain")
    assert (shop.bodies(), left(hf, queue)) == (["plain"], [])


@contextlib.contextmanager
def rolled_back() -> Iterator[None]:
    with transaction.atomic():
        book("never")
        yield
        transaction.set_rollback(True)


def send_in_savepoints(tx: handfast.Transaction, queue: str) -> list[str]:
    """Returns the messages that have to arrive."""
    with rolled_back(), rolled_back():
        tx.send(queue, "the first call")
    book("order")
    with transaction.atomic():
        tx.send(queue, "1")
        with rolled_back(), transaction.atomic():
            tx.send_many(queue, ["released", "large" * 100_000])
    savepoint = transaction.savepoint_create()
    tx.send(queue, "without a block")
    transaction.savepoint_rollback(savepoint)
    tx.send_with_commit(queue, "2")
    with rolled_back():
        tx.send_with_commit(queue, "too large for the commit" * 20_000)
        tx.send_with_commit(queue, "buffered")
    tx.send_with_commit(queue, "3")
    return ["1", "2", "3"]


def test_a_savepoint_takes_its_sends_with_it(
    hf: handfast.Handfast, queue: str, shop: Database, atomic: Atomic, outer: Block
) -> None:
    with outer(), atomic() as tx:
        kept = send_in_savepoints(tx, queue)
    assert (shop.bodies(), sent(hf, queue)) == (["order"], kept)


def test_a_savepoint_in_raw_sql_takes_its_sends_with_it(
    hf: handfast.Handfast, queue: str, shop: Database, atomic: Atomic, outer: Block
) -> None:
    with outer(), atomic() as tx, db.connection.cursor() as cursor:
        cursor.execute("savepoint line")
        tx.send(queue, "the first call")
        cursor.execute("rollback to line")
        book("order")
        tx.send(queue, "1")
        cursor.execute("SAVEPOINT tool")
        tx.send(queue, "sold out")
        cursor.execute("savepoint inside")
        tx.send(queue, "released")
        cursor.execute("RELEASE SAVEPOINT inside")
        cursor.execute("ROLLBACK TO SAVEPOINT Tool")
        tx.send(queue, "2")
    assert (shop.bodies(), sent(hf, queue)) == (["order"], ["1", "2"])


def test_a_savepoint_in_raw_sql_can_precede_the_transaction(
    hf: handfast.Handfast, queue: str, shop: Database, atomic: Atomic
) -> None:
    with transaction.atomic(), db.connection.cursor() as cursor:
        for line in ("sold out", "lamp"):
            cursor.execute("savepoint line")
            with atomic() as tx:
                book(line)
                tx.send(queue, line)
            cursor.execute("release savepoint line" if line == "lamp" else "rollback to savepoint line")
    assert (shop.bodies(), sent(hf, queue)) == (["lamp"], ["lamp"])


def test_a_refused_send_rolls_back_despite_send_robust(shop: Database, atomic: Atomic) -> None:
    def ship(**_: object) -> None:
        with atomic() as tx:
            tx.send("missing", "refused")

    booked = Signal()
    booked.connect(ship)
    for block in (atomic, transaction.atomic):
        with pytest.raises(handfast.RolledBack, match="missing"), block():
            book("never")
            booked.send_robust(None)
    book("plain")
    assert shop.bodies() == ["plain"]


def test_a_savepoint_inside_within_takes_its_sends_with_it(
    hf: handfast.Handfast, queue: str, databases: Databases
) -> None:
    shop = databases("postgres")
    with (
        configured(shop),
        hf.transaction() as tx,
        transaction.atomic(),
        db.connection.cursor() as cursor,
        tx.within(shop.name, cursor.execute),
    ):
        kept = send_in_savepoints(tx, queue)
    assert (shop.bodies(), sent(hf, queue)) == (["order"], kept)


def test_a_dry_run_that_exceeds_a_log_entry_sends_nothing(
    hf: handfast.Handfast, queue: str, databases: Databases
) -> None:
    shop = databases("sqlite")
    with configured(shop), handfast.django.atomic(shop.name, client=hf) as tx:
        first = tx.send(queue, "before")
        with rolled_back():
            for _ in range(2):
                tx.send_many(queue, ["row" * 400] * 600)
        last = tx.send(queue, "after")
    assert [each.id for each in hf.peek(queue)] == [first, last]


def test_an_enclosing_block_goes_on_after_a_failed_one(
    hf: handfast.Handfast, queue: str, shop: Database, atomic: Atomic
) -> None:
    with transaction.atomic():
        book("before")
        with pytest.raises(KeyError), atomic() as tx:
            book("never")
            tx.send(queue, "never")
            raise KeyError
        with transaction.atomic():
            with atomic() as tx:
                tx.send(queue, "never")
            transaction.set_rollback(True)
        with atomic() as tx:
            tx.send(queue, "sent")
        with pytest.raises(db.DatabaseError), atomic():
            book("bad")
        book("later")
    assert (shop.bodies(), sent(hf, queue)) == (["before", "later"], ["sent"])


@pytest.mark.parametrize("kind", ["mysqlclient", "sqlite"])
def test_a_hidden_rollback_of_the_enclosing_block_sends_nothing(
    hf: handfast.Handfast, queue: str, databases: Databases, kind: Kind
) -> None:
    shop = databases(kind)
    with configured(shop):
        with pytest.raises(handfast.JoinError, match="has rolled the transaction back"), transaction.atomic():
            with handfast.django.atomic(shop.name, client=hf) as tx:
                book("never")
                tx.send(queue, "never")
            db.connection.connection.rollback()  # As a deadlock does.
        with transaction.atomic(), handfast.django.atomic(shop.name, client=hf) as tx:
            book("order")
            tx.send(queue, "sent")
    assert (shop.bodies(), sent(hf, queue)) == (["order"], ["sent"])


def test_a_view_writes_and_sends_under_atomic_requests(
    hf: handfast.Handfast, queue: str, shop: Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    def view(_: object, body: str) -> Any:
        book(body)
        with handfast.django.atomic(shop.name, client=away if body in ("away", "quiet") else hf) as tx:
            if body != "quiet":
                tx.send(queue, body)
        if body == "raise":
            raise http.Http404
        if body == "flag":
            transaction.set_rollback(True)
        return http.HttpResponse()

    away = handfast.Handfast(f"http://127.0.0.1:{free_port()}")
    monkeypatch.setitem(db.connection.settings_dict, "ATOMIC_REQUESTS", True)
    urlpatterns[:] = [urls.path("<body>", view)]
    client = test.Client(raise_request_exception=False)
    statuses = [client.get(f"/{body}").status_code for body in ("good", "raise", "flag", "away", "quiet")]
    assert statuses == [200, 404, 200, 500, 200]
    assert (shop.bodies(), sent(hf, queue)) == (["good", "quiet"], ["good"])


@pytest.mark.parametrize(
    ("kind", "options"), [("postgres", {}), ("postgres", {"pool": {"min_size": 1}}), ("mysqlclient", {})]
)
def test_a_lost_connection_is_replaced(
    hf: handfast.Handfast,
    queue: str,
    databases: Databases,
    proxies: Proxies,
    outer: Block,
    kind: Kind,
    options: dict[str, object],
) -> None:
    shop = databases(kind)
    proxy, seen = proxies(shop.port), []
    with configured(shop, PORT=proxy.port, OPTIONS=options):
        for lost in (b"handfast_resource", b"booking", b"COMMIT"):
            hf.send(queue, "order")
            db.connection.ensure_connection()
            with pytest.raises((handfast.HandfastError, db.Error)), hf.transaction() as tx:
                tx.receive(queue)
                proxy.lose_request = None if lost == b"COMMIT" else lost
                tx.join(shop.name, db.connection)
                book("never")
                proxy.lose_request = lost
            assert counts(hf, queue) == (0, 0)
        with outer(), handfast.django.atomic(shop.name, client=hf) as tx:
            book("unanswered")
            tx.send(queue, "sent")
            transaction.on_commit(lambda: seen.append("hook"))
            proxy.lose_answer_to = b"COMMIT"
        book("plain")
    assert (shop.bodies(), sent(hf, queue), seen) == (["plain", "unanswered"], ["sent"], ["hook"])


def test_two_databases_commit_together(hf: handfast.Handfast, databases: Databases) -> None:
    first, second = databases("two-phase"), databases("sqlite")
    with configured(first), configured(second, "other"):
        for body in ("never", "both"):
            with handfast.django.atomic(second.name, using="other", client=hf) as tx:
                tx.join(first.name, db.connection)
                book(body)
                book(body, "other")
                transaction.on_commit(lambda: book("hook", "other"))
                transaction.on_commit(lambda: book("hook"), "other")
                transaction.set_rollback(body == "never")
    assert first.bodies() == second.bodies() == ["both", "hook"]


def test_another_thread_commits(hf: handfast.Handfast, databases: Databases) -> None:
    shop = databases("postgres")
    with configured(shop), ThreadPoolExecutor() as threads:
        with handfast.django.atomic(shop.name, client=hf) as tx:
            book("order")
            transaction.on_commit(lambda: book("hook"))
            threads.submit(tx.commit).result()
        book("plain")
    assert shop.bodies() == ["hook", "order", "plain"]


def test_a_failing_hook_leaves_the_transaction_committed(
    hf: handfast.Handfast, queue: str, shop: Database, atomic: Atomic, outer: Block
) -> None:
    with pytest.raises(ZeroDivisionError), outer(), atomic() as tx:
        book("order")
        tx.send(queue, "sent")
        transaction.on_commit(lambda: 1 / 0)
    assert (tx.outcome, shop.bodies(), sent(hf, queue)) == (("committed", ""), ["order"], ["sent"])


def test_what_cannot_join_is_refused(hf: handfast.Handfast, queue: str, databases: Databases, outer: Block) -> None:
    shop, other = databases("postgres"), databases("two-phase")
    with configured(shop):
        wrong = handfast.django.atomic(other.name, client=hf)
        with pytest.raises(handfast.JoinError, match="another database"), outer(), wrong as tx:
            book("never")
            tx.send(queue, "never")
        with pytest.raises(handfast.JoinError, match="inside an atomic"), transaction.atomic(), hf.transaction() as tx:
            tx.join(shop.name, db.connection)
        with outer(), handfast.django.atomic(shop.name, client=hf), pytest.raises(handfast.JoinError, match="joined"):
            handfast.django.atomic(other.name, client=hf).__enter__()
    with configured(shop, AUTOCOMMIT=False), pytest.raises(handfast.JoinError, match="autocommit is off"), outer():
        handfast.django.atomic(shop.name, client=hf).__enter__()
    assert (shop.bodies(), left(hf, queue)) == ([], [])
