from datetime import UTC, time

import pytest

from odradek.base.time_of_day import parse_time_of_day


@pytest.mark.parametrize("text", ["24:00:00", "24:00", "T240000", "24:00:00.000Z"])
def test_end_of_the_day_does_not_become_its_start(text):
    with pytest.raises(ValueError, match="hour must be"):
        parse_time_of_day(text)


def test_other_times_are_parsed():
    assert parse_time_of_day("00:24:00") == time(0, 24)
    assert parse_time_of_day("23:59:59.5Z") == time(23, 59, 59, 500_000, UTC)
