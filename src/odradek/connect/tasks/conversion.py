"""Applies the converters and transformations between Kafka records and connector records (`TransformationChain.java`)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, final

from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.connect.converters.choice import converter_for, header_converter_for
from odradek.connect.converters.converter import Converter, HeaderConverter
from odradek.connect.converters.json_converter import JsonConverter
from odradek.connect.core.error_handling import Stage
from odradek.connect.data.record import ConnectHeader, ConnectRecord
from odradek.connect.data.schema import STRING
from odradek.connect.tasks.batch_conversion import BatchConversion, BatchConverter
from odradek.connect.tasks.java_keys import JavaKeys
from odradek.connect.tasks.source_writing import Outgoing, Row
from odradek.connect.transforms.chain import Step, chain_of
from odradek.records.record import Header

# The partition and the offset of a DLQ record without context headers.
UNKNOWN_POSITION: Final = -1
# Module constants: an enum member lookup is slower than a global.
KEY_STAGE: Final = Stage.KEY_CONVERTER
VALUE_STAGE: Final = Stage.VALUE_CONVERTER
HEADER_STAGE: Final = Stage.HEADER_CONVERTER


@final
class SinkIntake:
    """See `sink_task.Intake`."""

    def __init__(self, key: Converter, value: Converter, header: HeaderConverter, transformations: Sequence[Step]) -> None:
        self._key = key
        self._value = value
        self._header = header
        self._transformations = transformations
        # The class name for each stage, cached because it is needed for every record.
        self._names = type(key).__qualname__, type(value).__qualname__, type(header).__qualname__
        self.stage = Stage.KEY_CONVERTER
        self.class_name = ""

    def plain(self, records: Sequence[ConsumerRecord]) -> list[ConnectRecord]:
        """The fast path: convert the leading records, up to the first one that has headers or fails. `read` handles the rest."""
        found: list[ConnectRecord] = []
        if self._transformations:
            return found
        read_key, read_value = self._key.read, self._value.read
        try:
            for record in records:
                if record.headers:
                    break
                topic, timestamp_ms = record.topic, record.timestamp_ms
                key, key_schema = read_key(topic, record.key, ())
                value, value_schema = read_value(topic, record.value, ())
                found.append(
                    ConnectRecord(
                        topic, value, key, partition=record.partition, timestamp=timestamp_ms if timestamp_ms >= 0 else None,
                        key_schema=key_schema, value_schema=value_schema, offset=record.offset,
                    )
                )  # fmt: skip
        except Exception:  # `read` raises the error again and records the failing stage
            return found
        return found

    def read(self, record: ConsumerRecord) -> ConnectRecord | None:
        topic, raw = record.topic, record.headers
        key_name, value_name, header_name = self._names
        self.stage, self.class_name = KEY_STAGE, key_name
        key, key_schema = self._key.read(topic, record.key, raw)
        self.stage, self.class_name = VALUE_STAGE, value_name
        value, value_schema = self._value.read(topic, record.value, raw)
        headers: tuple[ConnectHeader, ...] = ()
        if raw:
            self.stage, self.class_name = HEADER_STAGE, header_name
            headers = tuple([ConnectHeader(name, *self._header.read(topic, name, data)) for name, data in raw])
        converted = ConnectRecord(
            topic,
            value,
            key,
            partition=None if record.partition == UNKNOWN_POSITION else record.partition,
            timestamp=record.timestamp_ms if record.timestamp_ms >= 0 else None,
            headers=headers,
            key_schema=key_schema,
            value_schema=value_schema,
            offset=None if record.offset == UNKNOWN_POSITION else record.offset,
        )
        if not self._transformations:
            return converted
        self.stage = Stage.TRANSFORMATION
        for transformation in self._transformations:
            self.class_name = transformation.class_name
            changed = transformation.apply(converted)
            if changed is None:
                return None
            converted = changed
        return converted


@final
class SourceOutlet:
    """See `source_task.Outlet`."""

    def __init__(self, connector: Mapping[str, str], worker: Mapping[str, str]) -> None:
        self._key, self._value = converter_for("key", connector, worker), converter_for("value", connector, worker)
        self._header = header_converter_for(connector, worker)
        self._transformations = chain_of(connector)
        # The class name for each stage, cached because it is needed for every record.
        self._names = type(self._key).__qualname__, type(self._value).__qualname__, type(self._header).__qualname__
        self.stage = Stage.TRANSFORMATION
        self.class_name = ""
        # The last topic and constant headers, and those headers in converted form.
        self._last_topic = ""
        self._last_headers: Sequence[ConnectHeader] = ()
        self._converted: tuple[Header, ...] = ()
        self.batches: BatchConversion | None = None
        if isinstance(self._key, BatchConverter) and isinstance(self._value, BatchConverter) and not self._transformations:
            self.batches = BatchConversion(self._key, self._value, self._headers_of)

    def use_debezium_format(self) -> None:
        """Write JSON keys as Java does."""
        if isinstance(self._key, JsonConverter):
            self._key = JavaKeys(self._key)

    def follow_migrations(self) -> None:
        """Let the converters that use a registry waive its default compatibility level."""
        self._call_converters("follow_migrations")

    def follow_catalog(self) -> None:
        """Make the converters that use a registry write the types that the source's catalog publishes."""
        self._call_converters("follow_catalog")

    def _call_converters(self, method_name: str) -> None:
        """Call an optional method of the key and value converters."""
        for converter in self.converters:
            if method := getattr(converter, method_name, None):
                method()

    @property
    def converters(self) -> tuple[Converter, Converter]:
        """For keys and for values."""
        return self._key, self._value

    def header(self, topic: str, name: str, text: str) -> Header:
        return Header(name, self._header.write(topic, name, text, STRING))

    def routed(self, topic: str) -> str:
        """The topic after the transformations that rename whole topics."""
        record = ConnectRecord(topic)
        for step in self._transformations:
            if step.renames_topics:
                record = step.apply(record) or record
        return record.topic

    def plain(self, records: Sequence[ConnectRecord]) -> list[Row]:
        """See `Outlet.plain`."""
        found: list[Row] = []
        if self._transformations or not records:
            return found
        topic = records[0].topic
        write_key, write_value = self._key.write, self._value.write
        try:
            for record in records:
                headers = self._headers_of(record) if record.headers else []
                key = write_key(topic, record.key, record.key_schema, headers)
                value = write_value(topic, record.value, record.value_schema, headers)
                found.append((key, value, record.partition, record.timestamp, headers))
        except Exception:  # `write` raises the error again and records the failing stage
            return found
        return found

    def write(self, record: ConnectRecord, *, has_value: bool = True) -> Outgoing | None:
        if self._transformations:
            self.stage = Stage.TRANSFORMATION
            for transformation in self._transformations:
                self.class_name = transformation.class_name
                changed = transformation.apply(record)
                if changed is None:
                    return None
                record = changed
        topic = record.topic
        key_name, value_name, header_name = self._names
        self.stage, self.class_name = HEADER_STAGE, header_name
        headers = self._headers_of(record) if record.headers else []
        self.stage, self.class_name = KEY_STAGE, key_name
        key = self._key.write(topic, record.key, record.key_schema, headers)
        self.stage, self.class_name = VALUE_STAGE, value_name
        value = self._value.write(topic, record.value, record.value_schema, headers) if has_value else None
        return Outgoing(topic, key, value, record.partition, record.timestamp, headers)

    def _headers_of(self, record: ConnectRecord) -> list[Header]:
        if record.headers is self._last_headers and record.topic == self._last_topic:
            return [*self._converted]
        headers = [Header(one.key, self._header.write(record.topic, one.key, one.value, one.schema)) for one in record.headers]
        if type(record.headers) is tuple and all(type(one.value) is str for one in record.headers):
            self._last_topic, self._last_headers, self._converted = record.topic, record.headers, tuple(headers)
        return headers


def intake_of(connector: Mapping[str, str], worker: Mapping[str, str]) -> SinkIntake:
    """Build a sink's converters and transformations from the connector and worker configurations. Raises SettingError."""
    key, value = converter_for("key", connector, worker), converter_for("value", connector, worker)
    return SinkIntake(key, value, header_converter_for(connector, worker), chain_of(connector, is_sink=True))


def outlet_of(connector: Mapping[str, str], worker: Mapping[str, str]) -> SourceOutlet:
    """Like `intake_of`, for a source."""
    return SourceOutlet(connector, worker)
