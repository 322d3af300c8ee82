"""The values of `--from`, `--until` and `--before`."""

from __future__ import annotations

import argparse
import time
from datetime import datetime, timedelta, timezone

import pytest

from odradek.base.errors import InvalidInput
from odradek.cli.common.durations import timestamp_ms
from odradek.cli.common.offset_argument import offset_argument, zoned_offset_argument
from odradek.cli.common.where_argument import where_condition
from odradek.toolkit.selection.position import BEGINNING, END, Position

NOW = datetime(2026, 3, 2, 12, 30, tzinfo=timezone(timedelta(hours=1)))


def moment(text: str) -> Position:
    return Position(timestamp_ms=round(datetime.fromisoformat(text).timestamp() * 1000))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("beginning", BEGINNING),
        ("End", END),
        ("17", Position(offset=17)),
        ("-10", Position(offset=-10)),
        ("2h", moment("2026-03-02T10:30+01:00")),
        ("2 hours  ago", moment("2026-03-02T10:30+01:00")),
        ("yesterday 14:00", moment("2026-03-01T14:00+01:00")),
        ("yesterday", moment("2026-03-01T00:00+01:00")),
        ("9:05", moment("2026-03-02T09:05+01:00")),
        ("2026-01-31T12:00", moment("2026-01-31T12:00+01:00")),
        ("2026-01-31T12:00Z", moment("2026-01-31T12:00+00:00")),
    ],
)
@pytest.mark.usefixtures("central_european_time")
def test_place_is_understood(text: str, expected: Position) -> None:
    assert offset_argument(text, now=NOW) == expected


@pytest.mark.parametrize("text", ["", "soon", "25:00 o'clock", "2 fortnights ago", "25:00", "99999999999 weeks ago"])
def test_what_is_no_place_is_refused_with_examples(text: str) -> None:
    with pytest.raises(argparse.ArgumentTypeError, match="write beginning, end, -10"):
        offset_argument(text, now=NOW)


@pytest.fixture
def central_european_time():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.usefixtures("central_european_time")
def test_time_without_a_zone_uses_the_utc_offset_of_its_date_and_names_the_zone():
    summer = offset_argument("2026-07-01T12:00", now=NOW)

    assert summer == moment("2026-07-01T12:00+02:00")
    assert summer.zone_note == "'2026-07-01T12:00' is read as 2026-07-01T12:00:00+02:00 (local time, CEST)"
    assert offset_argument("2h").zone_note is offset_argument("2026-07-01T12:00Z").zone_note is None


def test_time_before_1970_does_not_become_a_special_timestamp_of_list_offsets():
    assert offset_argument("1969-12-31T23:59:59.999Z").timestamp_ms == 0


@pytest.mark.usefixtures("central_european_time")
@pytest.mark.parametrize(
    "parse", [timestamp_ms, zoned_offset_argument, lambda text: where_condition(f"offset > 1 and timestamp >= {text!r}")]
)
def test_options_that_mean_utc_reject_a_time_that_means_another_instant_elsewhere(parse):
    remedy = r"write 2026-07-01T12:00:00Z for UTC, or 2026-07-01T12:00:00\+02:00 for local time"
    with pytest.raises((argparse.ArgumentTypeError, InvalidInput), match=remedy):
        parse("2026-07-01T12:00")
    assert parse("2026-07-01T12:00:00Z")
    assert parse("2026-07-01T12:00:00+02:00")


def test_time_needs_no_zone_on_a_machine_that_uses_utc():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "UTC")
        time.tzset()
        instants = {parse("2026-07-01T12:00").timestamp_ms for parse in (offset_argument, zoned_offset_argument)}
        instants.add(timestamp_ms("2026-07-01T12:00"))
    time.tzset()
    assert instants == {moment("2026-07-01T12:00Z").timestamp_ms}
