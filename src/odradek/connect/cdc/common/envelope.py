"""Builds Debezium's change events: `{"before": ..., "after": ..., "source": ..., "op": "u", "ts_ms": ...}`, keyed by the primary key."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from hashlib import blake2b
from types import NoneType
from typing import Any, Final, NamedTuple
from zlib import crc32

from odradek.changes.catalog import ROW_KEY
from odradek.connect.cdc.common.exclusion_guard import Exposure
from odradek.connect.cdc.common.selection import Mask, Selection
from odradek.connect.cdc.common.settings import CdcSettings
from odradek.connect.data.database_table import Table
from odradek.connect.data.losses import Loss, count_loss
from odradek.connect.data.record import ConnectHeader, ConnectRecord
from odradek.connect.data.schema import BYTES, INT64, STRING, Schema, replace_schema, struct_of
from odradek.connect.plugin.errors import ConnectError

log = logging.getLogger("odradek.connect")

_OPTIONAL_INT64: Final = INT64.as_optional()
_TRANSACTION: Final = struct_of(
    {"id": STRING, "total_order": INT64, "data_collection_order": INT64}, name="event.block", version=1, is_optional=True
)
Values = Sequence[Any]
# Kafka allows 249, and the names of a topic's groups and subjects are longer.
_TOPIC_CHARACTERS_MAX: Final = 220
_AVRO_IF_NEEDED: Final = "avro_if_needed"


class UnconvertibleValue(ConnectError):
    """A column's value does not fit its schema."""


class _OddValue(UnconvertibleValue):
    def __init__(self, column: str, reason: str) -> None:
        super().__init__(f"cannot convert a value of {column}: {reason}. Change that value in the database")
        self.reason = reason


class Unchanged:
    """A large value that an update did not change, and that is not in the database's log."""


UNCHANGED: Final = Unchanged()


class OddRow(dict[str, Any]):
    """With `table.catalog`, a row with substitutes for the values that do not fit their types. `reasons` is by column."""

    reasons: dict[str, str]


class Column(NamedTuple):
    """`read` converts a non-null value for `schema`, or raises ValueError or OverflowError. `is_text` marks character columns."""

    schema: Schema
    read: Callable[[Any], Any]
    is_text: bool = False
    length_max: int | None = None
    is_omitted: bool = False


class Layout(NamedTuple):
    """`columns` is in the order of the values in a row, `field_order` in that of the fields, and `primary_key` in that of the key.

    For `lineage` and `former_parents`, see `Selection`.
    """

    target: Table
    lineage: Sequence[Table]
    columns: Mapping[str, Column]
    field_order: Sequence[str]
    primary_key: Sequence[str]
    former_parents: Sequence[Table] = ()
    exposure: Exposure = Exposure()


class EventField(NamedTuple):
    """`position` is the index of the value in a row. `if_null` is only set for a column that is masked with asterisks."""

    name: str
    position: int
    schema: Schema
    read: Callable[[Any], Any]
    if_null: str | None = None


