from collections.abc import Callable

import pytest
from driver import Driver, Handle, fails, texts
from private_servers import Handfast
from stored import Database, Queue
from work import Connection, Framework, Queues, on

Outage = Callable[[Handle], None]


def test_every_return_counts_as_a_delivery(hf: Handle, queue: Queue) -> None:
    queue.put("order")
    ends = [("rollback", {}), ("rollback", {"blame": "message", "text": "no id"}), ("abandon", {"text": "a bug"})]
    for earlier, (op, fields) in enumerate([*ends, ("commit", {})]):
        tx = hf.begin()
        assert tx.receive(queue).items() >= {"deliveries": earlier, "redelivered": earlier > 0}.items()
        tx.call(op, **fields)


def test_a_message_from_before_a_restart_may_be_redelivered(driver: Driver, own_server: Handfast) -> None:
    queue = Queue(own_server)
    queue.put("older")
    driver.connect(own_server.url).begin().receive(queue)
    own_server.kill()
    own_server.start()
    queue.put("newer")
    hf = driver.connect(own_server.url)
    assert [hf.receive(queue)["redelivered"] for _ in range(2)] == [True, False]


@pytest.fixture(params=["join", "within"])
def outage(request: pytest.FixtureRequest, driver: Driver, database: Database) -> Outage:
    """Ends a transaction with a lock timeout, while the database is healthy."""
    database.run(
        "create or replace function outage() returns text language plpgsql "
        "as $$ begin raise 'could not obtain lock' using errcode = '55P03'; end $$"
    )
    sql = "insert into booking values (outage())"
    joined, framework = Connection(driver, database), Framework(driver, database)

    def after_join(tx: Handle) -> None:
        joined.join(tx)
        with fails("database") as raised:
            joined.start_execute(tx, sql).result()
        tx.abandon(raised.value)

    def within(tx: Handle) -> None:
        framework.run("begin")
        framework.enter(tx)
        with fails("database") as raised:
            framework.run(sql)
        assert tx.start("leave", command=raised.value.command, text=raised.value.text).error()
        framework.run("rollback")
        tx.abandon(raised.value)

    return after_join if request.param == "join" else within


@on("postgres")
def test_an_outage_counts_nothing_while_every_message_fails(hf: Handle, queues: Queues, outage: Outage) -> None:
    queue = queues(max_attempts=1, max_abandoned=1)
    queue.put("one", "two")
    for _ in range(8):
        tx = hf.begin()
        tx.receive(queue)
        outage(tx)
    assert queue.counts() == [(0, 0), (0, 0)]


@on("postgres")
def test_a_message_that_alone_meets_an_outage_lets_the_others_pass_and_is_dead_lettered(
    hf: Handle, queues: Queues, outage: Outage
) -> None:
    dead = queues()
    queue = queues(max_abandoned=2, dead_letter=dead, order="key")
    queue.put("unlucky", *["good"] * 20)
    failures = 0
    for _ in range(20):
        tx = hf.begin()
        if tx.receive_text(queue) == "good":
            assert failures >= 3, "a message has passed before the third outage"
            tx.commit()
        else:
            outage(tx)
            failures += 1
        if letters := hf.poll(dead):
            assert texts(letters) == ["unlucky"]
            assert "could not obtain lock" in letters[0]["dead_letter"]["error"]
            return
    pytest.fail(f"the message is still there after {failures} outages")
