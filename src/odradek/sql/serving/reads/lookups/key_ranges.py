"""Narrows a table scan to the keys that a WHERE clause allows. The filter still applies to the rows that are read."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, NamedTuple, TypeAlias

from odradek.sql.language.formats.plain_formats import kafka_writer
from odradek.sql.language.formats.scalars import INTEGER_RANGES
from odradek.sql.language.syntax.expressions import Between, ColumnRef, Comparison, Expression, Literal, Logical
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import BIGINT, INTEGER, STRING, Row, SqlType

# The first serialized key, and the one before which a scan ends.
ByteRange: TypeAlias = tuple[bytes, bytes | None]

ALL_KEYS: Final[ByteRange] = (b"", None)
# Only the KAFKA format keeps the order of keys. Every other format writes these values differently.
_PROBES: Final[dict[SqlType, Any]] = {STRING: '"', INTEGER: -1, BIGINT: -1}


class KeyRange(NamedTuple):
    """Inclusive bounds of the only key column. None is unbounded."""

    type: SqlType
    low: Any = None
    high: Any = None

    def byte_ranges(self, encode_key: Callable[[Row], bytes | None]) -> list[ByteRange]:
        """Return the parts of a store with this key serializer that have the range."""
        if (self.low, self.high) == (None, None) or self.type not in _PROBES:
            return [ALL_KEYS]
        write, probe = kafka_writer(self.type), (_PROBES[self.type],)
        if encode_key(probe) != write(probe):
            return [ALL_KEYS]
        parts: list[tuple[Any, Any]] = [(self.low or "", self.high)]
        if self.type != STRING:
            lowest, highest = INTEGER_RANGES[self.type.base]
            low, high = _bound(max, self.low, lowest), _bound(min, self.high, highest)
            # Negative numbers are stored after the others.
            parts = [(max(low, 0), high), (low, min(high, -1))]
        ends = [(write((low,)) or b"", write((high,))) for low, high in parts if high is None or low <= high]
        return [(first, None if last is None else last + b"\0") for first, last in ends]


def key_range(condition: Expression | None, key: Column) -> KeyRange:
    match condition:
        case Logical(operator, left, right):
            one, other = key_range(left, key), key_range(right, key)
            lows, highs = (one.low, other.low), (one.high, other.high)
            if operator == "AND":
                return KeyRange(key.type, _bound(max, *lows), _bound(min, *highs))
            return KeyRange(key.type, None if None in lows else min(lows), None if None in highs else max(highs))
        case Between(operand, low, high):
            return key_range(Logical("AND", Comparison(">=", operand, low), Comparison("<=", operand, high)), key)
        case Comparison(operator, Literal() as value, ColumnRef() as column):
            swapped = key_range(Comparison(operator, column, value), key)
            return KeyRange(key.type, swapped.high, swapped.low)
        case Comparison(operator, ColumnRef(key.name), Literal(bound, kind)) if kind == key.type or {kind, key.type} == {INTEGER, BIGINT}:
            return KeyRange(key.type, bound if operator in ("=", ">", ">=") else None, bound if operator in ("=", "<", "<=") else None)
    return KeyRange(key.type)


def _bound(choose: Any, *values: Any) -> Any:
    return choose((one for one in values if one is not None), default=None)
