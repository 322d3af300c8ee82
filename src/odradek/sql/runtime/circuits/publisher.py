"""One term of an elected publisher: it writes the changes of its views, and their positions, in one Kafka transaction at a time.

Its producer first fences the earlier ones. It then publishes only results that have all transactions that the source's topics had after
that, so no topic goes back in time. It knows the end offsets that each topic must have, and compares the view with a topic that has
others. So it also repairs a topic that was restored, recreated or written by anything else.
"""

from __future__ import annotations

import asyncio
import logging
import math
import secrets
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple, final

import msgspec

from odradek.base.backoff import Backoff
from odradek.client import BrokerError, ClientError, OffsetAndMetadata, Producer, TopicPartition
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.client.producer.block_delivery import BlockDelivery
from odradek.sql.engines.columnar.block_files import DamagedCopy
from odradek.sql.runtime.circuits.circuit import RELEASE_MS, Circuit
from odradek.sql.runtime.circuits.positions import Position, TopicMark
from odradek.sql.runtime.circuits.preparation import create_staging_topic, missing_topic, prepare, prepare_small
from odradek.sql.runtime.circuits.threads import Cancellation, Threads
from odradek.sql.runtime.circuits.view_output import Prepared, Published, Result, ViewOutput
from odradek.sql.runtime.server.command_log import is_fenced
from odradek.sql.runtime.server.services import Services

log = logging.getLogger("odradek.sql")

CHECK_S: Final = 5.0
# No transaction starts unless the commands, the groups and the topics were checked within this time.
_LEASE_S: Final = 3.0
# A position without records is for the other engines. It is committed after this time if the view's inputs have changed and the group
# has another member, after this time if any position or such a member's clock has changed, and after this time for the clock alone.
_PROMPT_S: Final = 0.5
_LAZY_S: Final = 5.0
_CLOCK_S: Final = 60.0
# The brokers delete an offset after offsets.retention.minutes, which is a week on Apache Kafka.
_REWRITE_S: Final = 600.0
_MISSING_CHECKS: Final = 4
_RETRIES_S: Final = Backoff(0.5, 30.0)
# A result with rows that cannot be written is encoded again after it has changed, or after this time, as a limit may have been raised.
_REJECTED_S: Final = 30.0
_REJECTED_CHANGED_S: Final = 1.0
# So many topics are compared at a time, unless one takes longer than this.
_PREPARATIONS_MAX: Final = 2
_PREPARATION_TURN_S: Final = 2.0


class Write(NamedTuple):
    """What one transaction has for one view."""

    output: ViewOutput
    position: Position
    result: Result | None = None
    prepared: Prepared | None = None


class TermParts(NamedTuple):
    """`check_groups` sets `is_checked` of all outputs, and `read_positions` their positions. `is_alone` concerns the group."""

    services: Services
    circuit: Circuit
    threads: Threads
    group: str
    producer_settings: Mapping[str, object]
    outputs: Callable[[], Sequence[ViewOutput]]
    is_alone: Callable[[], bool]
    check_groups: Callable[[], Awaitable[None]]
    read_positions: Callable[[], Awaitable[None]]
    on_commit: Callable[[], None]


