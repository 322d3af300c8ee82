"""Reads the topic of a followed table as `Change` objects, whose rows are dicts, dataclasses or pydantic models.

    changes = ChangeSerde(registry, Order)
    consumer = Consumer("127.0.0.1:9092", group_id="mailer", key_deserializer=changes, value_deserializer=changes)

Needs the `serde` extra.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Final, Generic, Literal, TypeAlias, TypeVar, final, overload

from odradek.base.errors import Misuse
from odradek.changes.channels import BEFORE_SUBSTITUTES_HEADER
from odradek.changes.column_types import connect_name
from odradek.changes.envelopes import field_type, row_type
from odradek.changes.placeholders import DEFAULT_PLACEHOLDER
from odradek.config.client.load import Given
from odradek.records.record import Header
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.change_values import column_conversion
from odradek.serde.errors import SerdeError
from odradek.serde.formats.codec import Decoding
from odradek.serde.reader import RecordReader
from odradek.serde.registry_client import RegistryClient
from odradek.serde.row_models import check_model, column_positions, row_builder
from odradek.serde.substitutes import substituted_columns
from odradek.values.model import Type

Row = TypeVar("Row")
Operation: TypeAlias = Literal["snapshot", "insert", "update", "delete", "truncate"]

_OPERATIONS: Final[Mapping[str, Operation]] = {"r": "snapshot", "c": "insert", "u": "update", "d": "delete", "t": "truncate"}
# A source escapes a name that Avro forbids. It then replaces every character except ASCII letters and digits, also the underscore.
_ESCAPED_NAME: Final = re.compile(r"(?:[A-Za-z0-9]|_u[0-9a-f]{4})+")
_ESCAPES: Final = (re.compile(r"_u([0-9a-f]{4})"), re.compile(r"_u([12][0-9a-f]{4}|[0-9a-f]{4})"))
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


@final
@dataclass(frozen=True, slots=True)
class Change(Generic[Row]):
    """One change of a table's row. The record's key identifies the row.

    `row` is the row after the change, and None for a delete. The operation `snapshot` means that the source has read the row from the
    table, at its start or in a repair. `before` is the former row, if the database logs all of it. `time` is that of the database.
    A tombstone is a delete without `before` and `time`. It repeats the preceding delete, which compaction may have removed.
    """

    operation: Operation
    row: Row | None = None
    before: Row | None = None
    time: datetime | None = None
    is_tombstone: bool = False


@final
class ChangeSerde(Generic[Row]):
    """Deserializes the Avro events of `CREATE SOURCE` or Debezium: a value as a `Change`, and a key as a dict. It is thread-safe."""

    def __init__(
        self,
        registry: RegistryClient | str,
        model: type[Row] = dict,  # type: ignore[assignment]  # mypy cannot infer Row from a default
        settings: Given | None = None,
        *,
        replica_identity_full: bool = False,
    ) -> None:
        """`model` needs fields only for the columns that the program uses.

        A PostgreSQL event does not show whether it has the whole former row or only its key. So `before` is None for PostgreSQL, unless
        `replica_identity_full` states that the table has REPLICA IDENTITY FULL.

        Raises:
            SettingError, Misuse: the model or the settings are invalid.
        """
        check_model(model)
        client = registry if isinstance(registry, RegistryClient) else RegistryClient(registry)
        self._model = model
        self._has_full_identity = replica_identity_full
        self._keys = RecordReader(client, _key_decoder, is_key=True, settings=settings, only=SchemaType.AVRO)
        self._events = RecordReader(client, self._event_decoder, is_key=False, settings=settings, only=SchemaType.AVRO)

    @overload
    def deserialize(
        self, topic: str, data: bytes | None, *, is_key: Literal[False] = False, headers: Sequence[Header] = ()
    ) -> Change[Row]: ...

    @overload
    def deserialize(self, topic: str, data: bytes | None, *, is_key: bool, headers: Sequence[Header] = ()) -> Any: ...

    def deserialize(self, topic: str, data: bytes | None, *, is_key: bool = False, headers: Sequence[Header] = ()) -> Any:
        """Deserializes a key or value.

        Raises:
            SerdeError: the data is not a change event, a row does not fit the model, or the event lacks the value of a field.
            RegistryError: the registry does not know the schema, or cannot be reached.
        """
        if data is None:
            return None if is_key else Change("delete", is_tombstone=True)
        if is_key:
            return self._keys.read(topic, data, headers)
        table, event = self._events.read(topic, data, headers)
        try:
            return table.change(event, headers)
        except SerdeError as error:
            raise SerdeError(f"{topic}: {error}") from error

    def _event_decoder(self, codec: Decoding) -> Callable[[bytes], tuple[_Table[Row], Mapping[str, Any]]]:
        table = _Table(self._model, codec.type, has_full_identity=self._has_full_identity)
        decode = codec.decoder()
        return lambda payload: (table, decode(payload))


def _key_decoder(codec: Decoding) -> Callable[[bytes], dict[str, Any]]:
    if codec.type.kind != "struct":
        raise SerdeError(f"the key of a change event is a record, and this key is a {codec.type.kind}")
    read_row = _RowReader(dict, codec.type).read
    decode = codec.decoder()
    return lambda payload: read_row(decode(payload))


@final
class _Table(Generic[Row]):
    """Reads the events of one schema."""

    def __init__(self, model: type[Row], event_type: Type, *, has_full_identity: bool) -> None:
        columns = row_type(event_type)
        if columns is None:
            raise SerdeError(f"{event_type.name or event_type.kind} is not the schema of change events; read this topic with AvroSerde")
        source_name = connect_name(field_type(event_type, "source"))
        is_mysql = ".mysql." in source_name or ".mariadb." in source_name
        self._rows = _RowReader(model, columns)
        self._has_former_rows = is_mysql or has_full_identity

    def change(self, event: Mapping[str, Any], headers: Sequence[Header]) -> Change[Row]:
        operation = _OPERATIONS.get(event["op"])
        if operation is None:
            raise SerdeError(f"the event has the operation {event['op']!r}, which does not change a table")
        after = event["after"]
        before = event["before"] if self._has_former_rows else None
        if self._has_former_rows and operation == "update" and before is None:
            raise SerdeError("an update lacks its former row; set REPLICA IDENTITY FULL on the table, or omit replica_identity_full")
        if headers and after is not None:
            self._rows.reject_substitutes(substituted_columns(headers))
        if headers and before is not None:
            self._rows.reject_substitutes(substituted_columns(headers, BEFORE_SUBSTITUTES_HEADER))
        time_ms = (event["source"] or {}).get("ts_ms")
        row = None if after is None else self._rows.read(after)
        former_row = None if before is None else self._rows.read(before)
        time = None if time_ms is None else _EPOCH + timedelta(milliseconds=time_ms)
        return Change(operation, row, former_row, time)


@final
class _RowReader(Generic[Row]):
    """It converts only the columns of the model, so that an odd value in another column has no effect."""

    def __init__(self, model: type[Row], columns: Type) -> None:
        # A dict takes every name that it is offered, so it gets only the most likely one.
        names_max = 1 if model is dict else None
        named_fields = [(name, field) for field in columns.fields for name in _column_names(field.name)[:names_max]]
        try:
            positions = column_positions(model, [name for name, _ in named_fields])
        except Misuse as error:
            # The fault may be in the record, which can be older than a column.
            raise SerdeError(str(error)) from error
        used = [named_fields[position] for position in sorted(set(positions.values()))]
        self._conversions = [(field.name, column_conversion(field.type)) for _, field in used]
        self._field_names = {field.name for _, field in used}
        self._build = row_builder(model, [name for name, _ in used])

    def reject_substitutes(self, header_text: str) -> None:
        """The header has the database's names."""
        for column in self._field_names if header_text else ():
            if any(f",{name}," in f",{header_text}," for name in _column_names(column)):
                raise SerdeError(f"the event lacks the value of {column}, which does not fit its type; list the column in TEXT COLUMNS")

    def read(self, row: Mapping[str, Any]) -> Row:
        for column in DEFAULT_PLACEHOLDER.columns(row):
            if column in self._field_names:
                raise SerdeError(f"the event lacks the unchanged large value of {column}; set REPLICA IDENTITY FULL on the table")
        values = []
        for column, convert in self._conversions:
            try:
                values.append(convert(row[column]))
            except (ValueError, OverflowError) as error:
                problem = f"the value of {column} is outside the range of its Python type ({error})"
                raise SerdeError(f"{problem}; omit the field, or list the column in TEXT COLUMNS") from error
        return self._build(values)


def _column_names(field_name: str) -> list[str]:
    """The names that a field's column may have, the most likely first. An escape has four digits or five, or only looks like one."""
    if not _ESCAPED_NAME.fullmatch(field_name):
        return [field_name]
    unescaped = [escape.sub(lambda found: chr(int(found[1], 16)), field_name) for escape in _ESCAPES]
    return list(dict.fromkeys([*unescaped, field_name]))
