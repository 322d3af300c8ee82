"""Writes rejected and exhausted records to a share group's dead letter queue (DLQ), with the settings and headers of KIP-1191.

A record is archived only after its DLQ record is acknowledged by all in-sync replicas. A failover in between writes it again, so the DLQ
can contain duplicates. Apache Kafka archives a record whose DLQ write fails; here it keeps waiting. The DLQ also works with
`share.version` 1, because releases had it before Kafka did.

A record goes to the DLQ partition whose number is that of its source partition, modulo the DLQ's partition count. An offset without a
record (compacted, or a transaction marker) can get a DLQ record without key and value if its last delivery fails.

An automatic DLQ also gets the original headers, so that a retry can restore the job. A record that exceeds its size limit keeps waiting.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import CorruptRecords, OdradekError, RequestRefused
from odradek.broker.replicas.partition import Partition
from odradek.broker.requests.later import Later
from odradek.broker.share.dead_letter_producer import DeadLetterBatch, DeadLetterFailure, DeadLetterProducer
from odradek.broker.share.dead_letter_topic import dead_letter_topic
from odradek.broker.share.in_flight import ARCHIVING, Run
from odradek.broker.share.log_reader import LOAD_BYTES, LOADS_MAX, LogReader
from odradek.broker.share.parts import ShareParts
from odradek.broker.share.rules import DeliveryRules
from odradek.config.broker.own_settings import OPENED_BATCH_MAX_BYTES
from odradek.metadata.topics import TopicImage
from odradek.net.output import FileRange
from odradek.records.batch import check_crc, decode_records, iterate_batches
from odradek.records.builder import record_size_bound
from odradek.records.header import HEADER_SIZE
from odradek.records.record import Header, Record

log = logging.getLogger(__name__)

REJECTED: Final = b"Offset rejected by client."
EXHAUSTED: Final = b"Offset delivery count exceeded the threshold."
# Not in KIP-1191: says why a record that should have been copied has no key and value.
NOT_COPIED_HEADER: Final = "__dlq.errors.not.copied"

RECORDS_PER_WRITE_MAX: Final = 500


@final
class _Originals:
    """The source records up to `last_offset`. An offset in `markers` is a transaction marker, and any other missing one has `problem`."""

    __slots__ = ("by_offset", "last_offset", "markers", "problem")

    def __init__(self, last_offset: int) -> None:
        self.last_offset = last_offset
        self.by_offset: dict[int, Record] = {}
        self.markers: set[int] = set()
        self.problem = "the record was deleted by retention or compaction"


@final
class DeadLetterQueue:
    """The dead letter queue of one group, for one write from one source partition."""

    def __init__(self, parts: ShareParts, producer: DeadLetterProducer, group_id: str, source: Partition, rules: DeliveryRules) -> None:
        self._parts = parts
        self._producer = producer
        self._group_id = group_id
        self._source = source
        self._rules = rules

    async def write(self, waiting: Sequence[Run]) -> list[Run]:
        """Write as many of the `waiting` records as fit in one batch, and return their ranges.

        Raises:
            DeadLetterFailure: the topic cannot be used, or a read or the write has failed.
        """
        counts = self._parts.counts
        label = counts.label_of(self._group_id)
        counts.dead_letter_writes[label] += 1
        try:
            return await self._write(waiting)
        except DeadLetterFailure:
            counts.failed_dead_letter_writes[label] += 1
            raise

    async def _write(self, waiting: Sequence[Run]) -> list[Run]:
        topic, bytes_max = await dead_letter_topic(self._parts, self._rules, self._group_id, self._source.topic)
        unconfirmed = self._producer.batch_to_retry(topic, waiting)
        if unconfirmed is not None:
            await self._send(topic, unconfirmed)
            return unconfirmed.runs
        run_by_offset = dict(_first_offsets(waiting))
        originals = await self._originals(list(run_by_offset)) if self._rules.copies_dead_letters else None
        now_ms = self._parts.node.clock.now_ms()
        records: list[Record] = []
        written: list[Run] = []
        size = HEADER_SIZE
        for offset, run in run_by_offset.items():
            if originals is not None and offset > originals.last_offset:
                break
            if originals is None or offset not in originals.markers:
                record = self._dead_letter(offset, run, originals, now_ms, bytes_max)
                size += record_size_bound(record)
                if records and size > min(bytes_max, LOAD_BYTES):
                    break
                records.append(record)
            if written and written[-1].last_offset == offset - 1:
                written[-1].last_offset = offset
            else:
                written.append(Run(offset, offset, ARCHIVING, 0, 0))
        if records:
            not_copied = [record.headers[-1].value or b"" for record in records if record.headers[-1].key == NOT_COPIED_HEADER]
            partition = self._source.index % len(topic.partitions)
            await self._send(topic, await self._producer.new_batch(topic, partition, records, written, not_copied))
        return written

    async def _originals(self, offsets: list[int]) -> _Originals:
        """Read and decode the batches from the first of `offsets` on, up to `LOAD_BYTES`."""
        node, held = self._parts.node, self._source.log
        if not held.log_start_offset <= offsets[0] < held.log_end_offset:
            return _Originals(held.log_start_offset - 1 if offsets[0] < held.log_start_offset else offsets[-1])
        try:
            batches = await self._read(offsets[0], offsets[-1])
            return await node.loop.run_in_executor(node.pool, _decode, batches, set(offsets), node.settings[OPENED_BATCH_MAX_BYTES])
        except (OdradekError, OSError) as error:
            raise DeadLetterFailure(f"the record at offset {offsets[0]} cannot be read: {error}") from error

    async def _read(self, first_offset: int, last_offset: int) -> FileRange:
        parts = self._parts
        loaded: Later[None] = Later()
        reader = LogReader(self._source, parts.cold_reads, parts.remote_fetches, parts.node.purgatory, lambda: loaded.give(None))
        for _ in range(LOADS_MAX + 1):
            source = reader.open(first_offset, False)
            if source is not None:
                scan = reader.scan(source, first_offset, lambda _: last_offset, LOAD_BYTES, at_least_one=True, is_committed=False)
                if scan is not None:
                    return scan.range_of(first_offset, last_offset)
            if not reader.is_loading:
                break
            await loaded
            loaded = Later()
        raise RequestRefused(ErrorCode.OFFSET_NOT_AVAILABLE, "it is not available yet")

    def _dead_letter(self, offset: int, run: Run, originals: _Originals | None, now_ms: int, bytes_max: int) -> Record:
        # The cause is not stored, so after a failover it is inferred from the delivery count.
        is_rejected = run.is_rejected or run.delivery_count < self._rules.delivery_count_limit
        headers = [
            Header("__dlq.errors.topic", self._source.topic.encode()),
            Header("__dlq.errors.partition", b"%d" % self._source.index),
            Header("__dlq.errors.offset", b"%d" % offset),
            Header("__dlq.errors.group", self._group_id.encode()),
            Header("__dlq.errors.delivery.count", b"%d" % run.delivery_count),
            Header("__dlq.errors.message", REJECTED if is_rejected else EXHAUSTED),
        ]
        if originals is not None:
            original, problem = originals.by_offset.get(offset), originals.problem
            if original is not None:
                is_automatic = self._rules.dead_letter_topic is None
                record = Record(0, now_ms, original.key, original.value, [*original.headers, *headers] if is_automatic else headers)
                if is_automatic or HEADER_SIZE + record_size_bound(record) <= bytes_max:
                    return record
                problem = "the record exceeds max.message.bytes of the dead letter topic"
            headers.append(Header(NOT_COPIED_HEADER, problem.encode()))
        return Record(0, now_ms, None, None, headers)

    async def _send(self, topic: TopicImage, batch: DeadLetterBatch) -> None:
        await self._producer.send(topic, batch)
        counts = self._parts.counts
        counts.dead_letters[counts.label_of(self._group_id)] += batch.record_count
        not_copied = batch.not_copied
        if not_copied:
            extra = {"group": self._group_id, "partition": str(self._source.topic_partition), "reason": not_copied[0].decode()}
            log.warning("dead letter records were written without key and value", extra={**extra, "records": len(not_copied)})


def _first_offsets(waiting: Sequence[Run]) -> Iterator[tuple[int, Run]]:
    offsets = ((offset, run) for run in waiting for offset in range(run.first_offset, run.last_offset + 1))
    return islice(offsets, RECORDS_PER_WRITE_MAX)


def _decode(batches: FileRange, offsets: set[int], size_max: int) -> _Originals:
    """Decode the records at `offsets`. Runs on a pool thread. It stops at a batch that cannot be decoded, or at about `LOAD_BYTES`."""
    data = batches.file.pread(batches.size, batches.position)
    originals = _Originals(min(offsets))
    size = 0
    for position, header in iterate_batches(data):
        wanted = {offset for offset in offsets if header.base_offset <= offset <= header.last_offset()}
        if header.is_control():
            originals.markers |= wanted
        elif wanted:
            try:
                check_crc(data, position, header)
                records = [record for record in decode_records(data, position, size_max=size_max) if record.offset in wanted]
            except CorruptRecords as error:
                if min(offsets) in wanted:
                    originals.problem = f"the record's batch cannot be decoded: {error}"
                    originals.last_offset = header.last_offset()
                break
            originals.by_offset.update((record.offset, record) for record in records)
            size += sum(map(record_size_bound, records))
        originals.last_offset = header.last_offset()
        if size >= LOAD_BYTES:
            break
    return originals
