"""The types of the table's rows."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal, NamedTuple

if TYPE_CHECKING:
    from .job import Job

Check = Callable[["Job"], None]

DATABASES = ("postgres", "mariadb", "sqlite")


class Setup(NamedTuple):
    """The options of a row's worker, handler and queue. Times are in seconds."""

    modes: tuple[str, ...] = ("join", "within")
    is_any_mode: bool = False
    """The mode matters so little that only the nightly run has more than one."""
    databases: tuple[str, ...] = ("postgres",)
    """Another one is only for rows that share a server."""
    own: Literal["queue", "process", "server"] = "queue"
    """What the row shares with no other. A server comes with a process and a database."""
    concurrency: int = 1
    timeout: int = 600
    grace: int | None = None
    until_empty: bool = False
    has_second_handler: bool = False
    """The queue of the sends has a handler too, with the default timeout. `until_empty` implies it."""
    order: str = "queue"
    key: str | None = None
    """The order key of all messages."""
    max_active: int | None = None
    failures: int = 1
    """The limit of both counters. At 1, the reason of the dead letter shows which of them has counted."""
    max_rate: str | None = None
    commit_every: int | None = None
    time_factor: int = 1_000
    """Multiplies the times that limit a group. Another value needs the row's own process."""
    variables: tuple[tuple[str, str], ...] = ()
    """More variables for the row's own process."""
    prepare: Check | None = None
    """Runs before that process starts."""


class Differs(NamedTuple):
    """An intended difference of a language, in some modes and at some databases."""

    reason: str
    instead: Callable[..., Check] | None = None
    """The result that the commands of an error's row have there, such as `outage`. Without it, the row is left out."""
    modes: tuple[str, ...] = ("join", "within", "none")
    databases: tuple[str, ...] = DATABASES


@dataclass(frozen=True)
class Failure:
    """A check that lets the handler run `commands`, and then expects a result."""

    commands: tuple[str, ...]
    expect: Check

    def __call__(self, job: Job) -> None:
        job.fail(*self.commands)
        self.expect(job)


class Row:
    def __init__(
        self, name: str, check: Check, setup: Setup | None = None, **differences: str | Differs | list[Differs]
    ) -> None:
        self.name = name
        self.check = check
        self.setup = setup or Setup()
        self.differences = {language.replace("_", "-"): each for language, each in differences.items()}

    def check_for(self, language: str, mode: str, database: str) -> Check | None:
        """`None` if a difference leaves the row out."""
        listed = self.differences.get(language, [])
        if isinstance(listed, str):
            return None
        for each in [listed] if isinstance(listed, Differs) else listed:
            if mode in each.modes and database in each.databases:
                if each.instead is None:
                    return None
                assert isinstance(self.check, Failure), f"{self.name} has no other result"
                return each.instead(*self.check.commands)
        return self.check


class Cell(NamedTuple):
    """One run of a row."""

    row: Row
    mode: str
    database: str

    @property
    def name(self) -> str:
        return f"{self.row.name.replace(' ', '_')}-{self.mode}-{self.database}"
