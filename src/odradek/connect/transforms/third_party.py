"""Commonly used transformations of Confluent and other projects, under their class names."""

from __future__ import annotations

import gzip
import io
import logging
import re
import time
import zlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, ClassVar, Final, final

from odradek.base.errors import SettingError
from odradek.base.java.simple_date_format import SimpleDateFormat
from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import TIMESTAMP, milliseconds_of, timestamp_of
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import Field, Schema, replace_schema
from odradek.connect.plugin.settings import NoSettings, setting
from odradek.connect.transforms.debezium import ToLogicalTopicRouter
from odradek.connect.transforms.field_changes import ReplaceFieldSettings
from odradek.connect.transforms.json_path import condition_of
from odradek.connect.transforms.jsonata_transformation import JsonataTransformation
from odradek.connect.transforms.nested_fields import NestedReplacement
from odradek.connect.transforms.part import BySchema, Part, fields_in
from odradek.connect.transforms.timescale import TimescaleDb
from odradek.connect.transforms.timestamps import parse_timestamp

log = logging.getLogger("odradek.connect")

DECOMPRESSED_BYTES_MAX: Final = 100 << 20
# Guava's case formats: the separator, and the case of the first word and of the others.
_CASES: Final[Mapping[str, tuple[str, Callable[[str], str], Callable[[str], str]]]] = {
    "LOWER_HYPHEN": ("-", str.lower, str.lower),
    "LOWER_UNDERSCORE": ("_", str.lower, str.lower),
    "UPPER_UNDERSCORE": ("_", str.upper, str.upper),
    "LOWER_CAMEL": ("", str.lower, str.capitalize),
    "UPPER_CAMEL": ("", str.capitalize, str.capitalize),
}


class _OfPart:
    """A transformation of a record's value, or of its key in the `$Key` variant."""

    settings_class: ClassVar[type] = NoSettings
    is_key: ClassVar[bool] = False

    def __init__(self, settings: Any) -> None:
        self._settings = settings

    def _part(self, record: ConnectRecord) -> Part:
        return Part(record.key, record.key_schema) if self.is_key else Part(record.value, record.value_schema)

    def _with(self, record: ConnectRecord, value: Any, schema: Schema | None) -> ConnectRecord:
        return record.with_key(value, schema) if self.is_key else record.with_value(value, schema)


@dataclass(frozen=True, kw_only=True)
class DropSettings:
    """The settings of `Drop`."""

    schema_behavior: str = setting(
        "What happens to the schema. validate fails unless it is optional.", default="nullify",
        one_of=("nullify", "retain", "validate", "force_optional"),
    )  # fmt: skip


class Drop(_OfPart):
    """Sets the key or the value to null."""

    settings_class: ClassVar[type] = DropSettings

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """The record without that part."""
        schema, behavior = self._part(record).schema, self._settings.schema_behavior.lower()
        if schema is None or behavior == "nullify":
            return self._with(record, None, None)
        if behavior == "validate" and not schema.is_optional:
            raise DataError("Drop has schema.behavior=validate, and the schema is not optional")
        return self._with(record, None, schema.as_optional() if behavior == "force_optional" else schema)


@dataclass(frozen=True, kw_only=True)
class ExtractTopicSettings:
    """The settings of `ExtractTopic`."""

    field: str = setting("The field that has the topic; the whole key or value if empty.", default="")
    field_format: str = setting("Only plain field names are supported.", default="PLAIN", one_of=("PLAIN",))
    skip_missing_or_null: bool = setting("Keep the topic if the field is missing or null, instead of failing.", default=False)


class ExtractTopic(_OfPart):
    """Takes the topic from the key or the value."""

    settings_class: ClassVar[type] = ExtractTopicSettings

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """The record for that topic."""
        part, field = self._part(record), self._settings.field
        topic = fields_in(part, "ExtractTopic").get(field) if field and part.value is not None else part.value
        if topic is None and self._settings.skip_missing_or_null:
            return record
        if not isinstance(topic, str | int) or topic == "":
            raise DataError(f"ExtractTopic found no topic name in {field or 'the record'}")
        return record.with_topic(str(topic))


