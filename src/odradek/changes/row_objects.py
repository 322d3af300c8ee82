"""Converts the dates and times of `odradek.changes.rows` to Python's classes. Each function raises OverflowError outside their range."""

from __future__ import annotations

from datetime import date, datetime, time, timedelta
from typing import Final

_EPOCH: Final = datetime(1970, 1, 1)
_FIRST_DAY: Final = _EPOCH.date()


def to_date(days: float) -> date:
    return _FIRST_DAY + timedelta(days)


def to_datetime(microseconds: float) -> datetime:
    """The result has no time zone."""
    return _EPOCH + timedelta(0, 0, microseconds)


def to_time_or_duration(microseconds: int) -> time | timedelta:
    """MySQL's TIME can be negative, or 24 hours and more. It is then a duration."""
    duration = timedelta(0, 0, microseconds)
    return duration if duration.days else (_EPOCH + duration).time()
