"""What a view can read."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Final

from odradek.client import Header
from odradek.sql.engines.adhoc.run import picker
from odradek.sql.errors import FormatError
from odradek.sql.language.catalog.model import PSEUDO_NAMES, ROWTIME, WINDOW_COLUMNS, Source, Upstream
from odradek.sql.language.catalog.skips import SkipSubject
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.json_coercion import CoercionError
from odradek.sql.language.formats.json_rounding import rounded_path
from odradek.sql.language.rows.source_rows import key_reader, record_reader, source_columns, topic_reader
from odradek.sql.language.syntax.watermarks import EXAMPLE
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import (
    BIGINT,
    DOUBLE,
    TIMESTAMP,
    TIMESTAMP_TZ,
    TIMESTAMP_US,
    DecimalType,
    Field,
    Row,
    StructType,
    nested_types,
)
from odradek.streams.records import RawRecord

# The smallest precision of a decimal in the schema of a change event.
_EVENT_PRECISION: Final = 64


@dataclass(frozen=True, eq=False)
class ViewSource:
    """A topic with fixed columns. Its readers raise FormatError for a record that should be skipped."""

    definition: Source
    columns: Sequence[Column]
    # The columns that `*` omits.
    hidden: frozenset[str]
    # False if the columns were inferred. Text that holds ISO times is then compared by time.
    is_declared: bool = True
    # For inferred columns in the standard dialect: a value must fit as in an ad hoc query, and numbers must not be ordered as text.
    checks_numbers: bool = False
    # For a source with a watermark, the partitions of its topic when the view was planned.
    partition_count: int = 1

    @property
    def name(self) -> str:
        return self.definition.name

    @property
    def topic(self) -> str:
        return self.definition.topic

    @cached_property
    def key(self) -> tuple[str, ...] | None:
        """The primary key of a table, or None if each record adds a row."""
        source = self.definition
        columns = (*source.schema.keys, *(WINDOW_COLUMNS if source.window else ()))
        return tuple(column.name for column in columns) if source.kind == "TABLE" and source.watermark is None else None

    @property
    def related_times(self) -> Sequence[tuple[str, int, int | None]]:
        """Like `Watermark.related`, for the column `Source.event_time`."""
        source = self.definition
        if source.timestamp is None or source.event_time != ROWTIME:
            return () if source.watermark is None else source.watermark.related
        column = source.schema.column(source.timestamp.column)
        if column is None or column.type not in (TIMESTAMP, TIMESTAMP_US, TIMESTAMP_TZ, BIGINT):
            return ()
        # ROWTIME is smaller than a column of milliseconds whose value appears to have a finer unit.
        return [(column.name, 0, 999 if column.type in (TIMESTAMP_US, TIMESTAMP_TZ) else None)]

    @property
    def watermark_advice(self) -> str:
        if not self.is_declared:
            return f"declare {self.name} as a stream with {EXAMPLE}"
        return f"run ALTER STREAM {self.name} ADD {EXAMPLE}"

    @property
    def is_table(self) -> bool:
        return self.key is not None

    @property
    def primary_key(self) -> Sequence[Column]:
        """The columns that determine all others, for GROUP BY."""
        source = self.definition
        return source.schema.keys if source.needs_every_key and source.view is None else ()

    @property
    def upstream(self) -> Upstream | None:
        return self.definition.upstream

    @property
    def captured(self) -> Source | None:
        """Set for a Debezium table, which is read with `ChangeRows` instead of the methods below."""
        return self.definition if self.definition.value_format.is_debezium else None

    @property
    def skip_subject(self) -> SkipSubject | None:
        return self.definition.skip_subject if self.is_declared else SkipSubject("TOPIC", self.topic, self.topic)

    def checked_doubles(self, names: Collection[str]) -> list[Column]:
        """Those of these columns whose doubles must be exact."""
        if not self.checks_numbers or self.definition.value_format.name != "JSON":
            return []
        return [column for column in self.definition.schema.values if column.name in names and DOUBLE in nested_types(column.type)]

    def value_formats(self, formats: Formats) -> Formats:
        return formats.for_inferred_columns() if self.checks_numbers else formats

    def open_keys(self, formats: Formats) -> Callable[[bytes | None, Sequence[Header]], Row]:
        return key_reader(self.definition, formats)

    def open_rows(self, formats: Formats, used: Sequence[int]) -> Callable[[RawRecord], Row | None]:
        """Takes the indexes of the columns to read, in any order. The reader returns None for a deletion."""
        source, names = self.definition, [self.columns[index].name for index in used]
        if not self.is_declared and source.schema.headers:
            read_row, doubles = topic_reader(source, self.value_formats(formats), used), self.checked_doubles(names)
            return _without_rounding(read_row, source, doubles) if doubles else read_row
        plain = {one.name for one in (*source.schema.keys, *source.schema.values)}
        if source.window is None and source.timestamp is None and {*names} <= plain:
            return _plain_reader(source, formats, names)
        stored = {column.name: index for index, column in enumerate(source_columns(source))}
        read, pick = record_reader(source, formats, set(names)), picker([stored[name] for name in names])
        return lambda record: None if (row := read(record)) is None else pick(row)


def declared(source: Source, columns: Sequence[Column] | None = None, hidden: frozenset[str] = PSEUDO_NAMES) -> ViewSource:
    """Describe a stream or a table. `columns` can change the order of its columns."""
    # The source is stored with the plan, which does not need its SQL text.
    definition = replace(source, statement="", view=source.view and replace(source.view, definition=""))
    return ViewSource(definition, columns or source_columns(source), hidden)


def with_wide_decimals(table: Source) -> Source:
    """A followed table as a view reads it, so that the view continues after the database has raised a column's precision."""
    if table.upstream is None:
        return table
    return replace(table, schema=replace(table.schema, columns=tuple(map(_widened, table.schema.columns))))


def _widened(column: Column) -> Column:
    if isinstance(column.type, DecimalType) and column.type.precision < _EVENT_PRECISION:
        return replace(column, type=DecimalType(_EVENT_PRECISION, column.type.scale))
    return column


def _without_rounding(read: Callable[[RawRecord], Row], source: Source, columns: Sequence[Column]) -> Callable[[RawRecord], Row]:
    row_type = StructType(tuple(Field(column.standard_name, column.type) for column in columns))

    def read_exactly(record: RawRecord) -> Row:
        row = read(record)
        if record.value is not None and (path := rounded_path(record.value, row_type)) is not None:
            error = CoercionError("A double would round the number", path)
            raise FormatError(f"Failed to deserialize value from topic: {source.topic}. {error}") from error
        return row

    return read_exactly


def _plain_reader(source: Source, formats: Formats, names: Sequence[str]) -> Callable[[RawRecord], Row | None]:
    """A faster `record_reader` for key and value columns only."""
    read_key, read_value = (
        key_reader(source, formats),
        formats.reader(source.value_format, source.schema.values, source.topic, False, set(names)),
    )
    pick = picker(list(map([column.name for column in source_columns(source)].index, names)))

    def read(record: RawRecord) -> Row | None:
        data, headers = record.value, record.headers
        return None if data is None or (value := read_value(data, headers)) is None else pick(read_key(record.key, headers) + value)

    return read
