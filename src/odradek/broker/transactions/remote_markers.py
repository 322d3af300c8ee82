"""Sends transaction markers to other brokers (`TransactionMarkerChannelManager.scala`).

Each broker has one request in flight. Markers that become due meanwhile are batched into the next.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Final, NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import ProtocolViolation
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.protocol.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
)

# Each marker waits for the replicas of its partition.
RESPONSE_TIMEOUT_S: Final = 40.0
MARKERS_MAX: Final = 10_000


class RemoteMarker(NamedTuple):
    """A marker for the partition `name`, which another broker leads. `done` receives its result."""

    name: tuple[str, int]
    producer_id: int
    producer_epoch: int
    coordinator_epoch: int
    is_commit: bool
    transaction_version: int
    done: Callable[[ErrorCode], None]


@final
class RemoteMarkers:
    """`spawn` runs work in the background, at most until the node stops."""

    __slots__ = ("_brokers", "_due", "_spawn")

    def __init__(self, brokers: BrokerPeers, spawn: Callable[[Coroutine[None, None, None]], None]) -> None:
        self._brokers = brokers
        self._spawn = spawn
        # The queued markers by broker. A broker has an entry while a request to it is in flight.
        self._due: dict[int, list[RemoteMarker]] = {}

    def write(self, broker_id: int, marker: RemoteMarker) -> None:
        """Send `marker` to `broker_id`. The result is NETWORK_EXCEPTION if the outcome is unknown."""
        due = self._due.get(broker_id)
        if due is None:
            self._due[broker_id] = [marker]
            self._spawn(self._send_all(broker_id))
        else:
            due.append(marker)

    async def _send_all(self, broker_id: int) -> None:
        try:
            while due := self._due[broker_id][:MARKERS_MAX]:
                del self._due[broker_id][:MARKERS_MAX]
                codes = await self._send(broker_id, due)
                if not codes:
                    # The broker may be gone. The queued markers fail too, so that their retries go to the current leaders.
                    due += self._due[broker_id]
                    self._due[broker_id].clear()
                for marker in due:
                    marker.done(codes.get((marker.producer_id, *marker.name), ErrorCode.NETWORK_EXCEPTION))
        finally:
            del self._due[broker_id]

    async def _send(self, broker_id: int, due: list[RemoteMarker]) -> dict[tuple[int, str, int], ErrorCode]:
        try:
            response = await self._brokers.request(
                broker_id, WriteTxnMarkersRequest, lambda _: _request(due), WriteTxnMarkersResponse, RESPONSE_TIMEOUT_S
            )
        except (OSError, ProtocolViolation):
            # The coordinator retries with the current leader.
            return {}
        return {
            (marker.producer_id, topic.name, result.partition_index): ErrorCode(result.error_code)
            for marker in response.markers
            for topic in marker.topics
            for result in topic.partitions
        }


def _request(due: list[RemoteMarker]) -> WriteTxnMarkersRequest:
    """One entry for each transaction, with all of its partitions at the broker."""
    by_transaction: dict[tuple[int, int, int, bool, int], dict[str, list[int]]] = {}
    for marker in due:
        topics = by_transaction.setdefault(marker[1:6], {})
        topics.setdefault(marker.name[0], []).append(marker.name[1])
    return WriteTxnMarkersRequest(
        markers=[
            WritableTxnMarker(
                producer_id=producer_id,
                producer_epoch=producer_epoch,
                transaction_result=is_commit,
                topics=[WritableTxnMarkerTopic(name, indexes) for name, indexes in topics.items()],
                coordinator_epoch=coordinator_epoch,
                transaction_version=transaction_version,
            )
            for (producer_id, producer_epoch, coordinator_epoch, is_commit, transaction_version), topics in by_transaction.items()
        ]
    )
