"""A passes a transaction to B, and B to C. Each is a process with its own database, and one of them is killed.

The others take all of their steps regardless, so only the server can prevent a partial commit.
"""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from conftest import Database, Databases
from private_servers import IS_NIGHTLY, Handfast
from proxy import ANY, Proxy
from server_fixtures import Proxies
from stored import Queue, eventually

STEPS = ["A receive", "A export", "B join", "B export", "C join", "C end", "B end", "A end"]


class Party:
    def __init__(self, proxy: Proxy, database: Database) -> None:
        self.proxy, self.database = proxy, database
        self.start()

    def start(self) -> None:
        self.proxy.heal()
        script = str(Path(__file__).with_name("party.py"))
        command = [sys.executable, script, self.proxy.url, self.database.name, self.database.url()]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.is_killed = False

    def take(self, step: str) -> str:
        if self.is_killed:
            return ""
        assert self._process.stdout
        print(step, file=self._process.stdin, flush=True)
        answer: str = self._process.stdout.readline()
        assert answer or self.is_killed, f"the process has failed at: {step}"
        return answer.strip()

    def kill(self) -> None:
        self.is_killed = True
        self._process.kill()
        self._process.wait()

    def close(self) -> None:
        with self._process:
            self.kill()


@pytest.fixture
def parties(server: Handfast, databases: Databases, proxies: Proxies) -> Iterator[dict[str, Party]]:
    own = {"A": databases("postgres"), "B": databases("two-phase"), "C": databases("two-phase", 2)}
    started = {name: Party(proxies(urlsplit(server.url).port or 0), database) for name, database in own.items()}
    yield started
    for party in started.values():
        party.close()


def commits(server: Handfast, parties: dict[str, Party], steps: list[str]) -> bool:
    """Takes the steps, checks that all of the work or none is stored, and replaces the killed process."""
    orders = Queue(server)
    orders.put("order")
    argument = orders.name
    for name, step in map(str.split, steps):
        party = parties[name]
        if step == "dies":
            party.kill()
        elif step == "dies-in-request":
            # A dependent has prepared, and its finish is lost. The owner's request to commit arrives.
            party.proxy.before_request, party.proxy.lose_request = party.kill, None if name == "A" else ANY
        else:
            argument = party.take(f"{step} {argument}")
    has_committed = orders.texts() == []
    for party in parties.values():
        eventually(party.database.has_no_prepared_transaction)
        assert party.database.bodies() == (["done"] if has_committed else []), steps
        party.database.empty()
    [killed] = [party for party in parties.values() if party.is_killed]
    killed.close()
    killed.start()
    return has_committed


@pytest.mark.parametrize("name", ["A", "B", "C"] if IS_NIGHTLY else ["B"])
def test_a_kill_at_any_step_commits_all_or_nothing(server: Handfast, parties: dict[str, Party], name: str) -> None:
    first, *_, last = (at for at, step in enumerate(STEPS) if step.startswith(name))
    for at in range(first, len(STEPS) + 1):
        steps = [*STEPS[:at], f"{name} dies", *STEPS[at:]]
        assert commits(server, parties, steps) == (at > last), steps
    assert not commits(server, parties, [*STEPS[:last], f"{name} dies-in-request", *STEPS[last:]])
