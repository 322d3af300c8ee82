"""Places in a topic as people name them: `end`, `-10`, an offset, `2h`, `2 hours ago`, `yesterday 14:00`, `2026-01-31T12:00`."""

from __future__ import annotations

import argparse
import re
from datetime import datetime, time, timedelta
from typing import Final, final

from odradek.base.quick_dataclass import dataclass
from odradek.cli.common.durations import span_type, timestamp_ms

_AGO: Final = re.compile(r"(\d+) ?(second|minute|hour|day|week)s? ago")
_DAY: Final = re.compile(r"(?:(today|yesterday) ?)?(\d{1,2}:\d{2}(?::\d{2})?)?")


@final
@dataclass(frozen=True, slots=True)
class Place:
    """One of these: an offset (counted from the end where it is negative), or a time; with neither, the beginning or the end."""

    offset: int | None = None
    timestamp_ms: int | None = None
    is_end: bool = False


BEGINNING: Final = Place()
END: Final = Place(is_end=True)


def place(text: str, now: datetime | None = None) -> Place:
    """The type of an option, for argparse. Times without a zone are those of this machine, as a terminal shows them."""
    now = now or datetime.now().astimezone()
    words = " ".join(text.lower().split())
    if words in ("beginning", "earliest", "start"):
        return BEGINNING
    if words in ("end", "latest", "now"):
        return END
    if re.fullmatch(r"-?[0-9]+", words):
        return Place(offset=int(words))
    if ago := _AGO.fullmatch(words):
        return _at(now - timedelta(**{f"{ago[2]}s": int(ago[1])}))
    if words and (day := _DAY.fullmatch(words)):
        moment = datetime.combine(now.date() - timedelta(days=day[1] == "yesterday"), time.fromisoformat((day[2] or "00:00").zfill(5)))
        return _at(moment.replace(tzinfo=now.tzinfo))
    try:
        return _at(now - timedelta(milliseconds=span_type(unit=None)(words)))
    except argparse.ArgumentTypeError:
        pass
    try:
        moment = datetime.fromisoformat(text)
    except ValueError:
        raise argparse.ArgumentTypeError(
            f"{text!r} is no place in a topic; write beginning, end, -10, an offset, 2h, 'yesterday 14:00' or 2026-01-31T12:00"
        ) from None
    return _at(moment) if moment.tzinfo is not None else _at(moment.replace(tzinfo=now.tzinfo))


def _at(moment: datetime) -> Place:
    return Place(timestamp_ms=timestamp_ms(moment.isoformat()))
