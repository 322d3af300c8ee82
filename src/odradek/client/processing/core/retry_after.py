"""Converts the value of an HTTP `Retry-After` header (RFC 9110, section 10.2.3) to a delay."""

from __future__ import annotations

import math
from datetime import UTC
from email.utils import parsedate_to_datetime
from typing import Final

# The delay if the service sent no header, or an invalid one. That is not the record's fault.
DEFAULT_DELAY_S: Final = 1.0
# The shortest wait before a call is repeated, so that a delay of 0 causes no busy loop.
REPEAT_DELAY_S_MIN: Final = 0.1
# A wrong clock or unit at the service must not stop a worker for days.
DELAY_S_MAX: Final = 3_600.0


def requested_delay_s(value: float | str | None, unix_time_s: float) -> float:
    """The delay for a number of seconds, its text, or an HTTP date."""
    if isinstance(value, str):
        value = _parse(value, unix_time_s)
    if value is None or (isinstance(value, float) and math.isnan(value)):
        return DEFAULT_DELAY_S
    return float(min(max(value, 0), DELAY_S_MAX))


def _parse(text: str, unix_time_s: float) -> float | None:
    try:
        return float(text)
    except ValueError:
        return _seconds_until(text, unix_time_s)


def _seconds_until(http_date: str, unix_time_s: float) -> float | None:
    try:
        date = parsedate_to_datetime(http_date)
    except ValueError, OverflowError:
        return None
    if date.tzinfo is None:
        # The obsolete asctime format has no zone, and means UTC.
        date = date.replace(tzinfo=UTC)
    return date.timestamp() - unix_time_s
