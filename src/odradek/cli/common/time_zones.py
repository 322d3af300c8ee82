"""Keeps a time without a zone from meaning two instants.

Most options read such a time as local time. The others follow Kafka's tools or a record's data, where it is UTC, so they accept it only if
the two agree.
"""

from __future__ import annotations

import argparse
import datetime


def as_unambiguous(text: str, parsed: datetime.datetime) -> datetime.datetime:
    """Return `parsed` with a zone. Raises ArgumentTypeError if it has none, and local time differs from UTC on that date."""
    if parsed.tzinfo is not None:
        return parsed
    try:
        local = parsed.astimezone()
    except ValueError, OverflowError:
        raise argparse.ArgumentTypeError(f"{text!r} is out of range") from None
    if local.utcoffset():
        raise argparse.ArgumentTypeError(
            f"{text!r} has no time zone; write {parsed.isoformat()}Z for UTC, or {local.isoformat()} for local time"
        )
    return parsed.replace(tzinfo=datetime.UTC)


def check_unambiguous(text: str) -> None:
    """Like `as_unambiguous`, for text that may not be a time at all."""
    try:
        parsed = datetime.datetime.fromisoformat(text)
    except ValueError:
        return
    as_unambiguous(text, parsed)
