"""WriteTxnMarkers (key 27): writes transaction markers for a coordinator, or for an operator who aborts a hanging transaction.

`broker.transactions.peer_paths` serves nearly all requests.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from odradek.base.error_codes import ErrorCode
from odradek.broker.requests.context import RequestContext
from odradek.broker.requests.later import Later
from odradek.protocol.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerPartitionResult,
    WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult,
    WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
)

if TYPE_CHECKING:
    from odradek.broker.node import Node


async def handle(node: Node, request: WriteTxnMarkersRequest, context: RequestContext) -> WriteTxnMarkersResponse:
    """Return a code for each producer and partition. For duplicates, the last marker's result is returned."""
    # Write all markers in this turn, so that they wait for replication concurrently.
    written = [
        (marker.producer_id, (topic.name, index), _write(node, marker, (topic.name, index)))
        for marker in request.markers
        for topic in marker.topics
        for index in topic.partition_indexes
    ]
    codes: dict[int, dict[tuple[str, int], ErrorCode]] = {}
    for producer_id, partition, code in written:
        codes.setdefault(producer_id, {})[partition] = code if isinstance(code, ErrorCode) else await code
    return WriteTxnMarkersResponse(markers=[_result(producer_id, code_by_partition) for producer_id, code_by_partition in codes.items()])


def _write(node: Node, marker: WritableTxnMarker, partition: tuple[str, int]) -> ErrorCode | Later[ErrorCode]:
    if marker.producer_epoch < 0:
        # No producer has a negative epoch, so such a marker could not fence one.
        return ErrorCode.INVALID_PRODUCER_EPOCH
    if node.partitions.get(*partition) is None:
        return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    return node.transactions.markers.write(
        partition,
        marker.producer_id,
        marker.producer_epoch,
        marker.coordinator_epoch,
        is_commit=marker.transaction_result,
        transaction_version=marker.transaction_version,
    )


def _result(producer_id: int, codes: Mapping[tuple[str, int], ErrorCode]) -> WritableTxnMarkerResult:
    by_topic: dict[str, list[WritableTxnMarkerPartitionResult]] = {}
    for (topic, index), code in codes.items():
        by_topic.setdefault(topic, []).append(WritableTxnMarkerPartitionResult(partition_index=index, error_code=code))
    topics = [WritableTxnMarkerTopicResult(name=name, partitions=partitions) for name, partitions in by_topic.items()]
    return WritableTxnMarkerResult(producer_id=producer_id, topics=topics)
