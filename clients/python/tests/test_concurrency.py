"""Tests sharing a client or transaction between tasks, threads, event loops and processes."""

import asyncio
import contextlib
import gc
import os
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import counts, left
from private_servers import Handfast

import handfast

PARTS = [f"part {number}" for number in range(8)]

# Python warns of a fork beside threads, and the tests' proxies have some.
forks = pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")


def test_a_send_that_races_the_commit_of_a_branch_arrives_or_raises(hf: handfast.Handfast, queue: str) -> None:
    for number in range(10):
        branch = hf.branch()
        branch.tpc_begin(branch.xid(7, queue, str(number)))
        with ThreadPoolExecutor(len(PARTS)) as threads:
            sends = [threads.submit(branch.send, queue, part) for part in PARTS]
            sends[0].result()
            branch.tpc_commit()
        assert all(isinstance(each.exception(), (type(None), handfast.HandfastError)) for each in sends)
        assert sorted(left(hf, queue)) == [
            part for part, each in zip(PARTS, sends, strict=False) if not each.exception()
        ]


def test_the_end_does_not_wait_for_a_receive_or_take_its_message(server: Handfast, queue: str) -> None:
    async def main() -> None:
        async with handfast.AsyncHandfast(server.url) as hf:
            for has_message in (False, True):
                if has_message:
                    await hf.send(queue, "order")
                with pytest.raises(handfast.RolledBack, match="await each call") as raised:
                    async with hf.transaction(timeout=600) as tx:
                        await tx.send(queue, "never")
                        receiving = asyncio.ensure_future(tx.receive(queue))
                assert not raised.value.is_retryable
                assert isinstance(receiving.exception(), handfast.HandfastError)
            assert (await hf.receive(queue, wait=30)).text == "order"

    asyncio.run(main())


def test_a_client_works_in_several_event_loops(server: Handfast, hf: handfast.Handfast, queue: str) -> None:
    def send_all(shared: handfast.AsyncHandfast) -> None:
        with ThreadPoolExecutor(3) as threads:
            list(threads.map(lambda part: asyncio.run(shared.send(queue, part)), PARTS))

    send_all(handfast.AsyncHandfast(server.url))
    assert sorted(left(hf, queue)) == PARTS
    # Each loop has closed its connections, or this would warn.
    gc.collect()


@contextlib.contextmanager
def forked(work: Callable[[], object]) -> Iterator[None]:
    """Runs `work` in a child while the block runs. Fails if it raises."""
    child = os.fork()
    if child == 0:
        code = 1
        try:
            work()
            code = 0
        finally:
            os._exit(code)
    try:
        yield
    finally:
        assert os.waitpid(child, 0)[1] == 0


@forks
def test_a_forked_process_cannot_touch_an_open_branch(hf: handfast.Handfast, queue: str) -> None:
    def child() -> None:
        calls: list[Callable[[], object]] = [
            lambda: branch.send(queue, "never"),
            branch.tpc_commit,
            branch.tpc_rollback,
        ]
        for call in calls:
            with pytest.raises(handfast.HandfastError, match="forked"):
                call()

    branch = hf.branch()
    branch.tpc_begin(branch.xid(7, queue, "queues"))
    with forked(child):
        branch.send(queue, "branch")
    branch.tpc_commit()
    assert left(hf, queue) == ["branch"]


@forks
def test_a_child_does_not_keep_its_dead_parents_message_locked(hf: handfast.Handfast, queue: str) -> None:
    hf.send(queue, "order")
    reading, writing = os.pipe()

    def parent() -> None:
        tx = hf.transaction(timeout=600)
        tx.receive(queue)
        if os.fork() == 0:
            os.close(writing)
            os.read(reading, 1)
        os._exit(0)

    with forked(parent):
        pass
    try:
        assert counts(hf, queue) == (0, 1)
    finally:
        os.close(writing)
        os.close(reading)
