"""How the records of a followed table or of a view hold its rows, for the readers that have only Kafka and a schema registry.

The latest record of each key is a row, unless it is a tombstone or a delete event. The value has all columns, including those of the key.
"""

from __future__ import annotations

from enum import StrEnum

import msgspec

from odradek.changes.rows import RowType


class Encoding(StrEnum):
    """That of a value, or of each item of a list."""

    # The format's own type. JSON has bytes in base64.
    PLAIN = "plain"
    # Integers that count from 1970, or from midnight. `event_values` has those that stand for the infinities.
    DAYS = "days"
    MILLISECONDS = "milliseconds"
    MICROSECONDS = "microseconds"
    # A decimal's digits, or ISO 8601 in UTC.
    TEXT = "text"
    # Debezium's struct with the `scale` and the unscaled `value` of a decimal.
    SCALED = "scaled"


class LayoutColumn(msgspec.Struct, frozen=True, omit_defaults=True):
    """`field` is its name in the records. A column with a `problem` cannot be read, and the text has the remedy."""

    name: str
    field: str
    type: RowType = RowType("string")
    encoding: Encoding = Encoding.PLAIN
    is_nullable: bool = True
    problem: str = ""


class RecordLayout(msgspec.Struct, frozen=True):
    """`name` has no schema. `avro_schema` is the value's present schema, and is empty for JSON."""

    name: str
    topic: str
    avro_schema: str
    # Whether a value is a change event, whose field `after` has the row.
    has_events: bool
    columns: tuple[LayoutColumn, ...]
