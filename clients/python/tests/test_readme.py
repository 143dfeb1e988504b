"""Runs the complete examples of the README and of the package docstring unmodified."""

import os
import re
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from urllib.parse import urlsplit

import psycopg
import pytest
from private_servers import Handfast

import handfast

README = (Path(__file__).parents[1] / "README.md").read_text("utf-8")


def test_the_program_in_the_description_runs_as_it_stands(tmp_path: Path, postgres: str) -> None:
    program = (handfast.__doc__ or "").split("```")[1].removeprefix("python")
    url = urlsplit(postgres)
    with psycopg.connect(postgres, autocommit=True) as db:
        db.execute("create database shop")
    shop = postgres.replace("/postgres", "/shop")
    with psycopg.connect(shop) as db:
        db.execute("create table orders (body text)")
    server = Handfast(tmp_path)
    server.start()
    try:
        server.run("queue", "create", "orders")
        server.run("queue", "create", "shipments")
        server.run("send", "orders", "order")
        server.add("ledger", "--postgres", shop)
        place = {"PGHOST": "127.0.0.1", "PGPORT": str(url.port), "PGUSER": str(url.username)}
        environment = {**os.environ, **place, "HANDFAST_SERVER": server.url}
        subprocess.run([sys.executable, "-c", program], env=environment, check=True)
        with psycopg.connect(shop) as db:
            assert db.execute("select body from orders").fetchall() == [("order",)]
    finally:
        server.kill()


def run_example(server: Handfast, heading: str) -> str:
    """Runs the code blocks of a section up to its first program. Returns the program's output."""
    _, text = README.split(f"\n## {heading}\n")
    path = os.pathsep.join([str(Path(server.program).parent), os.environ["PATH"]])
    environment = {**os.environ, "HANDFAST_SERVER": server.url, "PATH": path}
    for language, code in re.findall(r"```(sh|python)\n(.*?)```", text, re.DOTALL):
        command = ["sh", "-e", "-c", code] if language == "sh" else [sys.executable, "-c", code]
        ended = subprocess.run(command, cwd=server.path, env=environment, capture_output=True, text=True)
        assert ended.returncode == 0, ended.stderr
        if language == "python":
            assert not ended.stderr
            return ended.stdout
    pytest.fail(f"{heading} has no program")


def test_the_transaction_by_hand_runs_as_it_stands(own_server: Handfast) -> None:
    assert run_example(own_server, "A transaction by hand") == "done: two lamps\n"
    assert own_server.run("receive", "shipments", "--output", "text").strip().endswith("ship it")


def test_the_examples_of_deduplication_and_administration_run_as_they_stand(own_server: Handfast) -> None:
    assert run_example(own_server, "Deduplication") == "True True\n3 4\n"
    assert run_example(own_server, "Managing queues") == "not a payment - no amount\n1\n"


def test_the_example_of_signatures_and_encryption_runs_as_it_stands(own_server: Handfast) -> None:
    assert run_example(own_server, "Signatures and encryption") == 'shop {"pay": 100}\n'


def write_shop(directory: Path) -> str:
    """Writes the files of the first example, and returns its commands."""
    text = README.split("\n## A web handler, a worker and a test\n")[1].partition("\n## ")[0]
    for name, code in re.findall(r"```(?:python|toml)\n# (\S+)\n(.*?)```", text, re.DOTALL):
        (directory / name).write_text(code)
    return "".join(re.findall(r"```sh\n(.*?)```", text, re.DOTALL))


def test_the_web_handler_the_worker_and_their_test_run_as_they_stand(own_server: Handfast) -> None:
    path = os.pathsep.join([str(Path(sys.executable).parent), str(Path(own_server.program).parent), os.environ["PATH"]])
    environment = {**os.environ, "HANDFAST_SERVER": own_server.url, "PATH": path}
    subprocess.run(["sh", "-e", "-c", write_shop(own_server.path)], cwd=own_server.path, env=environment, check=True)
    for file, rows in (("test.db", ["ordered lamp", "shipped lamp"]), ("shop.db", ["shipped desk"])):
        with closing(sqlite3.connect(own_server.path / "instance" / file)) as db:
            assert [row[0] for row in db.execute("select body from booking")] == rows


def test_the_examples_of_acknowledgments_requests_and_topics_run_as_they_stand(own_server: Handfast) -> None:
    assert run_example(own_server, "Acknowledgments") == "Receive True\n"
    assert run_example(own_server, "Request and reply") == "{'item': 7, 'price': '9.90'}\n"
    assert run_example(own_server, "Topics and temporary queues") == "price list for emea from prices\n"
