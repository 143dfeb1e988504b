"""Runs `handfast crash-test --plan` with right and wrong Python programs, and with the project of the Django guide."""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import private_servers
import pytest
from private_servers import IS_NIGHTLY
from test_long_jobs import blocks
from test_readme import write_shop

TESTS = Path(__file__).parent
CHECKOUT = TESTS.parents[2]
NIGHTLY = pytest.mark.skipif(not IS_NIGHTLY, reason="nightly: three runs with new databases take half a minute")

# Each mistake, with the result that shows it and the kind of the difference.
MISTAKES = {
    "row-after-commit": ("shop: select body from booking", "missing"),
    "second-connection": ("shop: select body from booking", "doubled"),
    "send-outside": ("queue shipments", "doubled"),
    "receive-before-work": ("queue shipments", "missing"),
}


def crash_test(directory: Path, plan: str, *options: str) -> Any:
    (directory / "plan.toml").write_text(plan)
    path = os.pathsep.join(
        map(str, [Path(sys.executable).parent, private_servers.postgres_programs(), os.environ["PATH"]])
    )
    command = [os.environ["HANDFAST_PROGRAM"], "--output", "json", "crash-test", "--plan", "plan.toml", *options]
    ended = subprocess.run(command, cwd=directory, env={**os.environ, "PATH": path}, capture_output=True, text=True)
    assert ended.stdout, ended.stderr
    return json.loads(ended.stdout)


def plan_of_worker(directory: Path, way: str, mistake: str) -> str:
    """`timeout` moves the worker into a process group of its own."""
    (directory / "schema.sql").write_text("create table booking (id serial, body text)")
    (directory / "orders.txt").write_text("".join(f"order {number}\n" for number in range(30)))
    return f"""
        programs.worker.command = "timeout 1h python '{TESTS}/plan_worker.py' {way} {mistake}"
        databases.shop = {{ engine = "postgres", schema = "schema.sql" }}
        inputs = [{{ queue = "orders", file = "orders.txt" }}]
        results = [{{ query = "select body from booking" }}, {{ queue = "shipments" }}]
    """


@NIGHTLY
@pytest.mark.parametrize("way", ["join", "within"])
@pytest.mark.parametrize("mistake", MISTAKES)
def test_a_wrong_worker_fails(tmp_path: Path, way: str, mistake: str) -> None:
    report = crash_test(tmp_path, plan_of_worker(tmp_path, way, mistake))
    result, kind = MISTAKES[mistake]
    assert report["verdict"] == "failed", report
    assert any(each["result"] == result and each[kind]["count"] > 0 for each in report["differences"]), report


@NIGHTLY
@pytest.mark.parametrize("way", ["join", "within"])
def test_a_right_worker_passes(tmp_path: Path, way: str) -> None:
    report = crash_test(tmp_path, plan_of_worker(tmp_path, way, "right"))
    assert report["verdict"] == "passed", report


@NIGHTLY
@pytest.mark.parametrize("way", ["join", "within"])
def test_a_worker_that_reports_ahead_passes(tmp_path: Path, way: str) -> None:
    (tmp_path / "schema.sql").write_text("create table booking (id serial, body text)")
    (tmp_path / "orders.txt").write_text("".join(f"order {number}\n" for number in range(1_000)))
    plan = f"""
        programs.worker.command = "python '{TESTS}/plan_handlers.py' {way}"
        databases.shop = {{ engine = "postgres", schema = "schema.sql" }}
        inputs = [{{ queue = "orders", file = "orders.txt" }}]
        results = [{{ query = "select body from booking" }}, {{ queue = "shipments" }}]
    """
    report = crash_test(tmp_path, plan, "--kills", os.environ.get("HANDFAST_KILLS", "50"))
    assert report["verdict"] == "passed", report


