"""Tests what is special about XA transactions at MySQL. The conformance suite has the cases of all databases."""

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any

import MySQLdb
import pymysql
import pytest
from conftest import left
from django import db as django
from server_fixtures import Registered
from sqlalchemy import text
from sqlalchemy.orm import Session
from stored import Database, eventually
from test_django import configured
from test_sqlalchemy import engine_of

import handfast
import handfast.django

pytestmark = pytest.mark.skipif("HANDFAST_MYSQL" not in os.environ, reason="needs MySQL in HANDFAST_MYSQL")

INSERT = "insert into booking values (%s)"


@pytest.fixture
def shop(registered: Registered) -> Database:
    shop = registered("mysql-two-phase", 1)
    shop.empty()
    return shop


@pytest.mark.parametrize("driver", [pymysql, MySQLdb])
def test_the_program_cannot_commit_and_gets_its_connection_back(
    hf: handfast.Handfast, queue: str, shop: Database, driver: Any
) -> None:
    with closing(driver.connect(host="127.0.0.1", port=shop.port, user="app", database=shop.address)) as db:
        with pytest.raises(handfast.EndedByProgram, match="has refused"), hf.transaction() as tx:
            tx.join(shop.name, db)
            db.cursor().execute(INSERT, ["never"])
            tx.send(queue, "never")
            db.commit()
        with hf.transaction() as tx:
            tx.join(shop.name, db)
            db.cursor().execute(INSERT, ["joined"])
        db.cursor().execute(INSERT, ["own"])
        with pytest.raises(handfast.JoinError, match="join before the first statement"), hf.transaction() as tx:
            tx.join(shop.name, db)
        db.commit()
    assert shop.has(["joined", "own"])
    assert left(hf, queue) == []


def test_nothing_commits_after_a_deadlock_that_the_program_has_caught(
    hf: handfast.Handfast, queue: str, shop: Database
) -> None:
    shop.run("alter table booking add primary key (body)")
    waits = "select 1 from performance_schema.data_lock_waits"
    with closing(shop.connect()) as db, closing(shop.connect()) as other, ThreadPoolExecutor() as pool:
        # The database chooses the smaller transaction as the victim.
        other.cursor().executemany(INSERT, [[body] for body in "bcdef"])
        with pytest.raises(handfast.RolledBack, match="deadlock"), hf.transaction() as tx:
            tx.join(shop.name, db)
            tx.send(queue, "never")
            db.cursor().execute(INSERT, ["a"])
            waiting = pool.submit(other.cursor().execute, INSERT, ["a"])
            eventually(lambda: db.cursor().execute(waits))
            for body, code in [("b", "1213"), ("z", "1614")]:
                with pytest.raises(pymysql.Error, match=code):
                    db.cursor().execute(INSERT, [body])
        waiting.result()
        other.rollback()
        assert (db.open, shop.bodies(), left(hf, queue)) == (True, [], [])


def test_orms_read_their_rows_right_after_the_commit(hf: handfast.Handfast, shop: Database) -> None:
    count = "select count(*) from booking"
    with engine_of(f"mysql+pymysql://app@127.0.0.1:{shop.port}/{shop.address}") as engine, Session(engine) as session:
        for number in range(1, 6):
            with pytest.raises(handfast.EndedByProgram), hf.transaction() as tx:
                tx.join(shop.name, session)
                session.execute(text("insert into booking values ('never')"))
                session.commit()
            with hf.transaction() as tx:
                tx.join(shop.name, session)
                session.execute(text("insert into booking values ('a')"))
            assert session.scalar(text(count)) == number
            session.rollback()
    with configured(shop):  # type: ignore[arg-type]
        for number in range(6, 11):
            with pytest.raises(KeyError), handfast.django.atomic(shop.name, client=hf):
                django.connection.cursor().execute(INSERT, ["never"])
                raise KeyError
            with handfast.django.atomic(shop.name, client=hf):
                django.connection.cursor().execute(INSERT, ["b"])
            cursor = django.connection.cursor()
            cursor.execute(count)
            assert cursor.fetchone() == (number,)
