"""Selects between Debezium's records and those of earlier releases, and has the parts of Debezium's format that all databases share.

A change of format changes key bytes, and with them partitions. Every offset in Debezium's format therefore has a marker, and a connector
whose offset comes from an earlier release keeps its format. The format also survives when a user resets or edits the offset.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, TypeVar, final
from uuid import uuid4

from odradek.connect.cdc.common.creation_check import CreationCheck
from odradek.connect.cdc.common.settings import CdcSettings
from odradek.connect.data import debezium_types as debezium
from odradek.connect.data.record import ConnectHeader, ConnectRecord
from odradek.connect.data.schema import INT64, OPTIONAL_STRING, STRING, Schema, replace_schema, struct_of
from odradek.connect.plugin.connector import RETAINED, SourceConnector, SourceOffset, SourcePartition
from odradek.protocol.standby import StandbyStatus

if TYPE_CHECKING:
    from odradek.connect.cdc.common.capture import Capture

S = TypeVar("S", bound=CdcSettings)

_MARKER: Final = "record_format"
_PHASES: Final = "true,first,first_in_data_collection,last_in_data_collection,last,false,incremental"
_LEGACY_SOURCE: Final = {"version": STRING, "connector": STRING, "name": STRING, "ts_ms": INT64, "snapshot": OPTIONAL_STRING, "db": STRING}
_SOURCE: Final = _LEGACY_SOURCE | {
    "snapshot": replace_schema(debezium.ENUM, is_optional=True, parameters={"allowed": _PHASES}, default="false"),
    "sequence": OPTIONAL_STRING, "ts_us": INT64.as_optional(), "ts_ns": INT64.as_optional(),
}  # fmt: skip
# Each poll or chunk is already a batch, and gzip is the only codec that every client has.
_CHUNK_PRODUCER_DEFAULTS: Final = {
    "compression.type": "gzip", "compression.gzip.level": "1", "linger.ms": "0", "batch.size": str(256 << 10),
}  # fmt: skip


class CdcSource(SourceConnector[S]):
    """A source whose offsets determine its record format. `open` sets `capture`."""

    captures_tables = True
    capture: Capture
    # The worker sets it. A source awaits it as soon as it has excluded its previous task. It raises PreviousTaskActive.
    confirm_offsets: Callable[[], Awaitable[None]] | None = None
    # The worker sets it too. The promotion of the Kafka cluster's standby can rewind the stored offsets.
    standby_status: Callable[[], Awaitable[StandbyStatus | None]] | None = None

    @classmethod
    def producer_defaults(cls, settings: S) -> Mapping[str, str]:
        return _CHUNK_PRODUCER_DEFAULTS if settings.snapshot_while_streaming else {}

    @classmethod
    async def check_creation(cls, settings: S) -> CreationCheck:
        """It changes nothing. It blocks, so the worker calls it in a separate thread."""
        raise NotImplementedError

    @staticmethod
    def is_from_debezium(offset: SourceOffset) -> bool:
        """Whether Debezium wrote the offset."""
        raise NotImplementedError

    @classmethod
    def _format_of(cls, offset: SourceOffset) -> str:
        return str(offset.get(_MARKER) or ("debezium" if cls.is_from_debezium(offset) else "legacy"))

    @classmethod
    def format_fields(cls, offset: SourceOffset) -> dict[str, str]:
        """The format that an offset implies, as the fields that would specify it."""
        return {_MARKER: cls._format_of(offset)}

    @classmethod
    def replace_offset(
        cls, partition: SourcePartition, old: SourceOffset, new: SourceOffset | None
    ) -> Sequence[tuple[SourcePartition, SourceOffset | None]]:
        """Keep the format of the old offset."""
        marker = cls.format_fields(old)
        if not new:
            return [({**partition, RETAINED: _MARKER}, marker), (partition, None)]
        return [(partition, new if cls.format_fields(new) == marker else {**new, **marker})]

    async def stored_format(self, partition: SourcePartition, offset: SourceOffset) -> dict[str, str]:
        """The `format_fields` of the offset, or of the one that was reset. Empty for a new connector."""
        known = offset or await self.context.offset({**partition, RETAINED: _MARKER})
        return self.format_fields(known) if known else {}

    async def resolve_format(self, partition: SourcePartition, offset: SourceOffset) -> None:
        """Replace `record.format=auto` in the settings."""
        chosen = self.settings.record_format.lower()
        if chosen == "auto":
            chosen = (await self.stored_format(partition, offset)).get(_MARKER, self.settings.record_format_initial.lower())
        self.settings = replace(self.settings, record_format=chosen)
        self.has_debezium_format = self.settings.is_debezium


def offset_marker(settings: CdcSettings) -> dict[str, Any]:
    """The fields that every offset must have."""
    return {_MARKER: "debezium"} if settings.is_debezium else {}


def source_schema(settings: CdcSettings, connector: str, own: Mapping[str, Schema]) -> Schema:
    """The schema of an event's `source`, which ends with the database's `own` fields."""
    shared, version = (_SOURCE, 1) if settings.is_debezium else (_LEGACY_SOURCE, None)
    return struct_of({**shared, **own}, name=f"io.debezium.connector.{connector}.Source", version=version)


def source_template(settings: CdcSettings, connector: str, schema: Schema) -> dict[str, Any]:
    """A `source` with its constant fields; the others are null."""
    version = "3.7.1.Final" if settings.is_debezium else "3.0.0.Final"
    return dict.fromkeys(schema.by_name) | {"version": version, "connector": connector, "name": settings.topic_prefix, "snapshot": "false"}


def at_time(source: dict[str, Any], time_us: int) -> dict[str, Any]:
    """A copy of a `source` with this time."""
    source = source.copy()
    source["ts_ms"] = time_us // 1_000
    if "ts_us" in source:
        source["ts_us"], source["ts_ns"] = time_us, time_us * 1_000
    return source


def context_headers(settings: CdcSettings, connector: str) -> tuple[ConnectHeader, ...]:
    """The headers of all change events in one run of a task."""
    if not (settings.is_debezium and settings.extended_headers_enabled):
        return ()
    values = {"connectorLogicalName": settings.topic_prefix, "taskId": "0", "connectorName": connector, "runId": str(uuid4())}
    return tuple(ConnectHeader(f"__debezium.context.{name}", value, STRING) for name, value in values.items())


@final
class SnapshotPhases:
    """Sets `source.snapshot` at the ends of a snapshot and of its tables. A record must be held until its successor was added."""

    def __init__(self, settings: CdcSettings, *, is_resumed: bool) -> None:
        self._is_enabled, self._is_resumed = settings.is_debezium, is_resumed
        self._last: ConnectRecord | None = None

    def add(self, rows: Sequence[ConnectRecord]) -> None:
        """The next rows, all of one table."""
        last, self._last = self._last, rows[-1]
        if last is None and not self._is_resumed:
            self._set(rows[0], "first")
        elif last is not None and last.topic != rows[0].topic:
            if last.value["source"]["snapshot"] != "first":
                self._set(last, "last_in_data_collection")
            self._set(rows[0], "first_in_data_collection")

    def end(self) -> None:
        if self._last is not None:
            self._set(self._last, "last")

    def _set(self, record: ConnectRecord, phase: str) -> None:
        if self._is_enabled:
            record.value["source"] = record.value["source"] | {"snapshot": phase}
