"""Decodes keys and values with their writer schema. Data that cannot be decoded stays bytes.

The reason for a failure is reported once per schema. An unreachable registry is not queried again for a while, so records keep printing.
A caller that selects records by their content sets `is_required`, because a record that stays bytes would be dropped.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any, Final, final
from uuid import UUID

from odradek.base.dependency_errors import DependencyUnavailable, dependency_failure
from odradek.base.errors import OdradekError
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.errors import RegistryRefused, RegistryUnreachable, SerdeError
from odradek.serde.frame import KEY_HEADER, VALUE_HEADER, Frame, read_frame
from odradek.serde.reader import RecordReader
from odradek.serde.registry_client import RegistryClient
from odradek.toolkit.display.shown_data import Decoded
from odradek.values.text import DISPLAY

ASK_AGAIN_S: Final = 30.0
REASONS_MAX: Final = 10
REFUSED_MAX: Final = 10_000


@final
class SchemaDecoder:
    """Decodes records with blocking registry requests. Do not call it on an event loop."""

    def __init__(
        self,
        registry: RegistryClient,
        tell: Callable[[str], None],
        *,
        is_expected: bool,
        is_required: bool = False,
        now_s: Callable[[], float] = time.monotonic,
    ) -> None:
        """With `is_expected`, a value without a schema is also reported. With `is_required`, a failed dependency raises its error."""
        self._is_required = is_required
        self._tell = tell
        self._is_expected = is_expected
        self._now_s = now_s
        self._readers = {is_key: RecordReader(registry, lambda codec: codec.renderer(DISPLAY), is_key=is_key) for is_key in (True, False)}
        self._told: set[object] = set()
        self._refused: set[int | UUID] = set()
        self._asks_from_s = 0.0

    def record(self, record: ConsumerRecord) -> ConsumerRecord:
        """Return the record with its key and value decoded, and without their schema id headers."""
        key, value = self._decoded(record, record.key, is_key=True), self._decoded(record, record.value, is_key=False)
        if key is record.key and value is record.value:
            return record
        done = {name for name, one, before in ((KEY_HEADER, key, record.key), (VALUE_HEADER, value, record.value)) if one is not before}
        headers = [header for header in record.headers if header.key not in done]
        return ConsumerRecord(record.topic, record.partition, record.offset, record.timestamp_ms, key, value, headers)

    def _decoded(self, record: ConsumerRecord, data: bytes | Decoded | None, *, is_key: bool) -> Any:
        if data is None or isinstance(data, Decoded):
            return data
        try:
            frame = read_frame(data, record.headers, is_key=is_key)
        except SerdeError as error:
            if self._is_expected and not is_key:
                self._say("no schema", record, error)
            return data
        if frame.schema_id in self._refused or self._now_s() < self._asks_from_s:
            return data
        try:
            return self._read(record, data, frame, is_key=is_key)
        except (OdradekError, ImportError) as error:
            if self._is_required and dependency_failure(error):
                raise
            if self._is_required and isinstance(error, ImportError):
                raise DependencyUnavailable(str(error)) from error
            if isinstance(error, RegistryUnreachable):
                self._asks_from_s = self._now_s() + ASK_AGAIN_S
                self._say("registry", record, error)
                return data
            # Any data that starts with a zero byte, such as a serialized Java number, looks like it has a schema id.
            if isinstance(error, RegistryRefused | ImportError) and len(self._refused) < REFUSED_MAX:
                self._refused.add(frame.schema_id)
            if not is_key or dependency_failure(error):
                self._say(frame.schema_id, record, error)
        return data

    def _read(self, record: ConsumerRecord, data: bytes, frame: Frame, *, is_key: bool) -> Any:
        reader = self._readers[is_key]
        if reader.schema_of(record.topic, frame).schema_type is SchemaType.JSON:
            # The original text keeps the digits of its numbers.
            return frame.payload
        return Decoded(reader.read(record.topic, data, record.headers))

    def _say(self, about: object, record: ConsumerRecord, error: Exception) -> None:
        if about not in self._told and len(self._told) < REASONS_MAX:
            self._told.add(about)
            self._tell(f"offset {record.offset} of {record.topic}-{record.partition} is shown as raw bytes: {error}")
