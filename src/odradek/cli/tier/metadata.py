"""Reads the cluster's remote segment metadata from `__remote_log_metadata`, as a client."""

from __future__ import annotations

from dataclasses import dataclass, field

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import TopicPartition, Uuid
from odradek.cli.problems import CommandFailed
from odradek.client.admin.admin_client import AdminClient
from odradek.client.consumer.core.reading_plan import OffsetRange, ReadingPlan
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.client.errors import BrokerError
from odradek.protocol.internal_records.storage import RemoteLogSegmentMetadataUpdateRecord
from odradek.records.batch import decode_records, iterate_batches
from odradek.storage.tiered.metadata_codec import REMOTE_LOG_METADATA_TOPIC, decode_remote_record, identity_of
from odradek.storage.tiered.remote_log import RemoteLog
from odradek.storage.tiered.remote_segment import RemoteSegment, SegmentState


@dataclass(slots=True)
class RemoteLogs:
    """The remote log of each partition that ever had one, by topic id and index, and the segments whose deletion has finished, by id."""

    logs: dict[tuple[Uuid, int], RemoteLog] = field(default_factory=dict)
    deleted: dict[Uuid, RemoteSegment] = field(default_factory=dict)

    def segments(self) -> dict[Uuid, RemoteSegment]:
        """Return all segments whose deletion has not finished."""
        return {segment.segment_id: segment for log in self.logs.values() for segment in log.segments()}

    def by_partition(self) -> dict[TopicPartition, list[tuple[Uuid, RemoteLog]]]:
        """Group the remote logs by their current or former topic name and partition."""
        found: dict[TopicPartition, list[tuple[Uuid, RemoteLog]]] = {}
        for (topic_id, _), log in self.logs.items():
            segments = log.segments()
            if segments:
                found.setdefault(segments[0].topic_partition, []).append((topic_id, log))
        return found


async def read_remote_logs(admin: AdminClient, timeout_s: float) -> RemoteLogs:
    """Read the whole metadata topic.

    Raises:
        CommandFailed: the topic does not exist.
        ClientError: the topic cannot be read.
    """
    topic = (await admin.describe_topics([REMOTE_LOG_METADATA_TOPIC])).topics[REMOTE_LOG_METADATA_TOPIC]
    if topic.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
        raise BrokerError(topic.error_code, f"topic {REMOTE_LOG_METADATA_TOPIC}")
    if topic.error_code != ErrorCode.NONE:
        raise CommandFailed(
            f"this cluster has no remote storage so far, because the topic {REMOTE_LOG_METADATA_TOPIC} does not exist",
            help_line=(
                "brokers need remote.log.storage.system.enable=true, and a topic remote.storage.enable=true; "
                "with fewer than three brokers, also lower rlmm.config.remote.log.metadata.topic.replication.factor"
            ),
        )
    reader = PartitionReader(admin.requester, timeout_s)
    ends = await reader.ends([TopicPartition(REMOTE_LOG_METADATA_TOPIC, index) for index in topic.partitions])
    found = RemoteLogs()
    async for piece in reader.read(ReadingPlan({partition: OffsetRange(0, end) for partition, end in ends.items()})):
        data = piece.fetched.batches
        for position, header in iterate_batches(data):
            for record in () if header.is_control() else decode_records(data, position):
                if record.offset >= piece.wanted.first:
                    _replay(found, record.value or b"", int(header.partition_leader_epoch))
    return found


def _replay(found: RemoteLogs, value: bytes, batch_epoch: int) -> None:
    try:
        decoded = decode_remote_record(value)
        log = found.logs.setdefault(identity_of(decoded), RemoteLog())
        if isinstance(decoded, RemoteLogSegmentMetadataUpdateRecord) and decoded.remote_log_segment_state == SegmentState.DELETE_FINISHED:
            segment = log.segment(decoded.remote_log_segment_id.id)
            if segment is not None:
                found.deleted[segment.segment_id] = segment
        log.replay(decoded, batch_epoch)
    except CorruptRecords, ValueError:
        # The record is from a later release or another writer. Brokers skip it too.
        return