class ChangeEvents:
    """Builds the records of one version of a table."""

    # The columns whose fields are optional only because an old row can lack them.
    not_null_columns: Collection[str] = ()

    def __init__(
        self, settings: CdcSettings, selection: Selection, layout: Layout, source_schema: Schema, headers: Sequence[ConnectHeader]
    ) -> None:
        """Raises ConnectError if a mask cannot be applied."""
        self._settings, self._headers = settings, headers
        self.table = layout.target
        self.is_signal_table = selection.is_signal_table(layout.target)
        # The index of each column in a row.
        self.positions = {name: position for position, name in enumerate(layout.columns)}
        self.topic = table_topic(settings, layout.target)
        rank = {name: index for index, name in enumerate(layout.field_order)}
        names = sorted(layout.columns, key=lambda name: rank.get(name, len(rank)))
        keys = selection.key_columns(layout.lineage, names) or [name for name in layout.primary_key if name in layout.columns]
        published = {name for name in names if selection.has_column(layout.lineage, name, layout.former_parents)}
        published -= {name for name in names if layout.columns[name].is_omitted and name not in keys}
        # A schema would reveal their defaults.
        published -= {name for name in names if name.lower() in layout.exposure.columns and name not in keys}
        fields = {}
        self.masked_fields: set[str] = set()
        field_mode = _AVRO_IF_NEEDED if settings.table_catalog else settings.field_name_adjustment_mode
        for position, (name, kind) in enumerate(layout.columns.items()):
            if name not in keys and name not in published:
                continue
            field = EventField(_adjusted(name, field_mode), position, kind.schema, kind.read)
            if (mask := selection.mask([*layout.lineage, *layout.former_parents], name)) is not None:
                clear, field = field, _masked(field, mask, kind, f"{self.table}.{name}", is_key=name in keys)
                self.masked_fields.add(field.name)
                if settings.is_debezium and field is not clear:
                    note = {"truncateLength": str(mask.length)} if mask.kind == "truncate" else {"masked": "true"}
                    field = field._replace(schema=replace_schema(field.schema, parameters=note))
            fields[name] = field._replace(schema=field.schema.as_optional()) if kind.schema.is_optional else field
        self.key_columns = keys
        # Why its events could reveal an excluded column, if they could.
        self.exposure = selection.key_exposure(layout.lineage, keys) or layout.exposure.problem
        self._keys = [fields[name] for name in keys]
        self._fields = [fields[name] for name in names if name in published]
        # The field of each published column, in the table's order.
        self.field_names = {name: fields[name].name for name in names if name in published}
        # Whether the record key is a digest of the row, which `repair.row_counts` completes.
        self.has_row_keys = settings.table_catalog and not keys
        if len({one.name for one in fields.values()}) < len(fields):
            raise ConnectError(f"field.name.adjustment.mode gives two columns of {self.table} the same name; use avro_unicode")

        schema_mode = "avro" if settings.table_catalog else settings.schema_name_adjustment_mode
        namespace = ".".join(_adjusted(part, schema_mode) for part in self.topic.split("."))
        row = struct_of({one.name: one.schema for one in self._fields}, name=f"{namespace}.Value", is_optional=True)
        self._key_schema = struct_of({one.name: one.schema for one in self._keys}, name=f"{namespace}.Key") if keys else None
        if self.has_row_keys:
            self._key_schema = struct_of({ROW_KEY: STRING}, name=f"{namespace}.Key")
        envelope: dict[str, Schema] = {"before": row, "after": row, "source": source_schema}
        if settings.is_debezium or settings.provide_transaction_metadata:
            envelope["transaction"] = _TRANSACTION
        envelope |= {"op": STRING, "ts_ms": _OPTIONAL_INT64, "ts_us": _OPTIONAL_INT64, "ts_ns": _OPTIONAL_INT64}
        self.schema = struct_of(envelope, name=f"{namespace}.Envelope", version=2 if settings.is_debezium else 1)
        self._empty_event: dict[str, Any] = dict.fromkeys(envelope)
        # Plain tuples unpack faster than named ones.
        self._readers_by_position = [(one.name, one.position, one.read) for one in self._fields]
        self._has_asterisks = any(one.if_null is not None for one in self._fields)

    def record(self, operation: str, before: Values | None, after: Values | None, source: Mapping[str, Any], now_ms: int) -> ConnectRecord:
        """One change event. Raises ConnectError if a value cannot be converted."""
        if self.exposure:
            raise UnconvertibleValue(self.exposure)
        value = self._empty_event.copy()
        if before is not None:
            value["before"] = self._row(before)
        if after is not None:
            value["after"] = self._row(after)
        value["source"], value["op"] = source, operation
        value["ts_ms"], value["ts_us"], value["ts_ns"] = now_ms, now_ms * 1_000, now_ms * 1_000_000
        record = ConnectRecord(self.topic, value)
        record.value_schema, record.headers = self.schema, self._headers
        if self._keys and (row := after or before):
            record.key, record.key_schema, image = {}, self._key_schema, value["after" if after else "before"]
            for field in self._keys:
                record.key[field.name] = image[field.name] if field.name in image else self._value(field, row[field.position])
        elif self.has_row_keys and (before is not None or after is not None):
            record.key, record.key_schema = (
                {ROW_KEY: row_digest(self.schema, value["before" if after is None else "after"])},
                self._key_schema,
            )
        return record

    def convert_columns(self, columns: Sequence[Sequence[Any]]) -> tuple[dict[str, Sequence[Any]], dict[str, Sequence[Any]]]:
        """The fields of many keys and rows, by name. A value that cannot be converted becomes an exception, which no schema accepts."""
        fields = {field.name: field for field in (*self._keys, *self._fields)}
        values = {name: _converted(field, columns[field.position]) for name, field in fields.items()}
        return {field.name: values[field.name] for field in self._keys}, {field.name: values[field.name] for field in self._fields}

    def change(
        self, operation: str, before: Values | None, after: Values | None, source: Mapping[str, Any], now_ms: int
    ) -> list[ConnectRecord]:
        """The records of one changed row, with the tombstone of a delete. Raises ConnectError if a value cannot be converted."""
        # The records of the signal table carry the progress of incremental snapshots.
        if operation in self._settings.skipped_operations and not self.is_signal_table:
            return []
        is_moved = before is not None and self.key_has_changed(before, after)
        if operation != "d" and not is_moved:
            return [self.record(operation, before, after, source, now_ms)]
        records = [self.record("d", before, None, source, now_ms)]
        if self._settings.tombstones_on_delete and records[0].key is not None:
            records.append(records[0].with_value(None))
        if is_moved:
            records.append(self.record("c", None, after, source, now_ms))
            for record in records if self._settings.is_debezium and self._keys else ():
                name, other = ("oldkey", records[0]) if record is records[-1] else ("newkey", records[-1])
                key = {one.name: one.schema.default if other.key[one.name] is None else other.key[one.name] for one in self._keys}
                record.headers = (ConnectHeader(f"__debezium.{name}", key, other.key_schema), *self._headers)
        return records

    def key_has_changed(self, before: Values | None, after: Values | None) -> bool:
        """Whether an update moves a row to another key, which is published as a delete and a create."""
        if before is None or after is None:
            return False
        if self.has_row_keys:
            return True
        if self._settings.is_debezium:
            # Different values can have one key, such as a zero date and its column's default. NaN equals itself only as text.
            return any(repr(self._value(one, before[one.position])) != repr(self._value(one, after[one.position])) for one in self._keys)
        return any(before[one.position] != after[one.position] for one in self._keys)

    @property
    def key_schema(self) -> Schema | None:
        return self._key_schema

    def source_types(self) -> dict[str, str]:
        """The database's types of those fields whose values would compare or print differently with the type of their schema."""
        types = {field.name: self._source_type(field) for field in (*self._keys, *self._fields)}
        return {name: source_type for name, source_type in types.items() if source_type}

    def _source_type(self, field: EventField) -> str:
        return "real" if field.schema.type == "float32" else ""

    def lacks_key(self, row: Values) -> bool:
        """Whether a column of the record key is null."""
        return any(row[one.position] is None for one in self._keys)

    def _row(self, values: Values) -> dict[str, Any]:
        if not self._has_asterisks and UNCHANGED not in values:
            try:
                return {
                    name: None if (text := values[position]) is None else read(text) for name, position, read in self._readers_by_position
                }
            except ValueError, OverflowError:
                pass  # `_value` handles the column that failed
        return self._with_values({}, self._fields, values)

    def _with_values(self, row: dict[str, Any], fields: Sequence[EventField], values: Values) -> dict[str, Any]:
        """The row with these fields set. It becomes an OddRow if necessary."""
        for field in fields:
            try:
                row[field.name] = self._value(field, values[field.position])
            except _OddValue as error:
                if field in self._keys or not (field.schema.is_optional or self._settings.zero_substitutes):
                    raise
                if not isinstance(row, OddRow):
                    row = OddRow(row)
                    row.reasons = {}
                row[field.name] = None if field.schema.is_optional else self._zero(field)
                row.reasons[list(self.positions)[field.position]] = error.reason
        return row

    def _zero(self, field: EventField) -> Any:
        """The substitute in a column that is NOT NULL."""
        return ""

    def _value(self, field: EventField, text: Any) -> Any:
        if text is None or field.if_null is not None:
            return field.if_null
        try:
            return field.read(text)
        except (ValueError, OverflowError) as error:
            return self._on_failure(field, str(error))

    def _on_failure(self, field: EventField, reason: str) -> Any:
        mode = self._settings.event_converting_failure_handling_mode.lower()
        column = f"{self.table}.{field.name}"
        if self._settings.table_catalog:
            raise _OddValue(column, reason.partition(", but ")[0])
        if mode == "fail" or not field.schema.is_optional:
            raise UnconvertibleValue(
                f"cannot convert a value of {column}: {reason}. column.text.list publishes the column as text, and column.exclude.list "
                "omits it. If the column is optional, event.converting.failure.handling.mode=warn publishes null instead."
            )
        count_loss(Loss.VALUE)
        if mode == "warn":
            log.warning("a column value was replaced with null", extra={"column": column, "reason": reason})
        return None


