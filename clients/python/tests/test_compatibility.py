"""Tests that an application written for an earlier release still behaves the same."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest
from private_servers import Handfast

PROGRAM = Path(__file__).parents[3] / "tests/compatibility/61d1deb/application.py"


def test_a_program_that_was_written_against_61d1deb_works(tmp_path: Path, postgres: str, mariadb: int) -> None:
    server = Handfast(tmp_path)
    server.start()
    try:
        command = [sys.executable, str(PROGRAM), server.program, postgres, str(mariadb)]
        environment = {**os.environ, "HANDFAST_SERVER": server.url}
        ended = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
        assert (ended.returncode, ended.stdout) == (0, "everything works\n"), ended.stderr
    finally:
        server.kill()


@pytest.mark.parametrize("commit", ["e60f778f", "4a5d36ee"])
def test_a_frozen_program_prints_what_it_did(commit: str) -> None:
    frozen = PROGRAM.parents[1] / commit
    subprocess.run([frozen / "check", "python", sys.executable, frozen / "application.py"], check=True)
