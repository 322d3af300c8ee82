"""Stops a broker from serving while it cannot apply metadata that the controllers have committed.

Such a broker would authenticate revoked users, and send clients to former leaders. Only evidence counts: a high watermark of the metadata
log that this node has learned and not reached. Without a quorum nothing is committed, so the broker keeps serving.

The evidence normally comes with the node's own fetches. Those stop if its disk stalls or its link to the active controller fails. It then
requests the high watermark through the other brokers. Time is counted in checks, so a suspension of the whole process does not count.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Final, cast, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import ProtocolViolation, RequestRefused
from odradek.base.identifiers import METADATA_TOPIC_NAME
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.quorum.controller_channel import ControllerDoor
from odradek.broker.quorum.controller_driver import ControllerDriver
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.protocol.message import Message
from odradek.protocol.messages.describe_quorum import (
    DescribeQuorumRequest,
    DescribeQuorumRequestPartitionData,
    DescribeQuorumRequestTopicData,
    DescribeQuorumResponse,
)

log = logging.getLogger(__name__)

CHECK_S: Final = 1.0
# An active controller writes a record twice a second. Other nodes are queried after this long without one, and then at this interval.
QUERY_INTERVAL_S: Final = 2.0
QUERY_TIMEOUT_S: Final = 2.0
QUERIED_BROKERS_MAX: Final = 3


@final
class StaleMetadataWatch:
    """Calls the `listeners` with each new value of `is_stale`."""

    def __init__(
        self,
        node_id: int,
        driver: ControllerDriver,
        controller: ControllerDoor,
        metadata: MetadataPublisher,
        brokers: BrokerPeers,
        timeout_ms: int,
    ) -> None:
        self._node_id = node_id
        self._driver = driver
        self._controller = controller
        self._metadata = metadata
        self._brokers = brokers
        # The highest known high watermark at each of the latest checks. The first is as old as the timeout.
        self._committed: deque[int] = deque(maxlen=math.ceil(timeout_ms / 1000 / CHECK_S) + 1)
        self._queried_high_watermark = 0
        self._queries_count = 0
        self._fetches_count = 0
        self.listeners: list[Callable[[bool], None]] = []
        self.is_stale = False

    async def run(self) -> None:
        """Compare the applied metadata with the evidence until cancelled."""
        while True:
            await asyncio.sleep(CHECK_S)
            self._check()

    async def query_while_idle(self) -> None:
        """Collect evidence from other nodes whenever no metadata arrives, until cancelled."""
        while True:
            applied_offset = self._driver.applied_offset
            await asyncio.sleep(QUERY_INTERVAL_S)
            if self._driver.applied_offset == applied_offset and not self._driver.raft.node.is_whole_quorum:
                await self._query()

    def _check(self) -> None:
        raft = self._driver.raft
        if self._driver.is_active or raft.fetches_count != self._fetches_count:
            # The leader's own response outranks a broker's, whose address may now belong to another cluster.
            self._queried_high_watermark = 0
        self._fetches_count = raft.fetches_count
        self._committed.append(max(raft.leader_high_watermark, self._queried_high_watermark))
        if len(self._committed) != self._committed.maxlen:
            return
        applied_offset = self._driver.applied_offset
        # A broker that has stopped must catch up with the previous check, so that a slow one does not alternate between both states.
        required_offset = self._committed[-2] if self.is_stale else self._committed[0]
        is_stale = applied_offset < min(required_offset, self._committed[-1])
        if is_stale == self.is_stale:
            return
        self.is_stale = is_stale
        fields = {"applied_offset": applied_offset, "committed_offset": self._committed[-1]}
        if is_stale:
            log.error("broker stops serving because it cannot apply the cluster's metadata", extra=fields)
        else:
            log.info("broker has caught up with the cluster's metadata and serves again", extra=fields)
        for listener in self.listeners:
            listener(is_stale)

    async def _query(self) -> None:
        topic = DescribeQuorumRequestTopicData(METADATA_TOPIC_NAME, [DescribeQuorumRequestPartitionData(0)])
        request = DescribeQuorumRequest([topic])

        async def through_broker(broker_id: int) -> None:
            await self._note(
                self._brokers.request(broker_id, DescribeQuorumRequest, lambda _: request, DescribeQuorumResponse, QUERY_TIMEOUT_S)
            )

        async def directly() -> None:
            await self._note(self._controller.decide(request, DescribeQuorumRequest.VERSION_MAX))

        await asyncio.gather(directly(), *map(through_broker, self._next_brokers()))

    def _next_brokers(self) -> list[int]:
        """The next few other brokers, in rotation. Those that the local metadata shows as fenced may have returned since."""
        others = deque(sorted(self._metadata.image.cluster.brokers.keys() - {self._node_id}))
        others.rotate(self._node_id + self._queries_count * QUERIED_BROKERS_MAX)
        self._queries_count += 1
        return list(others)[:QUERIED_BROKERS_MAX]

    async def _note(self, query: Awaitable[Message]) -> None:
        try:
            async with asyncio.timeout(QUERY_TIMEOUT_S):
                response = cast(DescribeQuorumResponse, await query)
        except OSError, ProtocolViolation, RequestRefused:
            return
        for topic in response.topics:
            for partition in topic.partitions:
                if partition.error_code == ErrorCode.NONE:
                    self._queried_high_watermark = max(self._queried_high_watermark, partition.high_watermark)
