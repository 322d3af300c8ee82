"""Spans and moments as one writes them on a command line."""

from __future__ import annotations

import argparse

import pytest

from odradek.cli.common.durations import duration_ms, iso_text, span_type, timestamp_ms
from odradek.cli.main import argument_parser


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("500ms", 500),
        ("30", 30_000),
        ("30s", 30_000),
        ("1.5s", 1_500),
        ("15m", 900_000),
        ("2h", 7_200_000),
        ("7d", 604_800_000),
        ("PT1H30M", 5_400_000),
        ("P1DT1S", 86_401_000),
        ("pt0.25s", 250),
        ("0s", 0),
    ],
)
def test_duration_is_parsed_in_every_notation(text: str, expected: int) -> None:
    assert duration_ms(text) == expected


@pytest.mark.parametrize(
    ("option", "unit_ms"),
    [
        # As `kafka-transactions list` and `kafka-transactions find-hanging` take them.
        ("transaction list --duration-filter", 1),
        ("transaction find-hanging --max-transaction-timeout", 60_000),
        ("transaction list --running-longer-than", 1_000),
        ("transaction list --timeout", 1_000),
        ("transaction list --watch", 1_000),
    ],
)
def test_bare_number_counts_what_the_option_says(option: str, unit_ms: int) -> None:
    words = option.split()

    def given(text: str) -> object:
        options = vars(argument_parser().parse_args([*words, text]))
        return options["running_longer_than" if words[-1] == "--duration-filter" else words[-1].removeprefix("--").replace("-", "_")]

    assert (given("20"), given("7m")) == (20 * unit_ms, 420_000)


def test_negative_duration_filter_shows_everything_as_for_kafkas_tool() -> None:
    assert argument_parser().parse_args(["transaction", "list", "--duration-filter", "-5"]).running_longer_than == -1


def test_duration_of_a_reset_needs_a_unit() -> None:
    with pytest.raises(argparse.ArgumentTypeError, match=r"2 has no unit; use 2s, 2m, 2h or 2d"):
        span_type(unit=None)("2")
    assert span_type(unit=None)("PT2H") == span_type(unit=None)("2h") == 7_200_000


@pytest.mark.parametrize("text", ["", "soon", "-1s", "1 s", "P", "PT", "1w", "P1M", "٣s"])
def test_malformed_duration_is_refused(text: str) -> None:
    with pytest.raises(argparse.ArgumentTypeError, match="not a duration; use"):
        duration_ms(text)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("1970-01-01T00:00:01", 1_000),
        ("1970-01-01T00:00:01.250", 1_250),
        ("1970-01-01T00:00:01Z", 1_000),
        ("1970-01-01T01:00:01+01:00", 1_000),
        ("1970-01-02", 86_400_000),
    ],
)
def test_moment_without_a_zone_is_in_utc_as_for_kafkas_tools(text: str, expected: int) -> None:
    assert timestamp_ms(text) == expected


def test_malformed_time_is_refused() -> None:
    with pytest.raises(argparse.ArgumentTypeError, match="not a timestamp; use"):
        timestamp_ms("noon")


def test_moment_for_programs_is_in_utc_to_the_millisecond() -> None:
    assert iso_text(1_700_000_000_007) == "2023-11-14T22:13:20.007Z"
