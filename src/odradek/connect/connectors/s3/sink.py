"""Writes topics to objects in S3, S3-compatible stores, Google Cloud Storage or Azure Blob Storage.

It has the configuration of `io.confluent.connect.s3.S3SinkConnector`:

    topics/orders/partition=0/orders+0+0000000042.json

An object is named after its first offset, and offsets are committed only at object boundaries. Redelivered records therefore overwrite the
same object and cause no duplicates, unless objects are rotated by wall-clock time.

With such rotation, two tasks can put different records under one name, and a stalled task could replace its successor's object with a
shorter one. A task therefore overwrites an object only after it has consumed the records again, which a task that has lost the partition
cannot do. For an object above `s3.part.size`, the check precedes the upload and needs read permission.
"""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import ClassVar, Final, final

from odradek.base.errors import SettingError
from odradek.base.identifiers import TopicPartition
from odradek.connect.connectors.s3.assumed_role import assume_role_arguments
from odradek.connect.connectors.s3.folders import Folders
from odradek.connect.connectors.s3.formats import ObjectFormat, format_named
from odradek.connect.connectors.s3.settings import IGNORED, UNSUPPORTED, S3Settings
from odradek.connect.connectors.s3.store import client_options, encryption_options, store_of
from odradek.connect.converters.json_text import json_text, with_quoted_floats
from odradek.connect.data.errors import DataError
from odradek.connect.data.inference import inferred_schema
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import OPTIONAL_STRING, STRING, Schema, array_of, struct_of
from odradek.connect.plugin.compatibility import Unsupported
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import ConnectError
from odradek.tables.object_stores import OBJECT_SCHEMES

