"""Python's own errors get their SQLSTATE from their messages, which change between its releases."""

import math
from datetime import date, time, timedelta

import pytest

from odradek.sql.sqlstates import DATETIME_OVERFLOW, INVALID_PARAMETER, OUT_OF_RANGE, sqlstate_of


@pytest.mark.parametrize(
    ("function", "arguments", "sqlstate"),
    [
        (date, (2026, 2, 30), DATETIME_OVERFLOW),
        (date, (2026, 13, 1), DATETIME_OVERFLOW),
        (date, (10_000, 1, 1), DATETIME_OVERFLOW),
        (time, (25,), DATETIME_OVERFLOW),
        (date.max.__add__, (timedelta(days=1),), DATETIME_OVERFLOW),
        (math.sqrt, (-1,), OUT_OF_RANGE),
        (math.log, (0,), OUT_OF_RANGE),
        (math.acos, (2,), OUT_OF_RANGE),
        (math.acosh, (0,), OUT_OF_RANGE),
        (math.atanh, (1,), OUT_OF_RANGE),
        (math.sin, (math.inf,), OUT_OF_RANGE),
        (math.pow, (-1, 0.5), OUT_OF_RANGE),
        (int, (math.nan,), OUT_OF_RANGE),
        (bytes.fromhex, ("zz",), INVALID_PARAMETER),
        (bytes.fromhex, ("a",), INVALID_PARAMETER),
    ],
)
def test_error_of_python_has_its_sqlstate(function, arguments, sqlstate):
    with pytest.raises((ValueError, OverflowError)) as raised:
        function(*arguments)

    assert sqlstate_of(raised.value) == sqlstate
