"""Push queries, and pull queries over streams.

The query's whole topology runs as one task over all partitions, in the server that received it. It needs no consumer group and no internal
topics, so it starts immediately and leaves nothing in the cluster. It reads only when the client has taken the previous rows.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import AsyncGenerator, Callable, Collection, Sequence
from contextlib import AsyncExitStack, ExitStack
from dataclasses import replace
from functools import partial
from itertools import groupby
from operator import attrgetter
from pathlib import Path
from typing import Final, final

from odradek.base.identifiers import LATEST_TIMESTAMP
from odradek.client import Consumer, ConsumerRecord, TopicPartition
from odradek.sql.engines.streaming.processing_log import ProcessingFailure, summary_of
from odradek.sql.engines.streaming.topology import RunnableQuery, build
from odradek.sql.engines.temporary_folders import TemporaryFolder
from odradek.sql.errors import LimitExceeded
from odradek.sql.faults import INCOMPLETE, Finding
from odradek.sql.language.catalog.plan import QueryPlan, Read
from odradek.sql.language.catalog.skips import RecordRange, SkipSubject, short_topic_id
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import Row
from odradek.sql.results import Rows, Tombstone
from odradek.sql.runtime.running.runner import LATE_RECORDS
from odradek.sql.runtime.server.cluster import as_sql_errors
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.settings import PUSH_STATE_BYTES, SqlSettings
from odradek.sql.serving.reads.private_registry import PrivateRegistry
from odradek.sql.user_threads import UserThread
from odradek.streams.backends.sqlite import SqliteDatabase
from odradek.streams.processors.node import TaskEnvironment
from odradek.streams.processors.task import Task
from odradek.streams.runtime.checks.join_order_check import JoinOrderCheck
from odradek.streams.runtime.input_queues import InputQueues, by_partition
from odradek.streams.settings import BUFFERED_RECORDS, CACHE_BYTES, MAX_TASK_IDLE_MS, StreamsSettings
from odradek.streams.topology.realignment import single_task_topology

IDLE_S: Final = 1.0
LIMIT_REACHED: Final = "Limit Reached"
QUERY_COMPLETED: Final = "Query Completed"
_RECORDS_PER_BATCH: Final = 500
_FAILURES_SHOWN: Final = 3
_WAITING_POLL_S: Final = 0.02


def _now_ms() -> int:
    return time.time_ns() // 1_000_000


@final
class LocalTopology:
    """Runs a topology as one task. Its stores are in a temporary directory, and repartitioned records loop back into the task."""

    def __init__(self, query: RunnableQuery, settings: SqlSettings, partitions: Collection[TopicPartition], stack: ExitStack) -> None:
        topology = single_task_topology(query.app.topology(), {topic for topic, index in partitions if index})
        self.settings = streams = StreamsSettings(query.app.application_id, query.app.settings)
        whole = topology.sub_topology_of(0, topology.nodes.values())
        environment = TaskEnvironment(
            now_ms=_now_ms,
            cache_bytes_max=streams[CACHE_BYTES],
            emit_interval_ms=0,
            on_deserialization_error=streams.handlers["deserialization.exception.handler"],
            on_processing_error=streams.handlers["processing.exception.handler"],
            on_serialization_error=streams.handlers["production.exception.handler"],
            settings=streams.given,
        )
        self._bytes_max = settings[PUSH_STATE_BYTES]
        self._directory: Path | None = None
        self._database: SqliteDatabase | None = None
        if whole.stores:
            folder = TemporaryFolder()
            stack.callback(folder.remove)
            self._directory = folder.path
            self._database = database = SqliteDatabase(self._directory, list(whole.stores))
            stack.callback(database.close)
            environment.open_backend = lambda spec: database.backend(spec.name)
        self._internal = frozenset(whole.sink_topics)
        self._last_topic: str | None = None
        self.task = Task(topology, whole, 0, environment)
        self.task.start()
        stack.callback(self.task.close)

    def process(self, topic: str, records: Sequence[ConsumerRecord]) -> None:
        if not self._internal:
            self.task.process(topic, records)
            return
        if topic != self._last_topic:
            # A table's cache delays its repartitioned rows, and the other side of a join would miss them.
            self._last_topic = topic
            self._flush_caches()
        # Repartitioned records must not be overtaken by later input, which would advance the stream time.
        for record in records:
            self.task.process(topic, [record])
            self._loop_back()

    def _loop_back(self) -> bool:
        has_looped = False
        while looped := [record for record in self.task.take_output() if record[0] in self._internal]:
            has_looped = True
            for topic, _, key, value, timestamp, headers, _ in looped:
                self.task.process(topic, [ConsumerRecord(topic, 0, 0, timestamp, key, value, headers)])
        return has_looped

    def _flush_caches(self) -> None:
        self.task.flush()
        while self._loop_back():
            self.task.flush()

    def flush(self) -> None:
        """Emit the cached results. Raises LimitExceeded if the state is too large."""
        self.task.punctuate_wall_clock()
        self._flush_caches()
        if self._database is not None and self._directory is not None:
            self._database.commit(b"")
            if sum(path.stat().st_size for path in self._directory.iterdir()) > self._bytes_max:
                raise LimitExceeded(
                    f"The state of the push query exceeds {self._bytes_max} bytes ({PUSH_STATE_BYTES.name}).",
                    hint="Use a window, or create a materialized view and query that.",
                )


@final
class _Input:
    """Feeds a topology in timestamp order, as a Streams task does. With `ends`, it stops at these offsets."""

    def __init__(
        self, consumer: Consumer, partitions: Collection[TopicPartition], ends: dict[TopicPartition, int] | None, local: LocalTopology
    ) -> None:
        task = local.task
        self._consumer = consumer
        self._partitions = partitions
        self._ends = ends
        self._local = local
        extractors = {one: task.timestamp_of for one in partitions if task.has_timestamp_extractor(one.topic)}
        preloaded = [one for one in partitions if task.is_preloaded(one.topic)]
        self._queues = InputQueues(partitions, extractors, local.settings[MAX_TASK_IDLE_MS], preloaded)
        self._join_order = JoinOrderCheck(task, partitions)
        self._is_busy = False
        self._is_join = len({partition.topic for partition in partitions}) > 1
        # For a join, the end offsets from after the arrival of the latest records.
        self._confirmed_ends: dict[TopicPartition, int] = {}

    @property
    def warnings(self) -> list[str]:
        return self._local.task.context.warnings

    @property
    def has_dropped_late_records(self) -> bool:
        return any(reason == "late" for _, reason in self._local.task.context.dropped)

    def _finished(self) -> set[TopicPartition]:
        positions = self._consumer.positions()
        return {one for one, end in (self._ends or {}).items() if positions.get(one, -1) >= end}

    @property
    def is_finished(self) -> bool:
        return self._ends is not None and not self._queues.count and len(self._finished()) == len(self._ends)

    async def advance(self, thread: UserThread, check: Callable[[], None]) -> None:
        """Process the next records, or wait up to `IDLE_S` for some."""
        queues, ends, taken = self._queues, self._ends, list[ConsumerRecord]()
        timeout_s = 0.0 if self._is_busy else _WAITING_POLL_S if queues.count or ends is not None else IDLE_S
        received = await self._consumer.get_many(_RECORDS_PER_BATCH, timeout_s=timeout_s)
        if received and self._is_join:
            self._confirmed_ends = await self._consumer.offsets_at(LATEST_TIMESTAMP, list(self._partitions))
        for partition, records in by_partition(received):
            if ends is not None and records[-1].offset >= ends[partition]:
                records = [record for record in records if record.offset < ends[partition]]
            if not self._local.task.stores:
                # Without state, the order between partitions does not matter.
                taken += records
            elif records:
                queues.add(partition, records)
        finished, count = self._finished(), queues.count
        lags = self._lags() | dict.fromkeys(finished, 0)
        self._join_order.check(queues)
        taken += [record for _, run in queues.take(_RECORDS_PER_BATCH, lags.get, _now_ms()) for record in run]
        await thread.in_slices(self._process, taken, check)
        self._is_busy = 0 < queues.count < count
        full = finished | {one for one in self._partitions if queues.size(one) > self._local.settings[BUFFERED_RECORDS]}
        paused = self._consumer.paused()
        self._consumer.pause(full - paused)
        self._consumer.resume(paused - full)
        await thread.run_if(bool(self._local.task.stores), self._local.flush)

    def _lags(self) -> dict[TopicPartition, int]:
        """The consumer's lag is that of a partition's latest fetch, which can precede the fetch of another partition's records."""
        lags, positions = self._consumer.lag(), self._consumer.positions()
        return {partition: max(lag, self._confirmed_ends.get(partition, 0) - positions[partition]) for partition, lag in lags.items()}

    def _process(self, records: Sequence[ConsumerRecord]) -> None:
        for (topic, _), run in groupby(records, attrgetter("topic", "partition")):
            self._local.process(topic, list(run))