def _converted(field: EventField, column: Sequence[Any]) -> Sequence[Any]:
    if field.if_null is not None:
        return [field.if_null] * len(column)
    read, classes = field.read, set(map(type, column))
    if classes <= {read, NoneType}:
        return column
    try:
        if NoneType not in classes:
            return list(map(read, column))
        return [None if value is None else read(value) for value in column]
    except ValueError, OverflowError:
        return [None if value is None else _value_or_error(read, value) for value in column]


def _value_or_error(read: Callable[[Any], Any], value: Any) -> Any:
    try:
        return read(value)
    except (ValueError, OverflowError) as error:
        return error


def row_digest(event_schema: Schema, row: Mapping[str, Any], omitted: Collection[str] = ()) -> str:
    """It includes the types, so that a repair writes all rows again after a migration."""
    fields = event_schema.by_name["after"].fields
    content = [(field.name, field.schema.type, field.schema.name, row[field.name]) for field in fields if field.name not in omitted]
    return blake2b(ascii(content).encode(), digest_size=16).hexdigest()


def table_topic(settings: CdcSettings, table: Table) -> str:
    """The topic of a table's events, before any transformation."""
    if settings.table_catalog:
        return _unique_topic(settings.topic_prefix, table)
    return topic_name(settings.topic_delimiter.join((settings.topic_prefix, table.schema, table.name)))


