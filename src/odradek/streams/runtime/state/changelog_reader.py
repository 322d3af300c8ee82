"""Restores stores from their changelogs, and keeps standby and global stores up to date, in the background of a worker.

An active task is restored up to the end offsets that its changelogs have after its committed input offsets were read. That order matters:
reading those offsets waits for a transaction of the previous owner that can still commit, and such a transaction has written all of its
changelog records. A `read_committed` consumer then also waits for every other open transaction below the end offsets.

A former leader that is cut off from the cluster reports an end offset that is too low. Each commit therefore records how far the task has
written, and the lookup is retried while an end offset is below that or below the local state.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final, final

from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, ZERO_UUID
from odradek.client import (
    AdminClient,
    ClientError,
    Consumer,
    ConsumerRecord,
    NoOffset,
    OffsetAndMetadata,
    OperationTimedOut,
    RecordsLost,
    TopicPartition,
)
from odradek.client.history.checking import check_positions
from odradek.client.history.core.divergence import LogDiverged
from odradek.services.core.completeness import ReadProgress
from odradek.services.upstream.completeness import TableTopic
from odradek.streams.errors import FatalError
from odradek.streams.runtime.input_queues import by_partition
from odradek.streams.runtime.positions.offset_metadata import changelog_end_name, decode_offset_metadata
from odradek.streams.runtime.state.task_state import TaskState
from odradek.streams.runtime.state.window_changelogs import is_expired_by_application
from odradek.streams.runtime.status import RestoreProgress, WorkerCounters
from odradek.streams.runtime.task_thread import TaskThread, run_in
from odradek.streams.watermarks.plan import WatermarkPlan
from odradek.streams.watermarks.propagation import limit_retention

log = logging.getLogger("odradek.streams")

Offsets = Mapping[TopicPartition, OffsetAndMetadata]

_LOADING_OFFSETS_MIN: Final = 20_000
_POLL_S: Final = 0.05
_RETRY_S: Final = 0.1
_LOOKUP_S: Final = 30.0
_CHECKPOINT_INTERVAL_S: Final = 1.0
_LIMIT_REFRESH_S: Final = 1.0
_PROGRESS_INTERVAL_S: Final = 10.0
# A database that buffers its writes is committed when they take this much memory.
UNCOMMITTED_BYTES_MAX: Final = 16 << 20


@dataclass(eq=False, kw_only=True)
class Replica:
    """The request to bring one task's state up to date. It is valid until `ChangelogReader.remove`."""

    state: TaskState
    # Returns the group's stable offsets of the task's input partitions.
    read_committed: Callable[[], Awaitable[Offsets]]
    # Source topics that serve as changelogs. Records beyond their committed offsets are not processed yet, and are not restored.
    limited: frozenset[TopicPartition] = frozenset()
    # Standby and global stores follow their changelogs after they have caught up.
    is_continuous: bool = False
    # Global stores are updated by a processor, and other tasks hold references to them.
    is_global: bool = False
    # Set if the retention of a store waits for watermarks.
    watermarks: WatermarkPlan | None = None
    committed: Offsets = field(default_factory=dict)
    log_starts: Mapping[TopicPartition, int] = field(default_factory=dict)
    starts: dict[TopicPartition, int] = field(default_factory=dict)
    ends: dict[TopicPartition, int] = field(default_factory=dict)
    is_prepared: bool = False
    is_caught_up: bool = False
    is_unsaved: bool = False

    def progress(self) -> list[RestoreProgress]:
        """The progress of each changelog; empty until the offsets are known."""
        positions = self.state.positions if self.is_prepared else {}
        return [RestoreProgress(one, self.starts[one], positions[one], end) for one, end in self.ends.items() if one in positions]

    @property
    def remaining(self) -> int:
        return sum(changelog.remaining for changelog in self.progress())


