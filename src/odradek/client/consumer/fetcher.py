"""Prefetches records while the application processes earlier ones. At most one request is in flight to each broker.

A broker gets no request while more than `fetch.max.bytes` of its records are buffered, so the buffer holds about twice that per broker
at most. Records of paused partitions do not count, or they would block the other partitions.

A new leader is first checked for log truncation (`core.truncation`), or for any change of history if that is tracked (`client.history`).
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from typing import Final, final

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import ZERO_UUID, TopicPartition, Uuid
from odradek.client.connection.broker_connection import Connection
from odradek.client.connection.core.backoff import retry_backoff_ms
from odradek.client.connection.core.failover import Route
from odradek.client.connection.requester import Requester
from odradek.client.connection.topic_leaders import TopicLeaders
from odradek.client.consumer.core.fetch_session import FetchSession, FetchSettings
from odradek.client.consumer.core.fetched_part import FetchedPart
from odradek.client.consumer.core.malformed_batch import MalformedBatch, intact_prefix, locate_malformed
from odradek.client.consumer.core.positions import NO_EPOCH, NO_REPLICA, PARTS_MAX, PartitionState, Positions
from odradek.client.consumer.core.quiet_brokers import QuietBrokers
from odradek.client.consumer.core.truncation import ASKED_BY_CONSUMERS_SINCE, Doubt, Truncation, each_end, question, settle
from odradek.client.errors import BrokerError, ClientError, UnsupportedByBroker
from odradek.client.history.consumer_history import ConsumerHistory, FetchSource
from odradek.client.metrics.core.statistics import Counters
from odradek.client.runtime.signals import Signal
from odradek.protocol.field_versions import FETCH_TOPIC_ID_SINCE, FETCH_TOPIC_TOPIC_UNTIL
from odradek.protocol.messages.fetch import FetchResponse, PartitionData
from odradek.protocol.messages.offset_for_leader_epoch import OffsetForLeaderEpochResponse
from odradek.records.visibility import AbortedProducer

# In addition to `fetch.max.wait.ms`, for which the broker may hold the request.
REQUEST_TIMEOUT_S: Final = 30.0
# Kafka marks these errors as retriable, but another fetch at the same offset would fail again.
POSITION_ERRORS: Final = (ErrorCode.OFFSET_OUT_OF_RANGE, ErrorCode.CORRUPT_MESSAGE)
# The records of one partition may pin a receive buffer of at most this many times their size.
BUFFER_SHARES_MAX: Final = 8


@final
class Fetcher:
    """`run` is a task of the consumer; `arrived` is set whenever the application has records or an error to receive."""

    def __init__(
        self,
        positions: Positions,
        requester: Requester,
        leaders: TopicLeaders,
        settings: FetchSettings,
        *,
        replica_age_ms_max: int,
        is_checked: bool,
        on_out_of_range: Callable[[TopicPartition], None],
        on_truncated: Callable[[TopicPartition, Truncation], None],
        on_recreated: Callable[[TopicPartition], None],
        now_ms: Callable[[], int],
    ) -> None:
        self.arrived = Signal()
        self.counters = Counters()
        self._positions = positions
        self._requester = requester
        self._leaders = leaders
        self._settings = settings
        self._replica_age_ms_max = replica_age_ms_max
        self._is_checked = is_checked
        self._on_out_of_range = on_out_of_range
        # The offsets that were out of range, and whose history is being checked before a reset.
        self._suspect_offsets: dict[TopicPartition, int] = {}
        self._on_truncated = on_truncated
        self._on_recreated = on_recreated
        self._now_ms = now_ms
        self._is_buffer_full = False
        self._sessions: dict[int, FetchSession] = {}
        self._busy: dict[int, asyncio.Task[None]] = {}
        self._failures: dict[int, int] = {}
        self._quiet_brokers = QuietBrokers()
        self._failure: BaseException | None = None
        self._work = asyncio.Event()
        self._history: ConsumerHistory | None = None

    def track_history(self) -> ConsumerHistory:
        if self._history is None:
            self._history = ConsumerHistory(self._positions, self._requester.pool, self._leaders, self.wake)
        return self._history

    def set_wait(self, wait_ms: int) -> None:
        self._settings = replace(self._settings, wait_ms=wait_ms)
        for session in self._sessions.values():
            session.settings = self._settings

    def wake(self) -> None:
        """Positions or leaders have changed."""
        self._work.set()

    def on_metadata(self) -> None:
        """Reset the positions in recreated topics now, so that they are not committed. Paused partitions are not planned."""
        known = self._leaders.partition_counts()
        for partition, state in self._positions.items():
            if partition.topic in self._leaders.restored:
                state.checked_epoch = NO_EPOCH
                state.former_topic_ids -= {self._topic_id(partition.topic)}
            if partition.topic in known and (topic_id := self._topic_id(partition.topic)) not in state.former_topic_ids:
                self._is_same_topic(state, topic_id)
        self._work.set()

    def on_consumed(self, state: PartitionState) -> None:
        """A fetched part of this partition was used up. Planning visits every partition, so it runs only if a fetch was held back."""
        if self._is_buffer_full or len(state.parts) == PARTS_MAX - 1 or state.is_prefetch_suspended:
            self._work.set()

    async def run(self) -> None:
        """Fetch until cancelled."""
        try:
            while True:
                self._work.clear()
                if self._failure is not None:
                    raise self._failure
                for node_id in self._wanted():
                    if node_id not in self._busy:
                        task = asyncio.create_task(self._ask(node_id), name=f"fetch from broker {node_id}")
                        task.add_done_callback(self._on_done)
                        self._busy[node_id] = task
                await self._work.wait()
        finally:
            for task in list(self._busy.values()):
                task.cancel()

    def _on_done(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and task.exception() is not None:
            self._failure = task.exception()
            self.wake()

    def _wanted(self) -> dict[int, list[TopicPartition]]:
        """The partitions to fetch next, by broker."""
        by_node = self._leaders.by_leader(self._positions.wanting_records())
        now_ms = self._now_ms()
        topic_ids = {name: self._topic_id(name) for name in dict.fromkeys(one.topic for found in by_node.values() for one in found)}
        found: dict[int, list[TopicPartition]] = {}
        for leader, partitions in by_node.items():
            for partition in partitions:
                state = self._positions[partition]
                if not self._is_same_topic(state, topic_ids[partition.topic]):
                    continue
                if state.replica_id != NO_REPLICA and Doubt.about(state, self._leaders.leader_epoch(partition)) is not None:
                    # Only the leader can answer a truncation check, and a new one may recommend another replica.
                    state.replica_id = NO_REPLICA
                is_elsewhere = state.replica_id != NO_REPLICA and now_ms < state.replica_until_ms
                found.setdefault(state.replica_id if is_elsewhere else leader, []).append(partition)
        full = self._brokers_with_full_buffer()
        self._is_buffer_full = bool(full)
        return {node_id: partitions for node_id, partitions in found.items() if node_id not in full}

    def _brokers_with_full_buffer(self) -> set[int]:
        buffered: Counter[int] = Counter()
        for state in self._positions.with_records():
            buffered[state.source_id] += sum(len(part.data) for part in state.parts)
        return {node_id for node_id, size in buffered.items() if size > self._settings.bytes_max}

    def _topic_id(self, name: str) -> Uuid:
        topic = self._leaders.topic(name)
        return ZERO_UUID if topic is None else topic.topic_id

    def _topic_ids(self, partitions: Collection[TopicPartition]) -> dict[str, Uuid]:
        """The ids of the topics; empty unless all are known, because a request identifies all its topics in one way."""
        found = {name: self._topic_id(name) for name in dict.fromkeys(partition.topic for partition in partitions)}
        return {} if ZERO_UUID in found.values() else found

    def _is_same_topic(self, state: PartitionState, topic_id: Uuid) -> bool:
        """Whether the position applies to the topic that the metadata describes. If the topic was recreated, the position is reset."""
        if topic_id in state.former_topic_ids:
            # The metadata came from a broker that lags.
            self._leaders.doubt_id(state.partition.topic, topic_id)
            return False
        if state.history is not None or state.topic_id == topic_id or ZERO_UUID in (state.topic_id, topic_id):
            return True
        self._on_recreated(state.partition)
        return False

    async def _ask(self, node_id: int) -> None:
        """Fetch from a broker for as long as one of its partitions needs records."""
        try:
            while True:
                wanted = self._wanted()
                partitions = wanted.pop(node_id, None)
                if not wanted.keys() <= self._busy.keys():
                    self.wake()
                if partitions is None:
                    return
                # A response is filled in the order of the request, so partitions that were served longest ago come first.
                await self._request(node_id, sorted(partitions, key=lambda one: (self._positions[one].served_turn, one)))
        finally:
            del self._busy[node_id]

    async def _request(self, node_id: int, partitions: Sequence[TopicPartition]) -> None:
        """Send one request: a truncation check if any partition needs one, else a fetch."""
        offsets = {partition: self._positions[partition].fetch_offset for partition in partitions}
        epochs = {partition: self._leaders.leader_epoch(partition) for partition in partitions}
        doubts = {
            partition: doubt for partition, epoch in epochs.items() if (doubt := Doubt.about(self._positions[partition], epoch)) is not None
        }
        topic_ids = self._topic_ids(partitions)
        try:
            connection = await self._requester.pool.to_node(node_id, REQUEST_TIMEOUT_S)
            if await (self._check(connection, doubts) if doubts else self._fetch(connection, node_id, offsets, epochs, topic_ids)):
                self._failures.pop(node_id, None)
            else:
                await self._pause(node_id)
        except ClientError:
            self.counters.errors += 1
            self._sessions.pop(node_id, None)
            self._look_elsewhere(offsets)
            await self._pause(node_id)

    async def _fetch(
        self,
        connection: Connection,
        node_id: int,
        offsets: Mapping[TopicPartition, int],
        epochs: Mapping[TopicPartition, int],
        topic_ids: Mapping[str, Uuid],
    ) -> bool:
        """Return False if the next request should wait: a partition failed, and no other one brought records."""
        if self._history is not None:
            offsets = await self._with_checked_history(self._history, connection, offsets, epochs, topic_ids)
            if not offsets:
                return False
        session = self._sessions.setdefault(node_id, FetchSession(self._settings))
        # A partition that was revoked and assigned again between two requests has no end offset, and so no lag.
        session.require_reports(one for one in offsets if (state := self._positions.get(one)) is not None and state.high_watermark is None)
        # The other partitions are fetched from a follower.
        led = [partition for partition in offsets if (state := self._positions.get(partition)) is not None and state.replica_id != node_id]
        clock = asyncio.get_running_loop().time
        began_s = clock()
        self.counters.requests += 1
        response = await connection.request(
            session.request(offsets, epochs, topic_ids),
            FetchResponse,
            REQUEST_TIMEOUT_S + self._settings.wait_ms / 1_000,
            version_max=FETCH_TOPIC_ID_SINCE if topic_ids else FETCH_TOPIC_TOPIC_UNTIL,
            route=Route(led, self._leaders.leader_epoch, wait_s=self._settings.wait_ms / 1_000),
        )
        self.counters.responded(clock() - began_s)
        bytes_before = self.counters.bytes
        if not session.take(response):
            return False
        has_succeeded = self._take(response, connection, node_id, offsets, epochs, topic_ids)
        if self.counters.bytes > bytes_before:
            self._quiet_brokers.on_records(node_id, self._now_ms())
            return True
        if self._quiet_brokers.on_empty_response(node_id, self._now_ms()) and len(self._requester.pool.node_ids) > 1:
            self._leaders.doubt({partition.topic for partition in offsets})
        return has_succeeded

    async def _with_checked_history(
        self,
        history: ConsumerHistory,
        connection: Connection,
        offsets: Mapping[TopicPartition, int],
        epochs: Mapping[TopicPartition, int],
        topic_ids: Mapping[str, Uuid],
    ) -> Mapping[TopicPartition, int]:
        """Check the partitions that are new to this source, and return the offsets without those that did not pass."""
        unchecked = {
            state: source
            for one in offsets
            if (state := self._positions.get(one)) is not None
            and state.needs_check(source := FetchSource(connection, epochs[one], topic_ids.get(one.topic, ZERO_UUID)))
        }
        if not unchecked:
            return offsets
        self._look_elsewhere(await history.check(unchecked))
        self.arrived.set()
        failed = {state.partition for state, source in unchecked.items() if state.needs_check(source)}
        return {one: offset for one, offset in offsets.items() if one not in failed}

    async def _check(self, connection: Connection, doubts: Mapping[TopicPartition, Doubt]) -> bool:
        """Check that a new leader has what was fetched from its predecessors. Return False if the check has to be retried."""
        route = Route(doubts.keys(), self._leaders.leader_epoch)
        try:
            response = await connection.request(
                question(doubts), OffsetForLeaderEpochResponse, REQUEST_TIMEOUT_S, version_min=ASKED_BY_CONSUMERS_SINCE, route=route
            )
        except UnsupportedByBroker:
            # Apache Kafka before 2.3 accepts this request only from brokers.
            for partition, doubt in doubts.items():
                self._trust(partition, doubt)
            return True
        could_help = True
        for partition, end in each_end(response):
            state, asked = self._positions.get(partition), doubts.get(partition)
            if state is None or state.position is None or asked is None:
                continue
            if end.error_code == ErrorCode.NONE:
                truncation = settle(state, asked, end)
                if truncation is not None:
                    self._on_truncated(partition, truncation)
                    self.arrived.set()
            elif error_entry(end.error_code).retriable:
                self._look_elsewhere([partition])
                could_help = False
            else:
                # A client that is denied this request is denied the fetch too, which reports the error.
                self._trust(partition, asked)
        return could_help

    def _trust(self, partition: TopicPartition, doubt: Doubt) -> None:
        state = self._positions.get(partition)
        if state is not None:
            state.checked_epoch = max(state.checked_epoch, doubt.leader_epoch)

    async def _pause(self, node_id: int) -> None:
        """Back off before the next request to a broker whose response was of no use."""
        self.counters.retries += 1
        attempt = self._failures[node_id] = self._failures.get(node_id, -1) + 1
        await asyncio.sleep(retry_backoff_ms(attempt, self._requester.pool.rng) / 1_000)

    def _look_elsewhere(self, partitions: Collection[TopicPartition]) -> None:
        self._leaders.doubt({partition.topic for partition in partitions})
        for partition in partitions:
            state = self._positions.get(partition)
            if state is not None:
                state.replica_id = NO_REPLICA

    def _take(
        self,
        response: FetchResponse,
        connection: Connection,
        node_id: int,
        offsets: Mapping[TopicPartition, int],
        epochs: Mapping[TopicPartition, int],
        topic_ids: Mapping[str, Uuid],
    ) -> bool:
        could_help = True
        names = {topic_id: name for name, topic_id in topic_ids.items()}
        for topic in response.responses:
            name = topic.topic or names.get(topic.topic_id, "")
            topic_id = topic_ids.get(name, ZERO_UUID)
            for data in topic.partitions:
                partition = TopicPartition(name, data.partition_index)
                state = self._positions.get(partition)
                # The partition may have been revoked, or its position moved, while the request was in flight.
                if state is None or not state.has_position or state.fetch_offset != offsets.get(partition):
                    continue
                source = FetchSource(connection, epochs[partition], topic_id)
                if topic_id in state.former_topic_ids or state.needs_check(source):
                    continue
                if data.error_code == ErrorCode.OFFSET_OUT_OF_RANGE and node_id not in self._leaders.by_leader([partition]):
                    # A follower may lag behind its leader, so only the leader's response resets a position.
                    state.replica_id = NO_REPLICA
                    continue
                if data.error_code == ErrorCode.NONE:
                    state.source_id = node_id
                    state.topic_id = state.topic_id if topic_id == ZERO_UUID else topic_id
                could_help = self._take_partition(partition, state, data, source) and could_help
        return could_help

    def _take_partition(self, partition: TopicPartition, state: PartitionState, data: PartitionData, source: FetchSource) -> bool:
        match data.error_code:
            case ErrorCode.NONE:
                if self._suspect_offsets:
                    self._suspect_offsets.pop(partition, None)
                self._take_records(partition, state, data, source)
            case code if code not in POSITION_ERRORS and error_entry(code).retriable:
                self._look_elsewhere([partition])
                return False
            case _ if state.parts:
                # The error concerns an offset after the buffered records. A reset, or a seek by the application, would skip them.
                state.is_prefetch_suspended = True
            case ErrorCode.OFFSET_OUT_OF_RANGE if state.history is not None and self._suspect_offsets.get(partition) != state.fetch_offset:
                # A rejoining cluster rewinds a log without a new connection or leader epoch. A reset would hide that divergence.
                self._suspect_offsets[partition] = state.fetch_offset
                state.checked_source = None
            case ErrorCode.OFFSET_OUT_OF_RANGE:
                self._suspect_offsets.pop(partition, None)
                self._on_out_of_range(partition)
                self.arrived.set()
            case ErrorCode.CORRUPT_MESSAGE:
                state.error = MalformedBatch(
                    partition, state.fetch_offset, None, "the broker has found it corrupt, and has no other replica"
                )
                self.arrived.set()
            case code:
                state.error = BrokerError(code)
                self.arrived.set()
        return True

    def _take_records(self, partition: TopicPartition, state: PartitionState, data: PartitionData, source: FetchSource) -> None:
        state.high_watermark = data.high_watermark
        state.last_stable_offset = data.last_stable_offset
        if data.preferred_read_replica >= 0:
            state.replica_id = data.preferred_read_replica
            state.replica_until_ms = self._now_ms() + self._replica_age_ms_max
        if not data.records:
            return
        aborted = [AbortedProducer(one.first_offset, one.producer_id) for one in data.aborted_transactions or ()]
        try:
            part = FetchedPart(partition, _kept(data.records), state.fetch_offset, aborted, is_checked=self._is_checked)
        except CorruptRecords as error:
            # The batches before the one whose size is unreadable are delivered first.
            part = FetchedPart(partition, intact_prefix(data.records), state.fetch_offset, aborted, is_checked=self._is_checked)
            if state.parts:
                state.is_prefetch_suspended = True
            elif part.end_offset == state.fetch_offset:
                state.error = locate_malformed(partition, data.records, state.fetch_offset, error)
                self.arrived.set()
        if part.end_offset > state.fetch_offset:
            self.counters.bytes += len(part.data)
            self.counters.batches += part.batch_count
            if self._history is not None:
                self._history.on_fetched(state, part, source)
            state.add(part, source.leader_epoch)
            state.served_turn = self.counters.responses
            self.arrived.set()


def _kept(records: bytes | memoryview) -> bytes | memoryview:
    """The records in a form that can be buffered. A view pins its whole receive buffer, so small ones are copied."""
    if isinstance(records, memoryview) and len(records) * BUFFER_SHARES_MAX < memoryview(records.obj).nbytes:
        return bytes(records)
    return records