@NIGHTLY
def test_the_worker_of_the_readme_passes(tmp_path: Path) -> None:
    write_shop(tmp_path)
    (tmp_path / "schema.sql").write_text("create table booking (id serial, body text)")
    (tmp_path / "orders.txt").write_text("".join(f"order {number}\n" for number in range(150)))
    plan = """
        programs.worker.command = "env SHOP_DB=postgresql+psycopg:// python -m handfast.worker shop"
        databases.shop = { engine = "postgres", schema = "schema.sql" }
        inputs = [{ queue = "orders", file = "orders.txt" }]
        results = [{ query = "select body from booking" }, { queue = "shipments" }]
    """
    report = crash_test(tmp_path, plan, "--kills", "50")
    assert (report["verdict"], len(report["kills"])) == ("passed", 50), report


@NIGHTLY
def test_the_project_of_the_django_guide_passes(tmp_path: Path) -> None:
    subprocess.run([sys.executable, "-m", "django", "startproject", "shop", "."], cwd=tmp_path, check=True)
    for code in blocks("django.md", "python"):
        (tmp_path / code.splitlines()[0].removeprefix("# ")).write_text(code)
    (tmp_path / "orders.jsonl").write_text("".join(f'{{"id": {number}}}\n' for number in range(1, 61)))
    report = crash_test(tmp_path, next(plan for plan in blocks("crash-testing.md", "toml") if "manage.py" in plan))
    assert report["verdict"] == "passed", report


@NIGHTLY
def test_a_standalone_coordinator_with_two_databases_and_a_participant_passes(tmp_path: Path) -> None:
    (tmp_path / "schema.sql").write_text("create table booking (id serial, body text)")
    (tmp_path / "orders.txt").write_text("".join(f"{number}\n" for number in range(60)))
    plan = f"""
        coordinator = true
        servers = {{ north = {{}}, south = {{}} }}
        databases.shop = {{ engine = "mariadb", schema = "schema.sql" }}
        databases.ledger = {{ engine = "postgres", schema = "schema.sql", two-phase = true }}
        programs.worker.command = "python '{TESTS}/plan_distributed_worker.py'"
        programs.stock.command = "python '{CHECKOUT}/examples/participant/stock.py' --port $PORT --data $TEST_DIR/stock"
        programs.stock.participant = "/"
        inputs = [{{ server = "north", queue = "orders", file = "orders.txt" }}]
        results = [
            {{ server = "south", queue = "shipments" }},
            {{ database = "shop", query = "select body from booking" }},
            {{ database = "ledger", query = "select body from booking" }},
            {{ command = "curl --silent --fail $TEST_STOCK_URL/reserved | jq .[]" }},
        ]
    """
    report = crash_test(tmp_path, plan)
    assert report["verdict"] == "passed", report
    assert [each["rows"] for each in report["results"]] == [60, 60, 60, 60, 0, 0]
    killed = {name for kill in report["kills"] for name in kill["processes"]}
    assert killed == {"coordinator", "north", "south", "shop", "ledger", "worker", "stock"}


def test_a_worker_sends_at_a_queue_manager_that_is_a_service_of_its_own(tmp_path: Path) -> None:
    """With a database, that decides. Without one, the first queue manager's log does."""
    count, kills = (300, os.environ.get("HANDFAST_KILLS", "200")) if IS_NIGHTLY else (20, "6")
    (tmp_path / "schema.sql").write_text("create table booking (body text)")
    (tmp_path / "numbers.txt").write_text("".join(f"{number}\n" for number in range(count)))
    plan = f"""
        servers = {{ north = {{}}, south = {{ service = true }} }}
        databases.shop = {{ engine = "sqlite", schema = "schema.sql" }}
        programs.worker.command = "python '{TESTS}/plan_service_worker.py'"
        inputs = [
            {{ server = "north", queue = "orders", file = "numbers.txt" }},
            {{ server = "north", queue = "notes", file = "numbers.txt" }},
        ]
        results = [
            {{ server = "south", queue = "shipments" }},
            {{ server = "south", queue = "notes" }},
            {{ query = "select body from booking" }},
        ]
    """
    # The first six kills of this seed hit each process.
    report = crash_test(tmp_path, plan, "--kills", kills, "--seed", "1")
    assert report["verdict"] == "passed", report
    assert [each["rows"] for each in report["results"]] == [count, count, count, 0, 0]
    assert {name for kill in report["kills"] for name in kill["processes"]} >= {"north", "south", "worker"}
