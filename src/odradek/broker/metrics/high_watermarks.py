"""Collects high watermarks from the partitions' leaders, so that a group's coordinator can report its whole lag."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Final, final

from odradek.base.errors import ProtocolViolation
from odradek.base.identifiers import CONSUMER_REPLICA_ID, LATEST_TIMESTAMP
from odradek.base.prometheus import VALUES_PER_SLICE
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic

if TYPE_CHECKING:
    from odradek.broker.quorum.broker_peers import BrokerPeers
    from odradek.broker.quorum.metadata_publisher import MetadataPublisher

# A leader that does not respond must not make the scrape miss Prometheus's usual timeout of 10 seconds.
TIMEOUT_S: Final = 3.0


@final
class RemoteHighWatermarks:
    def __init__(self, metadata: MetadataPublisher, brokers: BrokerPeers) -> None:
        self._metadata = metadata
        self._brokers = brokers

    async def of(self, partitions: Iterable[tuple[str, int]]) -> dict[tuple[str, int], int]:
        """Send one request to each leader. A partition is missing from the result if it has no leader, or its leader returns no offset."""
        topics = self._metadata.image.topics
        by_leader: defaultdict[int, defaultdict[str, list[ListOffsetsPartition]]] = defaultdict(lambda: defaultdict(list))
        for count, (topic, index) in enumerate(partitions, start=1):
            found = topics.partition(topic, index)
            if found is not None and found.has_leader:
                by_leader[found.leader][topic].append(ListOffsetsPartition(partition_index=index, timestamp=LATEST_TIMESTAMP))
            if count % VALUES_PER_SLICE == 0:
                await asyncio.sleep(0)
        responses = await asyncio.gather(*(self._request(leader, wanted) for leader, wanted in by_leader.items()))
        listed = ((topic.name, one) for response in responses for topic in response.topics for one in topic.partitions)
        return {(topic, one.partition_index): one.offset for topic, one in listed if not one.error_code}

    async def _request(self, leader: int, wanted: Mapping[str, list[ListOffsetsPartition]]) -> ListOffsetsResponse:
        topics = [ListOffsetsTopic(name=name, partitions=partitions) for name, partitions in wanted.items()]
        request = ListOffsetsRequest(replica_id=CONSUMER_REPLICA_ID, topics=topics)
        try:
            return await self._brokers.request(leader, ListOffsetsRequest, lambda _: request, ListOffsetsResponse, TIMEOUT_S)
        except OSError, ProtocolViolation:
            return ListOffsetsResponse()
