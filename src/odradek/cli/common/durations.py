"""Parses durations: `500ms`, `30s`, `15m`, `2h`, `7d`, or ISO 8601 (`P1DT2H30M`, as in Kafka's tools).

Each option chooses the unit of a bare number. An option that Kafka's tools also have uses their unit. An option that would do harm if
misread requires a unit.
"""

from __future__ import annotations

import argparse
import datetime
import re
from collections.abc import Callable
from typing import Final

from odradek.cli.common.time_zones import as_unambiguous

_MS_BY_UNIT: Final = {"ms": 1, "s": 1_000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}
_PLAIN: Final = re.compile(r"(\d+(?:\.\d+)?)(ms|s|m|h|d)?", re.ASCII)
_ISO: Final = re.compile(r"P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:\.\d+)?)S)?)?", re.IGNORECASE | re.ASCII)


def span_type(*, unit: str | None) -> Callable[[str], int]:
    """Return an argparse type that parses a duration to milliseconds. A bare number is in `unit`, or is rejected if `unit` is None."""

    def span_ms(text: str) -> int:
        if plain := _PLAIN.fullmatch(text):
            written = plain[2] or unit
            if written is None:
                raise argparse.ArgumentTypeError(f"{text} has no unit; use {text}s, {text}m, {text}h or {text}d")
            return round(float(plain[1]) * _MS_BY_UNIT[written])
        iso = _ISO.fullmatch(text)
        if iso is None or not any(iso.groups()):
            raise argparse.ArgumentTypeError(f"{text!r} is not a duration; use 500ms, 30s, 15m, 2h, 7d or PT2H30M")
        days, hours, minutes, seconds = (float(part or 0) for part in iso.groups())
        return round(days * _MS_BY_UNIT["d"] + hours * _MS_BY_UNIT["h"] + minutes * _MS_BY_UNIT["m"] + seconds * 1_000)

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