@dataclass(frozen=True, kw_only=True)
class FilterSettings:
    """The settings of Confluent's `Filter`."""

    filter_condition: str = setting("The JSONPath condition, such as $[?(@.amount < 42)].")
    filter_type: str = setting("Whether to keep or drop the records that match.", one_of=("include", "exclude"))
    missing_or_null_behavior: str = setting(
        "What happens to a record that is null or lacks a field of the condition.", default="fail", one_of=("fail", "include", "exclude")
    )


class Filter(_OfPart):
    """Keeps or drops the records that match a JSONPath condition."""

    settings_class: ClassVar[type] = FilterSettings

    def __init__(self, settings: FilterSettings) -> None:
        super().__init__(settings)
        self._matches = condition_of(settings.filter_condition)

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """The record, unless it is dropped."""
        matches = self._matches(self._part(record))
        if matches is not None:
            return record if matches == (self._settings.filter_type.lower() == "include") else None
        behavior = self._settings.missing_or_null_behavior.lower()
        if behavior == "fail":
            raise DataError(f"the record is null or lacks a field of {self._settings.filter_condition}, and missing.or.null.behavior=fail")
        return record if behavior == "include" else None


class ReplaceField(_OfPart):
    """Drops and renames fields. Unlike in Kafka's class, `a.b` is a nested field."""

    settings_class: ClassVar[type] = ReplaceFieldSettings

    def __init__(self, settings: ReplaceFieldSettings) -> None:
        super().__init__(settings)
        self._replacement = NestedReplacement(settings)

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """The record with the remaining fields; a tombstone stays as it is."""
        return self._with(record, *self._replacement.change(self._part(record)))


class GzipDecompress(_OfPart):
    """Decompresses a key or a value of bytes."""

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """The record with that part decompressed. Raises DataError above DECOMPRESSED_BYTES_MAX."""
        value, schema = self._part(record)
        if value is None:
            return record
        try:
            with gzip.open(io.BytesIO(value)) as stream:
                content = stream.read(DECOMPRESSED_BYTES_MAX + 1)
        except (TypeError, OSError, EOFError, zlib.error) as error:
            raise DataError(f"GzipDecompress needs gzip data from ByteArrayConverter: {error}") from error
        if len(content) > DECOMPRESSED_BYTES_MAX:
            raise DataError(f"the data expands to more than {DECOMPRESSED_BYTES_MAX} bytes")
        return self._with(record, content, schema)


@dataclass(frozen=True, kw_only=True)
class ExtractTimestampSettings:
    """The settings of `ExtractTimestamp`."""

    field_name: str = setting("The field with a Timestamp, or with milliseconds since 1970.")


class ExtractTimestamp(_OfPart):
    """Takes the record's timestamp from a field."""

    settings_class: ClassVar[type] = ExtractTimestampSettings

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """The record with that timestamp."""
        value = fields_in(self._part(record), "ExtractTimestamp").get(self._settings.field_name)
        if type(value) not in (int, datetime):
            raise DataError(f"the field {self._settings.field_name} is missing or is not a timestamp")
        changed = record.with_topic(record.topic)
        changed.timestamp = milliseconds_of(value) if isinstance(value, datetime) else value
        return changed


@dataclass(frozen=True, kw_only=True)
class NowFieldSettings:
    """The settings of `TimestampNowField`."""

    fields: tuple[str, ...] = setting("The fields to add or replace.")


class TimestampNowField(_OfPart):
    """Sets fields to the current time."""

    settings_class: ClassVar[type] = NowFieldSettings

    def __init__(self, settings: NowFieldSettings) -> None:
        super().__init__(settings)
        added = dict.fromkeys(settings.fields, TIMESTAMP)
        self._schemas = BySchema(lambda old: replace_schema(old, fields=tuple(Field(*one) for one in {**old.by_name, **added}.items())))

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """The record with those fields; a tombstone stays as it is."""
        part = self._part(record)
        if part.value is None:
            return record
        now = dict.fromkeys(self._settings.fields, timestamp_of(int(time.time() * 1_000)))
        return self._with(record, {**fields_in(part, "TimestampNowField"), **now}, part.schema and self._schemas[part.schema])


@dataclass(frozen=True, kw_only=True)
class TopicCaseSettings:
    """The settings of `ChangeTopicCase`."""

    old: str = setting("The case format of the topics.", name="from", one_of=tuple(_CASES))
    new: str = setting("The case format to convert to.", name="to", one_of=tuple(_CASES))