def _unique_topic(prefix: str, table: Table) -> str:
    """A name that needs a change gets a checksum, because tables whose names are not in ASCII would otherwise share a topic."""
    parts = [re.sub(r"[^\w-]", "_", part, flags=re.ASCII) for part in (table.schema, table.name)]
    topic = ".".join((prefix, *parts))
    if parts == [table.schema, table.name] and len(topic) <= _TOPIC_CHARACTERS_MAX:
        return topic
    return f"{topic[:_TOPIC_CHARACTERS_MAX]}_{crc32(ascii(table[1:]).encode()):08x}"


def topic_name(text: str) -> str:
    """`text` with `_` for each character that Kafka forbids."""
    return re.sub(r"[^\w.-]", "_", text, flags=re.ASCII)


def _masked(field: EventField, mask: Mask, kind: Column, column: str, *, is_key: bool) -> EventField:
    read, is_string = field.read, field.schema.type == "string"
    if mask.kind == "truncate":
        if is_key or not (kind.is_text or field.schema.as_optional() == BYTES.as_optional()):
            return field
        return field._replace(read=lambda text: mask.apply(read(text)))
    # Debezium publishes the clear value in both of these cases.
    if is_key:
        raise ConnectError(f"{column} is masked, but the record key would reveal it: choose another key with message.key.columns")
    if not is_string:
        raise ConnectError(f"{column} cannot be masked, because it is not a string: omit it with column.exclude.list")
    if mask.kind == "asterisks":
        return field._replace(schema=STRING, if_null=mask.apply(""))
    return field._replace(schema=STRING, read=lambda text: mask.apply(read(text))[: kind.length_max])


def _adjusted(name: str, mode: str) -> str:
    """A name that is valid in Avro, unless the mode is `none`."""
    if mode == _AVRO_IF_NEEDED:
        is_valid = name.isascii() and name.isidentifier() and name != ROW_KEY
        mode = "none" if is_valid else "avro_unicode"
    match mode.lower():
        case "avro":
            return re.sub(r"\W|^(?=\d)", "_", name, flags=re.ASCII)
        case "avro_unicode":
            return re.sub(r"[^A-Za-z0-9]|^[0-9]", lambda found: f"_u{ord(found[0]):04x}", name)
    return name
