"""Java's date patterns. `test_jdk_table.py` compares them with the JDK."""

from datetime import datetime, timedelta, timezone

import pytest

from odradek.base.errors import SettingError
from odradek.base.java.simple_date_format import JODA_LETTERS, SimpleDateFormat

IN_INDIA = datetime(2026, 1, 2, 3, 4, 5, 250_000, timezone(timedelta(hours=5, minutes=30)))


def test_datetime_is_formatted_in_utc_unless_its_own_zone_is_requested():
    date_format = SimpleDateFormat("yy-M-dd 'at' HH''mm:ss.SSS Z XXX")

    assert date_format.format(IN_INDIA) == "26-1-01 at 21'34:05.250 +0000 Z"
    assert date_format.format(IN_INDIA, in_own_zone=True) == "26-1-02 at 03'04:05.250 +0530 +05:30"


def test_unknown_letter_is_rejected():
    with pytest.raises(SettingError, match="Q"):
        SimpleDateFormat("Q")


def test_capital_y_is_the_week_year_except_in_joda_patterns():
    assert SimpleDateFormat("YYYY-ww").format(datetime(2023, 12, 31)) == "2024-01"
    assert SimpleDateFormat("YYYY xxxx-ww-e", JODA_LETTERS).format(datetime(2023, 12, 31)) == "2023 2023-52-7"
    assert SimpleDateFormat("YYYY xxxx-ww-e", JODA_LETTERS).format(datetime(2024, 12, 30)) == "2024 2025-01-1"


def test_impossible_date_is_rejected():
    with pytest.raises(ValueError, match="does not match"):
        SimpleDateFormat("yyyy-MM-dd").parse("2023-02-30")
