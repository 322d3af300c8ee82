"""Writes topics to objects in S3, S3-compatible stores, Google Cloud Storage or Azure Blob Storage.

It has the configuration of `io.confluent.connect.s3.S3SinkConnector`:

    topics/orders/partition=0/orders+0+0000000042.json

An object is named after its first offset, and offsets are committed only at object boundaries. Redelivered records therefore go to the
same object and cause no duplicates. If the wall clock rotates or files objects, the sink stores its decisions in the bucket first.
"""

from __future__ import annotations

import asyncio
import json
import time
from bisect import bisect_right
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache, partial
from operator import itemgetter
from typing import ClassVar, Final, final

from odradek.base.errors import SettingError
from odradek.base.identifiers import TopicPartition
from odradek.connect.connectors.s3.archive import Archive, Part
from odradek.connect.connectors.s3.assumed_role import assume_role_arguments
from odradek.connect.connectors.s3.bucket_watch import BucketWatch
from odradek.connect.connectors.s3.folders import Folders
from odradek.connect.connectors.s3.formats import ObjectFormat, format_named
from odradek.connect.connectors.s3.positions import PositionObjects
from odradek.connect.connectors.s3.settings import IGNORED, UNSUPPORTED, S3Settings
from odradek.connect.connectors.s3.store import client_options, encryption_options
from odradek.connect.converters.json_text import json_text, with_quoted_floats
from odradek.connect.data.deletes import RecentDeletes, report_skipped_delete
from odradek.connect.data.errors import DataError
from odradek.connect.data.inference import inferred_schema
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import OPTIONAL_STRING, STRING, Schema, array_of, struct_of
from odradek.connect.plugin.compatibility import Unsupported
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.positions import IfLost, TargetPosition, TargetPositions
from odradek.tables.object_stores import OBJECT_SCHEMES

OFFSET_DIGITS: Final = 10
_DELETE_REMEDY: Final = "To archive tombstones, use the HoistField$Value transformation and store.kafka.keys=true."
_HEADERS: Final = array_of(struct_of({"key": STRING, "value": OPTIONAL_STRING}))


@dataclass(slots=True)
class _Partition:
    """The buffered records of a partition, by their topic after transformations and by folder. Each is prepared once per output."""

    folders: dict[tuple[str, str], list[list[ConnectRecord]]] = field(default_factory=dict)
    count: int = 0
    first_offset: int = 0
    first_ms: int = 0
    schemas: tuple[Schema | None, ...] = ()
    due_s: float = 0.0
    last_offset: int = 0
    # The offset and the time of each record that has another folder than the one before it.
    times: list[tuple[int, int]] = field(default_factory=list)
    last_folder: str | None = None
    # Whether a stored position has these records, so that their objects may exist.
    is_stored: bool = False


