"""The value of `--from`, `--until` and `--before`: `end`, `-10`, an offset, `2h`, `2 hours ago`, `yesterday 14:00`, `2026-01-31T12:00`.

`@1769860800000` is a time in milliseconds since 1970.

Every command uses this parser. A time without a zone is local time, and the commands print the zone that they used.
"""

from __future__ import annotations

import argparse
import re
import sys
from datetime import UTC, datetime, time, timedelta
from typing import Final

from odradek.cli.common.durations import span_type
from odradek.cli.common.time_zones import as_unambiguous
from odradek.toolkit.selection.position import BEGINNING, END, Position

_AGO: Final = re.compile(r"(\d+) ?(second|minute|hour|day|week)s? ago")
_DAY: Final = re.compile(r"(?:(today|yesterday) ?)?(?:(\d{1,2}):(\d{2})(?::(\d{2}))?)?")


def offset_argument(text: str, *, needs_zone: bool = False, now: datetime | None = None) -> Position:
    """An argparse type. A time without a zone is local time, with its date's UTC offset. `needs_zone` rejects it unless that is UTC."""
    words = " ".join(text.lower().split())
    if words in ("beginning", "earliest", "start"):
        return BEGINNING
    if words in ("end", "latest", "now"):
        return END
    if re.fullmatch(r"-?[0-9]+", words):
        return Position(offset=int(words))
    if re.fullmatch(r"@[0-9]{1,18}", words):
        return Position(timestamp_ms=int(words[1:]))
    try:
        found = _datetime_of(text.strip(), words, (now or datetime.now(UTC)).astimezone())
        note = None
        if found.tzinfo is None:
            found = as_unambiguous(text, found) if needs_zone else found.astimezone()
            note = f"{text!r} is read as {found.isoformat()} (local time, {found.tzname()})"
    except ValueError, OverflowError:
        raise argparse.ArgumentTypeError(
            f"{text!r} is not an offset or a time; write beginning, end, -10, an offset, 2h, 'yesterday 14:00' or 2026-01-31T12:00"
        ) from None
    # ListOffsets gives negative timestamps special meanings.
    return Position(timestamp_ms=max(0, round(found.timestamp() * 1_000)), zone_note=note)


def zoned_offset_argument(text: str) -> Position:
    """An argparse type for `topic export`, whose files have UTC times."""
    return offset_argument(text, needs_zone=True)


def print_zone_notes(*arguments: Position | None) -> None:
    """Print to stderr which zone was assumed for each time that was given without one."""
    for argument in arguments:
        if argument is not None and argument.zone_note is not None:
            print(f"note: {argument.zone_note}", file=sys.stderr)


def _datetime_of(text: str, words: str, now: datetime) -> datetime:
    """The result is naive if the text is a wall-clock time without a zone."""
    if ago := _AGO.fullmatch(words):
        return now.astimezone(UTC) - timedelta(**{f"{ago[2]}s": int(ago[1])})
    if words and (day := _DAY.fullmatch(words)):
        hour, minute, second = (int(part or 0) for part in day.groups()[1:])
        return datetime.combine(now.date() - timedelta(days=day[1] == "yesterday"), time(hour, minute, second))
    try:
        return now.astimezone(UTC) - timedelta(milliseconds=span_type(unit=None)(words))
    except argparse.ArgumentTypeError:
        return datetime.fromisoformat(text)
