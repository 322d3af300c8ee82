"""Durations. The API accepts a `timedelta` or an integer number of milliseconds."""

from __future__ import annotations

from datetime import timedelta
from typing import TypeAlias

from odradek.streams.errors import TopologyError

Duration: TypeAlias = timedelta | int
TIME_MAX = 2**63 - 1


def seconds(count: float) -> timedelta:
    return timedelta(seconds=count)


def minutes(count: float) -> timedelta:
    return timedelta(minutes=count)


def hours(count: float) -> timedelta:
    return timedelta(hours=count)


def days(count: float) -> timedelta:
    return timedelta(days=count)


def to_ms(duration: Duration, name: str, *, minimum: int = 0) -> int:
    """Convert the argument `name` to milliseconds, and check its lower limit."""
    if isinstance(duration, timedelta):
        duration = duration // timedelta(milliseconds=1)
    elif type(duration) is not int:
        raise TopologyError(f"{name} must be a timedelta or an integer number of milliseconds, not {duration!r}")
    if duration < minimum:
        raise TopologyError(f"{name} must be at least {minimum} ms, not {duration} ms")
    return duration