@final
class ChangeTopicCase:
    """Converts the topic between case formats, such as `day-4` to `Day4`."""

    settings_class: ClassVar = TopicCaseSettings

    def __init__(self, settings: TopicCaseSettings) -> None:
        self._boundary = _CASES[settings.old.upper()][0] or "(?<=.)(?=[A-Z])"
        self._new = _CASES[settings.new.upper()]

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """The record for the converted topic."""
        (first, *others), (separator, first_case, case) = re.split(self._boundary, record.topic), self._new
        return record.with_topic(separator.join([first_case(first), *map(case, others)]))


@dataclass(frozen=True, kw_only=True)
class MessageTimestampSettings:
    """The settings of `MessageTimestampRouter`."""

    message_timestamp_keys: tuple[str, ...] = setting("The fields that can have the timestamp; the first that is present counts.")
    message_timestamp_format: str = setting("The field's date pattern; milliseconds since 1970 if empty.", default="")
    topic_format: str = setting("The new name, with ${topic} and ${timestamp}.", default="${topic}-${timestamp}")
    topic_timestamp_format: str = setting("The date pattern for ${timestamp}, in UTC.", default="yyyy.MM.dd")


@final
class MessageTimestampRouter:
    """Routes by a timestamp in the value."""

    settings_class: ClassVar = MessageTimestampSettings

    def __init__(self, settings: MessageTimestampSettings) -> None:
        if not settings.message_timestamp_keys:
            raise SettingError("message.timestamp.keys must name a field")
        self._settings = settings
        self._parser = SimpleDateFormat(settings.message_timestamp_format) if settings.message_timestamp_format else None
        self._format = SimpleDateFormat(settings.topic_timestamp_format)

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """The record for the topic of its timestamp."""
        fields, keys = fields_in(Part(record.value, record.value_schema), "MessageTimestampRouter"), self._settings.message_timestamp_keys
        value = next((fields[key] for key in keys if fields.get(key) is not None), None)
        if not isinstance(value, datetime):
            if value is None or (self._parser is None and not str(value).isdecimal()):
                raise DataError(f"none of the fields {', '.join(keys)} has a timestamp in message.timestamp.format")
            value = timestamp_of(int(value)) if self._parser is None else parse_timestamp(self._parser, str(value))
        topic = self._settings.topic_format.replace("${topic}", record.topic)
        return record.with_topic(topic.replace("${timestamp}", self._format.format(value)))


@dataclass(frozen=True, kw_only=True)
class TombstoneSettings:
    """The settings of `TombstoneHandler`."""

    behavior: str = setting("Drop a tombstone with or without a warning, or fail.", default="warn", one_of=("ignore", "warn", "fail"))


@final
class TombstoneHandler:
    """Drops tombstones."""

    settings_class: ClassVar = TombstoneSettings

    def __init__(self, settings: TombstoneSettings) -> None:
        self._behavior = settings.behavior.lower()

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """The record, unless it is a tombstone."""
        if record.value is not None:
            return record
        if self._behavior == "fail":
            raise DataError("the record is a tombstone, and TombstoneHandler has behavior=fail")
        if self._behavior == "warn":
            log.warning("a record was skipped", extra={"topic": record.topic, "offset": record.offset, "reason": "it is a tombstone"})
        return None


def _variants(package: str, *classes: type) -> dict[str, type]:
    variants: dict[str, type] = {}
    for kind in classes:
        name = f"{package}.{kind.__name__}"
        if issubclass(kind, _OfPart):
            variants |= {f"{name}$Key": type(kind.__name__, (kind,), {"is_key": True}), f"{name}$Value": kind}
        else:
            variants[name] = kind
    return variants


# By full class name.
THIRD_PARTY: Final[Mapping[str, type]] = {
    **_variants("io.confluent.connect.transforms", Drop, ExtractTopic, GzipDecompress, MessageTimestampRouter, TombstoneHandler),
    **_variants("io.confluent.connect.transforms", Filter, ReplaceField),
    **_variants("io.debezium.transforms", ToLogicalTopicRouter),
    **_variants("io.debezium.connector.postgresql.transforms.timescaledb", TimescaleDb),
    **_variants("io.yokota.kafka.connect.transform.jsonata", JsonataTransformation),
    **_variants("com.github.jcustenborder.kafka.connect.transform.common", ChangeTopicCase, ExtractTimestamp, TimestampNowField),
}
