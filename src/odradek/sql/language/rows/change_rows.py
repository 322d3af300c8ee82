"""Reads the records of a Debezium table as its declared columns, with the shared reader in `odradek.changes`.

An event that does not fit the declaration is no error, because a later one may replace its row. The row's tag records what is wrong.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import lru_cache
from typing import Any, Final, TypeAlias, final

from odradek.changes.differences import Cause, Copy, Difference, difference_texts, differences, is_same_key, tag_of, version_of
from odradek.changes.envelopes import DELETE, NO_PART, ROW_OPERATIONS, SCHEMAS_CACHED, TRUNCATE, Part, field_type
from odradek.changes.keys import written_identity
from odradek.changes.missing_values import MissingValue
from odradek.changes.order import TIMESTAMP, Stamp
from odradek.changes.reader import Change, ChangeReader
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.errors import SerdeError
from odradek.serde.formats.codec import open_codec
from odradek.serde.registered_schema import Schema
from odradek.sql.errors import FormatError, IncompleteChange, SqlError
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.change_columns import ColumnRules, TruncatedTime, is_verbatim
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.spec import DESCRIBED
from odradek.sql.language.rows.source_rows import header_reader, source_columns, timestamp_converter
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import Row, is_time
from odradek.streams.records import RawRecord
from odradek.values.conversion import Convert
from odradek.values.defaults import default_value
from odradek.values.model import ANY, Field, Type

# The key, the row of `source_columns`, the stamp and the tag. A delete has no row and no tag. If the event's key does not fit the
# PRIMARY KEY, the key is its identity in bytes, and there is no row.
ChangeRow: TypeAlias = tuple[Row | bytes, Row | None, Stamp, str]
# The index of a column, the name of its field, the value if the field is absent, and the conversion.
_Step: TypeAlias = tuple[int, str | None, Any, Convert]

_RECREATE: Final = "recreate the table and its views"
_UNFIT_ERRORS: Final = (ValueError, TypeError, ArithmeticError, RecursionError)


def declared_copy(source: Source, used: Collection[str]) -> Copy:
    types = {one.name: one.type for one in (*source.schema.keys, *_used_values(source, used))}
    is_json = not source.value_format.uses_registry

    def is_verbatim_column(name: str, label: str) -> bool:
        declared = types.get(name) or types.get(name.upper())
        return declared is not None and is_verbatim(declared, label, is_json=is_json)

    spec, key = source.value_format, [column.name for column in source.schema.keys]
    return Copy(key, types.keys(), is_verbatim_column, DESCRIBED in spec.properties, spec.missing_values.keys())


def missing_values(source: Source) -> dict[str, Any]:
    """By readable column, the value of the rows whose events lack it, unless that is null. Raises SqlError."""
    unreadable = dict(source.upstream.missing_columns if source.upstream else ())
    names = source.value_format.missing_values.keys() - unreadable.keys()
    return {column.name: missing_value(source, column) for column in source.schema.values if column.name in names}


def missing_value(source: Source, column: Column) -> Any:
    """For a column that has one. Raises SqlError."""
    written, value = _decoded_missing_value(source.value_format.missing_values[column.name])
    try:
        return ColumnRules(is_json=False, is_key=False).conversion(written, column.type)(value)
    except _UNFIT_ERRORS as error:
        raise SqlError(UnfitValue(column, error).message) from error


@lru_cache(SCHEMAS_CACHED)
def _decoded_missing_value(text: str) -> Part:
    try:
        missing = MissingValue.parse(text)
        codec = open_codec(Schema(missing.schema, SchemaType.AVRO), {})
        return codec.type, codec.decoder()(missing.data)
    except (SerdeError, ValueError, EOFError, IndexError) as error:
        raise SqlError(f"A source's catalog has an invalid default: {error}") from error


def _used_values(source: Source, used: Collection[str]) -> list[Column]:
    return [one for one in source.schema.values if one.name in used or (source.timestamp and source.timestamp.column == one.name)]


class UnfitValue(FormatError):
    def __init__(self, column: Column, cause: Exception) -> None:
        super().__init__(f"A value of {column.name} does not fit {column.type}. {cause}")
        self.column_name = column.name


def copy_warnings(table: str, found: Mapping[Difference, int], *, is_followed: bool | None = None) -> list[str]:
    """`is_followed` is None for a view's input, because a stored plan does not show whether that is a table of CREATE SOURCE."""
    alter = f"{_RECREATE} with the source's columns"
    as_text = "list the column in the TEXT COLUMNS of its source"
    remedies = {True: as_text, False: alter, None: f"{as_text}, or, if you declared the table by hand, {alter}"}
    texts = difference_texts(found, recreate=_RECREATE, alter=alter, widen=remedies[is_followed])
    return [f"{table} may differ from its source. {one}" for one in texts]


