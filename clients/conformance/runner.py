"""Runs the conformance suite against drivers and workers. Other options, such as -k and -x, go to pytest."""

import argparse
import contextlib
import os
import shlex
import shutil
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import features
import pytest
from driver import Driver, DriverError
from features import CAPABILITIES, CLIENTS, FEATURES, HTTP, Row
from private_servers import IS_NIGHTLY
from workers.table import CELLS, MODES, applies_to

# What a case can name in `needs`.
NEEDED = {**FEATURES, **CAPABILITIES, HTTP: Row("The routes themselves", clients=[], gaps={}, is_over_http=True)}

# The heading of the workers' table in the results.
WORKER = "worker"

# Linux's file system in memory. The cases kill processes, but not the host, so no file has to reach a disk.
MEMORY, MEMORY_FREE_MIN = Path("/dev/shm"), 4 << 30


class Suite:
    """The pytest plugin that runs each case for each driver that has its feature, and prints the results."""

    def __init__(self, drivers: dict[str, Driver], sabotaged: str | None, workers: dict[str, str]) -> None:
        self._workers = workers
        self._drivers = drivers
        self._sabotaged = sabotaged
        # The driver's name and the feature, by the ID of a case.
        self._groups: dict[str, tuple[str, str]] = {}
        self._reports: dict[tuple[str, str], list[pytest.TestReport]] = defaultdict(list)

    @pytest.fixture
    def driver(self, request: pytest.FixtureRequest) -> Iterator[Driver]:
        if request.param not in self._drivers:
            with Driver(f"{self._sabotaged} {shlex.quote(request.param)}") as driver:
                yield driver
            return
        yield self._drivers[request.param]
        self._drivers[request.param].reset()

    @pytest.fixture
    def peers(self, request: pytest.FixtureRequest) -> Iterator[list[Driver]]:
        """All drivers of this run that have the case's feature."""
        peers = [driver for name, driver in self._drivers.items() if name in FEATURES[request.path.stem].clients]
        yield peers
        for peer in peers:
            peer.reset()

    def pytest_generate_tests(self, metafunc: pytest.Metafunc) -> None:
        if "worker" in metafunc.fixturenames:
            metafunc.parametrize("worker", list(self._workers.items()), ids=list(self._workers), scope="module")
            metafunc.parametrize("cell", CELLS, ids=[cell.name for cell in CELLS])
            return
        # Only a wrong result counts as finding a bug, and not a driver that fails to run.
        must_fail = pytest.mark.xfail(raises=AssertionError, strict=True)
        bugs = [pytest.param(mark.args[0], marks=must_fail) for mark in metafunc.definition.iter_markers("finds")]
        metafunc.parametrize("driver", [*self._drivers, *(bugs if self._sabotaged else [])], indirect=True)

    def pytest_collection_modifyitems(self, items: list[pytest.Function]) -> None:
        def applies(item: pytest.Function) -> bool:
            params: dict[str, Any] = item.callspec.params
            if isinstance(params.get("worker"), tuple):
                language = params["worker"][0]
                self._groups[item.nodeid] = language, WORKER
                return applies_to(language, params["cell"])
            if not isinstance(params.get("driver"), str):
                return False  # This is pytest's placeholder in a run without drivers, or without workers.
            name, feature = self._groups[item.nodeid] = params["driver"], item.path.stem
            rows = [FEATURES[feature], *(NEEDED[mark.args[0]] for mark in item.iter_markers("needs"))]
            is_listed = name not in self._drivers or all(row.applies_to(name) for row in rows)
            return is_listed and (IS_NIGHTLY or not item.get_closest_marker("nightly"))

        items[:] = filter(applies, items)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._reports[self._groups[report.nodeid]].append(report)

    def summary(self) -> bool:
        """Prints a line for each driver and feature. Returns whether no case has failed or was skipped."""
        has_passed = True
        for name in dict.fromkeys([*self._drivers, *(name for name, _ in self._reports)]):
            for feature in [*FEATURES, WORKER]:
                reports = self._reports.get((name, feature), [])
                cases = {report.nodeid for report in reports}
                bad = {report.nodeid for report in reports if not report.passed and not hasattr(report, "wasxfail")}
                has_passed &= not bad
                is_sabotaged = name not in self._drivers and feature != WORKER
                verdict = f"FAILED {len(bad)} of" if bad else "bug found by" if is_sabotaged else "ok,"
                if cases:
                    seconds = sum(report.duration for report in reports)
                    print(f"{name:<16}{feature:<16}{verdict} {len(cases)} cases, {seconds:.1f} s")
                elif name in self._drivers and feature in FEATURES and name in FEATURES[feature].gaps:
                    print(f"{name:<16}{feature:<16}gap: {FEATURES[feature].gaps[name]}")
        return has_passed


