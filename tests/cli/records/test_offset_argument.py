"""Places in a topic in the words of people."""

from __future__ import annotations

import argparse
from datetime import datetime, timedelta, timezone

import pytest

from odradek.cli.common.offset_argument import BEGINNING, END, Place, place

NOW = datetime(2026, 3, 2, 12, 30, tzinfo=timezone(timedelta(hours=1)))


def moment(text: str) -> Place:
    return Place(timestamp_ms=round(datetime.fromisoformat(text).timestamp() * 1000))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("beginning", BEGINNING),
        ("End", END),
        ("17", Place(offset=17)),
        ("-10", Place(offset=-10)),
        ("2h", moment("2026-03-02T10:30+01:00")),
        ("2 hours  ago", moment("2026-03-02T10:30+01:00")),
        ("yesterday 14:00", moment("2026-03-01T14:00+01:00")),
        ("yesterday", moment("2026-03-01T00:00+01:00")),
        ("9:05", moment("2026-03-02T09:05+01:00")),
        ("2026-01-31T12:00", moment("2026-01-31T12:00+01:00")),
        ("2026-01-31T12:00Z", moment("2026-01-31T12:00+00:00")),
    ],
)
def test_place_is_understood(text: str, expected: Place) -> None:
    assert place(text, NOW) == expected


@pytest.mark.parametrize("text", ["", "soon", "25:00 o'clock", "2 fortnights ago"])
def test_what_is_no_place_is_refused_with_examples(text: str) -> None:
    with pytest.raises(argparse.ArgumentTypeError, match="write beginning, end, -10"):
        place(text, NOW)
