"""Reads `clients/features.toml`, and generates the last table of `clients/README.md` from it."""

import os
import tomllib
from pathlib import Path
from typing import Any, NamedTuple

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
_UNLISTED: list[str] = _FILE["page"]["unlisted"]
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
    expected = f"{head}{end}\n{_differences()}"
    if os.environ.get("UPDATE"):
        page.write_text(expected, "utf-8")
    elif text != expected:
        found.append("clients/README.md is out of date; run: UPDATE=1 clients/conformance/run")
    return found


def _differences() -> str:
    """Returns the table of what each client lacks, with one line for each reason."""
    rows = [row for name, row in [*FEATURES.items(), *CAPABILITIES.items()] if name not in _UNLISTED]
    lines = ["| Client | Lacks | Note |", "|---|---|---|"]
    for client, name in CLIENTS.items():
        titles: dict[str, list[str]] = {}
        for row in rows:
            if client in row.gaps:
                titles.setdefault(row.gaps[client], []).append(row.title)
        lines += [f"| {name} | {'. '.join(lacks)} | {reason} |" for reason, lacks in titles.items()]
    return "\n".join(lines) + "\n"
