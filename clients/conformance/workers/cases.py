"""Runs the table under pytest. Rows mostly wait, so those of a language run concurrently, and each case awaits one."""

import contextlib
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import pytest

from .job import Job, new_mariadb, new_site, new_sqlite
from .row import Cell

ROWS_AT_ONCE = 10

Results = dict[Cell, "Future[None]"]


def check(cell: Cell, language: str, job: Job) -> None:
    expected = cell.row.check_for(language, cell.mode, cell.database)
    assert expected
    try:
        expected(job)
    except Exception as error:
        job.program.dismiss(job.body(""))
        log = job.program.log.read_text()
        start = max(0, log.rfind(job.queue.name) - 500)
        raise AssertionError(f"{error}\nfrom {job.program.log}:\n{log[start : start + 2000]}") from error


@pytest.fixture(scope="module")
def results(
    request: pytest.FixtureRequest, worker: tuple[str, str], postgres: str, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Results]:
    """Starts the selected rows of one language."""
    language, command = worker
    path = tmp_path_factory.mktemp("workers")
    items = [item for item in request.session.items if isinstance(item, pytest.Function)]
    cases: list[dict[str, Any]] = [item.callspec.params for item in items]
    cells: list[Cell] = [each["cell"] for each in cases if each.get("worker") == worker]
    jobs: dict[Cell, Job] = {}

    def run(cell: Cell) -> None:
        if job := jobs.get(cell):
            job.put("first")
            check(cell, language, job)
            return
        is_shared = cell.row.setup.own != "server"
        own = contextlib.nullcontext(sites[cell.database]) if is_shared else new_site(postgres, path, command)
        with own as site, site.program(command) as program:
            job = Job(site, program, cell.row.setup, cell.mode)
            if cell.row.setup.prepare:
                cell.row.setup.prepare(job)
            job.put("first")
            program.start()
            check(cell, language, job)

    with new_site(postgres, path, command) as shared_site, contextlib.ExitStack() as stack:
        sites = {"postgres": shared_site}
        for kind in {cell.database for cell in cells} - set(sites):
            new = new_sqlite(path) if kind == "sqlite" else new_mariadb(request.getfixturevalue("mariadb"))
            sites[kind] = shared_site.with_database(new)
        sharing = [cell for cell in cells if cell.row.setup.own == "queue"]
        for kind in {cell.database for cell in sharing}:
            site = sites[kind]
            shared = stack.enter_context(site.program(command))
            jobs |= {cell: Job(site, shared, cell.row.setup, cell.mode) for cell in sharing if cell.database == kind}
            shared.start()
        # SQLite has one writer at a time.
        with ThreadPoolExecutor(ROWS_AT_ONCE) as pool, ThreadPoolExecutor(1) as serial:
            yield {cell: (serial if cell.database == "sqlite" else pool).submit(run, cell) for cell in cells}
            for each in pool, serial:
                each.shutdown(wait=False, cancel_futures=True)


def test_worker(results: Results, cell: Cell) -> None:
    results[cell].result()
