"""The value of `--from`, `--until` and `--before`: `end`, `-10`, an offset, `2h`, `2 hours ago`, `yesterday 14:00`, `2026-01-31T12:00`.

Every command uses this parser. A time without a zone is local time, except in `topic export`, where it is UTC. Both defaults are
released behaviour, so the commands print the zone that they used.
"""

from __future__ import annotations

import argparse
import re
import sys
from dataclasses import field
from datetime import UTC, datetime, time, timedelta, tzinfo
from typing import TYPE_CHECKING, Final, final

from odradek.base.quick_dataclass import dataclass
from odradek.cli.common.durations import span_type

if TYPE_CHECKING:
    from odradek.client.admin.core.offset_plan import ResetTarget

_AGO: Final = re.compile(r"(\d+) ?(second|minute|hour|day|week)s? ago")
_DAY: Final = re.compile(r"(?:(today|yesterday) ?)?(?:(\d{1,2}):(\d{2})(?::(\d{2}))?)?")


@final
@dataclass(frozen=True, slots=True)
class OffsetArgument:
    """An offset (counted from the end if negative) or a timestamp. With neither, it is the log start or the log end."""

    offset: int | None = None
    timestamp_ms: int | None = None
    is_end: bool = False
    # Names the zone that was assumed, if the text had none.
    zone_note: str | None = field(default=None, compare=False)

    @property
    def count_from_end(self) -> int:
        """10 for `-10`, and 0 for everything that does not count from the end."""
        return max(0, -(self.offset or 0))

    def reset_target(self) -> ResetTarget:
        """The same for the admin client. The caller subtracts `count_from_end` from the resulting offsets."""
        from odradek.client.admin.core.offset_plan import ToEarliest, ToLatest, ToOffset, ToTimestamp

        if self.timestamp_ms is not None:
            return ToTimestamp(self.timestamp_ms)
        if self.is_end or self.count_from_end:
            return ToLatest()
        return ToEarliest() if self.offset is None else ToOffset(self.offset)


BEGINNING: Final = OffsetArgument()
END: Final = OffsetArgument(is_end=True)


def offset_argument(text: str, *, zone: tzinfo | None = None, now: datetime | None = None) -> OffsetArgument:
    """An argparse type. A time without a zone is in `zone`; None means local time, with the UTC offset that applies on that date."""
    words = " ".join(text.lower().split())
    if words in ("beginning", "earliest", "start"):
        return BEGINNING
    if words in ("end", "latest", "now"):
        return END
    if re.fullmatch(r"-?[0-9]+", words):
        return OffsetArgument(offset=int(words))
    try:
        found = _datetime_of(text.strip(), words, (now or datetime.now(UTC)).astimezone(zone))
        note = None
        if found.tzinfo is None:
            found = found.astimezone() if zone is None else found.replace(tzinfo=zone)
            name = f"local time, {found.tzname()}" if zone is None else found.tzname()
            note = f"{text!r} is read as {found.isoformat()} ({name})"
    except (ValueError, OverflowError):
        raise argparse.ArgumentTypeError(
            f"{text!r} is not an offset or a time; write beginning, end, -10, an offset, 2h, 'yesterday 14:00' or 2026-01-31T12:00"
        ) from None
    # ListOffsets gives negative timestamps special meanings.
    return OffsetArgument(timestamp_ms=max(0, round(found.timestamp() * 1_000)), zone_note=note)


def utc_offset_argument(text: str) -> OffsetArgument:
    """An argparse type for which a time without a zone is UTC."""
    return offset_argument(text, zone=UTC)


def print_zone_notes(*arguments: OffsetArgument | None) -> None:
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
