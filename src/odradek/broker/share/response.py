"""Encodes ShareFetch and ShareAcknowledge responses.

The ShareFetch encoder is hand-written because the generated one needs the records as bytes, while these are sent from the segment files. A
test compares the two encoders.

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, final

from librt.strings import BytesWriter, write_i16_be, write_i32_be, write_i64_be
from mypy_extensions import i16, i32

from odradek.base.identifiers import Uuid
from odradek.broker.cluster_view.leader_hints import LeaderEndpoint
from odradek.broker.share.acquisition import AcquiredRange
from odradek.broker.share.sessions import TopicIdPartition
from odradek.net.output import FileRange
from odradek.protocol.extension_tags import HAS_EXTENSIONS_TAG, RECORDS_LEADER_EPOCH_TAG
from odradek.protocol.messages import share_acknowledge, share_fetch
from odradek.wire.frame_writing import flexible_response, write_compact_string, write_length, write_unsigned_varint

SIZE_BYTES: Final = 4


@final
class PartitionOutcome:
    """One partition of a response. As in Kafka, the leader is (0, 0) unless the error says that it has moved."""

    __slots__ = ("acknowledge_error", "acknowledge_message", "acquired", "error", "leader_epoch", "leader_id", "records", "records_epoch")

    def __init__(self, error: int = 0) -> None:
        self.error = error
        self.acknowledge_error = 0
        self.acknowledge_message: str | None = None
        self.leader_id = 0
        self.leader_epoch = 0
        self.records: FileRange | None = None
        # The leader epoch in which the records were acquired.
        self.records_epoch = 0
        self.acquired: Sequence[AcquiredRange] = ()


Outcomes = dict[TopicIdPartition, PartitionOutcome]


def share_fetch_pieces(
    correlation_id: int,
    error: int,
    lock_duration_ms: int,
    outcomes: Outcomes,
    endpoints: Mapping[int, LeaderEndpoint],
    *,
    has_extensions: bool = False,
) -> list[bytes | FileRange]:
    """Return the whole response, including the size prefix. It is the same in all versions."""
    out = flexible_response(correlation_id)
    # The throttle time.
    write_i32_be(out, 0)
    write_i16_be(out, i16(error))
    write_compact_string(out, None)
    write_i32_be(out, i32(lock_duration_ms))
    pieces: list[bytes | FileRange] = []
    size = 0
    topics = _by_topic(outcomes)
    write_length(out, len(topics), True)
    for topic_id, partitions in topics.items():
        out.write(topic_id)
        write_length(out, len(partitions), True)
        for index, outcome in partitions:
            _write_errors(out, index, outcome)
            records = outcome.records
            write_length(out, 0 if records is None else records.size, True)
            if records is not None:
                size += len(out) + records.size
                pieces.append(out.getvalue())
                pieces.append(records)
                out = BytesWriter()
            _write_acquired(out, outcome.acquired)
            if has_extensions and outcome.acquired:
                # One tagged field of eight bytes.
                out.append(1)
                write_unsigned_varint(out, RECORDS_LEADER_EPOCH_TAG)
                out.append(8)
                write_i64_be(out, outcome.records_epoch)
            else:
                out.append(0)
        out.append(0)
    write_length(out, len(endpoints), True)
    for node_id, endpoint in endpoints.items():
        encoded = bytearray()
        share_fetch.NodeEndpoint(node_id, *endpoint).encode(encoded, 1)
        out.write(bytes(encoded))
    if has_extensions:
        # One tagged field, whose single byte is true.
        out.append(1)
        write_unsigned_varint(out, HAS_EXTENSIONS_TAG)
        out.write(b"\x01\x01")
    else:
        out.append(0)
    size += len(out)
    pieces.append(out.getvalue())
    first = pieces[0]
    assert isinstance(first, bytes)
    pieces[0] = (size - SIZE_BYTES).to_bytes(SIZE_BYTES, "big") + first[SIZE_BYTES:]
    return pieces


def _write_errors(out: BytesWriter, index: int, outcome: PartitionOutcome) -> None:
    write_i32_be(out, i32(index))
    write_i16_be(out, i16(outcome.error))
    write_compact_string(out, None)
    write_i16_be(out, i16(outcome.acknowledge_error))
    write_compact_string(out, outcome.acknowledge_message)
    write_i32_be(out, i32(outcome.leader_id))
    write_i32_be(out, i32(outcome.leader_epoch))
    out.append(0)


def _write_acquired(out: BytesWriter, acquired: Sequence[AcquiredRange]) -> None:
    write_length(out, len(acquired), True)
    for first_offset, last_offset, delivery_count in acquired:
        write_i64_be(out, first_offset)
        write_i64_be(out, last_offset)
        write_i16_be(out, i16(delivery_count))
        out.append(0)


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
