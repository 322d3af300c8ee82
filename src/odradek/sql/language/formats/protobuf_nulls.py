"""Rejects a row whose NULL a Protobuf field would turn into its default, such as 0 or an empty array.

Whether a field can be absent depends on the schema that the writer uses, which may be a registered one. So the record is read back.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from odradek.sql.errors import FormatError
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import Row
from odradek.sql.sqlstates import NULL_NOT_ALLOWED

# The default with which a persistent query has this check.
PROTOBUF_NULLS: Final = "protobuf-nulls"
_HINT: Final = (
    "Write another value, for example with COALESCE. "
    "A field that is not an array or a map keeps NULL if it is optional, as with VALUE_PROTOBUF_NULLABLE_REPRESENTATION = 'OPTIONAL'."
)


def may_lose_nulls(spec: FormatSpec) -> bool:
    return spec.name.startswith("PROTOBUF")


def check_nulls(row: Sequence[Any], data: bytes | None, read: Callable[[bytes], Row | None], columns: Sequence[Column]) -> None:
    """`data` is the serialized row. Raises FormatError."""
    if data is None or not any(map(_has_null, row)):
        return
    for column, written, stored in zip(columns, row, read(data) or (), strict=False):
        if _has_lost_null(written, stored):
            message = f"The Protobuf field of the column {column.standard_name} cannot store NULL, and would be read as its default value."
            raise FormatError(message, hint=_HINT, sqlstate=NULL_NOT_ALLOWED)


def _has_null(value: Any) -> bool:
    if isinstance(value, dict):
        return any(map(_has_null, value.values()))
    if isinstance(value, list):
        return any(map(_has_null, value))
    return value is None


def _has_lost_null(written: Any, stored: Any) -> bool:
    if isinstance(written, dict) and isinstance(stored, dict):
        return any(_has_lost_null(item, stored.get(key)) for key, item in written.items())
    if isinstance(written, list) and isinstance(stored, list):
        return any(map(_has_lost_null, written, stored))
    return written is None and stored is not None
