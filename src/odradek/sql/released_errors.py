"""Recognizes the errors that release 0.5 and earlier send or have stored, which have nothing but their text.

That text can no longer change. No other module may decide anything from the message of one of our errors.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from odradek.sql import sqlstates
from odradek.sql.errors import SqlError

_WINDOW_FAILURES: Final = {
    "argument of NTILE": sqlstates.INVALID_NTILE,
    "argument of NTH_VALUE": sqlstates.INVALID_NTH_VALUE,
    "by zero": sqlstates.DIVISION_BY_ZERO,
    "interval out of range": sqlstates.DATETIME_OVERFLOW,
    "out of range": sqlstates.OUT_OF_RANGE,
    "overflow": sqlstates.OUT_OF_RANGE,
}


def lacks_route(error: SqlError) -> bool:
    """Whether the server predates the requested route. A headless server has the same status and error code for the routes it disables."""
    return error.message == "HTTP 404 Not Found"


def lacks_property(error: SqlError, name: str) -> bool:
    """Whether the server predates a property of WITH."""
    return name in error.message


def is_unknown_setting(warning: Mapping[str, Any]) -> bool:
    """For a validation warning of a Connect worker that predates the key `is_unknown`."""
    return "is not a known setting" in warning["message"]


def is_registry_denial(response: Mapping[str, Any]) -> bool:
    """For the dry run of a schema registry that predates the key `denied`."""
    return str(response.get("problem")).startswith("you may not ")


def window_sqlstate(stored: str) -> str | None:
    """For the failure of a window function in a view's state. Removing its row must cancel the count of that SQLSTATE."""
    return next((sqlstate for words, sqlstate in _WINDOW_FAILURES.items() if words in stored), None)


def unfit_column(stored: str) -> str:
    """For the reason why a value does not fit, in the checkpoint of a table's copy."""
    return stored.partition(": A value of ")[2].partition(" does not fit")[0]