OFFSET_DIGITS: Final = 10
# The responses of S3-compatible stores that lack conditional writes.
_NO_CONDITIONS: Final = re.compile("501 Not Implemented|<Code>NotImplemented</Code>")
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
        self._store = store_of(settings)
        is_compressed = settings.s3_compression_type.lower() == "gzip"
        output_format = partial(
            format_named, is_compressed=is_compressed, extension=settings.format_bytearray_extension, separator=settings.separator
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
        # Transformations can route several topics to one, and then only the original topic makes an object's name unique.
        config = self.context.config
        self._has_several_topics = bool(config.get("topics.regex")) or "," in config.get("topics", "")
        self._partitions: dict[TopicPartition, _Partition] = {}
        has_wall_clock_interval = settings.rotate_interval_ms > 0 and settings.timestamp_extractor.lower() == "wallclock"
        self._is_conditional = settings.enable_conditional_writes and (settings.rotate_schedule_interval_ms >= 0 or has_wall_clock_interval)
        # The first offset of the buffer that may overwrite objects, because its partition was rewound to it.
        self._may_overwrite: dict[TopicPartition, int] = {}
        # The partitions that were rewound during the current `write`.
        self._rewound: set[TopicPartition] = set()

    async def write(self, records: Sequence[ConnectRecord]) -> None:
        """Buffer the records, and upload the objects that are complete."""
        self._rewound.clear()
        for record in records:
            if record.value is None:
                if self.settings.behavior_on_null_values.lower() == "fail":
                    await self.context.report(record, DataError("the value is null; behavior.on.null.values=ignore skips it"))
                continue
            try:
                if self.settings.store_kafka_keys and record.key is None:
                    raise DataError("store.kafka.keys=true needs a key, and this record has none")
                await self._keep(record)
            except DataError as error:
                await self.context.report(record, error)
        await self._write_overdue()

    async def on_idle(self) -> None:
        """Write the objects that are due by `rotate.schedule.interval.ms`."""
        await self._write_overdue()

    async def flush(self) -> None:
        """Upload the objects that are due by wall-clock time. Other records stay buffered, and their offsets are not committed."""
        # A rebalance calls this during a poll, which would still return the records that follow a rewound buffer.
        await self._write_overdue(may_rewind=False)

    def safe_offsets(self, offsets: Mapping[TopicPartition, int]) -> Mapping[TopicPartition, int]:
        """Limit each offset to the first buffered record."""
        return {place: self._partitions[place].first_offset if place in self._partitions else offset for place, offset in offsets.items()}

    async def on_revoked(self, partitions: Collection[TopicPartition]) -> None:
        """Discard the buffered records. The next owner of the partitions consumes them again."""
        for place in partitions:
            self._partitions.pop(place, None)
            self._may_overwrite.pop(place, None)

    async def _keep(self, record: ConnectRecord) -> None:
        place = TopicPartition(record.original_topic, record.original_partition or 0)
        folder, time_ms = self._folders.folder(record), self._folders.time_ms(record)
        schemas = (record.value_schema, _key_of(record).value_schema if self.settings.store_kafka_keys else None)
        prepared = [object_format.prepare(part_of(record)) for _, object_format, part_of in self._outputs]
        # During a DLQ retry, the buffer can only hold a record whose upload failed, and which therefore stays in the DLQ.
        known = None if self.context.is_dlq_retry else self._partitions.get(place)
        if known is not None:
            is_late = 0 < self.settings.rotate_interval_ms <= time_ms - known.first_ms
            if is_late or known.schemas != schemas:
                await self._write(place)
                known = None
        if place in self._rewound:
            return
        if known is None:
            due_s = time.monotonic() + self.settings.rotate_schedule_interval_ms / 1_000
            known = _Partition(first_offset=record.offset or 0, first_ms=time_ms, schemas=schemas, due_s=due_s)
            self._partitions[place] = known
        known.folders.setdefault((record.topic, folder), []).append(prepared)
        known.count += 1
        # A retried DLQ record is never redelivered, so it must not stay in the buffer.
        if known.count >= self.settings.flush_size or self.context.is_dlq_retry:
            await self._write(place)

    async def _write_overdue(self, *, may_rewind: bool = True) -> None:
        if self.settings.rotate_schedule_interval_ms >= 0 and not self.context.is_dlq_retry:
            for place in [place for place, known in self._partitions.items() if time.monotonic() >= known.due_s]:
                await self._write(place, may_rewind=may_rewind)

    async def _write(self, place: TopicPartition, *, may_rewind: bool = True) -> None:
        known, is_retry = self._partitions[place], self.context.is_dlq_retry
        # In a DLQ retry, an existing object with the same name can hold other records too.
        must_be_new = is_retry or (self._is_conditional and self._may_overwrite.get(place) != known.first_offset)
        for (topic, folder), rows in known.folders.items():
            parts = (place.topic if self._has_several_topics else topic, str(place.partition), str(rows[0][0].offset).zfill(OFFSET_DIGITS))
            path = f"{self.settings.topics_dir}/{topic}/{folder}/{self.settings.file_delim.join(parts)}"
            # The store rejects empty segments, which result from a slash at either end of `topics.dir` or `path.format`.
            path = "/".join(filter(None, path.split("/")))
            for (infix, object_format, _), records in zip(self._outputs, zip(*rows, strict=True), strict=True):
                if await asyncio.to_thread(self._put, path + infix, object_format, records, must_be_new=must_be_new):
                    continue
                if is_retry:
                    raise ConnectError(f"{path}{infix}{object_format.suffix} was not written: it exists already")
                if may_rewind:
                    self.context.rewind({place: known.first_offset})
                    self._may_overwrite[place] = known.first_offset
                    self._rewound.add(place)
                    del self._partitions[place]
                return
        del self._partitions[place]

    def _put(self, stem: str, object_format: ObjectFormat, records: Sequence[ConnectRecord], *, must_be_new: bool) -> bool:
        """Return False if the object must be new but exists."""
        import obstore
        from obstore.exceptions import AlreadyExistsError, BaseError

        path = stem + object_format.suffix
        try:
            content = object_format.encode(records)
        except DataError as error:
            # Most of these records came from earlier calls, so they can no longer be reported individually.
            raise ConnectError(f"{path} cannot be written: {error}") from error
        part_size = self.settings.s3_part_size
        try:
            if must_be_new and (len(content) <= part_size or self.context.is_dlq_retry):
                obstore.put(self._store, path, content, mode="create")
            elif must_be_new and self._exists(path):
                # The library has no conditional multipart upload, and a single request for a large object would time out.
                return False
            else:
                obstore.put(self._store, path, content, use_multipart=len(content) > part_size, chunk_size=part_size)
        except AlreadyExistsError:
            return False
        except (BaseError, OSError, NotImplementedError) as error:
            if (
                must_be_new
                and not self.context.is_dlq_retry
                and (isinstance(error, NotImplementedError) or _NO_CONDITIONS.search(str(error)))
            ):
                self._is_conditional = False
                return self._put(stem, object_format, records, must_be_new=False)
            raise ConnectError(f"{path} was not written: {str(error).strip().splitlines()[0]}") from error
        return True

    def _exists(self, path: str) -> bool:
        import obstore
        from obstore.exceptions import PermissionDeniedError

        try:
            obstore.head(self._store, path)
        except (FileNotFoundError, PermissionDeniedError):
            # S3 returns status 403 for a missing object if the user may not list the bucket.
            return False
        return True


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
