"""Builds the change events of PostgreSQL's tables."""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import Any, Final, NamedTuple, final

from odradek.connect.cdc.common.envelope import ChangeEvents, Column, EventField, Layout, Unchanged, Values
from odradek.connect.cdc.common.exclusion_guard import Exposure
from odradek.connect.cdc.common.record_format import at_time, source_schema, source_template
from odradek.connect.cdc.common.selection import Selection
from odradek.connect.cdc.postgres.column_values import ColumnReaders, unavailable_value
from odradek.connect.cdc.postgres.defaults import default_value, zero_value
from odradek.connect.cdc.postgres.generated import GeneratedColumn
from odradek.connect.cdc.postgres.pgoutput import Origin
from odradek.connect.cdc.postgres.settings import ChangesSettings
from odradek.connect.cdc.postgres.source_types import database_collation_of, source_type_of
from odradek.connect.data.database_table import Table
from odradek.connect.data.debezium_types import ENUM
from odradek.connect.data.losses import Loss, count_loss
from odradek.connect.data.record import ConnectHeader, ConnectRecord
from odradek.connect.data.schema import INT64, OPTIONAL_STRING, STRING, replace_schema
from odradek.connect.databases.postgres.column_types import ColumnType, TableColumn

log = logging.getLogger("odradek.connect")

CONNECTOR: Final = "postgresql"
_OPTIONAL_INT64: Final = INT64.as_optional()
_SOURCE: Final = {"schema": STRING, "table": STRING, "txId": _OPTIONAL_INT64, "lsn": _OPTIONAL_INT64, "xmin": _OPTIONAL_INT64}
_ORIGIN: Final = {"origin": OPTIONAL_STRING, "origin_lsn": _OPTIONAL_INT64}
# The types with values that their fields cannot hold: NaN, infinity, or unusual bounds.
_ODD_TYPES: Final = frozenset({"numeric", "interval", "array"})


class TableLayout(NamedTuple):
    """`columns` is in the order of the values in a row. `field_order` is the column order of `target`, which a partition may not share.

    `catalog` has the current definitions of the columns, whose constraints and defaults are not in the WAL. `has_null_labels` makes the
    elements of enum arrays optional; Debezium always declares them as required.
    """

    target: Table
    lineage: Sequence[Table]
    columns: Mapping[str, ColumnType]
    field_order: Sequence[str]
    primary_key: Sequence[str]
    record_key: Sequence[str]
    catalog: Mapping[str, TableColumn]
    former_parents: Sequence[Table] = ()
    has_null_labels: bool = False
    deferrable_keys: Sequence[set[str]] = ()
    # The last columns, which the WAL lacks.
    computed: Sequence[GeneratedColumn] = ()
    # See `LoggedExposure`.
    exposure: Exposure = Exposure()
    recheck_id: int | None = None


@final
class TableSource:
    """Builds the `source` field of a table's events."""

    def __init__(self, settings: ChangesSettings, table: Table) -> None:
        self.schema = source_schema(settings, CONNECTOR, _SOURCE | _ORIGIN if settings.is_debezium else _SOURCE)
        names = {"db": settings.database_dbname, "schema": table.schema, "table": table.name}
        self._source = source_template(settings, CONNECTOR, self.schema) | names
        self._time_us: int | None = None

    def at(
        self, time_us: int, transaction_id: int | None, lsn: int | None, previous_lsn: int = 0, origin: Origin | None = None
    ) -> dict[str, Any]:
        """`previous_lsn` is the end of the previous transaction, if it is known."""
        if time_us != self._time_us:
            self._source, self._time_us = at_time(self._source, time_us), time_us
        source = self._source.copy()
        source["txId"], source["lsn"] = transaction_id, lsn
        if "sequence" in source:
            source["sequence"] = f'["{previous_lsn}","{lsn}"]' if previous_lsn else f'[null,"{lsn}"]'
            if origin is not None:
                source["origin"], source["origin_lsn"] = origin
        return source