@final
class PushQuery:
    """With `is_bounded`, the query reads its sources from the start to their current end."""

    def __init__(
        self, services: Services, permissions: Permissions, plan: QueryPlan, settings: SqlSettings, query_id: str, *, is_bounded: bool
    ) -> None:
        self.plan = plan
        self.query: RunnableQuery | None = None
        self._services = services
        self._permissions = permissions
        self._sources = [step.source for step in plan.root.walk() if isinstance(step, Read)]
        self._settings = settings
        self._is_bounded = is_bounded
        self._pending: list[Row] = []
        self._failures: deque[ProcessingFailure] = deque()
        self._failure_kinds: set[str] = set()
        self._topic_ids: dict[str, str] = {}
        self._batches = self._run()
        self.rows = Rows(
            [Column(one.name, one.type, label=one.label) for one in plan.columns], self._batches, query_id, is_push=not is_bounded
        )
        self.rows.may_have_tombstones = plan.is_table and not is_bounded
        self.rows.final_message = QUERY_COMPLETED

    async def start(self) -> Rows:
        """Return once the start offsets are fixed, so that the query sees every record that is written afterwards."""
        await anext(self._batches)
        return self.rows

    def _on_row(self, row: Row, is_tombstone: bool) -> None:
        self._pending.append(Tombstone(row) if is_tombstone else row)

    def _on_failure(self, failure: ProcessingFailure) -> None:
        self._services.processing_log.record(self.rows.query_id, failure)
        if failure.is_warning:
            if failure.message not in self.rows.warnings:
                self.rows.warnings.append(failure.message)
            return
        summary = summary_of(failure.message, failure.causes)
        if (record := failure.record) is not None and (subjects := self._skip_subjects(record.topic)):
            catalog, records = self._services.state.catalog, RecordRange(record.partition, record.offset, record.offset)
            topic_id = short_topic_id(self._topic_ids.get(record.topic))
            missing = [subject for subject in subjects if not catalog.skips(subject).covers(topic_id, records)]
            if not missing:
                return
            summary = f"{summary.rstrip('.')} (partition {record.partition}, offset {record.offset}). {missing[0].remedy([records])}"
        if (kind := failure.message.partition(": ")[0]) not in self._failure_kinds and len(self._failure_kinds) < _FAILURES_SHOWN:
            self._failure_kinds.add(kind)
            self.rows.report([Finding(f"At least one record could not be processed: {summary}", failure.sqlstate or INCOMPLETE)])

    def _skip_subjects(self, topic: str) -> list[SkipSubject]:
        return [subject for source in self._sources if source.topic == topic and (subject := source.skip_subject)]

    async def _open(self, stack: AsyncExitStack) -> _Input:
        services, settings = self._services, self._settings
        stack.callback(services.processing_log.forget, self.rows.query_id)
        # The topology runs in the user's thread, and only the event loop may write to the processing log.
        building = partial(build, log=self._failures.append, on_row=self._on_row)
        environment, thread = self._permissions.environment(settings), self._permissions.thread
        if environment.formats.registry is not None:
            environment = replace(environment, formats=Formats(PrivateRegistry(environment.formats.registry)))
        environment = replace(environment, formats=environment.formats.for_read(settings.dialect))
        self.query = await thread.run(building, self.plan, "push", settings.streams, environment)
        partitions = await services.cluster.existing_partitions({one.topic for one in self._sources}, self._permissions.sees_topic)
        self._topic_ids = await services.cluster.topic_ids(source.topic for source in self._sources)
        keyed = [source for source in self._sources if source.needs_every_key]
        self.rows.report(await services.cluster.table_findings(keyed, partitions))
        consumer = await stack.enter_async_context(services.cluster.new_consumer(settings))
        consumer.track_history()
        await consumer.assign(partitions)
        resources = ExitStack()
        stack.push_async_callback(thread.clean_up, resources.close)
        local = await thread.run(LocalTopology, self.query, settings, partitions, resources)
        ends = None
        if self._is_bounded or settings.starts_at_latest:
            tables = {one.topic for one in self._sources if one.kind == "TABLE"}
            # A table starts with its current rows, unless the user has asked for "latest" explicitly.
            latest = [one for one in partitions if one.topic not in tables or "auto.offset.reset" in settings.given]
            ends = await consumer.offsets_at(LATEST_TIMESTAMP, partitions)
            if not self._is_bounded:
                for partition in (one for one in latest if not local.task.is_preloaded(one.topic)):
                    consumer.seek(partition, ends[partition])
                ends = None
        return _Input(consumer, partitions, ends, local)

    async def _run(self) -> AsyncGenerator[list[Row]]:
        left, clock = self.plan.limit, asyncio.get_running_loop().time
        with as_sql_errors():
            async with AsyncExitStack() as stack:
                source = await self._open(stack)
                yield []
                quiet_since_s = clock()
                while left != 0 and not source.is_finished:
                    try:
                        await source.advance(self._permissions.thread, self.rows.check_running)
                    finally:
                        while self._failures:
                            self._on_failure(self._failures.popleft())
                    self.rows.warnings += [one for one in source.warnings if one not in self.rows.warnings]
                    if source.has_dropped_late_records:
                        self.rows.report([Finding(LATE_RECORDS, INCOMPLETE)])
                    rows, self._pending = self._pending[:left], []
                    if rows or clock() - quiet_since_s >= IDLE_S:
                        left = None if left is None else left - len(rows)
                        yield rows
                        quiet_since_s = clock()
                    # Buffered records arrive without a wait, and other tasks need the event loop too.
                    await asyncio.sleep(0)
                if left == 0:
                    self.rows.final_message = LIMIT_REACHED