def client_of(driver: Driver) -> str:
    hello = driver.call("hello")
    client: str = hello["client"]
    if client not in (*CLIENTS, HTTP):
        raise DriverError(f"clients/features.toml does not list the client {client}; add it")
    listed = sorted(name for name, row in CAPABILITIES.items() if row.applies_to(client))
    if sorted(hello["capabilities"]) != listed:
        raise DriverError(f"{client} declares the capabilities {hello['capabilities']}, but features.toml has {listed}")
    return client


def main() -> int:
    parser = argparse.ArgumentParser(prog="clients/conformance/run", description=__doc__, allow_abbrev=False)
    parser.add_argument("--driver", metavar="COMMAND", action="append", default=[], help="can be repeated")
    parser.add_argument("--sabotaged", metavar="COMMAND", help="a driver with the bug that its last argument names")
    parser.add_argument("--worker", metavar="LANGUAGE=COMMAND", action="append", default=[], help="can be repeated")
    arguments, others = parser.parse_known_args()
    workers = {language: command for language, _, command in (each.partition("=") for each in arguments.worker)}
    if not all(language in MODES and command for language, command in workers.items()):
        parser.error(f"--worker takes LANGUAGE=COMMAND, with one of the languages {', '.join(MODES)}")
    if problems := features.problems():
        sys.exit("\n".join(problems))
    if not arguments.driver and not workers:
        return 0 if os.environ.get("UPDATE") else parser.error("name a program with --driver or --worker")
    if not os.access(os.environ.get("HANDFAST_PROGRAM", ""), os.X_OK):
        parser.error("set HANDFAST_PROGRAM to the path of the handfast program")
    os.environ["HANDFAST_PROGRAM"] = os.path.abspath(os.environ["HANDFAST_PROGRAM"])
    for name in ("HANDFAST_SERVER", "HANDFAST_KEY", "HANDFAST_KEY_FILE"):
        os.environ.pop(name, None)
    os.environ.update(ODBCINI=os.devnull, ODBCSYSINI=os.devnull)
    with contextlib.ExitStack() as stack:
        if MEMORY.is_dir() and shutil.disk_usage(MEMORY).free >= MEMORY_FREE_MIN:
            tempfile.tempdir = stack.enter_context(tempfile.TemporaryDirectory(dir=MEMORY))
            # The databases run as another user.
            os.chmod(tempfile.tempdir, 0o755)
        try:
            started = [stack.enter_context(Driver(command)) for command in arguments.driver]
            drivers = {client_of(driver): driver for driver in started}
        except DriverError as error:
            sys.exit(str(error))
        if len(drivers) < len(started):
            parser.error("two drivers are for the same client")
        pytest.register_assert_rewrite("work")
        suite = Suite(drivers, arguments.sabotaged, workers)
        status = pytest.main([str(Path(__file__).parent), "-p", "server_fixtures", *others], plugins=[suite])
    return 0 if suite.summary() and status == pytest.ExitCode.OK else 1


if __name__ == "__main__":
    sys.exit(main())
