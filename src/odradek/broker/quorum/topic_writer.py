"""Produces values to a topic as a client does, through the leader of one of its partitions."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, final

from odradek.base.clock import Clock
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import ProtocolViolation
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.metadata.partition_registration import NO_LEADER
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData
from odradek.records.builder import encode_batch
from odradek.records.record import Record

ALL_IN_SYNC: Final = -1
TIMEOUT_S: Final = 10.0


@final
class TopicWriter:
    """Distributes batches round-robin over the partitions that have a leader."""

    __slots__ = ("_brokers", "_clock", "_metadata", "_turn")

    def __init__(self, brokers: BrokerPeers, metadata: MetadataPublisher, clock: Clock) -> None:
        self._brokers = brokers
        self._metadata = metadata
        self._clock = clock
        self._turn = 0

    async def write(self, name: str, values: Sequence[bytes]) -> None:
        """Produce `values` as one batch with acks=all.

        Raises:
            OSError: the write was not acknowledged.
        """
        topic = self._metadata.image.topics.by_name.get(name)
        led = [] if topic is None else [(index, it.leader) for index, it in topic.partitions.items() if it.leader != NO_LEADER]
        if topic is None or not led:
            raise OSError(f"the topic {name} does not exist, or has no leader")
        self._turn += 1
        index, leader = led[self._turn % len(led)]
        now_ms = self._clock.now_ms()
        batch = encode_batch([Record(number, now_ms, None, value, ()) for number, value in enumerate(values)])
        data = TopicProduceData(name, topic.id, [PartitionProduceData(index, batch)])
        request = ProduceRequest(None, ALL_IN_SYNC, int(1_000 * TIMEOUT_S), [data])
        try:
            response = await self._brokers.request(leader, ProduceRequest, lambda _: request, ProduceResponse, TIMEOUT_S + 1)
        except ProtocolViolation as error:
            raise OSError(f"broker {leader} did not accept the write: {error}") from error
        code = response.responses[0].partition_responses[0].error_code
        if code != ErrorCode.NONE:
            raise OSError(f"broker {leader} did not accept the write: {ErrorCode(code).name}")
