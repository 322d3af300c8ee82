"""Parses durations: `500ms`, `30s`, `15m`, `2h`, `7d`, or ISO 8601 (`P1DT2H30M`, as in Kafka's tools).

Each option chooses the unit of a bare number. An option that Kafka's tools also have uses their unit. An option that would do harm if
misread requires a unit.
"""

from __future__ import annotations

import argparse
import datetime
from collections.abc import Callable
from typing import Final

from odradek.base.units import parse_span_ms
from odradek.cli.common.time_zones import as_unambiguous


def span_type(*, unit: str | None) -> Callable[[str], int]:
    """Return an argparse type that parses a duration to milliseconds. A bare number is in `unit`, or is rejected if `unit` is None."""

    def span_ms(text: str) -> int:
        try:
            return parse_span_ms(text, unit=unit)
        except ValueError as error:
            raise argparse.ArgumentTypeError(str(error)) from None

    return span_ms


# For the command's own waits. A bare number means seconds, as for `sleep` and `watch`.
duration_ms: Final = span_type(unit="s")


def timestamp_ms(text: str) -> int:
    """Parse an ISO 8601 datetime to epoch milliseconds. It needs a zone unless local time is UTC."""
    try:
        moment = datetime.datetime.fromisoformat(text)
    except ValueError:
        raise argparse.ArgumentTypeError(
            f"{text!r} is not a timestamp; use 2026-01-31T12:00:00, with Z or +01:00 for a time zone"
        ) from None
    return round(as_unambiguous(text, moment).timestamp() * 1_000)


def iso_text(moment_ms: int) -> str:
    """Format a timestamp as ISO 8601 in UTC."""
    return datetime.datetime.fromtimestamp(moment_ms / 1_000, datetime.UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def local_text(moment_ms: int) -> str:
    """Format a timestamp in local time for display."""
    return datetime.datetime.fromtimestamp(moment_ms / 1_000).isoformat(sep=" ", timespec="seconds")