@final
class S3Sink(SinkConnector[S3Settings]):
    """Buffers records and writes an object when `flush.size` or a rotation interval is reached."""

    aliases = ("io.confluent.connect.s3.S3SinkConnector",)
    ignored_settings: ClassVar[Mapping[str, str]] = IGNORED
    unsupported_settings: ClassVar[Mapping[str, Unsupported]] = UNSUPPORTED

    @classmethod
    async def validate(cls, settings: S3Settings) -> Mapping[str, str]:
        """Check the formats, the partitioner, encryption and TLS."""
        checks: dict[str, Callable[[], object]] = {
            "format.class": lambda: format_named(settings.format_class, is_compressed=False),
            "keys.format.class": lambda: format_named(settings.keys_format_class, is_compressed=False),
            "headers.format.class": lambda: format_named(settings.headers_format_class, is_compressed=False),
            "partitioner.class": lambda: Folders(settings, lambda: 0),
            "s3.ssea.name": lambda: encryption_options(settings),
            "s3.credentials.provider.class": lambda: assume_role_arguments(settings),
            "tls.mode": lambda: client_options(settings),
        }
        problems = {}
        for name, check in checks.items():
            try:
                check()
            except SettingError as error:
                problems[name] = str(error)
        scheme = next((one for one in OBJECT_SCHEMES if (settings.store_url or "").startswith(one)), None)
        if scheme not in (None, settings.store_url):
            problems["store.url"] = f"put the bucket in s3.bucket.name, and set store.url to just {scheme}"
        return problems

    async def open(self) -> None:
        """Prepare the sink. The first upload connects to the store."""
        settings = self.settings
        self._archive = Archive(settings, is_dlq_retry=self.context.is_dlq_retry)
        is_compressed = settings.s3_compression_type.lower() == "gzip"
        output_format = partial(
            format_named,
            is_compressed=is_compressed,
            extension=settings.format_bytearray_extension,
            separator=settings.separator,
            decodes=settings.decode_debezium_types,
        )
        # The objects for each group of records: the infix of their names, their format, and what they hold of a record.
        self._outputs: list[tuple[str, ObjectFormat, Callable[[ConnectRecord], ConnectRecord]]] = []
        if settings.store_kafka_keys:
            self._outputs.append((".keys", output_format(settings.keys_format_class), _key_of))
        if settings.store_kafka_headers:
            self._outputs.append((".headers", output_format(settings.headers_format_class), _headers_of))
        # The values come last, so that a reader who finds them also finds their keys and headers.
        self._outputs.append(("", output_format(settings.format_class), lambda record: record))
        self._folders = Folders(self.settings, lambda: int(time.time() * 1_000))
        self._position_objects = PositionObjects(settings)
        self._stores_ranges = settings.positions_enabled and self._folders.uses_clock
        # A lifecycle rule may expire the positions together with the other objects.
        positions = TargetPositions(self._position_objects.read if self._stores_ranges else None, if_lost=IfLost.CONTINUE)
        self._watch = BucketWatch(self._position_objects, positions)
        if settings.positions_enabled:
            self.positions = positions
        # Transformations can route several topics to one, and then only the original topic makes an object's name unique.
        config = self.context.config
        self._has_several_topics = bool(config.get("topics.regex")) or "," in config.get("topics", "")
        # Otherwise the first tombstone fails the task, so the sink does not follow a table that has them.
        self.keeps_rows = settings.behavior_on_null_values.lower() == "ignore" or bool(config.get("transforms"))
        self._deletes = RecentDeletes()
        self._partitions: dict[TopicPartition, _Partition] = {}
        # The last offset of each partition that an interrupted `write` has buffered or reported, which its retry must not repeat.
        self._handled: dict[TopicPartition, int] = {}

    async def write(self, records: Sequence[ConnectRecord]) -> None:
        """Buffer the records, and upload the objects that are complete. Raises RetriableError while the store is busy."""
        is_dlq_retry = self.context.is_dlq_retry
        for record in records:
            place = TopicPartition(record.original_topic, record.original_partition or 0)
            if record.offset is None or is_dlq_retry:
                await self._accept(record, place)
            elif record.offset > self._handled.get(place, -1):
                await self._accept(record, place)
                self._handled[place] = record.offset
            # A retried DLQ record is never redelivered, so it must not stay in the buffer.
            if place in self._partitions and (is_dlq_retry or self._partitions[place].count >= self.settings.flush_size):
                await self._write(place)
        # A repeated range arrives in one call.
        for place in [place for place, known in self._partitions.items() if known.is_stored]:
            await self._write(place)
        await self._write_overdue()
        await self._watch.mark_new_runs()
        self._handled.clear()

    async def _accept(self, record: ConnectRecord, place: TopicPartition) -> None:
        if self.context.is_dlq_retry:
            # The buffer can only hold a record whose upload failed, and which therefore stays in the DLQ.
            self._partitions.clear()
        repeats_delete = self._deletes.is_repeat(record)
        try:
            if record.value is None:
                if self.settings.behavior_on_null_values.lower() == "fail":
                    raise DataError("the value is null; behavior.on.null.values=ignore skips it")
                if not repeats_delete:
                    report_skipped_delete(record, _DELETE_REMEDY)
            elif self.settings.store_kafka_keys and record.key is None:
                raise DataError("store.kafka.keys=true needs a key, and this record has none")
            else:
                await self._keep(record, place)
        except DataError as error:
            await self.context.report(record, error)

    async def on_idle(self) -> None:
        """Write the objects that are due by `rotate.schedule.interval.ms`."""
        await self._write_overdue()

    async def flush(self) -> None:
        """Upload the objects that are due by wall-clock time. Other records stay buffered, and their offsets are not committed."""
        await self._write_overdue()
        await self._watch.check()

    def safe_offsets(self, offsets: Mapping[TopicPartition, int]) -> Mapping[TopicPartition, int]:
        """Limit each offset to the first buffered record."""
        return {place: self._partitions[place].first_offset if place in self._partitions else offset for place, offset in offsets.items()}

    async def on_revoked(self, partitions: Collection[TopicPartition]) -> None:
        """Discard the buffered records. The next owner of the partitions consumes them again."""
        for place in partitions:
            self._partitions.pop(place, None)
            self._handled.pop(place, None)

    async def _keep(self, record: ConnectRecord, place: TopicPartition) -> None:
        if record.offset is None and self.context.is_dlq_retry:
            raise DataError("an object's name needs the record's offset: set errors.deadletterqueue.context.headers.enable=true")
        repeated = self.positions.unfinished(record) if self._stores_ranges and self.positions is not None else None
        time_ms = self._folders.time_ms(record)
        if repeated is not None and self.settings.timestamp_extractor.lower() == "wallclock":
            time_ms = _stored_time_ms(repeated, record.offset or 0)
        folder = self._folders.folder(record, time_ms)
        schemas = (record.value_schema, _key_of(record).value_schema if self.settings.store_kafka_keys else None)
        prepared = [object_format.prepare(part_of(record)) for _, object_format, part_of in self._outputs]
        known = self._partitions.get(place)
        if known is not None:
            is_late = 0 < self.settings.rotate_interval_ms <= time_ms - known.first_ms
            # Records that were added after a failed upload would change the objects of its stored position.
            if is_late or known.schemas != schemas or (known.is_stored and repeated is None):
                await self._write(place)
                known = None
        if known is None:
            due_s = time.monotonic() + self.settings.rotate_schedule_interval_ms / 1_000
            known = _Partition(
                first_offset=record.offset or 0, first_ms=time_ms, schemas=schemas, due_s=due_s, is_stored=repeated is not None
            )
            self._partitions[place] = known
        known.folders.setdefault((record.topic, folder), []).append(prepared)
        known.count += 1
        known.last_offset = record.offset or 0
        if folder != known.last_folder and self._stores_ranges:
            known.times.append((known.last_offset, time_ms))
            known.last_folder = folder

    async def _write_overdue(self) -> None:
        if self.settings.rotate_schedule_interval_ms >= 0 and not self.context.is_dlq_retry:
            for place in [place for place, known in self._partitions.items() if time.monotonic() >= known.due_s]:
                await self._write(place)

    async def _write(self, place: TopicPartition) -> None:
        known = self._partitions[place]
        if self._stores_ranges and self.positions is not None and place in self.positions.runs and not known.is_stored:
            move = self.positions.move(place, known.first_offset, known.last_offset + 1, json.dumps(known.times))
            await self._position_objects.store(move)
            self.positions.on_stored([move])
            known.is_stored = True
        for (topic, folder), rows in known.folders.items():
            parts = (place.topic if self._has_several_topics else topic, str(place.partition), str(rows[0][0].offset).zfill(OFFSET_DIGITS))
            path = f"{self.settings.topics_dir}/{topic}/{folder}/{self.settings.file_delim.join(parts)}"
            # The store rejects empty segments, which result from a slash at either end of `topics.dir` or `path.format`.
            path = "/".join(filter(None, path.split("/")))
            await asyncio.to_thread(self._upload, path, rows)
        del self._partitions[place]
        self._watch.on_written(place)

    def _upload(self, stem: str, rows: Sequence[Sequence[ConnectRecord]]) -> None:
        parts = []
        for (infix, object_format, _), records in zip(self._outputs, zip(*rows, strict=True), strict=True):
            try:
                parts.append(Part(infix + object_format.suffix, object_format.encode(records)))
            except DataError as error:
                # Most of these records came from earlier calls, so they can no longer be reported individually.
                raise ConnectError(f"{stem}{infix}{object_format.suffix} cannot be written: {error}") from error
        self._archive.write(stem, parts)


def _stored_time_ms(position: TargetPosition, offset: int) -> int:
    times = _parsed_times(position.note)
    return times[max(bisect_right(times, offset, key=itemgetter(0)) - 1, 0)][1]


@lru_cache(maxsize=1)
def _parsed_times(note: str) -> list[list[int]]:
    times: list[list[int]] = json.loads(note)
    return times


def _key_of(record: ConnectRecord) -> ConnectRecord:
    """A record whose value is the key."""
    return record.with_value(record.key, record.key_schema or inferred_schema(record.key))


def _headers_of(record: ConnectRecord) -> ConnectRecord:
    """A record whose value lists the headers, with their values as strings."""
    headers = [
        {"key": one.key, "value": one.value if one.value is None or isinstance(one.value, str) else _text(one.value)}
        for one in record.headers
    ]
    return record.with_value(headers, _HEADERS)


def _text(value: object) -> str:
    return json_text(with_quoted_floats(value)).strip('"')
