"""Writes topics into objects of S3 and what speaks like it, of Google and of Azure.

It has the configuration of `io.confluent.connect.s3.S3SinkConnector`:

    topics/orders/partition=0/orders+0+0000000042.json

An object is named after its first offset, and offsets are committed behind whole objects only. So a record that comes twice ends up in the
same object again, and is there once; unless objects end by the clock.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from os import environ
from typing import Any, ClassVar, Final, final

from odradek.base.errors import Misuse, OdradekError, SettingError
from odradek.base.identifiers import TopicPartition
from odradek.connect.connectors.s3.folders import Folders
from odradek.connect.connectors.s3.formats import format_named
from odradek.connect.connectors.s3.settings import INERT, S3Settings
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import Schema
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import ConnectError
from odradek.tables.object_stores import OBJECT_SCHEMES, object_store

OFFSET_DIGITS: Final = 10
RETRY_TIMEOUT: Final = timedelta(minutes=1)


@dataclass(slots=True)
class _Partition:
    """What is not written yet of a partition, by folder."""

    folders: dict[str, list[ConnectRecord]] = field(default_factory=dict)
    count: int = 0
    first_offset: int = 0
    first_ms: int = 0
    schema: Schema | None = None
    due_s: float = 0.0


@final
class S3Sink(SinkConnector[S3Settings]):
    """Objects are written when enough records are there, or enough time has passed."""

    aliases = ("io.confluent.connect.s3.S3SinkConnector",)
    ignored_settings: ClassVar[Mapping[str, str]] = INERT

    @classmethod
    async def validate(cls, settings: S3Settings) -> Mapping[str, str]:
        """Whether format and partitioner are known, and have what they need."""
        problems = {}
        try:
            format_named(settings.format_class, is_compressed=False)
        except SettingError as error:
            problems["format.class"] = str(error)
        try:
            Folders(settings, lambda: 0)
        except SettingError as error:
            problems["partitioner.class"] = str(error)
        scheme = next((one for one in OBJECT_SCHEMES if (settings.store_url or "").startswith(one)), None)
        if scheme not in (None, settings.store_url):
            problems["store.url"] = f"the bucket stands in s3.bucket.name, and store.url is only {scheme}"
        return problems

    async def open(self) -> None:
        """Prepare; the first object connects."""
        self._store = _store_of(self.settings)
        self._format = format_named(self.settings.format_class, is_compressed=self.settings.s3_compression_type.lower() == "gzip")
        self._folders = Folders(self.settings, lambda: int(time.time() * 1_000))
        self._partitions: dict[TopicPartition, _Partition] = {}

    async def write(self, records: Sequence[ConnectRecord]) -> None:
        """Keep records, and write the objects that are whole."""
        for record in records:
            if record.value is None:
                if self.settings.behavior_on_null_values.lower() == "fail":
                    await self.context.report(record, DataError("the value is null; behavior.on.null.values=ignore leaves it out"))
                continue
            try:
                if self._format.needs_schema and record.value_schema is None:
                    raise DataError("an Avro file needs records with a schema; JsonFormat and ParquetFormat do without")
                await self._keep(record)
            except DataError as error:
                await self.context.report(record, error)
        await self._write_overdue()

    async def flush(self) -> None:
        """Write what is due by the clock; the rest is kept, and its offsets are not committed."""
        await self._write_overdue()

    def safe_offsets(self, offsets: Mapping[TopicPartition, int]) -> Mapping[TopicPartition, int]:
        """Up to the first record that is still kept."""
        return {place: self._partitions[place].first_offset if place in self._partitions else offset for place, offset in offsets.items()}

    async def on_revoked(self, partitions: Collection[TopicPartition]) -> None:
        """Forget what was kept: whoever reads these partitions next gets it again."""
        for place in partitions:
            self._partitions.pop(place, None)

    async def _keep(self, record: ConnectRecord) -> None:
        place = TopicPartition(record.original_topic, record.original_partition or 0)
        folder, time_ms = self._folders.folder(record), self._folders.time_ms(record)
        known = self._partitions.get(place)
        if known is not None:
            is_late = 0 <= self.settings.rotate_interval_ms <= time_ms - known.first_ms
            if is_late or known.schema != record.value_schema:
                await self._write(place)
                known = None
        if known is None:
            due_s = time.monotonic() + self.settings.rotate_schedule_interval_ms / 1_000
            known = _Partition(first_offset=record.offset or 0, first_ms=time_ms, schema=record.value_schema, due_s=due_s)
            self._partitions[place] = known
        known.folders.setdefault(folder, []).append(record)
        known.count += 1
        if known.count >= self.settings.flush_size:
            await self._write(place)

    async def _write_overdue(self) -> None:
        if self.settings.rotate_schedule_interval_ms >= 0:
            for place in [place for place, known in self._partitions.items() if time.monotonic() >= known.due_s]:
                await self._write(place)

    async def _write(self, place: TopicPartition) -> None:
        for folder, records in self._partitions[place].folders.items():
            first = records[0]
            parts = (first.topic, str(place.partition), str(first.offset).zfill(OFFSET_DIGITS))
            path = f"{self.settings.topics_dir}/{first.topic}/{folder}/{self.settings.file_delim.join(parts)}{self._format.suffix}"
            await asyncio.to_thread(self._put, path.lstrip("/"), records)
        del self._partitions[place]

    def _put(self, path: str, records: Sequence[ConnectRecord]) -> None:
        import obstore
        from obstore.exceptions import BaseError

        try:
            content = self._format.encode(records)
        except DataError as error:
            # Most of these records came with earlier calls, and cannot be given up one by one any more.
            raise ConnectError(f"{path} cannot be written: {error}") from error
        try:
            obstore.put(
                self._store, path, content, use_multipart=len(content) > self.settings.s3_part_size, chunk_size=self.settings.s3_part_size
            )
        except (BaseError, OSError) as error:
            raise ConnectError(f"{path} was not written: {str(error).strip().splitlines()[0]}") from error


def _store_of(settings: S3Settings) -> Any:
    try:
        from obstore.store import LocalStore, S3Store
    except ImportError as error:
        raise Misuse("the S3 sink needs obstore: pip install 'odradek[tiered]'") from error
    url = settings.store_url or ""
    if url.startswith("file://"):
        return LocalStore(f"{url.removeprefix('file://')}/{settings.s3_bucket_name}", mkdir=True)
    given = {
        "endpoint": url or None,
        "access_key_id": settings.aws_access_key_id,
        "secret_access_key": settings.aws_secret_access_key and str.__str__(settings.aws_secret_access_key),
    }
    retries: Any = {"max_retries": settings.s3_part_retries, "retry_timeout": RETRY_TIMEOUT}
    options: Any = {name: value for name, value in given.items() if value}
    try:
        if url in OBJECT_SCHEMES:
            return object_store(f"{url}{settings.s3_bucket_name}", environ, retries)
        return S3Store(
            settings.s3_bucket_name,
            region=settings.s3_region,
            virtual_hosted_style_request=not settings.s3_path_style_access_enabled,
            client_options={"allow_http": url.startswith("http://")},
            retry_config=retries,
            **options,
        )
    except Exception as error:  # the library's own error has no module that can be imported before it is there
        raise OdradekError(f"the bucket {settings.s3_bucket_name} cannot be used: {str(error).splitlines()[0]}") from error
