"""Draws careless programs from a seed, shrinks them, and judges what one delivery to such a program has stored.

`cases/careless.py` runs them.
"""

import dataclasses
import random
from collections.abc import Iterator
from typing import NamedTuple

# What a program does after it has received a message, and how often each is drawn.
WEIGHTS = {
    "write": 8,
    "send": 4,
    "write a refused value": 2,
    "begin": 1,
    "commit": 3,
    "roll back": 3,
    "savepoint": 2,
    "roll back to savepoint": 2,
    "close": 2,
    "release": 1,
    "lose the server": 1,
    "time out": 1,
    "throw": 2,
    "die": 1,
}
# Common sequences that single draws hardly ever make. Every fifth program begins with one.
HABITS = (
    ("roll back", "write", "commit"),
    ("commit", "close", "write"),
    ("commit", "write", "roll back"),
    ("release", "write", "commit"),
)
SLOW = {"time out", "die"}
# After these the server ends the transaction without a word from the client.
UNHEARD = {"lose the server", *SLOW}


class Step(NamedTuple):
    action: str
    """A key of `WEIGHTS`, or "enter" or "leave" for the bounds of `within`'s body, or "join"."""
    swallows: bool = False
    """Whether the program goes on after an error of this step."""
    by_call: bool = False
    """Whether it ends a joined transaction with the method of the database's driver, and not with SQL."""

    def __str__(self) -> str:
        return self.action + " by a call" * self.by_call + " (errors are swallowed)" * self.swallows


@dataclasses.dataclass(frozen=True)
class Program:
    steps: tuple[Step, ...]
    isolation: bool = False
    """Whether `join` names an isolation level."""

    def __str__(self) -> str:
        return "; ".join(map(str, self.steps)).replace("join", "join with isolation" if self.isolation else "join")

    def has(self, *actions: str) -> bool:
        return any(step.action in actions for step in self.steps)

    def simpler(self) -> Iterator[Program]:
        """The programs that differ from this one in a single step or option, which is missing or plainer."""
        if self.isolation:
            yield Program(self.steps)
        for index, step in enumerate(self.steps):
            others: list[tuple[Step, ...]] = [()] if step.action in WEIGHTS else []
            plainer = (step._replace(swallows=False), step._replace(by_call=False))
            others += [(each,) for each in plainer if each != step]
            for other in others:
                yield dataclasses.replace(self, steps=(*self.steps[:index], *other, *self.steps[index + 1 :]))


def draw(mode: str, kind: str, seed: int) -> Program:
    """Draws a program for the mode "join" or "within" at this kind of database."""
    rng = random.Random(f"{mode} {kind} {seed}")

    def steps(count: int, first: tuple[str, ...] = ()) -> list[Step]:
        return [
            Step(
                action,
                swallows=action != "throw" and rng.random() < 0.5,
                by_call=mode == "join" and action in ("commit", "roll back") and rng.random() < 0.5,
            )
            for action in (*first, *rng.choices(list(WEIGHTS), list(WEIGHTS.values()), k=count))
        ]

    habit = HABITS[seed // 5 % len(HABITS)] if seed % 5 == 4 else ()
    work = [Step("write"), *steps(rng.randint(0, 1) if habit else rng.randint(1, 6), habit)]
    if mode == "join":
        return Program((Step("join"), *work), isolation=rng.random() < 0.5)
    before = [Step("savepoint")] if rng.random() < 0.2 else []
    leave = Step("leave", swallows=rng.random() < 0.3)
    return Program((*before, Step("enter"), *work, leave, *steps(rng.choice([0, 0, 1, 2]))))


class Event(NamedTuple):
    """A step that a delivery has reached."""

    action: str
    body: str
    """The row or message, if the step makes one."""
    has_worked: bool
    is_swallowed: bool


class Result(NamedTuple):
    fate: str
    """What became of the message: "consumed", "returned" or "dead"."""
    reported: str
    """What the transaction's end has said: "committed", a kind of error, or nothing after a throw or a death."""
    rows: list[str]
    sent: list[str]


def violation(program: Program, is_postgres: bool, events: list[Event], result: Result) -> str | None:
    """Returns the guarantee that one delivery has broken, if any."""
    if program.has("join") and not events[0].has_worked and not program.has(*SLOW):
        return "the join has failed, so the program has tested nothing"
    if result.fate == "consumed":
        if lost := [row for row in _kept("write", events) if row not in result.rows]:
            return f"the message is consumed without its rows {lost}"
        if result.sent != _kept("send", events):
            return f"the message is consumed, but the sends differ: {result.sent}"
    elif result.sent:
        return f"the message is {result.fate}, but {result.sent} is sent"
    if result.reported == ("rolled-back" if result.fate == "consumed" else "committed"):
        return f"the message is {result.fate}, but the client reports {result.reported}"
    if result.fate == "returned" and (twice := set(result.rows) - _repeatable_rows(program, is_postgres, events)):
        return f"the message is delivered again, although its rows {sorted(twice)} are stored"
    return None


def _kept(kind: str, events: list[Event]) -> list[str]:
    """The bodies of each "write" or each "send" for the message that no savepoint has undone."""
    bodies: list[str] = []
    at_savepoint = 0
    is_prepared = False
    for action, body, has_worked, _ in events:
        if is_prepared and action in ("begin", "commit", "roll back", "release"):
            break
        if has_worked:
            is_prepared |= action == "leave"
            if action == kind:
                bodies.append(body)
            elif action == "savepoint":
                at_savepoint = len(bodies)
            elif action == "roll back to savepoint":
                del bodies[at_savepoint:]
    return bodies


def _repeatable_rows(program: Program, is_postgres: bool, events: list[Event]) -> set[str]:
    """The rows that `docs/reference/edge-cases.md` allows to repeat."""
    actions = [event.action for event in events]
    is_unheard = program.has(*UNHEARD)
    end = _hidden_rollback(is_postgres, events)
    if end is None:
        return set()
    is_prepared = any(event.action == "leave" and event.has_worked for event in events[:end])
    # A program that reaches its prepare or commit on a working connection learns of the rollback there.
    failures = [event for event in events[end:] if not event.has_worked and event.action != "leave"]
    has_thrown = any(not event.is_swallowed for event in failures)
    is_broken = program.has("enter") and ("close" in actions or (is_postgres and bool(failures)))
    return {event.body for event in events[end:]} if is_prepared or has_thrown or is_broken or is_unheard else set()


def _hidden_rollback(is_postgres: bool, events: list[Event]) -> int | None:
    """The index of the event that rolls back the database's transaction, or the part that has the marker row."""
    is_aborted = has_entered = is_savepoint_outside = False
    for index, (action, _, has_worked, _) in enumerate(events):
        if has_worked and action in ("roll back", "release"):
            return index
        if has_worked and action == "roll back to savepoint" and is_savepoint_outside:
            return index
        # PostgreSQL rolls back at a COMMIT that the guard refuses, and at one that follows an error.
        if is_postgres and action == "commit" and (is_aborted or not has_worked):
            return index
        has_entered |= action in ("enter", "join")
        if action == "savepoint" and has_worked:
            is_savepoint_outside = not has_entered
        is_aborted = not has_worked or (is_aborted and action != "roll back to savepoint")
    return None
