"""Runs the driver with a deliberate bug in the client, which the suite has to find."""

import sys
from contextlib import AbstractContextManager
from unittest import mock

from commands import serve

import handfast
from handfast._databases._branch import Joining

fill = Joining.fill


def without_marker(joining: Joining, statements: list[str]) -> list[str]:
    return [each for each in fill(joining, statements) if "handfast_outcome" not in each]


BUGS: dict[str, AbstractContextManager[object]] = {
    "guessed-outcome": mock.patch("handfast._commit._ending.ask_outcome", return_value=handfast.Outcome("rolled back")),
    "no-marker": mock.patch.object(Joining, "fill", without_marker),
}

with BUGS[sys.argv[1]]:
    serve(is_asyncio=False)
