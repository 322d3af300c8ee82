"""The notices for columns of a Debezium table that can behave differently in the source database.

Change events do not name the source's types: a `char(n)` looks like any text. So the notices depend only on the table's own types.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from odradek.sql.types.schema import Column
from odradek.sql.types.sql_types import DOUBLE, INTERVAL, NUMERIC, STRING, nested_types

_DIFFERENCES: Final = {
    STRING: "A char(n) or uuid of the source compares as text, with its padding or in lower case.",
    DOUBLE: "A real of the source is widened to double precision, so 0.1 can read as 0.10000000149011612.",
    NUMERIC: "A numeric without a scale can arrive without its trailing zeros.",
    INTERVAL: "Unless the connector has interval.handling.mode=string, the months of an interval arrive as 30.4375 days each.",
}


def change_type_notices(columns: Sequence[Column], *, is_standard: bool) -> tuple[str, ...]:
    notices = []
    for sql_type in _DIFFERENCES if is_standard else (INTERVAL,):
        names = [one.standard_name for one in columns if sql_type in nested_types(one.type)]
        if names:
            notices.append(f"{_DIFFERENCES[sql_type]} This may affect: {', '.join(names)}.")
    return tuple(notices)
