"""Tests the translation of MSMQ's names with the shared vectors."""

import json
from pathlib import Path

from handfast._names import translate

VECTORS = json.loads((Path(__file__).parents[2] / "conformance/vectors/names.json").read_text("utf-8"))


def test_each_name_stands_for_its_queues() -> None:
    for vector in VECTORS["translated"]:
        assert translate(vector["name"], VECTORS["host"]) == vector["queues"], vector
