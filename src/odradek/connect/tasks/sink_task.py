"""Runs a sink task: a member of the group `connect-NAME` that consumes records, passes them to the connector, and commits offsets.

Offsets are committed only after `flush`, so nothing is lost, and records written since then are redelivered after a crash, unless
the target stores positions (`sink_resumption`). While the connector is busy or backing off, the task polls with all partitions paused,
so that it stays in the group.

The metadata of each commit identifies the log's history. If a partition is rewound, the task resumes where the histories diverge.
Offsets that have expired are taken from their copies (`position_backup`). If the records at an offset were deleted, the task fails.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Awaitable, Collection, Mapping, Sequence
from contextlib import AsyncExitStack, suppress
from typing import Any, Final, Protocol, final

from odradek.base.backoff import Backoff
from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import ZERO_UUID, TopicPartition, Uuid
from odradek.base.java.regex import compile_subscription
from odradek.base.restored_history import is_restored_between
from odradek.client import Admin
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.consumer.core.offsets import OffsetAndMetadata
from odradek.client.consumer.newest_records import newest_records
from odradek.client.errors import ClientError
from odradek.client.history.core.divergence import LogDiverged
from odradek.client.history.core.position import LogPosition
from odradek.config.client.consumer_settings import FETCH_MAX_WAIT_MS
from odradek.connect.core.connector_settings import SinkSettings
from odradek.connect.core.error_handling import FILTERED, Failure, Stage
from odradek.connect.core.owners import OWNER
from odradek.connect.data.losses import counted_on_success, counting_losses
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.target_differences import Difference, reporting_differences
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import ConnectError, DependencyFailed, PositionLost, RetriableError, ToleranceExceeded
from odradek.connect.plugin.positions import PositionMoved, TargetPositions
from odradek.connect.store.errors import StoreFailed
from odradek.connect.tasks.host import Host, Signals, TaskPlan
from odradek.connect.tasks.missing_topics import MissingTopics
from odradek.connect.tasks.position_backup import PositionBackup
from odradek.connect.tasks.record_errors import RecordErrors
from odradek.connect.tasks.sink_completeness import SinkCompleteness, watching, without_findings
from odradek.connect.tasks.sink_differences import SinkDifferences
from odradek.connect.tasks.sink_inputs import SinkInputs
from odradek.connect.tasks.sink_resumption import SinkResumption, report_divergence
from odradek.connect.tasks.sink_substitutes import SinkSubstitutes
from odradek.connect.tasks.stall import Stall
from odradek.connect.tasks.uncommitted_letters import UncommittedLetters
from odradek.connect.tasks.upgrades import KeptEncodings
from odradek.security.acl import AclOperation
from odradek.services.cluster_role import is_lossless_between

log = logging.getLogger("odradek.connect")

GROUP_PREFIX: Final = "connect-"
# How often to poll while the connector is busy. `max.poll.interval.ms` is typically minutes.
BUSY_S: Final = 20.0
IDLE_S: Final = 0.5
# A task that has had no records for this long wakes up less often. A record still ends a fetch and a poll immediately.
QUIET_AFTER_S: Final = 10.0
QUIET_POLL_S: Final = 1.0
QUIET_FETCH_WAIT_MS: Final = 3_000
# A copy of a table lacks the changes in a new partition until it finds that partition.
COPY_METADATA_AGE_MS: Final = 5_000
PREVIEW_S: Final = 15.0
REPORT_S: Final = 1.0
# How often the pattern of a connector with an owner is matched against the topics.
MATCH_S: Final = 5.0
RETRY_S: Final = 1.0
RETRY_S_MAX: Final = 60.0


class Intake(Protocol):
    """Deserializes and transforms consumed records. If `read` raises, `stage` and `class_name` identify the failing step."""

    stage: Stage
    class_name: str

    def read(self, record: ConsumerRecord) -> ConnectRecord | None:
        """None for a record that a transformation has dropped."""
        ...

    def plain(self, records: Sequence[ConsumerRecord]) -> list[ConnectRecord]:
        """The fast path: convert the leading records, up to the first one that has headers or fails. `read` handles the rest."""
        ...


@final
class SinkTask:
    """`run` covers the task's whole lifecycle. The object is also the connector's `SinkContext`."""

    def __init__(
        self,
        plan: TaskPlan,
        settings: SinkSettings,
        intake: Intake,
        errors: RecordErrors,
        host: Host,
        signals: Signals,
        letters: UncommittedLetters | None = None,
    ) -> None:
        self.connector = plan.id.connector
        self.task = plan.id.task
        self.config = plan.config
        self.is_dlq_retry = self.tries_letters = False  # the second name is the former one
        self._plan = plan
        self._settings = settings
        self._intake = intake
        self._errors = errors
        self._letters = letters
        self._host = host
        # Records that a transformation removed, which are reported once per batch.
        self._filtered = 0
        self._stall = Stall(host)
        self._signals = signals
        # The offset after the last record passed to the connector, and the committed offset, for each partition.
        self._written: dict[TopicPartition, int] = {}
        self._committed: dict[TopicPartition, int] = {}
        # The commits at which partitions were assigned, until their leader epochs have been compared with the current ones.
        self._starts: dict[TopicPartition, OffsetAndMetadata] = {}
        self._rewound: dict[TopicPartition, int] = {}
        # The partitions that had a committed offset when they were assigned.
        self._resumed: set[TopicPartition] = set()
        # The current batch. The index by topic, partition and offset is built when the connector first reports a record.
        self._originals: Sequence[ConsumerRecord] = ()
        self._original_at: dict[tuple[str, int | None, int | None], ConsumerRecord] = {}
        self._topics: set[str] = set()
        # True during a poll whose only purpose is to stay in the group.
        self._is_holding = False
        self._call: asyncio.Future[None] | None = None
        # The next offset of each partition if the write in progress succeeds.
        self._being_written: dict[TopicPartition, int] = {}
        # The partitions that were revoked or lost since the current batch was received, even if they have come back.
        self._released: set[TopicPartition] = set()
        self._reported: dict[TopicPartition, int | None] = {}
        self._report_due_s = 0.0
        self._notice: str | None = None
        self._substitutes = SinkSubstitutes()
        self._inputs = SinkInputs()
        self._completeness: SinkCompleteness | None = None
        self._resumption: SinkResumption | None = None
        self._differences = SinkDifferences(plan, host)
        self._missing_topics = MissingTopics()
        self._kept_encodings = KeptEncodings(plan.config)
        self._has_owner = OWNER in plan.config
        self._matched: set[str] = set()
        self._match_due_s = 0.0
        self._flush_failure: Exception | None = None

    async def run(self, sink: SinkConnector[Any]) -> None:
        """Run until stopped. Raises the error that fails the task."""
        # With static membership, a task restarted on any worker immediately replaces its predecessor, which can no longer commit.
        needed = {
            "group.id": f"{GROUP_PREFIX}{self.connector}",
            "group.instance.id": f"{GROUP_PREFIX}{self._plan.id}",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": "false",
        }
        self._sink, resources = sink, AsyncExitStack()
        resources.enter_context(reporting_differences(self._differences.report))
        resources.push_async_callback(sink.close)
        try:
            await sink.open()
            settings = self._plan.client.consumer(needed) | {"allow.auto.create.topics": "false"}
            self._backup = PositionBackup(self._plan, self._host, settings["group.id"])
            self._differences.keeps_rows = sink.copies_tables or sink.keeps_rows
            if sink.copies_tables:
                settings.setdefault("metadata.max.age.ms", str(COPY_METADATA_AGE_MS))
            # A plugin may use the attribute's name for something else.
            positions = sink.positions if isinstance(sink.positions, TargetPositions) else None
            if positions is not None and positions.poll_records_max is not None:
                settings.setdefault("max.poll.records", str(positions.poll_records_max))
            self._sets_fetch_wait = not {"fetch.max.wait.ms", "fetch.min.bytes"} & settings.keys()
            self._consumer = consumer = Consumer(settings=settings)
            self._history = consumer.track_history()
            if self._letters is not None:
                self._letters.topic_id = self.topic_id
            if positions is not None:
                group = settings["group.id"]
                self._resumption = SinkResumption(self._plan, group, positions, consumer, self._history, self._commit_offsets)
            await consumer.start()
            try:
                if self._differences.keeps_rows:
                    admin_settings = self._plan.client.admin_of_consumer()
                    watch = watching(str(self._plan.id), admin_settings, self._history, needs_whole_topics=sink.copies_tables)
                    self._completeness = await resources.enter_async_context(watch)
                if not self._settings.topics_regex:
                    await self._subscribe(self._settings.topics)
                elif not self._has_owner:
                    await self._subscribe(compile_subscription(self._settings.topics_regex))
                self._host.on_running()
                inputs = self._inputs.watching(self._plan.client.admin_of_consumer(), lambda: consumer.assignment, self._report_notice)
                await resources.enter_async_context(inputs)
                await self._move()
            finally:
                # The task knows which records it has written, and commits those. `close` would rewind the whole poll after an error.
                await consumer._close(None, is_for_good=True)
        finally:
            await resources.aclose()

    async def _subscribe(self, topics: Collection[str] | re.Pattern[str]) -> None:
        await self._consumer.subscribe(topics, on_assigned=self._assigned, on_revoked=self._revoked, on_lost=self._lost)

    async def _match_topics(self) -> bool:
        """Subscribe to the matching topics that the owner may read, and return whether there is a subscription."""
        if (now_s := asyncio.get_running_loop().time()) >= self._match_due_s:
            self._match_due_s = now_s + MATCH_S
            # During an outage, the task keeps its subscription.
            with suppress(ConnectError, TimeoutError):
                async with asyncio.timeout(MATCH_S):
                    readable = await self._host.readable_topics()
                matched = set(filter(compile_subscription(self._settings.topics_regex).fullmatch, readable))
                if matched and matched != self._matched:
                    await self._subscribe(matched)
                    self._matched = matched
        return bool(self._matched)

    async def _move(self) -> None:
        loop = asyncio.get_running_loop()
        flushed_s, interval_s = loop.time(), self._plan.worker.offset_flush_interval_ms / 1_000
        active_s = flushed_s
        while not self._signals.stop.is_set():
            if self._has_owner and self._settings.topics_regex and not await self._match_topics():
                self._stall.on_turn()
                await self._signals.pause_s(IDLE_S)
                continue
            if self._signals.is_paused:
                await self._rest()
                continue
            self._stall.on_turn()
            self._apply_rewind()
            wait_s = max(min(flushed_s + interval_s - loop.time(), self._pace(loop.time() - active_s >= QUIET_AFTER_S)), 0.0)
            if loop.time() >= self._report_due_s:
                self._report_positions()
            try:
                records: Sequence[ConsumerRecord] = await self._consumer.get_many(timeout_s=wait_s)
            except LogDiverged as divergence:
                await self._resume_after(divergence)
                continue
            await self._report_restores()
            self._check_flushed()
            if self._resumption is not None:
                records = await self._admit(self._resumption, records)
            self._check_deleted_records()
            if records:
                await self._write(records)
                active_s = loop.time()
            else:
                self._pass_markers()
                await self._idle()
            self._report_notice()
            if loop.time() - flushed_s >= interval_s:
                await self._commit()
                await self._check_target()
                flushed_s = loop.time()

    async def _admit(self, resumption: SinkResumption, records: Sequence[ConsumerRecord]) -> Sequence[ConsumerRecord]:
        try:
            records = await resumption.admit(records)
            if resumption.has_unread_positions:
                await self._busy(resumption.resume())
                self._stall.on_success()
        except RetriableError as error:
            self._stall.on_failure(error)
            pause_s = Backoff(RETRY_S, RETRY_S_MAX).delay(self._stall.failures - 1)
            log.warning("a connector is retrying", extra={"task": str(self._plan.id), "reason": str(error), "pause_s": pause_s})
            await self._busy(self._signals.pause_s(pause_s))
            return []
        return records

    async def _check_target(self) -> None:
        if self._resumption is not None:
            with suppress(RetriableError):
                await self._busy(self._resumption.check_target())

    def _passed_offsets(self) -> dict[TopicPartition, int]:
        """The offset after the last record that has been admitted, for each partition."""
        return self._consumer.positions() | (self._resumption.held_offsets() if self._resumption else {})

    def _started_partitions(self) -> set[TopicPartition]:
        """The assigned partitions from which the target can have records."""
        return (self._resumed | self._written.keys()) & self._consumer.assignment

    def _check_deleted_records(self) -> None:
        """Fail the task if its consumer has skipped records that retention or an operator has deleted."""
        if self._settings.skip_deleted_records:
            return
        for partition in self._consumer.assignment:
            is_started = partition in self._resumed or partition in self._written
            if self._completeness is not None and not is_started:
                # It reports what a new sink has missed.
                continue
            if (count := self._history.take_skipped(partition)) and is_started:
                raise PositionLost(
                    f"The sink cannot continue in {partition}: records were deleted before it read them (offsets lost: {count}). "
                    "Raise the topic's retention. To continue without them, set skip.deleted.records=true, or stop the "
                    "connector and change its offsets"
                )

    def _pass_markers(self) -> None:
        """Commit past transaction markers and aborted records too, so that their deletion is not taken for a loss."""
        positions = self._passed_offsets()
        for partition in self._started_partitions() & positions.keys():
            self._written[partition] = positions[partition]

    def _report_notice(self) -> None:
        notices = (self._sink.notice, self._completeness and self._completeness.notice, self._substitutes.notice, self._input_notice())
        notice = "\n".join(dict.fromkeys(line for text in (*notices, *self._inputs.warnings) if text for line in text.split("\n"))) or None
        if notice != self._notice:
            self._notice = notice
            self._host.on_notice(notice)

    def _input_notice(self) -> str:
        missing = self._missing_topics.notice(self._settings.topics, self._history.is_missing, asyncio.get_running_loop().time())
        return "\n".join(filter(None, (missing, self._differences.notice, self._kept_encodings.notice)))

    def _pace(self, is_quiet: bool) -> float:
        """Set how long a fetch waits, and return how long a poll does."""
        if self._sets_fetch_wait:
            self._consumer.set_fetch_wait(QUIET_FETCH_WAIT_MS if is_quiet else FETCH_MAX_WAIT_MS.default)
        return QUIET_POLL_S if is_quiet else IDLE_S

    def _report_positions(self) -> None:
        self._report_due_s = asyncio.get_running_loop().time() + REPORT_S
        positions = dict.fromkeys(self._consumer.assignment) | self._consumer.positions()
        if positions != self._reported:
            self._reported = positions
            self._host.on_positions(positions)

    async def _idle(self) -> None:
        if type(self._sink).on_idle is SinkConnector.on_idle:
            return
        try:
            await self._busy(self._sink.on_idle())
            self._stall.on_success()
        except RetriableError as error:
            self._stall.on_failure(error)
            await self._busy(self._signals.pause_s(error.retry_s or RETRY_S))

    async def _report_restores(self) -> None:
        """A restore rewinds a stopped sink's offsets together with the log, so only the jump of the leader epoch reveals it."""
        for partition, start in list(self._starts.items()):
            if (epoch := self._history.leader_epoch(partition)) is None:
                continue
            del self._starts[partition]
            # Release 0.2.0 committed no leader epoch.
            start_epoch = start.leader_epoch or 0
            if is_restored_between(start_epoch, epoch) and not is_lossless_between(await self._host.standby_status(), start_epoch, epoch):
                self._differences.report(Difference.REPLACED_TOPIC, partition.topic)
                log.warning(
                    "Kafka was restored after a sink's last commit, so its target may have records that Kafka has lost",
                    extra={
                        "task": str(self._plan.id),
                        "partition": str(partition),
                        "first_offset": start.offset,
                        "help": (
                            "check the target for the records from first_offset on, or rebuild it; "
                            "this warning repeats until the sink commits in the partition"
                        ),
                    },
                )

    async def _resume_after(self, divergence: LogDiverged) -> None:
        """To the connector, the partition is lost and assigned again, so that it drops what it has buffered."""
        partition, offset = divergence.partition, divergence.resume.offset
        report_divergence(str(self._plan.id), divergence)
        if partition in self._written and not divergence.is_replaced:
            await self._flush()
            safe = self._sink.safe_offsets({partition: self._written[partition]})
            offset = min(offset, safe.get(partition, self._committed.get(partition, 0)))
        await self._lost([partition])
        self._history.seek(partition, divergence.resume.at(offset))
        self._written[partition] = offset
        await self._sink.on_assigned([partition])

    async def _rest(self) -> None:
        """While paused, stay in the group without consuming."""
        await self._commit()
        while self._signals.is_paused and not self._signals.stop.is_set():
            await self._poll_paused(IDLE_S)
        self._consumer.resume(self._consumer.assignment)

    async def _poll_paused(self, timeout_s: float) -> None:
        """Poll without receiving records. `_assigned` pauses the partitions that arrive during the poll."""
        self._consumer.pause(self._consumer.assignment)
        self._is_holding = True
        try:
            records = await self._consumer.get_many(timeout_s=timeout_s)
        except LogDiverged:
            # A regular poll raises it again.
            records = []
            await self._signals.pause_s(timeout_s)
        finally:
            self._is_holding = False
        assert not records, "all partitions are paused"
        self._check_flushed()

    # Writing

    async def _write(self, records: Sequence[ConsumerRecord]) -> None:
        positions = self._passed_offsets()
        self._released.clear()
        if self._completeness is not None:
            self._completeness.on_records(records)
        self._substitutes.on_records(records)
        self._differences.on_records(records)
        ready, failure = await self._read(records, positions)
        self._kept_encodings.on_records(ready)
        if self._filtered:
            self._host.on_dropped(FILTERED, self._filtered)
            self._filtered = 0
        self._originals, self._original_at = records, {}
        attempt = 0
        while ready and not self._signals.stop.is_set():
            self._being_written = positions
            try:
                with counted_on_success():
                    await self._busy(self._sink.write(ready))
                self._host.on_records(len(ready))
                self._stall.on_success()
                break
            except PositionMoved:
                assert self._resumption is not None, "only a sink with positions raises it"
                self._being_written = {}
                assigned = self._consumer.assignment - self._released
                self._resumption.on_moved([record for record in records if (record.topic, record.partition) in assigned])
                return
            except RetriableError as error:
                self._stall.on_failure(error)
                self._being_written = {}
                pause_s = error.retry_s if error.retry_s is not None else Backoff(RETRY_S, RETRY_S_MAX).delay(attempt)
                log.warning("a connector is retrying", extra={"task": str(self._plan.id), "reason": str(error), "pause_s": pause_s})
                await self._busy(self._signals.pause_s(pause_s))
                attempt += 1
                # The next owner writes the records of revoked partitions. If one comes back, they are read again.
                assigned = self._consumer.assignment - self._released
                positions = {partition: offset for partition, offset in positions.items() if partition in assigned}
                ready = [one for one in ready if TopicPartition(one.original_topic, one.original_partition or 0) in positions]
        else:
            if ready:
                return
        self._being_written = {}
        assigned = self._consumer.assignment - self._released
        self._written |= {partition: offset for partition, offset in positions.items() if partition in assigned}
        self._apply_rewind()
        if failure is not None:
            raise failure

    async def _read(
        self, records: Sequence[ConsumerRecord], positions: dict[TopicPartition, int]
    ) -> tuple[list[ConnectRecord], ConnectError | None]:
        """Convert records up to the first that fails the task. In that case, rewind `positions` to the first unconverted offsets."""
        for topic in (new_topics := {record.topic for record in records} - self._topics):
            # The subscription proves nothing, because the group's leader can assign any partition.
            if self._has_owner:
                await self._host.authorize(AclOperation.READ, topic)
            self._topics.add(topic)
            self._host.on_topic(topic)
        if new_topics and self._sink.copies_tables:
            # Without a preview, the sink learns of a migration when it reaches its records.
            with suppress(ClientError, TimeoutError):
                async with asyncio.timeout(PREVIEW_S), Admin(None, self._plan.client.admin_of_consumer()) as admin:
                    async for newest in newest_records(admin, new_topics, PREVIEW_S):
                        self._preview(newest)
        ready = self._intake.plain(records)
        for index in range(len(ready), len(records)):
            record = records[index]
            try:
                converted = self._intake.read(record)
                self._filtered += converted is None
            except Exception as error:  # any converter or transformation error, including third-party ones
                try:
                    converted = await self._read_again(record, error)
                except (ToleranceExceeded, DependencyFailed) as failure:
                    for unread in reversed(records[index:]):
                        positions[TopicPartition(unread.topic, unread.partition)] = unread.offset
                    return ready, failure
            if converted is not None:
                ready.append(converted)
        return ready, None

    def _preview(self, record: ConsumerRecord) -> None:
        """A record's errors and losses are handled when the task reaches it."""
        with suppress(Exception), counting_losses(None), reporting_differences(None):
            if (converted := self._intake.read(record)) is not None:
                self._sink.preview(converted)

    async def _read_again(self, record: ConsumerRecord, error: Exception) -> ConnectRecord | None:
        try:
            converted = await self._errors.again(lambda: self._intake.read(record), error)
        except Exception as final_error:
            await self._give_up(record, self._intake.stage, self._intake.class_name, final_error)
            return None
        self._filtered += converted is None
        return converted

    async def _give_up(self, record: ConsumerRecord, stage: Stage, class_name: str, error: Exception) -> None:
        failure = Failure(
            task=self._plan.id,
            stage=stage,
            class_name=class_name,
            error=error,
            place=TopicPartition(record.topic, record.partition),
            offset=record.offset,
            timestamp_ms=record.timestamp_ms,
        )
        await self._errors.give_up(failure, record)

    async def _busy(self, call: Awaitable[None]) -> None:
        """Await a connector call, polling periodically to stay in the group."""
        running = asyncio.ensure_future(call)
        self._call = running
        try:
            while not (await asyncio.wait([running], timeout=BUSY_S))[0]:
                await self._poll_paused(0)
                self._consumer.resume(self._consumer.assignment)
            running.result()
        finally:
            self._call = None
            if not running.done():
                running.cancel()

    # The connector's context

    async def report(self, record: ConnectRecord, error: Exception) -> None:
        """Report an errant record (`ErrantRecordReporter`, KIP-610)."""
        if not self._original_at:
            self._original_at = {(one.topic, one.partition, one.offset): one for one in self._originals}
        original = self._original_at.get((record.original_topic, record.original_partition, record.offset))
        if original is None:
            raise LookupError("only a record of the batch that is being written can be reported")
        await self._give_up(original, Stage.TASK_PUT, type(self._sink).__qualname__, error)

    def topic_id(self, partition: TopicPartition) -> Uuid:
        """The id of the topic from which the current records of this partition were read; ZERO_UUID if it is unknown."""
        return self._history.position(partition, 0).topic_id if partition in self._consumer.assignment else ZERO_UUID

    async def recreation_count(self, topic: str, topic_id: Uuid) -> int:
        """See `PositionBackup`."""
        return await self._backup.recreation_count(topic, topic_id)

    def rewind(self, offsets: Mapping[TopicPartition, int]) -> None:
        self._rewound.update(offsets)

    def _apply_rewind(self, partitions: Collection[TopicPartition] | None = None) -> None:
        for partition in [one for one in self._rewound if partitions is None or one in partitions]:
            offset = self._rewound.pop(partition)
            if partition in self._consumer.assignment:
                self._consumer.seek(partition, offset)
                self._written[partition] = offset

    # Committing

    async def _flush(self) -> None:
        """A failed flush may have dropped records of any partition. A later one that succeeds proves nothing, as with `fsync`."""
        self._check_flushed()
        try:
            await self._sink.flush()
        except RetriableError:
            raise
        except Exception as error:
            self._flush_failure = error
            raise

    def _check_flushed(self) -> None:
        """Fail the task if a flush has failed, also one in a rebalance callback."""
        if self._flush_failure is not None:
            raise self._flush_failure

    async def _commit(self) -> None:
        """Flush the connector and commit the offsets."""
        try:
            await self._busy(self._flush())
        except RetriableError as error:
            log.warning("a sink failed to flush its records; retrying", extra={"task": str(self._plan.id), "reason": str(error)})
            return
        await self._commit_safe(self._written)
        self._apply_rewind()

    async def _commit_safe(self, offsets: Mapping[TopicPartition, int]) -> None:
        # An offset beyond the position is obsolete: the topic was recreated, or its log was truncated.
        positions = self._consumer.positions()
        offsets = {one: min(offset, self._rewound.get(one, offset)) for one, offset in offsets.items() if offset <= positions.get(one, -1)}
        safe = self._sink.safe_offsets(offsets)
        new = {one: min(safe[one], offset) for one, offset in offsets.items() if one in safe and self._committed.get(one) != safe[one]}
        if self._completeness is not None:
            await self._completeness.check(positions, new)
        try:
            await self._commit_offsets(new, True)
        except ClientError as error:
            log.warning("offset commit failed; retrying with the next commit", extra={"task": str(self._plan.id), "reason": str(error)})

    async def _commit_offsets(self, offsets: Mapping[TopicPartition, int], is_copied: bool) -> None:
        """`is_copied` also stores them in the worker's offset store. Raises ClientError."""
        commits = {
            partition: OffsetAndMetadata(offset, self._metadata(partition, offset), self._history.leader_epoch(partition))
            for partition, offset in offsets.items()
        }
        topic_ids = {partition: self.topic_id(partition).hex() for partition in offsets}
        await self._consumer.commit(commits)
        if is_copied:
            self._committed |= offsets
            await self._backup.on_committed(commits, topic_ids)
            await self._differences.on_committed(offsets)
            if self._letters is not None:
                await self._letters.on_committed(offsets)

    def _metadata(self, partition: TopicPartition, offset: int) -> str:
        findings = self._completeness.metadata(partition) if self._completeness else ""
        run = self._resumption.metadata(partition, offset) if self._resumption else ""
        return self._history.position(partition, offset).history + findings + self._differences.metadata(partition) + run

    # Rebalance callbacks

    async def _assigned(self, partitions: Collection[TopicPartition]) -> None:
        if self._is_holding:
            self._consumer.pause(partitions)
        offsets = dict(await self._consumer.committed_offsets(partitions))
        for partition, expired in (await self._expired_offsets(partitions, offsets)).items():
            offsets[partition] = expired
            self._consumer.seek(partition, expired.offset)
        self._resumed.update(offsets)
        self._differences.on_assigned(partitions, offsets)
        if self._letters is not None:
            await self._letters.on_assigned(partitions)
        if self._completeness is not None:
            await self._completeness.on_assigned(partitions, offsets)
        for partition, committed in offsets.items():
            if committed.metadata:
                self._starts[partition] = committed
            # Other tools commit no metadata, or their own.
            with suppress(CorruptRecords):
                if committed.metadata:
                    self._history.seek(partition, LogPosition.parse(committed.offset, without_findings(committed.metadata)))
            if self._resumption is not None:
                self._resumption.on_assigned(partition, committed)
        self._report_positions()
        await self._sink.on_assigned(partitions)
        self._apply_rewind(partitions)

    async def _expired_offsets(
        self, partitions: Collection[TopicPartition], committed: Mapping[TopicPartition, OffsetAndMetadata]
    ) -> Mapping[TopicPartition, OffsetAndMetadata]:
        """No record may be read before this is known, so it waits for the offset store."""
        while not self._signals.stop.is_set():
            try:
                return await self._backup.on_assigned(partitions, committed)
            except (RetriableError, StoreFailed) as error:
                log.info("a sink waits for the copies of its offsets", extra={"task": str(self._plan.id), "reason": str(error)})
                await self._signals.pause_s(RETRY_S)
        self._consumer.pause(partitions)
        return {}

    async def _revoked(self, partitions: Collection[TopicPartition]) -> None:
        await self._let_go(partitions, is_committed=True)

    async def _lost(self, partitions: Collection[TopicPartition]) -> None:
        await self._let_go(partitions, is_committed=False)

    async def _let_go(self, partitions: Collection[TopicPartition], *, is_committed: bool) -> None:
        self._released.update(partitions)
        written = {one: self._written.pop(one) for one in partitions if one in self._written}
        if self._call is not None:
            # Connector calls must not overlap. An error of the running call is raised where that call is awaited.
            await asyncio.wait([self._call])
            if not self._call.cancelled() and self._call.exception() is None:
                written |= {one: self._being_written[one] for one in partitions if one in self._being_written}
        if is_committed and written and self._flush_failure is None:
            try:
                await self._flush()
                await self._commit_safe(written)
            except Exception as error:  # any connector error; the next owner of the partitions writes the records again
                log.warning(
                    "a sink did not flush its records in time",
                    extra={
                        "task": str(self._plan.id),
                        "reason": str(error),
                        "help": "the records since the last committed offsets will be delivered again",
                    },
                )
        for one in partitions:
            self._committed.pop(one, None)
            self._rewound.pop(one, None)
        self._resumed.difference_update(partitions)
        self._backup.on_revoked(partitions)
        if self._resumption is not None:
            self._resumption.on_revoked(partitions)
        if self._completeness is not None:
            self._completeness.on_revoked(partitions)
        await self._sink.on_revoked(partitions)
