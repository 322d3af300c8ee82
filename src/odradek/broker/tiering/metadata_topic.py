"""Writes and replays the `__remote_log_metadata` topic (`TopicBasedRemoteLogMetadataManager`).

The node reads, from the beginning, the metadata partitions that cover its replicas and those that it leads. It keeps a `RemoteLog` for
every partition that they mention. It produces to and fetches from the leaders like any client, even if it is the leader itself. `publish`
returns once the node has read its own record, so the `RemoteLog` then reflects it.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final, final

from odradek.base.clock import Clock
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import CorruptRecords, OdradekError, ProtocolViolation
from odradek.base.identifiers import CONSUMER_REPLICA_ID, EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, Uuid
from odradek.broker.background import Tasks
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.metadata.partition_registration import NO_LEADER
from odradek.protocol.internal_records.storage import RemoteLogSegmentMetadataUpdateRecord
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData
from odradek.records.batch import check_crc, decode_records, iterate_batches
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from odradek.storage.tiered.metadata_codec import (
    REMOTE_LOG_METADATA_TOPIC,
    decode_remote_record,
    encode_remote_record,
    identity_of,
    metadata_partition,
)
from odradek.storage.tiered.remote_log import RemoteLog, RemoteLogRecord

if TYPE_CHECKING:
    from odradek.metadata.topics import TopicImage

log = logging.getLogger(__name__)

# How long a fetch waits for records. A newly followed partition with the same leader joins the next fetch.
FETCH_WAIT_MS: Final = 1_000
FETCH_BYTES_MAX: Final = 8 << 20
PARTITION_BYTES_MAX: Final = 1 << 20
RESPONSE_TIMEOUT_S: Final = 30.0
# `remote.log.metadata.consume.wait.ms`: how long to wait for a published record to be read back.
READ_TIMEOUT_S: Final = 120.0
PAUSE_S: Final = 0.5
NO_SESSION_EPOCH: Final = -1
ALL_IN_SYNC: Final = -1

Identity = tuple[Uuid, int]


class MetadataUnavailable(OdradekError):
    """A write to `__remote_log_metadata` failed, or its outcome is unknown. It can be retried."""


@final
class _Reading:
    """The replay state of one partition of the topic."""

    __slots__ = ("end_offset", "has_advanced", "has_start", "index", "is_complete", "logs", "next_offset")

    def __init__(self, index: int) -> None:
        self.index = index
        self.reset()
        # Set and replaced each time records were read.
        self.has_advanced = asyncio.Event()

    def reset(self) -> None:
        """Forget everything, to read the partition again from its start."""
        self.next_offset = 0
        # Whether the partition's start offset is known. Retention or DeleteRecords may have moved it past 0.
        self.has_start = False
        self.logs: dict[Identity, RemoteLog] = {}
        # The partition's end offset when it was first listed, and whether the replay has reached it.
        self.end_offset: int | None = None
        self.is_complete = False


@final
class MetadataTopic:
    """The node's reader and writer of the topic."""

    __slots__ = ("_brokers", "_clock", "_metadata", "_readers", "_readings", "_tasks", "_topic_id")

    def __init__(self, metadata: MetadataPublisher, brokers: BrokerPeers, clock: Clock, tasks: Tasks) -> None:
        self._metadata = metadata
        self._brokers = brokers
        self._clock = clock
        self._tasks = tasks
        self._readings: dict[int, _Reading] = {}
        self._topic_id: Uuid | None = None
        # The reader task for each leader.
        self._readers: dict[int, asyncio.Task[None]] = {}

    @property
    def topic(self) -> TopicImage | None:
        """The topic, or None if it has not been created."""
        return self._metadata.image.topics.by_name.get(REMOTE_LOG_METADATA_TOPIC)

    def remote_log(self, topic_id: Uuid, index: int) -> RemoteLog | None:
        """A partition's remote segments, or None while its metadata is still loading."""
        topic = self.topic
        reading = None if topic is None else self._readings.get(metadata_partition(topic_id, index, len(topic.partitions)))
        if reading is None or not reading.is_complete:
            return None
        return reading.logs.setdefault((topic_id, index), RemoteLog())

    def logs_of(self, index: int) -> Iterator[tuple[Identity, RemoteLog]]:
        """The remote logs that metadata partition `index` describes. Empty while it is still loading."""
        reading = self._readings.get(index)
        if reading is not None and reading.is_complete:
            yield from list(reading.logs.items())

    def follow(self, indexes: set[int]) -> None:
        """Read these partitions of the topic from now on, and no others."""
        topic = self.topic
        if topic is None:
            return
        # The offsets of a topic that was deleted and created again mean nothing in the new one.
        kept = indexes if topic.id == self._topic_id else set()
        self._topic_id = topic.id
        for index in self._readings.keys() - kept:
            self._readings.pop(index).has_advanced.set()
        for index in indexes - self._readings.keys():
            self._readings[index] = _Reading(index)
        for leader in {topic.partitions[index].leader for index in indexes} - {NO_LEADER}:
            reader = self._readers.get(leader)
            if reader is None or reader.done():
                self._readers[leader] = self._tasks.create_task(self._read_from(leader), name="remote log metadata")

    def close(self) -> None:
        """Cancel all readers."""
        for reader in self._readers.values():
            reader.cancel()

    async def publish(self, record: RemoteLogRecord) -> None:
        """Write a record and wait until this node has read it back.

        Raises:
            MetadataUnavailable: the record may not have been written or read.
        """
        topic = self.topic
        if topic is None:
            raise MetadataUnavailable(f"the topic {REMOTE_LOG_METADATA_TOPIC} does not exist yet")
        index = self._partition_for(record, len(topic.partitions))
        batch = encode_batch([Record(0, self._clock.now_ms(), None, encode_remote_record(record))])
        offset = await self._produce(topic, index, batch)
        try:
            async with asyncio.timeout(READ_TIMEOUT_S):
                while (reading := self._readings.get(index)) is not None and reading.next_offset <= offset:
                    await reading.has_advanced.wait()
        except TimeoutError:
            raise MetadataUnavailable(f"{REMOTE_LOG_METADATA_TOPIC}-{index} has not been read up to offset {offset}") from None

    def _partition_for(self, record: RemoteLogRecord, count: int) -> int:
        """An update goes to the partition that lists its segment. That is not the usual one if partitions were added since the copy."""
        identity = identity_of(record)
        if isinstance(record, RemoteLogSegmentMetadataUpdateRecord):
            for index, reading in self._readings.items():
                remote = reading.logs.get(identity)
                if remote is not None and remote.has_segment(record.remote_log_segment_id.id):
                    return index
        return metadata_partition(*identity, count)

    async def _produce(self, topic: TopicImage, index: int, batch: bytes) -> int:
        name = f"{REMOTE_LOG_METADATA_TOPIC}-{index}"
        leader = topic.partitions[index].leader
        if leader == NO_LEADER:
            raise MetadataUnavailable(f"{name} has no leader")
        partition = TopicProduceData(topic.name, topic.id, [PartitionProduceData(index, batch)])
        request = ProduceRequest(None, ALL_IN_SYNC, int(1_000 * RESPONSE_TIMEOUT_S), [partition])
        try:
            response = await self._brokers.request(leader, ProduceRequest, lambda _: request, ProduceResponse, RESPONSE_TIMEOUT_S + 1)
        except (OSError, ProtocolViolation) as error:
            raise MetadataUnavailable(f"broker {leader}, which leads {name}, did not respond: {error}") from error
        result = response.responses[0].partition_responses[0]
        if result.error_code != ErrorCode.NONE:
            raise MetadataUnavailable(f"{name} rejected a record: {ErrorCode(result.error_code).name}")
        return result.base_offset

    async def _read_from(self, leader: int) -> None:
        """Read the followed partitions that `leader` leads, until there are none."""
        while readings := self._led_by(leader):
            try:
                await self._list_bounds(leader, readings)
                await self._fetch(leader, readings)
            except (OSError, ProtocolViolation) as error:
                log.debug("remote log metadata could not be fetched", extra={"leader": leader, "reason": str(error)})
                await asyncio.sleep(PAUSE_S)

    def _led_by(self, leader: int) -> dict[int, _Reading]:
        topic = self.topic
        if topic is None or topic.id != self._topic_id:
            return {}
        return {index: reading for index, reading in self._readings.items() if topic.partitions[index].leader == leader}

    async def _list_bounds(self, leader: int, readings: dict[int, _Reading]) -> None:
        """Find out where the partitions start and end, unless that is known.

        The high watermark in a fetch response does not give the end: a new leader starts with a stale one, and this node would conclude
        that segments are missing. ListOffsets fails until the leader's high watermark is current (KIP-207).
        """
        starts = await self._list_offsets(leader, [index for index, it in readings.items() if not it.has_start], EARLIEST_TIMESTAMP)
        for index, offset in starts.items():
            readings[index].next_offset = max(readings[index].next_offset, offset)
            readings[index].has_start = True
        ends = await self._list_offsets(leader, [index for index, it in readings.items() if it.end_offset is None], LATEST_TIMESTAMP)
        for index, offset in ends.items():
            readings[index].end_offset = offset

    async def _list_offsets(self, leader: int, indexes: list[int], timestamp: int) -> dict[int, int]:
        if not indexes:
            return {}
        partitions = [ListOffsetsPartition(partition_index=index, timestamp=timestamp) for index in indexes]
        request = ListOffsetsRequest(replica_id=CONSUMER_REPLICA_ID, topics=[ListOffsetsTopic(REMOTE_LOG_METADATA_TOPIC, partitions)])
        response = await self._brokers.request(leader, ListOffsetsRequest, lambda _: request, ListOffsetsResponse, RESPONSE_TIMEOUT_S)
        results = (partition for topic_response in response.topics for partition in topic_response.partitions)
        return {result.partition_index: result.offset for result in results if result.error_code == ErrorCode.NONE}

    async def _fetch(self, leader: int, readings: dict[int, _Reading]) -> None:
        topic = self.topic
        if topic is None:
            return
        partitions = [
            FetchPartition(partition=index, fetch_offset=reading.next_offset, partition_max_bytes=PARTITION_BYTES_MAX)
            for index, reading in readings.items()
        ]
        request = FetchRequest(
            max_wait_ms=FETCH_WAIT_MS,
            min_bytes=1,
            max_bytes=FETCH_BYTES_MAX,
            session_epoch=NO_SESSION_EPOCH,
            topics=[FetchTopic(topic.name, topic.id, partitions)],
        )
        response = await self._brokers.request(leader, FetchRequest, lambda _: request, FetchResponse, RESPONSE_TIMEOUT_S)
        has_failed = response.error_code != ErrorCode.NONE
        for fetched in (partition for topic_response in response.responses for partition in topic_response.partitions):
            has_failed |= not self._take(readings[fetched.partition_index], fetched)
        if has_failed:
            # Usually the broker has lost the leadership, which the metadata will show shortly.
            await asyncio.sleep(PAUSE_S)

    def _take(self, reading: _Reading, fetched: PartitionData) -> bool:
        if fetched.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
            # An unclean election has truncated the partition, or the topic was recreated.
            if reading.has_start:
                log.warning(
                    "reloading the remote log metadata from the beginning",
                    extra={
                        "partition": reading.index,
                        "help": (
                            "__remote_log_metadata has lost records, probably in an unclean election; "
                            "`odradek tier check` lists the affected segments"
                        ),
                    },
                )
            reading.reset()
            return False
        if fetched.error_code != ErrorCode.NONE:
            return False
        before = reading.next_offset
        self._replay(reading, bytes(fetched.records or b""))
        reading.is_complete |= reading.end_offset is not None and reading.next_offset >= reading.end_offset
        if reading.next_offset > before:
            reading.has_advanced.set()
            reading.has_advanced = asyncio.Event()
        return True

    def _replay(self, reading: _Reading, data: bytes) -> None:
        for position, header in iterate_batches(data):
            if header.last_offset() < reading.next_offset:
                continue
            try:
                check_crc(data, position, header)
                records = [] if header.is_control() else decode_records(data, position)
            except CorruptRecords as error:
                log.error(
                    "remote log metadata cannot be read",
                    extra={
                        "partition": reading.index,
                        "reason": str(error),
                        "help": "__remote_log_metadata may have a corrupt batch; `odradek tier check` lists the affected segments",
                    },
                )
                records = []
            for record in records:
                if record.offset >= reading.next_offset:
                    self._replay_one(reading, record, int(header.partition_leader_epoch))
            reading.next_offset = int(header.next_offset())

    def _replay_one(self, reading: _Reading, record: Record, batch_epoch: int) -> None:
        try:
            decoded = decode_remote_record(record.value or b"")
            remote = reading.logs.setdefault(identity_of(decoded), RemoteLog())
            if remote.replay(decoded, batch_epoch):
                return
            reason = "it is not a valid state transition for its segment"
        except (CorruptRecords, ValueError) as error:
            reason = str(error)
        log.debug("skipped a remote log metadata record", extra={"partition": reading.index, "offset": record.offset, "reason": reason})
