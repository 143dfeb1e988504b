"""Reads `clients/features.toml`, and generates the tables of `clients/README.md` from it."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Any, NamedTuple

if sys.version_info >= (3, 11):
    import tomllib
else:
    import tomli as tomllib

ROOT = Path(__file__).resolve().parents[2]

# The name of the driver that uses no client library.
HTTP = "http"


def read_toml(path: str) -> dict[str, Any]:
    return tomllib.loads((ROOT / path).read_text("utf-8"))


class Row(NamedTuple):
    title: str
    clients: list[str]
    gaps: dict[str, str]
    is_over_http: bool

    def applies_to(self, driver: str) -> bool:
        return self.is_over_http if driver == HTTP else driver in self.clients


_FILE = read_toml("clients/features.toml")
CLIENTS: dict[str, str] = _FILE["clients"]
FEATURES, CAPABILITIES = (
    {
        name: Row(row["title"], row["clients"], row.get("gaps", {}), name in _FILE[HTTP]["passes"])
        for name, row in _FILE[table].items()
    }
    for table in ("features", "capabilities")
)


def problems() -> list[str]:
    """Returns what is inconsistent between the file, the cases and the page. With UPDATE, rewrites the page."""
    found = [
        f"features.toml: {name} must have each client either in clients or in gaps"
        for name, row in [*FEATURES.items(), *CAPABILITIES.items()]
        if sorted([*row.clients, *row.gaps]) != sorted(CLIENTS)
    ]
    files = {file.stem for file in (ROOT / "clients/conformance/cases").glob("*.py")} - {"__init__", "conftest"}
    found += [f"{name} needs both an entry in features.toml and a file of cases" for name in files ^ set(FEATURES)]
    page = ROOT / "clients/README.md"
    text = page.read_text("utf-8")
    head, end, _ = text.partition("-->\n")
    expected = f"{head}{end}\n{_table('Feature', FEATURES)}\n{_table('Capability', CAPABILITIES)}"
    if os.environ.get("UPDATE"):
        page.write_text(expected, "utf-8")
    elif text != expected:
        found.append("clients/README.md is out of date; run: UPDATE=1 clients/conformance/run")
    return found


def _table(heading: str, rows: dict[str, Row]) -> str:
    lines = [f"| {' | '.join([heading, *CLIENTS.values()])} |", "|---" * (1 + len(CLIENTS)) + "|"]
    for row in rows.values():
        cells = [f"No. {row.gaps[client]}" if client in row.gaps else "Yes" for client in CLIENTS]
        lines.append(f"| {' | '.join([row.title, *cells])} |")
    return "\n".join(lines) + "\n"
