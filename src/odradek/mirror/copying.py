"""Copies records exactly once.

Copies and progress are committed together (`transactions`), so a mirror that was killed, disconnected or replaced resumes after the last
committed record. A second mirror of the same flow takes over, and the first gets `Fenced`.

Progress belongs to one history of the source: a recreated topic is copied from its start, and a rewound partition from the offset where it
diverges. A record that the target rejects, or that cannot be read, is never skipped; it blocks its own partition, which is retried, and no
other. So does a record that `screening` stops. Offsets that the source deleted before they were copied block their partition for good,
unless the flow is set to skip them.

Progress also belongs to one copy, which `copy_audit` checks.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Collection, Mapping, Sequence
from itertools import groupby
from operator import attrgetter
from types import TracebackType
from typing import Final, NamedTuple, Self, final

from odradek.base.backoff import Backoff
from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, TopicPartition, uuid_to_text
from odradek.base.streams_topics import is_repartition_topic
from odradek.client.admin.admin_client import AdminClient
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.consumer.core.malformed_batch import MalformedBatch
from odradek.client.errors import ClientError
from odradek.client.history.core.divergence import LogDiverged
from odradek.client.history.core.position import LogPosition
from odradek.client.producer.failures import log_failure
from odradek.client.producer.producer import Producer
from odradek.mirror.copy_audit import CopyAudit
from odradek.mirror.copy_checks import copy_ends_of
from odradek.mirror.core.copied_offsets import CopiedOffsets
from odradek.mirror.core.copy_state import CopyState
from odradek.mirror.core.flow import Flow
from odradek.mirror.core.origin import Origin
from odradek.mirror.core.progress import Progress
from odradek.mirror.metrics import FlowMetrics
from odradek.mirror.reading import topic_id_of
from odradek.mirror.screening import Screening
from odradek.mirror.service_guard import ServiceGuard
from odradek.mirror.topic_keeping import SyncedTopics
from odradek.mirror.transactions import CopyWentBack, RecordRejected, RecordsByPartition, Transactions

log = logging.getLogger("odradek.mirror")

# A transaction takes several round trips to both clusters, so its size limits the throughput between regions.
RECORDS_MAX: Final = 100_000
_PARTITION_FETCH_BYTES: Final = str(4 << 20)
# A transaction costs as much as several hundred records and adds a run to the offset mapping, so small batches wait for more records.
TRANSACTION_INTERVAL_MS: Final = 100
_SMALL_RECORDS_MAX: Final = 10_000
_RECORD_BYTES_MAX: Final = str(20 << 20)
# A producer has five batches in flight, so small ones would limit a distant target to less than a megabyte per second.
_BATCH_BYTES: Final = str(512 << 10)
_LOOKUP_S: Final = 5.0
RETRIES_S: Final = Backoff(1.0, 60.0)


class _Block(NamedTuple):
    """A partition that is paused at a rejected record."""

    offset: int
    delay_s: float
    retry_at_s: float


@final
class Copying:
    """An async context manager. Each `step` copies the records that have arrived."""

    def __init__(self, flow: Flow, source: AdminClient, target: AdminClient, metrics: FlowMetrics) -> None:
        self._flow = flow
        self._source = source
        self._target_admin = target
        self._metrics = metrics
        self._copy_ids: Mapping[str, str | None] = {}
        self._lags: Mapping[TopicPartition, int] = {}
        self._topic_ids: dict[str, str | None] = {}
        self._former_ids: set[str | None] = set()
        # No record before these offsets is missing. They can be ahead of the progress, past transaction markers and aborted records.
        self._read_to: dict[TopicPartition, int] = {}
        self._blocks: dict[TopicPartition, _Block] = {}
        self._next_s = 0.0
        metrics.blocked = self._blocks.keys()

    @property
    def offsets(self) -> Mapping[TopicPartition, CopiedOffsets]:
        """The mapping between source and target offsets."""
        return self._target.offsets

    @property
    def origins(self) -> Mapping[TopicPartition, Origin]:
        """The source partitions that have records from the target."""
        return self._screening.origins.by_partition

    @property
    def services(self) -> ServiceGuard:
        return self._screening.services

    async def __aenter__(self) -> Self:
        """Take over the flow and load its progress.

        Raises:
            ClientError: a cluster is unreachable or rejects a request.
        """
        flow = self._flow
        writing = {
            "client.id": "odradek-mirror",
            "batch.size": _BATCH_BYTES,
            "compression.type": "lz4",
            "linger.ms": "5",
            "max.request.size": _RECORD_BYTES_MAX,
            "transactional.id": flow.transactional_id,
        }
        reading = {
            "client.id": "odradek-mirror",
            "isolation.level": "read_committed",
            "allow.auto.create.topics": "false",
            "max.partition.fetch.bytes": _PARTITION_FETCH_BYTES,
        }
        self._producer = Producer(settings=flow.target.producer(writing), on_failure=log_failure)
        self._consumer = Consumer(settings=flow.source.consumer(reading) | {"auto.offset.reset": "earliest", "enable.auto.commit": "false"})
        self._history = self._consumer.track_history()
        await self._producer.start()
        try:
            self._target = Transactions(flow, self._producer, self._target_admin)
            self._audit = CopyAudit(flow, self._source, self._target_admin, self._target)
            self._screening = Screening(flow, self._source, self._target_admin, self._target.progress, is_copying=True)
            self._history.on_batches = self._screening.on_batches
            await self._target.load()
            await self._consumer.start()
        except BaseException as error:
            await self._producer.__aexit__(type(error), error, None)
            raise
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        try:
            await self._consumer.close()
        finally:
            await self._producer.__aexit__(kind, error, trace)

    async def use(self, topics: SyncedTopics) -> None:
        """Copy these partitions from now on, each from its stored progress."""
        positions = self._consumer.positions()
        ids = await self._current_ids({partition.topic for partition in topics.partitions})
        await self._forget_recreated(ids)
        ends = await copy_ends_of(self._flow, self._target_admin, topics.partitions)
        if changed := await self._audit.reconcile(topics, ids, ends) & self._consumer.assignment:
            # A restart discards the fetched records, and whatever the producer knows of the former copy.
            raise ClientError(f"the copy of {min(changed).topic} was deleted, or has lost records")
        self._copy_ids = topics.copy_ids
        await self._screening.refresh(ids, topics.copy_ids)
        await self._audit.report_other_writers(ends, self.origins)
        self._metrics.shared = self._audit.shared(topics.partitions)
        await self._assign(topics.partitions, ids)
        await self._note_empty_partitions()
        started = {one: positions.get(one) for one in self._read_to}
        starts = await self._log_starts(started)
        # A position is trustworthy only if the consumer was not reset to the log start.
        for one, start in starts.items():
            if start <= self._read_to[one] and one not in self._blocks:
                self._read_to[one] = max(self._read_to[one], started[one] or 0)
        await self._report_gaps(starts)
        # Markers and aborted records at the end of an idle partition must not count as a gap when retention deletes them.
        progress = self._target.progress
        passed = {partition: offset for partition, offset in self._read_to.items() if offset > progress[partition].read_to}
        await self._target.store({partition: self._progress_past(partition, offset) for partition, offset in passed.items()})
        # Progress from MirrorMaker 2 or an earlier release gets a history even if its partition is idle.
        self._lags = self.lag()
        bare = {partition: old.offset for partition, old in progress.items() if old.history is None and partition in self._read_to}
        await self._target.store({one: new for one, offset in bare.items() if offset and (new := self._progress_at(one, offset)).history})
        # `status` reads the lag from the target once the source is lost.
        await self._target.store(
            {partition: progress[partition]._replace(lag=lag) for partition, lag in self._lags.items() if progress[partition].lag != lag}
        )

    def positions(self) -> dict[TopicPartition, int | None]:
        """The next source offset of each partition. Between steps, everything before it has been copied."""
        return {**dict.fromkeys(self._consumer.assignment), **self._consumer.positions()}

    def copied_topics(self) -> set[str]:
        """The source topics that the flow has ever copied."""
        return {partition.topic for partition in self._target.progress}

    def written(self) -> Mapping[TopicPartition, int]:
        """See `Transactions.written`."""
        return self._target.written()

    def lag(self) -> Mapping[TopicPartition, int]:
        """How many offsets each partition is behind its source, as of the last fetch."""
        return self._consumer.lag()

    async def step(self, timeout_s: float) -> None:
        """Copy the next records, if any arrive in time.

        Raises:
            Fenced: another mirror has taken over this flow.
            ClientError: copying failed. Continue with a new `Copying`, which reads the stored progress.
        """
        now_s = asyncio.get_running_loop().time
        if due := [one for one, block in self._blocks.items() if block.retry_at_s <= now_s()]:
            self._consumer.resume(due)
        records = await self._poll(timeout_s)
        if not records:
            return
        fetched_s, self._lags = now_s(), self.lag()
        await asyncio.sleep(max(self._next_s - now_s(), 0))
        by_partition: dict[TopicPartition, list[ConsumerRecord]] = {}
        for key, adjacent in groupby(records, attrgetter("topic", "partition")):
            by_partition.setdefault(TopicPartition(*key), []).extend(adjacent)
        topics = {partition.topic for partition in by_partition}
        ids, _ = await asyncio.gather(self._current_ids(topics), self._target.require_same_copies(by_partition))
        await self._check_source(by_partition, ids)
        skipped_to = await self._screen(by_partition, fetched_s)
        # A rejected record is retried alone, so that it does not abort the records of other partitions again.
        for partition in by_partition.keys() & self._blocks.keys():
            if await self._copy({partition: by_partition[partition][:1]}):
                del self._blocks[partition], by_partition[partition][0]
            else:
                del by_partition[partition]
        await self._copy({partition: remaining for partition, remaining in by_partition.items() if remaining})
        skipped_to = {partition: offset for partition, offset in skipped_to.items() if partition not in self._blocks}
        await self._target.store({partition: self._progress_at(partition, offset) for partition, offset in skipped_to.items()})
        self._read_to |= skipped_to
        self._next_s = now_s() + (TRANSACTION_INTERVAL_MS / 1_000 if len(records) < _SMALL_RECORDS_MAX else 0)

    def last_pairs(self) -> list[tuple[TopicPartition, int, int]]:
        """The source and target offsets of the last record in each partition that was copied since the previous call."""
        pairs, self._target.pairs = self._target.pairs, {}
        return [(partition, *offsets) for partition, offsets in pairs.items()]

    async def _poll(self, timeout_s: float) -> Sequence[ConsumerRecord]:
        try:
            return await self._consumer.get_many(RECORDS_MAX, timeout_s=timeout_s)
        except LogDiverged as divergence:
            await self._follow(divergence)
        except MalformedBatch as batch:
            if self._block(batch.partition, self._consumer.positions()[batch.partition]):
                details = {**self._where(batch.partition, batch.offset), "next_offset": batch.next_offset, "reason": batch.reason}
                log.warning(
                    "a source batch is malformed; its partition is blocked",
                    extra={
                        **details,
                        "help": (
                            "to skip the batch, delete the source's records before next_offset with `odradek topic truncate`, "
                            "once its other consumers have read them"
                        ),
                    },
                )
        return ()

    def _progress_at(self, partition: TopicPartition, offset: int) -> Progress:
        position = self._history.position(partition, offset)
        history = position.history if position.landmarks else None
        copy = self._target.progress[partition].copy
        return Progress(offset, self._topic_ids[partition.topic], history, copy, self._lags.get(partition))

    def _progress_past(self, partition: TopicPartition, offset: int) -> Progress:
        """The progress after offsets that have no record to copy."""
        progress = self._target.progress[partition]
        return self._progress_at(partition, offset) if progress.empty_to is None else progress._replace(empty_to=offset)

    async def _note_empty_partitions(self) -> None:
        """Store where each empty partition ends. Otherwise, the deletion of its first records during a pause would not be a gap."""
        unread = self._consumer.assignment - self._read_to.keys()
        ends = await self._source_offsets(unread, LATEST_TIMESTAMP)
        empty = {partition: start for partition, start in (await self._log_starts(ends)).items() if start == ends[partition]}
        await self._target.store({partition: self._target.progress[partition]._replace(empty_to=end) for partition, end in empty.items()})
        self._read_to |= empty

    async def _screen(self, fetched: dict[TopicPartition, list[ConsumerRecord]], fetched_s: float) -> dict[TopicPartition, int]:
        """Remove the records that must not be written. Returns the next offset of each partition whose last records were skipped."""
        await self._screening.catch_up(self._topic_ids, self._copy_ids)
        skipped_to = {}
        for partition, records in list(fetched.items()):
            new = self._screening.without_returning(partition, records)
            conflict = await self._screening.first_conflict(partition, new, fetched_s)
            if conflict is None and (not new or new[-1] is not records[-1]):
                skipped_to[partition] = records[-1].offset + 1
            elif conflict is not None and conflict.position > 0:
                # The record blocks its partition once it is the first of a fetch.
                self._consumer.seek(partition, new[conflict.position].offset)
                new = new[: conflict.position]
            elif conflict is not None:
                if self._block(partition, records[0].offset):
                    details = {**self._where(partition, records[0].offset), "reason": conflict.reason}
                    log.warning("a record would corrupt the target; its partition is blocked", extra=details)
                new = []
            fetched[partition] = new
            if not new:
                del fetched[partition]
        return skipped_to

    def _where(self, partition: TopicPartition, offset: int) -> dict[str, object]:
        return {"flow": str(self._flow), "topic": partition.topic, "partition": partition.partition, "offset": offset}

    # Rewound partitions, recreated topics and deleted records

    async def _follow(self, divergence: LogDiverged) -> None:
        """Continue in the source's new history."""
        partition, resume = divergence.partition, divergence.resume
        if divergence.is_replaced:
            # A restore can bring a deleted topic back.
            self._former_ids.discard(topic_id := uuid_to_text(resume.topic_id))
            await self._assign(self._consumer.assignment, self._topic_ids | {partition.topic: topic_id})
            self._history.seek(partition, resume)
            return
        details = {**self._where(partition, resume.offset), "reason": str(divergence)}
        log.warning("a source partition went back to an earlier offset; the copy may have duplicates", extra=details)
        self._metrics.rewound[partition.topic] += divergence.offset - resume.offset
        self._history.seek(partition, resume)
        self._read_to[partition] = resume.offset
        self._blocks.pop(partition, None)
        progress = self._progress_at(partition, resume.offset)
        lost_from = self._target.offsets[partition].first_copy_from(resume.offset)
        if progress.copy is not None and lost_from is not None:
            progress = progress._replace(copy=progress.copy.disowned_from(lost_from))
        await self._target.rewind(partition, progress)

    async def _current_ids(self, topics: Collection[str]) -> dict[str, str | None]:
        """The ids of those topics that exist."""
        described = (await self._source.describe_topics(topics)).topics if topics else {}
        ids = {name: topic_id_of(topic) for name, topic in described.items() if topic.partitions}
        # A broker with stale metadata may still report a deleted topic. Its id must not look like another recreation.
        return {name: self._topic_ids.get(name) if one in self._former_ids else one for name, one in ids.items()}

    async def _forget_recreated(self, ids: Mapping[str, str | None]) -> None:
        progress = self._target.progress
        stale = [one for one, stored in progress.items() if not stored.applies_to(ids.get(one.topic))]
        for topic in sorted({one.topic for one in stale}):
            log.warning("a source topic was recreated; copying it from its start", extra={"flow": str(self._flow), "topic": topic})
        self._former_ids.update(progress[one].topic_id for one in stale)
        copies = {partition: progress[partition].copy or CopyState(None, self._target.offsets[partition].copy_end) for partition in stale}
        await self._target.reset(
            {partition: Progress(0, ids[partition.topic], copy=copy.disowned_from(0)) for partition, copy in copies.items()}
        )

    async def _assign(self, partitions: Collection[TopicPartition], ids: Mapping[str, str | None]) -> None:
        await self._forget_recreated(ids)
        progress = self._target.progress
        wanted = {one for one in partitions if one.topic in ids}
        kept = {one for one in wanted & self._consumer.assignment if self._topic_ids[one.topic] == ids[one.topic]}
        self._topic_ids = dict(ids)
        if dropped := self._consumer.assignment - kept:
            # Unassigning discards the positions and the fetched records.
            await self._consumer.assign(kept)
            for one in dropped:
                self._read_to.pop(one, None)
                self._blocks.pop(one, None)
        await self._consumer.assign(wanted)
        resumed = {partition: progress[partition] for partition in wanted - kept if progress[partition].offset}
        for one, stored in resumed.items():
            self._history.seek(one, stored.position)
            self._read_to[one] = stored.offset
        for partition in (wanted - kept - resumed.keys()) & self.origins.keys():
            # A reverse flow starts where the forward flow ended.
            if (start := self.origins[partition].next_new(0)) > 0:
                self._history.seek(partition, LogPosition(start))
                self._read_to[partition] = start
        for partition in wanted - kept - self._read_to.keys():
            if (empty_to := progress[partition].empty_to) is not None:
                self._read_to[partition] = empty_to
        # Progress from MirrorMaker 2 or an earlier release has no topic id. It is taken to belong to the current topic.
        await self._target.store(
            {one: old._replace(topic_id=ids[one.topic]) for one, old in resumed.items() if old.topic_id is None and ids[one.topic]}
        )

    async def _check_source(self, fetched: dict[TopicPartition, list[ConsumerRecord]], ids: dict[str, str | None]) -> None:
        """Remove the records that may belong to a recreated topic, which are fetched again, and report gaps before the others."""
        # The last records of a topic that is deleted and not recreated are still copied.
        if changed := {topic for topic, topic_id in ids.items() if topic_id != self._topic_ids[topic]}:
            partitions = self._consumer.assignment
            await self._assign(partitions, self._topic_ids | ids)
            for one in [one for one in fetched if one.topic in changed]:
                del fetched[one]
        firsts = {one: records[0].offset for one, records in fetched.items() if one.topic in ids}
        jumped = [one for one, first in firsts.items() if first > self._read_to.get(one, first)]
        starts = await self._log_starts(jumped)
        await self._report_gaps({one: min(start, firsts[one]) for one, start in starts.items()})
        for partition in jumped:
            if self._is_stopped(partition):
                del fetched[partition]
            elif partition not in starts:
                # The skipped offsets may have had records.
                self._consumer.seek(partition, fetched.pop(partition)[0].offset)

    async def _log_starts(self, partitions: Collection[TopicPartition]) -> Mapping[TopicPartition, int]:
        return await self._source_offsets(partitions, EARLIEST_TIMESTAMP)

    async def _source_offsets(self, partitions: Collection[TopicPartition], timestamp: int) -> Mapping[TopicPartition, int]:
        """Omits partitions without a leader, which must not stop the others. They are checked again when they deliver records."""
        if not partitions:
            return {}
        try:
            return (await self._source.offsets_at(list(partitions), timestamp, timeout_s=_LOOKUP_S)).done
        except ClientError as error:
            log.info("the log start offsets of the source are not available", extra={"flow": str(self._flow), "reason": str(error)})
            return {}

    async def _report_gaps(self, starts: Mapping[TopicPartition, int]) -> None:
        """Stop each partition that has a gap, or else move its progress past the gap. Either way, the gap is reported once."""
        gaps = {one: start for one, start in starts.items() if start > self._read_to[one] and not self._is_stopped(one)}
        for one, start in list(gaps.items()):
            first = self.origins[one].next_new(self._read_to[one]) if one in self.origins else self._read_to[one]
            # Streams deletes the records of a repartition topic as soon as it has processed them.
            if first < start and not is_repartition_topic(one.topic):
                details = {"flow": str(self._flow), "topic": one.topic, "partition": one.partition, "first": first, "last": start - 1}
                self._metrics.missed[one.topic] += start - first
                if not self._flow.skips_deleted_records:
                    log.error("source offsets were deleted before they were copied; their partition is stopped", extra=details)
                    self._block(one, self._read_to[one])
                    self._blocks[one] = self._blocks[one]._replace(retry_at_s=math.inf)
                    del gaps[one]
                    continue
                log.warning("source offsets were deleted before they were copied", extra=details)
            self._read_to[one] = start
            if self._blocks.pop(one, None) is not None:
                self._consumer.resume([one])
        await self._target.store({one: self._progress_past(one, start) for one, start in gaps.items()})

    def _is_stopped(self, partition: TopicPartition) -> bool:
        """Whether the partition is blocked at a gap, where a retry cannot help."""
        return partition in self._blocks and self._blocks[partition].retry_at_s == math.inf

    # Rejected records

    async def _copy(self, by_partition: RecordsByPartition) -> bool:
        """Whether all records were copied. Each partition is copied up to its first rejected record.

        A rejection fails every record of the transaction with the same error, so the rejected one is found by splitting them. Aborted
        copies are visible without `read_committed`, so the splits avoid writing an accepted record more than once again.
        """
        if not by_partition:
            return True
        try:
            await self._target.copy(by_partition, self._progress_at)
        except CopyWentBack as error:
            await self._audit.truncate(error.partition, error.end, self._copy_ids)
            raise
        except RecordRejected as rejection:
            if len(by_partition) > 1:
                return all([await self._copy({partition: records}) for partition, records in by_partition.items()])
            ((partition, records),) = by_partition.items()
            if len(records) == 1:
                if self._block(partition, records[0].offset):
                    details = {**self._where(partition, records[0].offset), "reason": str(rejection)}
                    log.warning(
                        "the target rejects a record; its partition is blocked",
                        extra={
                            **details,
                            "help": (
                                "fix the cause, such as the target's message.max.bytes or a missing Write ACL; "
                                "copying then resumes at this offset"
                            ),
                        },
                    )
                return False
            middle = rejection.accepted_count if 0 < rejection.accepted_count < len(records) else len(records) // 2
            return await self._copy({partition: records[:middle]}) and await self._copy({partition: records[middle:]})
        for partition, records in by_partition.items():
            self._metrics.records[partition.topic] += len(records)
            self._read_to[partition] = self._target.progress[partition].offset
        return True

    def _block(self, partition: TopicPartition, offset: int) -> bool:
        """Pause the partition until its next retry, and return whether a warning is due."""
        before = self._blocks.get(partition)
        delay_s = RETRIES_S.after(0 if before is None else before.delay_s)
        self._blocks[partition] = _Block(offset, delay_s, asyncio.get_running_loop().time() + delay_s)
        self._read_to[partition] = offset
        self._consumer.seek(partition, offset)
        self._consumer.pause([partition])
        return before is None or before.offset != offset or delay_s == RETRIES_S.maximum
