"""`org.apache.kafka.connect.transforms.TimestampConverter`: converts between strings, Unix time and Connect's temporal types."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, date, datetime, time
from typing import Any, ClassVar, Final, final

from odradek.base.errors import SettingError
from odradek.base.java.simple_date_format import SimpleDateFormat
from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import DATE, DATE_NAME, TIME, TIME_NAME, TIMESTAMP, TIMESTAMP_NAME, milliseconds_of, timestamp_of
from odradek.connect.data.nulls import REPLACE_NULL_DOC
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import INT64, STRING, Field, Schema, replace_schema
from odradek.connect.plugin.settings import setting
from odradek.connect.transforms.part import BySchema, Part, PartChange, fields_in

_TARGETS: Final[dict[str, Schema]] = {"string": STRING, "unix": INT64, "date": DATE, "time": TIME, "timestamp": TIMESTAMP}
_KNOWN_NAMES: Final = frozenset({DATE_NAME, TIME_NAME, TIMESTAMP_NAME})
# Units per second.
_PRECISIONS: Final = {"seconds": 1, "milliseconds": 1_000, "microseconds": 1_000_000, "nanoseconds": 1_000_000_000}
_MIDNIGHT: Final = time()


@dataclass(frozen=True, kw_only=True)
class TimestampSettings:
    """All conversions use UTC."""

    field: str = setting("The timestamp field; empty if the whole key or value is the timestamp.", default="")
    target_type: str = setting("The type to convert to.", one_of=("string", "unix", "Date", "Time", "Timestamp"))
    format: str = setting("The SimpleDateFormat pattern for parsing or formatting strings.", default="")
    unix_precision: str = setting("The unit of Unix timestamps, for input and output.", default="milliseconds", one_of=tuple(_PRECISIONS))
    replace_null_with_default: bool | None = setting(REPLACE_NULL_DOC, default=None)


@final
class TimestampConverter(PartChange):
    """Null values pass through unchanged, and so do structs whose schema lacks the field."""

    settings_class: ClassVar = TimestampSettings

    def __init__(self, settings: TimestampSettings) -> None:
        self.needs_defaults = settings.replace_null_with_default
        self._name = settings.field
        self._target = settings.target_type.lower()
        if self._target == "string" and not settings.format.strip():
            raise SettingError("TimestampConverter requires format option to be specified when using string timestamps")
        self._format = SimpleDateFormat(settings.format) if settings.format.strip() else None
        self._units = _PRECISIONS[settings.unix_precision.lower()]
        self._schemas = BySchema(self._changed_schema)

    def _changed_schema(self, schema: Schema) -> Schema:
        if not self._name:
            return self._schema_like(schema)
        fields = [Field(one.name, self._schema_like(one.schema) if one.name == self._name else one.schema) for one in schema.fields]
        return replace_schema(schema, fields=tuple(fields), default=None)

    def _schema_like(self, schema: Schema) -> Schema:
        target = _TARGETS[self._target]
        return target.as_optional() if schema.is_optional else target

    def change(self, part: Part, record: ConnectRecord) -> Part:
        schema = None if part.schema is None else self._schemas[part.schema]
        if not self._name:
            return Part(self._converted(part.value, part.schema), schema)
        if part.value is None:
            return Part(None, schema)
        fields = fields_in(part, "TimestampConverter")
        if schema is not None and self._name not in schema.by_name:
            return Part(fields, schema)
        return Part(
            {**fields, self._name: self._converted(fields.get(self._name), part.schema and part.schema.by_name[self._name])}, schema
        )

    def _converted(self, value: Any, schema: Schema | None) -> Any:
        if schema is not None and schema.type not in ("string", "int64") and schema.name not in _KNOWN_NAMES:
            raise DataError(f"Schema {schema.name or schema.type} does not correspond to a known timestamp type format")
        if value is None:
            return None
        if isinstance(value, int) and schema is not None and schema.name in _KNOWN_NAMES:
            raise DataError("TimestampConverter cannot convert an infinite date or timestamp")
        if type(value) is int and self._target == "unix":
            return value  # also beyond the years of a datetime
        moment = self._moment(value)
        match self._target:
            case "string":
                assert self._format is not None, "text needs a format"
                return self._format.format(moment)
            case "unix":
                exact = milliseconds_of(moment) * 1_000 + moment.microsecond % 1_000
                return exact * self._units // 1_000_000
            case "date":
                return moment.date()
            case "time":
                return moment.time()
        return moment

    def _moment(self, value: Any) -> datetime:
        match value:
            case datetime():
                return value if value.tzinfo is not None else value.replace(tzinfo=UTC)
            case date():
                return datetime.combine(value, _MIDNIGHT, UTC)
            case time():
                return datetime.combine(date(1970, 1, 1), value, UTC)
            case str() if self._format is not None:
                return parse_timestamp(self._format, value)
            case str():
                raise DataError(f"{value!r} is text, and TimestampConverter needs a format to read it")
            case int() if not isinstance(value, bool):
                whole, rest = divmod(value, self._units)
                return timestamp_of(whole * 1_000).replace(microsecond=rest * 1_000_000 // self._units)
        raise DataError(f"TimestampConverter does not support {type(value).__name__} as a timestamp")


def parse_timestamp(date_format: SimpleDateFormat, text: str) -> datetime:
    """Raises DataError if the text does not match the format."""
    try:
        return date_format.parse(text)
    except ValueError as error:
        raise DataError(str(error)) from None
