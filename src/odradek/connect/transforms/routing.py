"""Transformations that route records to other topics, drop records, or change their headers."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, final

from odradek.base.cache_eviction import make_room
from odradek.base.errors import SettingError
from odradek.base.java.regex import compile_pattern, expand
from odradek.base.java.simple_date_format import SimpleDateFormat
from odradek.connect.converters.header_text import value_in_text
from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import timestamp_of
from odradek.connect.data.nulls import REPLACE_NULL_DOC
from odradek.connect.data.record import ConnectHeader, ConnectRecord
from odradek.connect.data.schema import Schema, replace_schema
from odradek.connect.plugin.settings import NoSettings, setting
from odradek.connect.transforms.part import BySchema, Part, PartChange, fields_in, schema_of_field, with_defaults


def java_pattern(name: str, text: str) -> re.Pattern[str]:
    """Compile a regular expression in Java's syntax. Raises SettingError if it is invalid."""
    try:
        return compile_pattern(text)
    except re.error as error:
        raise SettingError(f"{name}={text} is not a valid regular expression: {error}") from None


@dataclass(frozen=True, kw_only=True)
class RegexRouterSettings:
    """Works like Java's `String.replaceFirst`, but only if the whole topic name matches."""

    regex: str = setting("The regular expression that must match the whole topic name.")
    replacement: str = setting("The new topic name; $1 is the first group.")


@final
class RegexRouter:
    """`org.apache.kafka.connect.transforms.RegexRouter`."""

    settings_class: ClassVar = RegexRouterSettings

    def __init__(self, settings: RegexRouterSettings) -> None:
        self._pattern = java_pattern("regex", settings.regex)
        self._regex = settings.regex
        self._replacement = settings.replacement
        self._names: dict[str, str] = {}

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """Route the record to the renamed topic."""
        renamed = self._names.get(record.topic)
        if renamed is None:
            make_room(self._names, 10_000)
            renamed = self._names[record.topic] = self._renamed(record.topic)
        return record if renamed == record.topic else record.with_topic(renamed)

    def _renamed(self, topic: str) -> str:
        # The first match can be shorter than the name, if a quantifier is reluctant.
        found = self._pattern.fullmatch(topic) and self._pattern.match(topic)
        if found is None:
            return topic
        try:
            return expand(found, self._replacement) + topic[found.end() :]
        except ValueError:
            raise DataError(f"replacement={self._replacement} names a group that {self._regex} does not have") from None


@dataclass(frozen=True, kw_only=True)
class TimestampRouterSettings:
    """Timestamps are formatted in UTC."""

    topic_format: str = setting("The new name, with ${topic} and ${timestamp}.", default="${topic}-${timestamp}")
    timestamp_format: str = setting("The SimpleDateFormat pattern for ${timestamp}.", default="yyyyMMdd")


@final
class TimestampRouter:
    """`org.apache.kafka.connect.transforms.TimestampRouter`; a record without a timestamp is an error."""

    settings_class: ClassVar = TimestampRouterSettings

    def __init__(self, settings: TimestampRouterSettings) -> None:
        self._topic_format = settings.topic_format
        self._format = SimpleDateFormat(settings.timestamp_format)

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """Route the record to the topic for its timestamp."""
        if record.timestamp is None:
            raise DataError(f"Timestamp missing on record: {record}")
        moment = self._format.format(timestamp_of(record.timestamp))
        return record.with_topic(
            re.sub(r"\$\{(topic|timestamp)\}", lambda one: record.topic if one[1] == "topic" else moment, self._topic_format)
        )


@final
class Filter:
    """`org.apache.kafka.connect.transforms.Filter`: drops the records that match its predicate."""

    settings_class: ClassVar = NoSettings

    def __init__(self, settings: NoSettings) -> None:
        pass

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """Drop the record."""
        return None


@dataclass(frozen=True, kw_only=True)
class DropHeadersSettings:
    """Header names must match exactly."""

    headers: tuple[str, ...] = setting("The headers to remove.")


@final
class DropHeaders:
    """`org.apache.kafka.connect.transforms.DropHeaders`."""

    settings_class: ClassVar = DropHeadersSettings

    def __init__(self, settings: DropHeadersSettings) -> None:
        self._dropped = frozenset(settings.headers)

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """Remove the configured headers."""
        return record.with_headers([one for one in record.headers if one.key not in self._dropped])


@dataclass(frozen=True, kw_only=True)
class InsertHeaderSettings:
    """The same header is added to every record."""

    header: str = setting("The header's name.")
    value_literal: str = setting("The header's value. Its type, such as string, number or date, is inferred.", may_be_empty=True)


@final
class InsertHeader:
    """`org.apache.kafka.connect.transforms.InsertHeader`."""

    settings_class: ClassVar = InsertHeaderSettings

    def __init__(self, settings: InsertHeaderSettings) -> None:
        self._header = ConnectHeader(settings.header, *value_in_text(settings.value_literal))

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """Append the configured header."""
        return record.with_headers([*record.headers, self._header])


@dataclass(frozen=True, kw_only=True)
class HeaderFromSettings:
    """`fields` and `headers` are paired by position."""

    fields: tuple[str, ...] = setting("Fields whose values become headers.")
    headers: tuple[str, ...] = setting("The header names, one for each field.")
    operation: str = setting("Whether to move or copy the fields.", one_of=("move", "copy"))
    replace_null_with_default: bool | None = setting(REPLACE_NULL_DOC, default=None)


@final
class HeaderFrom(PartChange):
    """`org.apache.kafka.connect.transforms.HeaderFrom`; a tombstone is an error."""

    settings_class: ClassVar = HeaderFromSettings

    def __init__(self, settings: HeaderFromSettings) -> None:
        if len(settings.fields) != len(settings.headers) or not settings.fields:
            raise SettingError("'fields' config must have the same number of elements as 'headers' config.")
        self._names = settings.fields
        self._pairs = list(zip(settings.fields, settings.headers, strict=True))
        self._uses_defaults = settings.replace_null_with_default
        self._is_moving = settings.operation.lower() == "move"
        self.needs_defaults = self._is_moving and self._uses_defaults
        self._schemas = BySchema(self._left_schema)

    def _left_schema(self, schema: Schema) -> Schema:
        for name in self._names:
            schema_of_field(schema, name)
        if not self._is_moving:
            return schema
        return replace_schema(schema, fields=tuple(one for one in schema.fields if one.name not in self._names), default=None)

    def headers_from(self, part: Part) -> Sequence[ConnectHeader]:
        """Build the headers from the configured fields."""
        fields: Any = fields_in(with_defaults(part, self._uses_defaults), "HeaderFrom")
        schemas = {} if part.schema is None else part.schema.by_name
        return [ConnectHeader(header, fields.get(name), schemas.get(name)) for name, header in self._pairs]

    def change(self, part: Part, record: ConnectRecord) -> Part:
        schema = None if part.schema is None else self._schemas[part.schema]
        if not self._is_moving:
            return Part(part.value, schema)
        return Part({name: value for name, value in fields_in(part, "HeaderFrom").items() if name not in self._names}, schema)
