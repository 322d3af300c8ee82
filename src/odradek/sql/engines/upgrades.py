"""Reads the errors in the state of data format 8 and earlier, which have nothing but their text.

That text can no longer change. No other module may decide anything from the message of one of our errors.
"""

from __future__ import annotations

from typing import Final

from odradek.sql import sqlstates

_WINDOW_FAILURES: Final = {
    "argument of NTILE": sqlstates.INVALID_NTILE,
    "argument of NTH_VALUE": sqlstates.INVALID_NTH_VALUE,
    "by zero": sqlstates.DIVISION_BY_ZERO,
    "interval out of range": sqlstates.DATETIME_OVERFLOW,
    "out of range": sqlstates.OUT_OF_RANGE,
    "overflow": sqlstates.OUT_OF_RANGE,
}


def window_sqlstate(stored: str) -> str | None:
    """For the failure of a window function in a view's state. Removing its row must cancel the count of that SQLSTATE."""
    return next((sqlstate for words, sqlstate in _WINDOW_FAILURES.items() if words in stored), None)


def unfit_column(stored: str) -> str:
    """For the reason why a value does not fit, in the checkpoint of a table's copy."""
    return stored.partition(": A value of ")[2].partition(" does not fit")[0]
