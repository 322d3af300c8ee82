"""Some rows of a table, selected by one column, both as SQL and as a test of records. It does no I/O."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from decimal import Decimal
from enum import StrEnum
from typing import Final

import msgspec

from odradek.connect.connectors import debezium_types as debezium

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)
_TIME_UNITS: Final = {
    debezium.DATE.name: timedelta(days=1),
    debezium.TIMESTAMP.name: timedelta(milliseconds=1),
    debezium.MICRO_TIMESTAMP.name: _MICROSECOND,
}


class ValueKind(StrEnum):
    INTEGER = "integer"
    # In microseconds since 1970.
    TIME = "time"
    # It is compared only for equality, because its order depends on a collation.
    TEXT = "text"


class RowRange(msgspec.Struct, frozen=True):
    """The rows with one of the `values` or, if there are none, those from `low` to before `high`. `condition` is the same in SQL."""

    column: str
    kind: ValueKind
    condition: str
    values: frozenset[int | str] = frozenset()
    low: int | None = None
    high: int | None = None

    def includes(self, value: object, schema_name: str | None) -> bool:
        """`value` is from a record. Raises ValueError unless the database would certainly decide the same."""
        comparable = self._comparable(value, schema_name)
        if self.values or isinstance(comparable, str):
            return comparable in self.values
        return (self.low is None or comparable >= self.low) and (self.high is None or comparable < self.high)

    def _comparable(self, value: object, schema_name: str | None) -> int | str:
        match value:
            case int() | Decimal() if self.kind is ValueKind.INTEGER and not isinstance(value, bool):
                return int(value)
            case str(text) if self.kind is ValueKind.TEXT:
                return text
            case str(text) if self.kind is ValueKind.TIME:
                return time_us(text)
            case int(count) if self.kind is ValueKind.TIME and schema_name in _TIME_UNITS:
                try:
                    # This rules out the numbers that stand for infinity, which are not in order.
                    time = _EPOCH + count * _TIME_UNITS[schema_name]
                except OverflowError as error:
                    raise ValueError(str(error)) from error
                return (time - _EPOCH) // _MICROSECOND
        raise ValueError(f"a record has no {self.kind} in {self.column}")


def time_us(text: str) -> int:
    """Of a date or a timestamp in ISO format. Raises ValueError."""
    time = datetime.fromisoformat(text)
    return (time.replace(tzinfo=time.tzinfo or UTC) - _EPOCH) // _MICROSECOND
