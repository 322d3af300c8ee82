"""Warns every reader of a change event that has null or zero instead of a value such as NaN."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from functools import lru_cache

from odradek.changes.channels import SUBSTITUTES_HEADER
from odradek.records.record import Header

log = logging.getLogger("odradek.serde")


def substituted_columns(headers: Iterable[Header], header_name: str = SUBSTITUTES_HEADER) -> str:
    """The names, separated by commas."""
    for name, value in headers:
        if name == header_name and value:
            return bytes(value).decode(errors="replace")
    return ""


def report_substitutes(topic: str, headers: Iterable[Header]) -> None:
    columns = substituted_columns(headers)
    if columns:
        _warn_once(topic, columns)


@lru_cache(maxsize=1_000)
def _warn_once(topic: str, columns: str) -> None:
    log.warning(
        "a change event has null or zero instead of a value that does not fit its type; list the column in TEXT COLUMNS",
        extra={"topic": topic, "columns": columns},
    )