@final
class Publisher:
    def __init__(self, parts: TermParts, wake: asyncio.Event) -> None:
        # The outputs of the open transaction.
        self.sending: Sequence[ViewOutput] = ()
        self._parts, self._services, self._wake = parts, parts.services, wake
        self._now_s = parts.services.loop.time
        self._term = secrets.token_hex(8)
        self._checked_s = -CHECK_S
        # When a position or another attempt is next due.
        self._due_s = math.inf
        self._turns = asyncio.Semaphore(_PREPARATIONS_MAX)
        # The topics that existed at the last check.
        self._topics: set[str] = set()

    async def run(self, producer: Producer) -> None:
        """`producer` has just started. This ends only with an exception, after which it must be closed."""
        try:
            await self._check(reads_positions=True)
            while True:
                self._wake.clear()
                await self._step(producer)
                with suppress(TimeoutError):
                    async with asyncio.timeout(self._pause_s()):
                        await self._wake.wait()
        finally:
            for output in self.sending:
                output.published = output.outdated = None
            self.sending = ()
            for output in self._parts.outputs():
                output.cancel()
                output.shape = output.rejected = output.first_number = None

    def _pause_s(self) -> float:
        now_s = self._now_s()
        retries_s = [output.retry_s for output in self._parts.outputs() if output.retry_s > now_s]
        return max(min(self._checked_s + CHECK_S, self._due_s, *retries_s) - now_s, 0)

    async def _step(self, producer: Producer) -> None:
        outputs = self._parts.outputs()
        has_new = any(not output.is_checked for output in outputs)
        is_missing = any(output.missing_count and self._now_s() >= output.retry_s for output in outputs)
        if has_new or is_missing or self._now_s() - self._checked_s >= CHECK_S:
            await self._check(reads_positions=has_new)
        self._due_s = math.inf
        await self._prepare()
        writes = self._writes()
        if writes and self._now_s() - self._checked_s > _LEASE_S:
            await self._check(reads_positions=False)
            writes = self._writes()
        if writes:
            await self._commit(producer, writes)

    # Checks

    async def _check(self, *, reads_positions: bool) -> None:
        started_s, cluster = self._now_s(), self._services.cluster
        await self._services.commands.catch_up()
        await self._parts.check_groups()
        if reads_positions:
            await self._parts.read_positions()
        outputs = self._parts.outputs()
        await self._choose_first_frames(outputs)
        for output in outputs:
            if output.topic not in self._topics or output.is_new:
                await self._prepare_staging(output)
        described = (await cluster.admin.describe_topics(sorted({output.topic for output in outputs}))).topics
        partitions = [TopicPartition(name, number) for name, topic in described.items() for number in topic.partitions]
        ends: defaultdict[str, dict[int, int]] = defaultdict(dict)
        for partition, end in (await cluster.available_end_offsets(partitions)).items():
            ends[partition.topic][partition.partition] = end
        self._topics = {name for name, topic in described.items() if topic.partitions}
        for output in outputs:
            topic = described.get(output.topic)
            if topic is not None and len(ends[output.topic]) == len(topic.partitions):
                self._check_topic(output, topic.topic_id.hex() if any(topic.topic_id) else "", ends[output.topic])
        self._checked_s = started_s

    async def _choose_first_frames(self, outputs: Sequence[ViewOutput]) -> None:
        """The previous writer of a topic may have had any transaction that the source's topics have now."""
        starting = [output for output in outputs if output.is_checked and output.first_number is None]
        if starting:
            number = await self._parts.circuit.latest_number()
            for output in starting:
                output.first_number = number

    async def _prepare_staging(self, output: ViewOutput) -> None:
        """A replacement has a staging topic until its switch."""
        deployment, cluster = output.view.deployment, self._services.cluster
        if not output.is_checked or not deployment.is_replacement or self._now_s() < output.retry_s:
            return
        try:
            if output.view.is_live:
                await cluster.delete_topics([deployment.staging_topic])
            else:
                await create_staging_topic(cluster, deployment)
        except BrokerError as error:
            self._fail(output, error)
        output.is_new = output.topic != output.view.topic

    def _check_topic(self, output: ViewOutput, topic_id: str, ends: Mapping[int, int]) -> None:
        published, result = output.published, output.result
        if ends:
            output.missing_count = 0
        elif self._now_s() >= output.retry_s:
            self._note_missing(output)
        if output.prepared is not None and not output.prepared.mark.matches(topic_id, ends):
            output.cancel()
        if published is None:
            return
        if not published.mark.matches(topic_id, ends):
            log.info("the topic of a view has changed; comparing it with the view", extra={"view": output.view.name, "topic": output.topic})
            output.cancel()
            output.forget_published()
            output.rejected = None
        elif output.preparing is None and output.prepared is None and 1_000 * (self._now_s() - output.committed_s) > RELEASE_MS:
            # The rows of a topic that is held must not keep their files for long.
            is_held = result is not None and (result.is_wrong or output.rejected is not None)
            if is_held and result is not None and result.state.snapshot is not published.snapshot:
                output.published = None

    def _note_missing(self, output: ViewOutput) -> None:
        """A broker can learn of a new topic a little later than the one that has confirmed it."""
        output.missing_count += 1
        if output.missing_count < _MISSING_CHECKS:
            output.retry_s = self._now_s() + _PROMPT_S
        else:
            self._fail(output, missing_topic(output.topic))

    def _fail(self, output: ViewOutput, error: Exception) -> None:
        output.cancel()
        output.retry_delay_s = _RETRIES_S.after(output.retry_delay_s)
        output.retry_s = self._now_s() + output.retry_delay_s
        if isinstance(error, DamagedCopy):
            output.published = output.outdated = None
            self._parts.circuit.discard(output.view, error.message)
            return
        output.failure = error.with_traceback(None)
        output.view.on_failure(error)

    # Records

    def _publishable(self, output: ViewOutput) -> Result | None:
        result, view = output.result, output.view
        if result is None or output.first_number is None or result.frame.number < output.first_number:
            return None
        if view.is_stopped or output.is_held_by_replacement:
            return None
        return result if self._may_write(output) else None

    def _may_write(self, output: ViewOutput) -> bool:
        is_ready = output.is_checked and output.topic == output.view.topic and output.topic in self._topics
        return is_ready and self._now_s() >= output.retry_s and not self._services.commands.is_outdated

    def _needs_records(self, output: ViewOutput, result: Result) -> bool:
        if result.is_wrong or output.preparing is not None or output.prepared is not None:
            return False
        if output.rejected is not None:
            has_changed = output.rejected.result.state.snapshot is not result.state.snapshot
            delay_s = _REJECTED_S if not has_changed else 0 if output.waiter_count else _REJECTED_CHANGED_S
            return self._has_passed(output, delay_s)
        return output.published is None or output.published.snapshot is not result.state.snapshot

    async def _prepare(self) -> None:
        small: list[tuple[ViewOutput, Published, Result]] = []
        for output in self._parts.outputs():
            result = self._publishable(output)
            if result is None or not self._needs_records(output, result):
                continue
            if output.published is None or output.rejected is not None:
                self._start_preparation(output, result)
            else:
                small.append((output, output.published, result))
        if not small:
            return
        outcomes = await self._parts.threads.run(lambda: [_attempt_small(*arguments) for arguments in small])
        for (output, published, result), outcome in zip(small, outcomes, strict=True):
            if isinstance(outcome, Exception):
                self._fail(output, outcome)
            elif outcome is None or output.published is not published:
                self._start_preparation(output, result)
            else:
                self._note_prepared(output, outcome)

    def _start_preparation(self, output: ViewOutput, result: Result) -> None:
        cancellation = Cancellation()
        task = asyncio.create_task(self._prepare_in_background(output, result, cancellation), name=f"sql records of {output.view.id}")
        output.preparing = task, cancellation

    async def _prepare_in_background(self, output: ViewOutput, result: Result, cancellation: Cancellation) -> None:
        parts = self._parts
        preparing = None
        try:
            async with self._turns:
                work = prepare(self._services, parts.threads, output, result, parts.producer_settings, cancellation)
                preparing = asyncio.create_task(work)
                await asyncio.wait([preparing], timeout=_PREPARATION_TURN_S * (1 + result.state.snapshot.row_count / 100_000))
            prepared = await preparing
            output.preparing = None
            self._note_prepared(output, prepared)
        except Exception as error:  # one view must not stop the others
            output.preparing = None
            if isinstance(error, TimeoutError) or (isinstance(error, ClientError) and error.retriable):
                output.retry_s = self._now_s() + _PROMPT_S
            else:
                self._fail(output, error)
        finally:
            if preparing is not None:
                preparing.cancel()
        self._wake.set()

    def _note_prepared(self, output: ViewOutput, prepared: Prepared) -> None:
        is_known = output.published is not None and output.rejected is None and output.failure is None
        if is_known and not prepared.records.counts and not prepared.records.omitted:
            output.published = Published(prepared.result.state.snapshot, prepared.mark)
            self._parts.on_commit()
        else:
            output.prepared = prepared

    # Transactions

    def _has_passed(self, output: ViewOutput, delay_s: float) -> bool:
        """Whether such a period has ended since the output's last commit. All views have the same periods, and so share a commit."""
        due_s = (output.committed_s // delay_s + 1) * delay_s if delay_s else 0
        if self._now_s() < due_s:
            self._due_s = min(self._due_s, due_s)
        return self._now_s() >= due_s

    def _writes(self) -> list[Write]:
        return list(filter(None, map(self._write_of, self._parts.outputs())))

    def _write_of(self, output: ViewOutput) -> Write | None:
        if output.is_held_by_replacement:
            return self._stop_of(output)
        result, prepared, rejected = self._publishable(output), output.prepared, output.rejected
        if result is None:
            return None
        if prepared is not None:
            output.view.check_owner()
            position = self._position(output, prepared.result, prepared.records.omitted)
            return None if output.view.is_stopped else Write(output, position, prepared.result, prepared)
        if not (result.is_wrong or output.has_encoded(result)) or not self._has_passed(output, self._position_delay_s(output, result)):
            return None
        return Write(output, self._position(output, result, {} if rejected is None else rejected.records.omitted), result)

    def _stop_of(self, output: ViewOutput) -> Write | None:
        """Confirm to a replacement that the view writes no more records."""
        output.cancel()
        known, count = output.own_position, self._services.state.command_count
        if not self._may_write(output) or (known is not None and known.stopped_at == count):
            return None
        position = known or Position(query_id=output.view.id, term=self._term)
        return Write(output, msgspec.structs.replace(position, term=self._term, stopped_at=count))

    def _position_delay_s(self, output: ViewOutput, result: Result) -> float:
        known = output.own_position
        if known is None or known.stopped_at is not None or known.is_held != (result.is_wrong or output.rejected is not None):
            return 0
        if output.failure is not None or (output.waiter_count and not output.has_published(result)):
            return 0
        progress, is_alone = output.progress_of(result), self._parts.is_alone()
        if (progress.input_offsets, progress.catalog) != (known.progress.input_offsets, known.progress.catalog):
            return _LAZY_S if is_alone else _PROMPT_S
        if progress.transactions != known.progress.transactions:
            return _LAZY_S
        if progress.clock_ms != known.progress.clock_ms:
            return _CLOCK_S if is_alone else _LAZY_S
        return _REWRITE_S

    def _position(self, output: ViewOutput, result: Result, omitted: Mapping[str, int]) -> Position:
        return Position(
            query_id=output.view.id,
            term=self._term,
            progress=output.progress_of(result),
            complete_ms=result.frame.complete_ms,
            is_held=result.is_wrong or bool(omitted),
            problems={name: count for name, count in result.problems.items() if count},
            omitted=dict(omitted),
        )

    async def _commit(self, producer: Producer, writes: Sequence[Write]) -> None:
        self.sending = [write.output for write in writes]
        topics = [write.output.topic for write in writes]
        published = [self._published_after(write) for write in writes]
        deliveries: dict[ViewOutput, BlockDelivery] = {}
        offsets = {}
        producer.begin_transaction()
        try:
            for write, topic, after in zip(writes, topics, published, strict=True):
                offset = 0 if after is None else after.mark.ends[0]
                offsets[TopicPartition(topic, 0)] = OffsetAndMetadata(offset, msgspec.json.encode(write.position).decode())
                if write.prepared is not None and not write.position.is_held:
                    deliveries[write.output] = BlockDelivery()
                    await _send(producer, topic, write.prepared, deliveries[write.output])
            await producer.send_offsets_to_transaction(offsets, self._parts.group)
            await producer.commit_transaction()
        except ClientError:
            self._blame(deliveries)
            raise
        self.sending = ()
        for write, topic, after in zip(writes, topics, published, strict=True):
            if write.output.topic == topic:
                self._note_committed(write, after)
        self._parts.on_commit()

    def _published_after(self, write: Write) -> Published | None:
        prepared, published = write.prepared, write.output.published
        if prepared is None or write.position.is_held:
            return published and Published(published.snapshot, msgspec.structs.replace(published.mark, term=self._term))
        counts, mark = prepared.records.counts, prepared.mark
        ends = [end + counts[number] + 1 if counts[number] else end for number, end in enumerate(mark.ends)]
        return Published(prepared.result.state.snapshot, TopicMark(mark.topic, mark.topic_id, ends, self._term))

    def _note_committed(self, write: Write, published: Published | None) -> None:
        output = write.output
        output.published, output.outdated, output.committed_s = published, None, self._now_s()
        output.note_position(write.position)
        if write.result is not None:
            output.failure, output.retry_delay_s = None, 0.0
        if write.prepared is not None:
            output.prepared, output.rejected = None, write.prepared if write.position.is_held else None
            self._wake.set()

    def _blame(self, deliveries: Mapping[ViewOutput, BlockDelivery]) -> None:
        """The next term publishes the other views without those whose topics reject their records."""
        for output, delivery in deliveries.items():
            if delivery.error is not None and not is_fenced(delivery.error):
                self._fail(output, delivery.error)


def _attempt_small(output: ViewOutput, published: Published, result: Result) -> Prepared | Exception | None:
    try:
        return output.view.measured(partial(prepare_small, output, published, result))
    except Exception as error:  # one view must not stop the others
        return error


async def _send(producer: Producer, topic: str, prepared: Prepared, delivery: BlockDelivery) -> None:
    # The frame can be from before the clock was set back, and brokers reject a timestamp that is an hour ahead.
    timestamp_ms = min(prepared.result.frame.now_ms, wall_clock_ms())
    for spool in prepared.records.spools:
        for number, page in enumerate(spool.pages()):
            if number:
                await asyncio.sleep(0)
            if page:
                await producer.send_rows(topic, [(*record, timestamp_ms, None) for record in page], delivery)
