"""Encodes ShareFetch and ShareAcknowledge responses.

The ShareFetch encoder is hand-written because the generated one needs the records as bytes, while these are sent from the segment files. A
test compares the two encoders.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from struct import Struct
from typing import Final, final

from odradek.base.identifiers import Uuid
from odradek.broker.cluster_view.leader_hints import LeaderEndpoint
from odradek.broker.share.acquisition import AcquiredRange
from odradek.broker.share.sessions import TopicIdPartition
from odradek.net.output import FileRange
from odradek.protocol.messages import share_acknowledge, share_fetch
from odradek.wire.varint import write_unsigned_varint
from odradek.wire.writing import write_compact_nullable_string

# The size, the correlation id, no tagged fields, the throttle time, the error code, no error message, and the lock duration.
_HEAD: Final = Struct(">iixihxi")
# The partition index, the error code, no error message, and the error code of the acknowledgements.
_ERRORS: Final = Struct(">ihxh")
_LEADER: Final = Struct(">iix")
_ACQUIRED: Final = Struct(">qqhx")


@final
class PartitionOutcome:
    """One partition of a response. As in Kafka, the leader is (0, 0) unless the error says that it has moved."""

    __slots__ = ("acknowledge_error", "acknowledge_message", "acquired", "error", "leader_epoch", "leader_id", "records")

    def __init__(self, error: int = 0) -> None:
        self.error = error
        self.acknowledge_error = 0
        self.acknowledge_message: str | None = None
        self.leader_id = 0
        self.leader_epoch = 0
        self.records: FileRange | None = None
        self.acquired: Sequence[AcquiredRange] = ()


Outcomes = Mapping[TopicIdPartition, PartitionOutcome]


def share_fetch_pieces(
    correlation_id: int, error: int, lock_duration_ms: int, outcomes: Outcomes, endpoints: Mapping[int, LeaderEndpoint]
) -> list[bytes | FileRange]:
    """Return the whole response, including the size prefix. It is the same in all versions."""
    head = out = bytearray(_HEAD.pack(0, correlation_id, 0, error, lock_duration_ms))
    pieces: list[bytearray | FileRange] = [out]
    size = -4
    topics = _by_topic(outcomes)
    write_unsigned_varint(out, len(topics) + 1)
    for topic_id, partitions in topics.items():
        out += topic_id
        write_unsigned_varint(out, len(partitions) + 1)
        for index, outcome in partitions:
            out += _ERRORS.pack(index, outcome.error, outcome.acknowledge_error)
            write_compact_nullable_string(out, outcome.acknowledge_message)
            out += _LEADER.pack(outcome.leader_id, outcome.leader_epoch)
            records = outcome.records
            if records is None:
                out.append(1)
            else:
                write_unsigned_varint(out, records.size + 1)
                size += len(out) + records.size
                out = bytearray()
                pieces += (records, out)
            write_unsigned_varint(out, len(outcome.acquired) + 1)
            for acquired in outcome.acquired:
                out += _ACQUIRED.pack(*acquired)
            out.append(0)
        out.append(0)
    write_unsigned_varint(out, len(endpoints) + 1)
    for node_id, endpoint in endpoints.items():
        share_fetch.NodeEndpoint(node_id, *endpoint).encode(out, 1)
    out.append(0)
    head[:4] = (size + len(out)).to_bytes(4, "big")
    return [bytes(piece) if isinstance(piece, bytearray) else piece for piece in pieces]


def share_acknowledge_response(
    lock_duration_ms: int, outcomes: Outcomes, endpoints: Mapping[int, LeaderEndpoint]
) -> share_acknowledge.ShareAcknowledgeResponse:
    """Return the response with the acknowledgement errors of `outcomes`."""
    topics = [
        share_acknowledge.ShareAcknowledgeTopicResponse(
            topic_id,
            [
                share_acknowledge.PartitionData(
                    index, it.acknowledge_error, it.acknowledge_message, share_acknowledge.LeaderIdAndEpoch(it.leader_id, it.leader_epoch)
                )
                for index, it in partitions
            ],
        )
        for topic_id, partitions in _by_topic(outcomes).items()
    ]
    return share_acknowledge.ShareAcknowledgeResponse(
        acquisition_lock_timeout_ms=lock_duration_ms,
        responses=topics,
        node_endpoints=[share_acknowledge.NodeEndpoint(node_id, *endpoint) for node_id, endpoint in endpoints.items()],
    )


def _by_topic(outcomes: Outcomes) -> dict[Uuid, list[tuple[int, PartitionOutcome]]]:
    topics: dict[Uuid, list[tuple[int, PartitionOutcome]]] = {}
    for (topic_id, index), outcome in outcomes.items():
        topics.setdefault(topic_id, []).append((index, outcome))
    return topics