@final
class ChangeRows:
    """Columns that are not `used` are None. `on_unfit` receives the reason why a value does not fit, and may raise it."""

    def __init__(self, source: Source, formats: Formats, used: Collection[str], on_unfit: Callable[[Any, UnfitValue], None]) -> None:
        source.check_captured(used)
        self.events = ChangeReader(has_only_events=True)
        # The decoded value of the last record.
        self.event: Any = None
        self._source, self._formats, self._used, self._on_unfit = source, formats, used, on_unfit
        self._keys, self._values = source.schema.keys, source.schema.values
        self._decode_key = formats.part_reader(source.key_format, source.topic, True)
        self._decode_value = formats.part_reader(source.value_format, source.topic, False)
        self._key_steps = lru_cache(SCHEMAS_CACHED)(self._new_key_steps)
        self._value_steps = lru_cache(SCHEMAS_CACHED)(self._new_value_steps)
        self._headers = [header_reader(one) for one in source.schema.headers]
        names = [one.name for one in source_columns(source)]
        self._time = source.timestamp and (names.index(source.timestamp.column), timestamp_converter(source))

    def decode(self, record: RawRecord) -> tuple[Part, Part]:
        """Return the key and the value as they were written. Raises FormatError."""
        key = NO_PART if record.key is None else self._decode_key(record.key, record.headers)
        return key, NO_PART if record.value is None else self._decode_value(record.value, record.headers)

    def read(self, record: RawRecord, decoded: tuple[Part, Part] | None = None) -> ChangeRow:
        """Raises FormatError for a record that is not a change event, and IncompleteChange for one that no later event can correct."""
        headers = record.headers
        (key_type, written), value = decoded or self.decode(record)
        self.event = value[1]
        change = self.events.read(written, value, record.timestamp_ms, record.partition, record.offset, headers)
        if change.operation not in ROW_OPERATIONS and change.operation != DELETE:
            raise self._error_for(change.operation)
        if not isinstance(written, dict):
            raise FormatError("a table's record needs a key" if written is None else "The key of a change event must have fields.")
        marks: list[Difference] = []
        key = self._key(record, key_type, written, marks)
        if change.row is None:
            return key, None, change.stamp, ""
        row = None if isinstance(key, bytes) else self._row(record, key, change, marks)
        return key, row, change.stamp, tag_of(change.version_id, marks) if marks else change.version_id

    def warnings(self, counts: Mapping[str, int], count_until: Callable[[str, int], int]) -> list[str]:
        """For a query that has read the whole topic. Raises IncompleteChange if the rows would be meaningless."""
        self.events.versions.limit(set(map(version_of, counts)))
        found = differences(declared_copy(self._source, self._used), self.events.versions, counts, count_until)
        if fatal := {one: count for one, count in found.items() if one[0] in (Cause.OTHER_KEY, Cause.UNAVAILABLE)}:
            raise IncompleteChange(copy_warnings(self._source.name, fatal)[0])
        return copy_warnings(self._source.name, found, is_followed=self._source.upstream is not None)

    def warnings_of(self, latest: Collection[tuple[Sequence[int], str, Row | None]]) -> list[str]:
        """Like `warnings`, given the latest stamp, tag and row of each key."""

        def count_until(version_id: str, time_ms: int) -> int:
            return sum(tag.startswith(version_id) and stamp[TIMESTAMP] <= time_ms for stamp, tag, _ in latest if tag)

        return self.warnings(Counter(tag for _, tag, _ in latest if tag), count_until)

    def _error_for(self, operation: str | None) -> Exception:
        if operation == TRUNCATE:
            hint = f"To continue, capture the table into a new topic with topic.repair=true, and {_RECREATE}."
            return IncompleteChange(f"The topic {self._source.topic} has a TRUNCATE, which does not list its rows.", hint=hint)
        return FormatError("The record is not a Debezium change event. If the connector unwraps its events, remove ENVELOPE.")

    def _key(self, record: RawRecord, key_type: Type, written: dict[Any, Any], marks: list[Difference]) -> Row | bytes:
        key = []
        for index, name, _, convert in self._key_steps(key_type, tuple(written)):
            try:
                key.append(None if (value := written[name]) is None else convert(value))
            except TruncatedTime:
                raise IncompleteChange(
                    f"A key in the topic {self._source.topic} has the time {value} in {name}. Truncating it would merge rows.",
                    hint="Drop the table and its views, and declare that column as BIGINT if it is a number, or else as STRING.",
                ) from None
            except _UNFIT_ERRORS as error:
                marks.append(self._unfit(record, self._keys[index], error))
        return tuple(key) if key and not marks else written_identity(written)

    def _row(self, record: RawRecord, key: Row, change: Change, marks: list[Difference]) -> Row:
        values: list[Any] = [None] * len(self._values)
        get, unavailable = change.row.get, change.unavailable
        for index, name, default, convert in self._value_steps(change.row_type):
            if name in unavailable:
                marks.append((Cause.UNAVAILABLE, self._values[index].name))
            elif (value := get(name, default)) is not None:
                try:
                    values[index] = convert(value)
                except _UNFIT_ERRORS as error:
                    marks.append(self._unfit(record, self._values[index], error))
                    if isinstance(error, TruncatedTime) and is_time(self._values[index].type):
                        values[index] = error.value
        if self._headers:
            values += [read(record.headers) for read in self._headers]
        try:
            time_ms = self._time[1]((*key, *values)[self._time[0]]) if self._time else record.timestamp_ms
        except ValueError as error:
            raise FormatError(f"Failed to extract timestamp from row: {error}") from None
        return (*key, *values, time_ms, record.partition, record.offset)

    def _unfit(self, record: RawRecord, column: Column, error: Exception) -> Difference:
        self._on_unfit(record, UnfitValue(column, error))
        return Cause.UNFIT, column.name

    def _new_key_steps(self, written: Type, names: tuple[str, ...]) -> list[_Step]:
        """There are none if the key has other fields than the PRIMARY KEY."""
        if len(names) != len(self._keys) or not is_same_key(names, [one.name for one in self._keys]):
            return []
        types = {one.name: one.type for one in written.fields}
        steps = self._steps(self._keys, [Field(name, types.get(name, ANY)) for name in names], is_key=True)
        return steps if len(steps) == len(names) else []

    def _new_value_steps(self, written: Type) -> list[_Step]:
        return self._steps(_used_values(self._source, self._used), written.fields, is_key=False)

    def _steps(self, columns: Sequence[Column], written: Sequence[Field], *, is_key: bool) -> list[_Step]:
        spec = self._source.key_format if is_key else self._source.value_format
        rules, record = ColumnRules(not spec.uses_registry, is_key), self._formats.pinned_type(spec, self._source.topic, is_key)
        fields, pinned = _in_any_case(written), _in_any_case((record if is_key else field_type(record, "after")).fields)
        steps: list[_Step] = []
        for column in columns:
            index, first = (self._keys if is_key else self._values).index(column), pinned.get(column.name, Field("", ANY))
            if (field := fields.get(column.name.upper() if is_key else column.name)) is not None:
                steps.append((index, field.name, None, rules.conversion(field.type, column.type, first.type)))
            elif column.name in spec.missing_values:
                missing_type, missing = _decoded_missing_value(spec.missing_values[column.name])
                steps.append((index, None, missing, rules.conversion(missing_type, column.type)))
            elif first.default is not None:
                steps.append((index, None, default_value(first.type, first.default), rules.conversion(first.type, column.type)))
        return steps


def _in_any_case(fields: Iterable[Field]) -> dict[str, Field]:
    exact = {one.name: one for one in fields}
    return {name.upper(): one for name, one in exact.items()} | exact
