"""Runs the first examples of the README and of the package docstring unmodified."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import textwrap
from pathlib import Path
from urllib.parse import urlsplit

import psycopg
from private_servers import Handfast

import handfast

README = (Path(__file__).parents[1] / "README.md").read_text("utf-8")


def test_the_program_in_the_description_runs_as_it_stands(tmp_path: Path, postgres: str) -> None:
    program = textwrap.dedent("\n".join((handfast.__doc__ or "").splitlines()[1:]))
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


def test_the_first_program_runs_as_it_stands(tmp_path: Path) -> None:
    _, text = README.split("## A first program")
    commands, program = re.findall(r"```(?:sh|python)\n(.*?)```", text, re.DOTALL)[:2]
    server = Handfast(tmp_path)
    server.start()
    try:
        path = os.pathsep.join([str(Path(server.program).parent), os.environ["PATH"]])
        environment = {**os.environ, "HANDFAST_SERVER": server.url, "PATH": path}
        subprocess.run(["sh", "-e", "-c", commands], cwd=tmp_path, env=environment, check=True)
        ended = subprocess.run(
            [sys.executable, "-c", program], cwd=tmp_path, env=environment, capture_output=True, text=True
        )
        assert ended.stdout == 'done: {"id": 1, "amount": 9.90}\n'
        assert not ended.stderr or "UnsafeSqliteWarning" in ended.stderr
        assert server.run("receive", "shipments", "--output", "text").strip().endswith("ship it")
    finally:
        server.kill()
