"""Tests that sessions and connections of SQLAlchemy join, and that nothing they do separates rows from messages."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

import pytest
import sqlalchemy
from conftest import Database, Databases, Kind, counts, sent
from private_servers import IS_NIGHTLY, Handfast
from server_fixtures import Proxies
from sqlalchemy import event, exc, insert, text
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, scoped_session, sessionmaker

import handfast

pytestmark = pytest.mark.usefixtures("no_retry_delay")

DIALECTS = {
    "postgres": "postgresql+psycopg",
    "two-phase": "postgresql+psycopg",
    "psycopg2": "postgresql+psycopg2",
    "psycopg2-two-phase": "postgresql+psycopg2",
    "mariadb": "mysql+pymysql",
    "mysqlclient": "mysql+mysqldb",
    "sqlite": "sqlite",
}


class Base(DeclarativeBase):
    pass


class Booking(Base):
    __tablename__ = "booking"
    body: Mapped[str] = mapped_column(primary_key=True)


def url(shop: Database, dialect: str = "", port: int | None = None) -> str:
    if shop.kind == "sqlite":
        return f"sqlite:///{shop.address}"
    user = "app" if shop.is_mariadb else "handfast"
    return f"{dialect or DIALECTS[shop.kind]}://{user}@127.0.0.1:{port or shop.port}/{shop.address}"


@contextlib.contextmanager
def engine_of(address: str, **options: Any) -> Iterator[sqlalchemy.Engine]:
    """Its pool has one connection, so each user gets what the one before has left."""
    engine = sqlalchemy.create_engine(address, pool_size=1, max_overflow=0, **options)
    try:
        yield engine
    finally:
        engine.dispose()


@pytest.fixture(params=DIALECTS if IS_NIGHTLY else ["psycopg2-two-phase", "mysqlclient"])
def shop(request: pytest.FixtureRequest, databases: Databases) -> Database:
    return databases(request.param)


@pytest.fixture
def engine(shop: Database) -> Iterator[sqlalchemy.Engine]:
    with engine_of(url(shop)) as engine:
        yield engine


def test_a_session_is_flushed_and_stays_usable(
    hf: handfast.Handfast, queue: str, shop: Database, engine: sqlalchemy.Engine
) -> None:
    hf.send(queue, "order")
    hooks = []
    with Session(engine) as session:
        event.listen(session, "after_commit", lambda _: hooks.append(shop.bodies()))
        with hf.transaction() as tx:
            booking = Booking(body=tx.receive(queue).text)
            tx.join(shop.name, session)
            session.add(booking)
            # Hooks write and send inside the transaction.
            event.listen(session, "before_commit", lambda _: session.add(Booking(body="hook")), once=True)
            event.listen(session, "after_flush", lambda *_: tx.send(queue, "sent"), once=True)
        assert hooks == [["hook", "order"]]
        assert booking.body == "order"  # This has begun a transaction, which the next join takes over.
        session.add(Booking(body="before"))
        session.flush()
        with hf.transaction() as tx:
            tx.join(shop.name, session)
            with pytest.raises(exc.DBAPIError), session.begin_nested():
                session.add(Booking(body="bad"))
            with session.begin_nested():
                session.add(Booking(body="nested"))
            assert shop.bodies() == ["hook", "order"]
        session.add(Booking(body="plain"))
        session.commit()
    assert shop.bodies() == ["before", "hook", "nested", "order", "plain"]
    assert sent(hf, queue) == ["sent"]


def test_a_failure_rolls_the_session_back(
    hf: handfast.Handfast, queue: str, shop: Database, engine: sqlalchemy.Engine
) -> None:
    with Session(engine) as session:
        session.add(Booking(body="before"))
        session.flush()
        for body, error, counted in (("never", KeyError, (0, 1)), ("bad", exc.DBAPIError, (1, 0))):
            hf.send(queue, body)
            with pytest.raises(error), hf.transaction() as tx:
                tx.join(shop.name, session)
                session.add(Booking(body=tx.receive(queue).text))
                if body == "never":
                    raise KeyError
            assert counts(hf, queue) == counted
        session.add(Booking(body="plain"))
        session.commit()
    assert shop.bodies() == ["plain"]


@pytest.mark.parametrize("way", ["join", "within"])
def test_a_session_on_the_connection_is_flushed_before_the_prepare(
    hf: handfast.Handfast, queue: str, databases: Databases, way: str
) -> None:
    def execute(sql: str) -> None:
        session.execute(text(sql))

    shop = databases("postgres")
    with (
        engine_of(url(shop)) as engine,
        engine.begin() as connection,
        Session(connection) as session,
        hf.within(shop.name, execute) if way == "within" else hf.transaction() as tx,
    ):
        if way == "join":
            tx.join(shop.name, connection)
        event.listen(session, "after_flush", lambda *_: tx.send(queue, "sent"))
        session.add(Booking(body="order"))
    assert (shop.bodies(), sent(hf, queue)) == (["order"], ["sent"])


def fail_to_flush(session: Session) -> None:
    session.add(Booking(body="bad"))
    session.flush()


ENDS: list[Callable[[Any], object]] = [
    lambda target: target.commit(),
    lambda target: target.rollback(),
    lambda target: target.close(),
]
SESSION_ENDS = [*ENDS, fail_to_flush, lambda session: session.connection().commit()]


def end_and_go_on(target: Session | sqlalchemy.Connection, end: Callable[[Any], object]) -> None:
    """A program that ends the transaction, ignores each error, and tries to commit more rows."""
    target.execute(insert(Booking).values(body="never"))
    for step in (end, lambda _: target.rollback(), lambda _: target.execute(insert(Booking).values(body="later"))):
        with contextlib.suppress(exc.SQLAlchemyError, handfast.EndedByProgram):
            step(target)
    with contextlib.suppress(exc.SQLAlchemyError, handfast.EndedByProgram):
        target.commit()


def test_the_program_cannot_end_the_transaction(
    hf: handfast.Handfast, queue: str, shop: Database, engine: sqlalchemy.Engine
) -> None:
    cases: list[tuple[Callable[[], Any], Callable[[Any], object]]]
    cases = [*((sessionmaker(engine), end) for end in SESSION_ENDS), *((engine.connect, end) for end in ENDS)]
    for open_, end in cases:
        hf.send(queue, "order")
        with open_() as target, pytest.raises(handfast.EndedByProgram), hf.transaction() as tx:
            tx.receive(queue)
            tx.join(shop.name, target)
            end_and_go_on(target, end)
        assert (shop.bodies(), counts(hf, queue)) == ([], (0, 1))
    with engine.begin() as connection:
        with pytest.raises(handfast.EndedByProgram), hf.transaction() as tx, Session(connection) as session:
            tx.join(shop.name, session)
            session.add(Booking(body="never"))
        connection.execute(insert(Booking).values(body="plain"))
    assert shop.bodies() == ["plain"]


def test_the_next_user_of_a_closed_sessions_connection_is_left_alone(
    hf: handfast.Handfast, shop: Database, engine: sqlalchemy.Engine
) -> None:
    with Session(engine) as other:
        with pytest.raises(handfast.EndedByProgram), hf.transaction() as tx:
            with Session(engine) as session:
                tx.join(shop.name, session)
                session.add(Booking(body="never"))
            other.add(Booking(body="other"))
            other.flush()
        other.commit()
    assert shop.bodies() == ["other"]


@pytest.mark.parametrize("kind", ["postgres", "psycopg2", "mysqlclient", "sqlite"])
@pytest.mark.parametrize("level", ["AUTOCOMMIT", "SERIALIZABLE"])
def test_connections_and_scoped_sessions_join_at_any_isolation_level(
    hf: handfast.Handfast, databases: Databases, kind: Kind, level: str
) -> None:
    shop = databases(kind)
    with engine_of(url(shop), isolation_level=level) as engine:
        with engine.begin() as connection, hf.transaction() as tx:
            tx.join(shop.name, connection)
            connection.execute(insert(Booking).values(body="core"))
            assert shop.bodies() == []
            if level == "SERIALIZABLE" and kind in ("postgres", "psycopg2"):
                assert connection.scalar(text("show transaction_isolation")) == "serializable"
        scoped = scoped_session(sessionmaker(engine, autobegin=False))
        with pytest.raises(handfast.EndedByProgram), hf.transaction() as tx:
            tx.join(shop.name, scoped)
            scoped.add(Booking(body="never"))
            scoped.commit()
        with hf.transaction() as tx:
            tx.join(shop.name, scoped)
            scoped.add(Booking(body="scoped"))
    assert shop.bodies() == ["core", "scoped"]


@pytest.mark.parametrize("kind", ["postgres", "psycopg2", "mariadb", "mysqlclient"])
def test_a_lost_connection_counts_nothing_and_is_replaced(
    hf: handfast.Handfast, queue: str, databases: Databases, proxies: Proxies, kind: Kind
) -> None:
    shop = databases(kind)
    proxy = proxies(shop.port)
    with engine_of(url(shop, port=proxy.port)) as engine, Session(engine) as session:
        hf.send(queue, "order")
        with pytest.raises(handfast.RolledBack) as raised, hf.transaction() as tx:
            tx.receive(queue)
            tx.join(shop.name, session)
            proxy.lose_request = b"'lost'"
            end_and_go_on(session, lambda _: session.execute(text("select 'lost'")))
        assert (raised.value.is_retryable, counts(hf, queue)) == (True, (0, 0))
        with hf.transaction() as tx:
            tx.join(shop.name, session)
            session.add(Booking(body="unanswered"))
            proxy.lose_answer_to = b"COMMIT"
        session.add(Booking(body="plain"))
        session.commit()
    assert shop.bodies() == ["plain", "unanswered"]


def test_a_commit_by_sql_is_refused_in_a_transaction_that_was_open(
    hf: handfast.Handfast, queue: str, shop: Database, engine: sqlalchemy.Engine
) -> None:
    hf.send(queue, "order")
    with Session(engine) as session, pytest.raises(handfast.EndedByProgram), hf.transaction() as tx:
        session.execute(insert(Booking).values(body=tx.receive(queue).text))
        tx.join(shop.name, session)
        session.execute(text("commit"))
    assert shop.bodies() == []


def test_what_cannot_join_is_refused(
    hf: handfast.Handfast, databases: Databases, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop, other = databases("postgres"), databases("sqlite")

    def refused(given: Any, reason: str, name: str = shop.name) -> None:
        with pytest.raises(handfast.JoinError, match=reason), hf.transaction() as tx:
            tx.join(name, given)

    with engine_of(url(shop)) as engine, engine_of(url(other)) as second:
        refused(engine, r"sqlalchemy\.engine\.base\.Engine cannot join .* psycopg2.* Session.* Django")
        refused(Session(), "not bound")
        refused(AsyncSession(), "use AsyncHandfast")
        with Session(engine, twophase=True) as session:
            refused(session, "two-phase")
        with Session(engine) as session:
            refused(session, "psycopg.Connection cannot join", other.name)
            with session.begin_nested():
                refused(session, "begin_nested")
        with Session(engine, binds={Booking: second}) as session:
            with pytest.raises(exc.InvalidRequestError, match="another session"), hf.transaction() as tx:
                tx.join(shop.name, session)
                refused(session, "has joined a transaction already")
                session.add(Booking(body="never"))
            assert other.bodies() == []
            session.get(Booking, "any")
            refused(session, "another of its binds")
    monkeypatch.setattr(sqlalchemy, "__version__", "1.4.54")
    refused(Session(), "use SQLAlchemy 2")


@contextlib.asynccontextmanager
async def async_engine_of(shop: Database, driver: str) -> AsyncIterator[AsyncEngine]:
    engine = create_async_engine(url(shop, f"postgresql+{driver}"), pool_size=1, max_overflow=0)
    try:
        yield engine
    finally:
        await engine.dispose()


@pytest.mark.parametrize("driver", ["asyncpg", "psycopg"])
@pytest.mark.parametrize("kind", ["postgres", "two-phase"] if IS_NIGHTLY else ["two-phase"])
def test_asyncio(
    server: Handfast, hf: handfast.Handfast, queue: str, databases: Databases, driver: str, kind: Kind
) -> None:
    shop = databases(kind)

    async def handle(client: handfast.AsyncHandfast, target: Any, work: Callable[[Any], object]) -> None:
        hf.send(queue, "order")
        async with client.transaction() as tx:
            await tx.receive(queue)
            await tx.join(shop.name, target)
            await target.run_sync(work)

    async def main() -> None:
        async with handfast.AsyncHandfast(server.url) as client, async_engine_of(shop, driver) as engine:
            async with AsyncSession(engine) as session:
                await handle(client, session, lambda sync: sync.add(Booking(body="session")))
                assert await session.get(Booking, "session")
                with pytest.raises(exc.IntegrityError):
                    await handle(client, session, lambda sync: sync.add(Booking(body="bad")))
                assert counts(hf, queue) == (1, 0)
                for end in SESSION_ENDS:
                    with pytest.raises(handfast.EndedByProgram):
                        await handle(client, session, lambda sync, end=end: end_and_go_on(sync, end))  # type: ignore[misc]
                    assert counts(hf, queue) == (0, 1)
                hf.send(queue, "slow")
                with pytest.raises(asyncio.TimeoutError):
                    async with client.transaction() as tx:
                        await tx.join(shop.name, session)
                        session.add(Booking(body=(await tx.receive(queue)).text))
                        await session.flush()
                        await asyncio.wait_for(session.execute(text("select pg_sleep(5)")), 0.1)
                assert counts(hf, queue) == (0, 0)
                session.add(Booking(body="plain"))
                await session.commit()
            async with engine.connect() as connection:
                await handle(client, connection, lambda sync: sync.execute(insert(Booking).values(body="core")))
                async with client.transaction() as tx:
                    await tx.join(shop.name, connection, isolation="serializable")
                    assert await connection.scalar(text("show transaction_isolation")) == "serializable"
            with pytest.raises(handfast.JoinError, match="blocks; use Handfast"):
                await handle(client, Session(), print)

    asyncio.run(main())
    assert shop.bodies() == ["core", "plain", "session"]
