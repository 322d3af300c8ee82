"""Recognizes dates, timestamps and durations in the strings of a JSON topic, for the standard dialect."""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from odradek.sql.language.types.sql_types import DATE, INTERVAL, ISO_DATE, TIMESTAMP_TZ, TIMESTAMP_US, SqlType

_ISO: Final = re.compile(
    r"(\d{4}-(?:0[1-9]|1[0-2])-[0-3]\d)(?:([T ]\d\d:\d\d(?::\d\d(?:\.\d{1,9})?)?)(Z|[+-]\d\d(?::?\d\d)?)?)?"
    r"|(-?P(?:-?\d+[YMD])*T(?:-?\d+(?:\.\d+)?[HMS])+)",
    re.ASCII,
)
# The forms that Arrow and the JSON format read alike, in RE2's syntax. With these years, no offset leads out of range.
_USUAL_DATE: Final = r"[1-8]\d{3}-\d\d-\d\d"
_USUAL_TIME: Final = r"[T ]([01]\d|2[0-3]):[0-5]\d:[0-5]\d(\.\d{1,6})?(Z|[+-](0\d|1[0-4]):[0-5]\d)?"
# By the last group that matches. A column has the latest type of its values.
TIME_TYPES: Final = (ISO_DATE, TIMESTAMP_US, TIMESTAMP_TZ, INTERVAL)
_ARROW_TYPES: Final[dict[SqlType, pa.DataType]] = {TIMESTAMP_US: pa.timestamp("us"), TIMESTAMP_TZ: pa.timestamp("us", "UTC")}


def time_type(text: str) -> SqlType | None:
    return TIME_TYPES[found.lastindex - 1] if (found := _ISO.fullmatch(text)) and found.lastindex else None


def widest(types: Collection[SqlType | None]) -> SqlType | None:
    """Return the type that holds all of these, or None."""
    if None in types or (INTERVAL in types and len(types) > 1):
        return None
    return next((one for one in reversed(TIME_TYPES) if one in types), None)


def lacks_offsets(values: Collection[object], sql_type: SqlType) -> bool:
    return sql_type == TIMESTAMP_TZ and any(isinstance(one, str) and time_type(one) in (DATE, TIMESTAMP_US) for one in values)


def parsed(texts: pa.Array, sql_type: SqlType) -> pa.Array:
    """Convert a whole column of dates or timestamps, and leave any other unchanged. Raises ArrowInvalid for an unusual value."""
    if sql_type == DATE:
        return texts.cast(pa.date32()).cast(pa.int32()).cast(pa.int64())
    return texts.cast(_ARROW_TYPES[sql_type]).cast(pa.int64()) if sql_type in _ARROW_TYPES else texts


def parsed_strictly(texts: pa.Array, sql_type: SqlType, *, is_inferred: bool = False) -> pa.Array:
    """Like `parsed`, for a column of a stream. In a declared one, a time without an offset is in UTC. Raises ArrowInvalid."""
    pattern = _USUAL_DATE if sql_type == DATE else _USUAL_DATE + _USUAL_TIME
    if pc.match_substring_regex(texts, f"^{pattern}$").false_count:
        raise pa.ArrowInvalid("a time has an unusual form")
    if sql_type == DATE or is_inferred:
        return parsed(texts, sql_type)
    # Arrow takes long to reject a column, so the first value decides. A mix of both forms is rejected.
    has_offset = any(time_type(text) == TIMESTAMP_TZ for text in texts.drop_null()[:1].to_pylist())
    return parsed(texts, TIMESTAMP_TZ if has_offset else TIMESTAMP_US)