@final
class ChangelogReader:
    """`run` is a task of the worker. The other methods do not wait, and a removed replica's state is never touched again.

    With a `thread`, the latter holds only once the thread is idle and `save_removed` has run.
    """

    def __init__(
        self,
        consumer: Consumer,
        admin: AdminClient,
        counters: WorkerCounters,
        timeout_s: float,
        now_ms: Callable[[], int],
        thread: TaskThread | None,
    ) -> None:
        """Lookups that keep failing for `timeout_s` are fatal."""
        self._consumer = consumer
        self._history = consumer.track_history()
        self._admin = admin
        self._counters = counters
        self._timeout_s = timeout_s
        self._now_ms = now_ms
        self._thread = thread
        self._removed: list[Replica] = []
        self._replicas: dict[Replica, asyncio.Task[None]] = {}
        self._reading: dict[TopicPartition, Replica] = {}
        self._changed = asyncio.Event()
        self._failure: BaseException | None = None
        self._clock = asyncio.get_running_loop().time
        self._saved_s = self._logged_s = self._clock()

    def add(self, replica: Replica) -> None:
        """Open the state, and start to restore it."""
        replica.is_prepared = False
        self._replicas[replica] = asyncio.create_task(self._prepare(replica), name=f"prepare task {replica.state.name}")
        self._replicas[replica].add_done_callback(self._on_prepared)

    def remove(self, replica: Replica) -> None:
        """Stop restoring, and keep what was restored."""
        self._forget(replica)
        self._removed.append(replica)
        if self._thread is None or not self._thread.has_call:
            self.save_removed()

    def save_removed(self) -> None:
        """The thread must be idle."""
        while self._removed:
            replica = self._removed.pop()
            if self._thread is not None and not replica.is_caught_up and replica.state.is_commit_wasteful:
                # Merging a large load would hold the event loop for seconds, and only saves reading it again.
                replica.state.discard_uncommitted()
            else:
                self._save(replica)

    def _forget(self, replica: Replica) -> None:
        self._replicas.pop(replica).cancel()
        self._reading = {partition: one for partition, one in self._reading.items() if one is not replica}
        self._changed.set()

    def _on_prepared(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled():
            self._failure = self._failure or task.exception()
            self._changed.set()

    # Looking up offsets

    async def _prepare(self, replica: Replica) -> None:
        while not replica.state.try_open():
            await asyncio.sleep(_RETRY_S)
        await self._retried(lambda: self._look_up(replica))
        replica.is_prepared = True
        self._changed.set()
        if replica.remaining:
            log.info("restoring a task", extra={"task": replica.state.name, "offsets": replica.remaining})
        self._check_caught_up(replica)
        while replica.is_continuous and (replica.limited or replica.watermarks):
            await asyncio.sleep(_LIMIT_REFRESH_S)
            await self._retried(lambda: self._raise_limits(replica))

    async def _retried(self, lookup: Callable[[], Awaitable[None]]) -> None:
        deadline_s = self._clock() + self._timeout_s
        while True:
            try:
                return await lookup()
            except ClientError as error:
                if not error.retriable:
                    raise
                if self._clock() >= deadline_s:
                    raise FatalError(f"the offsets of a task were not available within task.timeout.ms: {error}") from error
            await asyncio.sleep(_RETRY_S)

    async def _look_up(self, replica: Replica) -> None:
        state = replica.state
        replica.committed = await replica.read_committed()
        if not state.changelogs:
            return
        topics = (await self._admin.describe_topics(sorted({one.topic for one in state.changelogs}))).topics
        if missing := [one.topic for one in state.changelogs if one.topic not in topics or not topics[one.topic].partitions]:
            raise OperationTimedOut(f"the changelog topic {missing[0]} does not exist")
        topic_ids = {one: "" if (found := topics[one.topic].topic_id) == ZERO_UUID else found.hex() for one in state.changelogs}
        await self._check_history(replica, topic_ids)
        starts = (await self._admin.offsets_at(list(state.changelogs), EARLIEST_TIMESTAMP, timeout_s=_LOOKUP_S)).all()
        ends = await self._end_offsets(replica, _known_ends(replica, topic_ids))
        replica.ends = ends | {one: min(ends[one], max(starts[one], _offset(replica.committed, one))) for one in replica.limited}
        if (reason := _mismatch(state, topic_ids, starts, replica.ends) or await self._expired_tombstones(replica)) is not None:
            self._wipe(replica, reason)
        state.unused_since_ms = None
        state.trimmed_sources |= {one for one in replica.limited if state.positions.get(one, 0) < starts[one]}
        for one, spec in state.changelogs.items():
            is_trimmed = spec.has_expiring_changelog and state.positions.get(one, 0) < starts[one]
            if is_trimmed and not await is_expired_by_application(self._admin, one.topic):
                state.trimmed_stores.add(spec.name)
                if starts[one] == ends[one]:
                    log.warning(
                        "retention has emptied a window changelog; windows that were open start again", extra={"partition": str(one)}
                    )
        state.topic_ids = topic_ids
        state.positions = {one: max(start, state.positions.get(one, 0)) for one, start in starts.items()}
        replica.log_starts, replica.starts = starts, dict(state.positions)
        _limit_retention(replica, replica.committed)
        if replica.is_global and not state.core.nodes:
            state.core.start()

    async def _expired_tombstones(self, replica: Replica) -> str | None:
        """Why state that was not used for a long time could keep deleted keys, if it could."""
        since_ms = replica.state.unused_since_ms
        for partition, position in list(replica.state.positions.items()):
            if since_ms is not None and 0 < position < (end := replica.ends[partition]):
                await (topic := TableTopic(self._admin, partition.topic)).refresh()
                suspects = ReadProgress(position, since_ms).take_suspect_offsets(end, topic.retention, self._now_ms())
                if await topic.was_compacted(partition, suspects):
                    return f"it is older than the delete.retention.ms of {partition.topic}, so it may have missed deletes"
        return None

    async def _check_history(self, replica: Replica, topic_ids: Mapping[TopicPartition, str]) -> None:
        """Discard state that belongs to another history of its changelogs. A store cannot return to the offset where they diverge."""
        state = replica.state
        stored = {
            one: state.log_position(one) for one, offset in state.positions.items() if offset and state.topic_ids.get(one) == topic_ids[one]
        }
        for partition, found in (await check_positions(self._admin.requester, stored, _LOOKUP_S)).items():
            if isinstance(found, LogDiverged):
                return self._wipe(replica, str(found))
            # The last writes before a crash have no landmark. One leader writes a whole epoch, so they are intact if theirs has not ended.
            if (known := stored[partition].landmarks) and found.landmarks and found.landmarks[-1].leader_epoch > known[-1].leader_epoch:
                return self._wipe(replica, f"the leader of {partition} changed after offset {known[-1].end}, so later records may differ")
            state.histories[partition] = found
        return None

    async def _end_offsets(self, replica: Replica, known: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
        """If no broker reports the `known` offsets in time, the changelog was truncated, and the task continues with what is left."""
        partitions = list(replica.state.changelogs)
        with suppress(OperationTimedOut):
            return (await self._admin.offsets_at(partitions, LATEST_TIMESTAMP, timeout_s=_LOOKUP_S, at_least=known)).all()
        ends = (await self._admin.offsets_at(partitions, LATEST_TIMESTAMP, timeout_s=_LOOKUP_S)).all()
        for partition in (one for one in known if ends[one] < known[one]):
            details = {"partition": str(partition), "end_offset": ends[partition], "expected": known[partition]}
            log.warning(
                "a changelog has lost records; the task is restored without them",
                extra={**details, "help": "an unclean leader election can cause this; reset the application if its state must be exact"},
            )
        return ends

    async def _raise_limits(self, replica: Replica) -> None:
        committed = await replica.read_committed()
        _limit_retention(replica, committed)
        for partition in replica.limited:
            replica.ends[partition] = max(replica.ends[partition], _offset(committed, partition))
        self._changed.set()

    def _wipe(self, replica: Replica, reason: str) -> None:
        if replica.is_global and replica.is_caught_up:
            raise FatalError(f"a global store no longer matches its topic: {reason}; restart the application to load it again")
        self._counters.state_wipes += 1
        replica.is_unsaved = False
        replica.state.wipe(reason)

    # Reading

    async def run(self) -> None:
        """Apply changelog records until cancelled."""
        try:
            while True:
                if self._changed.is_set():
                    await self._update_assignment()
                if self._reading:
                    await self._read()
                else:
                    await self._changed.wait()
                await self._save_if_due()
        finally:
            for task in self._replicas.values():
                task.cancel()

    async def _update_assignment(self) -> None:
        self._changed.clear()
        if self._failure is not None:
            raise self._failure
        wanted = {one: replica for replica in self._replicas if replica.is_prepared for one in replica.ends if _wants(replica, one)}
        await self._consumer.assign(sorted(wanted))
        for partition, replica in wanted.items():
            if self._reading.get(partition) is not replica:
                self._history.seek(partition, replica.state.log_position(partition))
        self._reading = {partition: replica for partition, replica in wanted.items() if replica in self._replicas}

    async def _read(self) -> None:
        try:
            records = await self._consumer.get_many(timeout_s=_POLL_S)
        except (NoOffset, RecordsLost, LogDiverged) as error:
            self._start_over(error)
            return
        except ClientError as error:
            if not error.retriable:
                raise
            await asyncio.sleep(_RETRY_S)
            return
        if records:
            await run_in(self._thread, partial(self._apply_all, records))
        positions = self._consumer.positions()
        replicas = list(dict.fromkeys(self._reading.values()))
        for partition, replica in list(self._reading.items()):
            self._advance(replica, partition, positions[partition])
        finished = [replica for replica in replicas if not replica.is_caught_up and not replica.remaining]
        if finished and self._thread is not None:
            # Otherwise the start of the task would do this on the event loop.
            await self._thread.run(partial(self._save_all, finished))
        for replica in finished:
            self._check_caught_up(replica)
        await asyncio.sleep(0)

    def _apply_all(self, records: list[ConsumerRecord]) -> None:
        for partition, run in by_partition(records):
            if (replica := self._reading.get(partition)) is not None:
                self._apply(replica, partition, run)

    def _apply(self, replica: Replica, partition: TopicPartition, records: list[ConsumerRecord]) -> None:
        state = replica.state
        if partition in replica.limited and records[-1].offset >= replica.ends[partition]:
            records = [record for record in records if record.offset < replica.ends[partition]]
        # If this raises, the data is ahead of the positions, and `_save` must not commit it.
        state.is_dirty = True
        if replica.is_global:
            state.core.process(partition.topic, records)
            state.core.flush()
        else:
            if replica.ends[partition] - state.positions[partition] > _LOADING_OFFSETS_MIN:
                state.start_loading()
            state.core.restore(state.changelogs[partition].name, records)
        if records:
            state.positions[partition] = records[-1].offset + 1
        state.is_dirty, replica.is_unsaved = False, True
        self._counters.records_restored += len(records)

    def _advance(self, replica: Replica, partition: TopicPartition, position: int) -> None:
        """The consumer's position also passes markers, aborted records and the gaps that compaction leaves."""
        if partition in replica.limited:
            position = min(position, replica.ends[partition])
        elif replica.is_continuous:
            replica.ends[partition] = max(replica.ends[partition], position)
        if position != replica.state.positions[partition]:
            replica.state.positions[partition] = position
            replica.is_unsaved = True
        replica.state.histories[partition] = self._history.position(partition, position)
        if not _wants(replica, partition):
            del self._reading[partition]
            self._changed.set()

    def _check_caught_up(self, replica: Replica) -> None:
        if not replica.is_caught_up and not replica.remaining:
            replica.is_caught_up = True
            if count := sum(one.position - one.start for one in replica.progress()):
                log.info("restored a task", extra={"task": replica.state.name, "offsets": count})

    def _start_over(self, error: NoOffset | RecordsLost | LogDiverged) -> None:
        """A changelog was truncated, trimmed or recreated. A new lookup finds the states that no longer match."""
        for partition, replica in list(self._reading.items()):
            if isinstance(error, RecordsLost | LogDiverged) and error.partition == partition:
                self._wipe(replica, str(error))
        for replica in dict.fromkeys(self._reading.values()):
            self._forget(replica)
            self.add(replica)

    async def _save_if_due(self) -> None:
        now_s = self._clock()
        is_due = now_s >= self._saved_s + _CHECKPOINT_INTERVAL_S
        due = []
        for replica in self._replicas:
            if replica.is_prepared and replica.is_unsaved:
                is_worthwhile = replica.is_caught_up or not replica.state.is_commit_wasteful
                if (is_due and is_worthwhile) or replica.state.uncommitted_bytes > UNCOMMITTED_BYTES_MAX:
                    due.append(replica)
        if due:
            await run_in(self._thread, partial(self._save_all, due))
        if is_due:
            self._saved_s = now_s
        if now_s >= self._logged_s + _PROGRESS_INTERVAL_S:
            self._logged_s = now_s
            for replica in self._replicas:
                if replica.is_prepared and not replica.is_caught_up:
                    log.info("still restoring a task", extra={"task": replica.state.name, "offsets": replica.remaining})

    def _save_all(self, replicas: list[Replica]) -> None:
        for replica in replicas:
            # It may have been removed while this call waited for the thread.
            if replica in self._replicas:
                self._save(replica)

    def _save(self, replica: Replica) -> None:
        if replica.is_unsaved and not replica.state.is_dirty:
            replica.is_unsaved = False
            replica.state.commit()


def _limit_retention(replica: Replica, committed: Offsets) -> None:
    if replica.watermarks is not None:
        values = {name: value for one in committed.values() for name, value in decode_offset_metadata(one.metadata)[1].items()}
        limit_retention(replica.state.core, replica.watermarks, values)


def _offset(committed: Offsets, partition: TopicPartition) -> int:
    return committed[partition].offset if partition in committed else 0


def _known_ends(replica: Replica, topic_ids: Mapping[TopicPartition, str]) -> dict[TopicPartition, int]:
    """The offsets that the changelogs have reached, according to the last commit and the local state."""
    state, recorded = replica.state, [decode_offset_metadata(one.metadata)[1] for one in replica.committed.values()]
    known = {}
    for partition, topic_id in topic_ids.items():
        if topic_id:
            local = state.positions.get(partition, 0) if state.topic_ids.get(partition) == topic_id else 0
            known[partition] = max([local, *(values.get(changelog_end_name(topic_id), 0) for values in recorded)])
    return known


def _wants(replica: Replica, partition: TopicPartition) -> bool:
    return replica.state.positions[partition] < replica.ends[partition] or (replica.is_continuous and partition not in replica.limited)


def _mismatch(
    state: TaskState, topic_ids: Mapping[TopicPartition, str], starts: Mapping[TopicPartition, int], ends: Mapping[TopicPartition, int]
) -> str | None:
    """Why the changelogs cannot complete the state, if they cannot."""
    for partition, position in state.positions.items():
        if state.topic_ids.get(partition) and topic_ids[partition] and state.topic_ids[partition] != topic_ids[partition]:
            return f"the topic {partition.topic} was recreated"
        if position > ends[partition] or 0 < position < starts[partition]:
            return f"it is at offset {position} of {partition}, which has the offsets {starts[partition]} to {ends[partition]}"
    return None
