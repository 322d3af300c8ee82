"""The rare cases of Produce: responses with error messages, record errors or the current leader.

The fast path (`path`) calls this module, which encodes such responses with the generated codec.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.broker.cluster_view.leader_hints import leader_hint
from odradek.broker.produce.request import ProducedPart, ProduceFrame
from odradek.broker.requests.context import RequestContext, context_of
from odradek.broker.requests.response_frame import encode_response
from odradek.metadata.partition_registration import PartitionRegistration
from odradek.net.frame_connection import FrameConnection
from odradek.protocol.api_keys import PRODUCE
from odradek.protocol.field_versions import PRODUCE_CURRENT_LEADER_SINCE, PRODUCE_TOPIC_ID_SINCE
from odradek.protocol.messages.produce import (
    BatchIndexAndErrorMessage,
    LeaderIdAndEpoch,
    NodeEndpoint,
    PartitionProduceResponse,
    ProduceResponse,
    TopicProduceResponse,
)
from odradek.records.header import CURRENT_MAGIC, MAGIC_POSITION, batch_size_at
from odradek.records.validation import ValidationResult

if TYPE_CHECKING:
    from odradek.broker.cluster_view.client_endpoints import ClientEndpoints
    from odradek.broker.quorum.metadata_publisher import MetadataPublisher
    from odradek.broker.replicas.partition import Partition
    from odradek.broker.replicas.registry import PartitionRegistry


def _is_one_batch_of_magic_2(data: bytes, part: ProducedPart, size: int) -> bool:
    return data[part.start + MAGIC_POSITION] == CURRENT_MAGIC and batch_size_at(data, part.start + size, part.end) <= 0


class ProduceSlowPath:
    """Handles the rare cases of one node's Produce requests."""

    __slots__ = ("_endpoints", "_metadata", "_partitions")

    def __init__(self, partitions: PartitionRegistry, metadata: MetadataPublisher, endpoints: ClientEndpoints) -> None:
        self._partitions = partitions
        self._metadata = metadata
        self._endpoints = endpoints

    def create_deferred(self, frame: ProduceFrame, part: ProducedPart) -> Partition | None:
        """Return a partition that the registry lacks only because its log is deferred, after creating that log."""
        if not self._partitions.deferred_count:
            return None
        topic = self._topic_name(frame, part)
        return None if topic is None else self._partitions.create_for_produce(topic, part.index)

    def awaits_log(self, frame: ProduceFrame) -> bool:
        """Whether the request needs a deferred log that cannot be created without waiting for the disk."""
        for part in frame.parts:
            topic = self._topic_name(frame, part) if part.error_code == 0 else None
            if topic is not None and self._partitions.is_blocked_for_produce(topic, part.index):
                return True
        return False

    def _topic_name(self, frame: ProduceFrame, part: ProducedPart) -> str | None:
        if frame.version < PRODUCE_TOPIC_ID_SINCE:
            return part.topic.decode(errors="replace")
        topic = self._metadata.image.topics.by_id.get(Uuid(part.topic))
        return None if topic is None else topic.name

    def why_absent(self, frame: ProduceFrame, part: ProducedPart) -> int:
        """The error code for a partition that this node does not lead."""
        image = self._metadata.image
        if frame.version < PRODUCE_TOPIC_ID_SINCE:
            return self._partitions.why_absent(part.topic.decode(), part.index, image)
        topic = image.topics.by_id.get(Uuid(part.topic))
        if topic is None:
            return ErrorCode.UNKNOWN_TOPIC_ID
        return self._partitions.why_absent(topic.name, part.index, image)

    def reject_read_only(self, part: ProducedPart) -> None:
        """Reject a write to a standby, or to a primary that has been stopped.

        A planned switch can still be cancelled, so producers get a retriable error that, like the other, means that nothing was appended.
        """
        from odradek.metadata.standby_state import is_switching, write_rejection

        part.error_code = ErrorCode.NOT_ENOUGH_REPLICAS if is_switching(self._metadata.image) else ErrorCode.POLICY_VIOLATION
        part.error_message = write_rejection(self._metadata.image)

    def explain(self, partition: Partition, data: bytes, part: ProducedPart) -> None:
        """Add the details that Kafka returns for a batch that failed the header or CRC check.

        The log start offset is included only for a complete batch, which in Kafka reaches the log. An invalid size or magic gets an error
        message.
        """
        size = int(batch_size_at(data, part.start, part.end))
        if size < 0:
            part.error_message = "The records start with an invalid batch size or magic byte."
        elif size > 0 and part.error_code == ErrorCode.INVALID_RECORD and _is_one_batch_of_magic_2(data, part, size):
            part.log_start_offset = partition.log.log_start_offset

    def looked_into(self, part: ProducedPart) -> bytes | None:
        """Copy the validation result to `part`. Returns the converted batch, or None to append the original."""
        outcome: ValidationResult = part.outcome
        part.error_code = outcome.error_code
        part.error_message = outcome.message
        part.record_errors = outcome.record_errors
        return outcome.replacement

    def encode_response_frame(self, frame: ProduceFrame, connection: FrameConnection) -> bytes:
        """Encode the response frame with all optional fields."""
        response = ProduceResponse(throttle_time_ms=frame.throttle_ms)
        position = 0
        endpoints: dict[int, NodeEndpoint] = {}
        for number in range(frame.topics_count):
            name = frame.topic(number, position)
            topic = TopicProduceResponse()
            if frame.version >= PRODUCE_TOPIC_ID_SINCE:
                topic.topic_id = Uuid(name)
            else:
                topic.name = name.decode(errors="replace")
            parts_end = frame.parts_end(number, position)
            topic.partition_responses = [
                self._partition_response(frame, part, connection, endpoints) for part in frame.parts[position:parts_end]
            ]
            position = parts_end
            response.responses.append(topic)
        response.node_endpoints = list(endpoints.values())
        return encode_response(_context(frame, connection), response)

    def _partition_response(
        self, frame: ProduceFrame, part: ProducedPart, connection: FrameConnection, endpoints: dict[int, NodeEndpoint]
    ) -> PartitionProduceResponse:
        response = PartitionProduceResponse(
            index=part.index,
            error_code=part.error_code,
            base_offset=part.base_offset,
            log_append_time_ms=part.append_time_ms,
            log_start_offset=part.log_start_offset,
            error_message=part.error_message,
            record_errors=[BatchIndexAndErrorMessage(index, message) for index, message in part.record_errors or ()],
        )
        if part.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER and frame.version >= PRODUCE_CURRENT_LEADER_SINCE:
            hint = leader_hint(
                self._metadata.image.cluster, self._endpoints, _context(frame, connection), self._registration_of(frame, part)
            )
            response.current_leader = LeaderIdAndEpoch(hint.leader_id, hint.leader_epoch)
            if hint.endpoint is not None:
                host, port, rack = hint.endpoint
                endpoints[hint.leader_id] = NodeEndpoint(hint.leader_id, host, port, rack)
        return response

    def _registration_of(self, frame: ProduceFrame, part: ProducedPart) -> PartitionRegistration | None:
        topics = self._metadata.image.topics
        topic = topics.by_id.get(Uuid(part.topic)) if frame.version >= PRODUCE_TOPIC_ID_SINCE else topics.by_name.get(part.topic.decode())
        return None if topic is None else topic.partitions.get(part.index)


def _context(frame: ProduceFrame, connection: FrameConnection) -> RequestContext:
    return context_of(connection, PRODUCE, frame.version, frame.correlation_id, None)