@final
class TableRecords(ChangeEvents):
    """Builds the records of one version of a table."""

    _settings: ChangesSettings

    def __init__(
        self, settings: ChangesSettings, selection: Selection, readers: ColumnReaders, headers: Sequence[ConnectHeader], layout: TableLayout
    ) -> None:
        """Raises ConnectError if a mask cannot be applied."""
        self._selection, self._readers, self.layout = selection, readers, layout
        catalog = layout.catalog if settings.is_debezium else {}
        not_null = [name for name in layout.columns if name in catalog and not catalog[name].is_nullable]
        # `before` has the type of `after`, and the WAL can have only the key of a deleted row. A change of the replica identity must not
        # change the schema, because a registry rejects a field that becomes required.
        key_columns = selection.key_columns(layout.lineage, layout.columns) or layout.record_key
        self._required = [name for name in not_null if settings.zero_substitutes or name in key_columns]
        columns, fillers = {}, {}
        self._enum_arrays: list[int] = []
        omits_unknown = settings.is_debezium and settings.include_unknown_datatypes is False
        for position, (name, kind) in enumerate(layout.columns.items()):
            schema, read = reader = readers.reader_of(kind)
            if settings.is_debezium and not layout.has_null_labels and schema.items and schema.items.name == ENUM.name:
                schema = replace_schema(schema, items=replace_schema(schema.items, is_optional=False))
                self._enum_arrays.append(position)
            is_required = name in self._required if name in catalog else name in layout.primary_key
            default = default_value(catalog[name], kind, reader) if name in catalog else None
            schema = replace_schema(schema, is_optional=schema.is_optional or not is_required, default=default)
            if name in self._required:
                fillers[position] = zero_value(kind, reader) if default is None else default
            columns[name] = Column(
                schema, read, kind.name in ("text", "varchar", "bpchar", "citext"), kind.length_max, omits_unknown and kind.is_unknown
            )
        key = layout.record_key
        if not settings.is_debezium:
            key = [name for name in dict.fromkeys((*layout.field_order, *columns)) if name in layout.primary_key]
        shared = Layout(layout.target, layout.lineage, columns, layout.field_order, key, layout.former_parents, layout.exposure)
        source = TableSource(settings, layout.target)
        super().__init__(settings, selection, shared, source.schema, headers)
        self.source = source.at
        self.not_null_columns = [name for name in not_null if name not in self._required and layout.columns[name].name not in _ODD_TYPES]
        # Set while the unchanged values of a row are in neither the WAL nor the table, so that a later event replaces the row.
        self.is_superseded = False
        # Whether its events keep UNCHANGED, until they are completed with the row's earlier values.
        self.defers_large_values = settings.table_catalog and bool(self.key_columns)
        self.has_deferrable_key = set(self.key_columns) in layout.deferrable_keys
        self._reported_columns: set[str] = set()
        self._fillers = {one.name: fillers[one.position] for one in self._fields if one.position in fillers}

    def record(self, operation: str, before: Values | None, after: Values | None, source: Mapping[str, Any], now_ms: int) -> ConnectRecord:
        record = ChangeEvents.record(self, operation, before, after, source, now_ms)
        for position in self._enum_arrays:
            if "NULL" in f"{before and before[position]}{after and after[position]}":
                record.value_schema = self._with_null_labels.schema
                if any(one.position == position for one in self._keys):
                    record.key_schema = self._with_null_labels._key_schema
        return record

    @cached_property
    def _with_null_labels(self) -> TableRecords:
        return TableRecords(self._settings, self._selection, self._readers, self._headers, self.layout._replace(has_null_labels=True))

    def accepting(self, row: Values) -> TableRecords:
        """A builder whose schema allows the nulls of a whole row, which may be older than a NOT NULL constraint."""
        if not (nulls := [name for name in self._required if row[self.positions[name]] is None]):
            return self
        catalog = {name: one._replace(is_nullable=True) if name in nulls else one for name, one in self.layout.catalog.items()}
        return TableRecords(self._settings, self._selection, self._readers, self._headers, self.layout._replace(catalog=catalog))

    @cached_property
    def without_key_defaults(self) -> TableRecords:
        """A builder for a delete whose key is not in the WAL. Converters would replace the null with the default, another row's key."""
        positions = {one.position for one in self._keys if one.schema.default is not None or not self._settings.zero_substitutes}
        catalog = {
            name: one._replace(is_nullable=True, default=None) if self.positions.get(name) in positions else one
            for name, one in self.layout.catalog.items()
        }
        return TableRecords(self._settings, self._selection, self._readers, self._headers, self.layout._replace(catalog=catalog))

    def _source_type(self, field: EventField) -> str:
        name, kind = list(self.layout.columns.items())[field.position]
        return source_type_of(kind, field.schema, self.layout.catalog.get(name), self._readers.printed_money_scale)

    def source_types(self) -> dict[str, str]:
        return super().source_types() | database_collation_of(self.layout.catalog.values())

    def lacks_values(self, row: Values) -> bool:
        """Whether a published column has an unchanged TOASTed value."""
        return any(isinstance(row[one.position], Unchanged) for one in self._fields)

    def publishes_clear(self, column: str) -> bool:
        """Whether events have the column without a mask."""
        return column in self.field_names and self._selection.mask(self.layout.lineage, column) is None

    def complete(self, record: ConnectRecord, row: Values) -> None:
        """Replace what an event's new row lacks with the values of `row`."""
        image = record.value["after"]
        missing = [field for field in self._fields if isinstance(image[field.name], Unchanged)]
        record.value["after"] = self._with_values(image, missing, row)

    def _zero(self, field: EventField) -> Any:
        return self.empty_value(field.name)

    def empty_value(self, field_name: str) -> Any:
        """Null, unless the field is required."""
        return self._fillers.get(field_name)

    def fill_required(self, before: dict[str, Any]) -> None:
        """With `zero.substitutes`, complete an old row that has only its replica identity with defaults or zeros, as Debezium does."""
        before.update({name: filler for name, filler in self._fillers.items() if before[name] is None})

    def _value(self, field: EventField, text: Any) -> Any:
        if isinstance(text, Unchanged) and field.if_null is None:
            if self.defers_large_values:
                return text
            if self.is_superseded:
                count_loss(Loss.VALUE)
                return self._fillers.get(field.name)
            found = unavailable_value(field.schema, self._settings.unavailable_value_placeholder)
            reason = "the WAL omits an unchanged TOASTed value without REPLICA IDENTITY FULL, and this type has no placeholder"
            if found is None:
                return self._on_failure(field, reason)
            count_loss(Loss.VALUE)
            if field.name not in self._reported_columns:
                self._reported_columns.add(field.name)
                log.warning("an unchanged large value was published as a placeholder", extra={"column": f"{self.table}.{field.name}"})
            return found
        return super()._value(field, text)
