"""Java's date patterns. The tests of Connect's timestamp transformations cover parsing."""

from datetime import datetime, timedelta, timezone

import pytest

from odradek.base.errors import SettingError
from odradek.base.java_dates import JavaDateFormat

IN_INDIA = datetime(2026, 1, 2, 3, 4, 5, 250_000, timezone(timedelta(hours=5, minutes=30)))


def test_datetime_is_formatted_in_utc_unless_its_own_zone_is_requested():
    date_format = JavaDateFormat("yy-M-dd 'at' HH''mm:ss.SSS Z XXX")

    assert date_format.format(IN_INDIA) == "26-1-01 at 21'34:05.250 +0000 Z"
    assert date_format.format(IN_INDIA, in_own_zone=True) == "26-1-02 at 03'04:05.250 +0530 +05:30"


def test_unknown_letter_is_rejected():
    with pytest.raises(SettingError, match="Q"):
        JavaDateFormat("Q")
