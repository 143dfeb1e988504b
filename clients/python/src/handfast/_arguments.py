"""Validates the arguments of public methods. Each error names the invalid argument."""

from __future__ import annotations

import math
from datetime import timedelta
from typing import Any

# `math.inf` is clamped to 100 years.
SECONDS_MAX = 100 * 365 * 24 * 3600.0


def as_text(name: str, value: object) -> str:
    if not isinstance(value, str):
        raise TypeError(f"{name} must be str, not {type(value).__name__}")
    as_bytes(name, value)
    return value


def as_bytes(name: str, value: Any, remedy: str = "") -> bytes:
    if isinstance(value, bytes):
        return value
    try:
        # `bytes` alone would take a number for a length.
        return value.encode() if isinstance(value, str) else bytes(memoryview(value))
    except TypeError:
        raise TypeError(f"{name} must be str or bytes, not {type(value).__name__}{remedy}") from None
    except UnicodeEncodeError as error:
        error.reason += f" in {name}"
        raise


def as_seconds(name: str, value: Any, *, may_be_past: bool = False) -> float:
    """`may_be_past`: a negative value means 0, as for the time that is left until a deadline."""
    if isinstance(value, timedelta):
        value = value.total_seconds()
    if not hasattr(value, "__float__"):
        raise TypeError(f"{name} must be a number of seconds, not {type(value).__name__}")
    if math.isnan(value) or (value < 0 and not may_be_past):
        raise ValueError(f"{name} must be 0 or more seconds, not {value}")
    return min(max(float(value), 0.0), SECONDS_MAX)
