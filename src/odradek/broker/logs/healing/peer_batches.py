"""Reads and verifies committed batches from another replica. It fetches as a consumer, which followers serve too (KIP-392)."""

from __future__ import annotations

from typing import Final, Self, final

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.errors import CorruptRecords, OdradekError, ProtocolViolation
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.quorum.wait_log import failure_reason
from odradek.broker.replicas.partition import Partition
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic
from odradek.records.batch import check_crc, iterate_batches

# The event loop verifies one response at a time.
FETCH_BYTES: Final = 256 << 10
FETCH_TIMEOUT_S: Final = 30.0


class RepairFailed(OdradekError):
    """An attempt has changed nothing, and can be repeated later."""


@final
class PeerBatches:
    """Iterates over the batches of one peer from `first_offset` to before `end_offset`, several at a time. Raises `RepairFailed`."""

    def __init__(self, brokers: BrokerPeers, broker_id: int, partition: Partition, first_offset: int, end_offset: int) -> None:
        self._brokers = brokers
        self._broker_id = broker_id
        self._partition = partition
        self._leader_epoch = partition.leader_epoch
        self._first_offset = self._offset = first_offset
        self._end_offset = end_offset
        # False once a batch crosses either end of the range.
        self.is_aligned = True

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> bytes:
        if self._offset >= self._end_offset:
            raise StopAsyncIteration
        try:
            return self._verified(await self._fetch())
        except (OSError, ProtocolViolation, CorruptRecords) as error:
            raise self._failure(failure_reason(error)) from error

    async def total_size(self) -> int:
        """Read and verify the whole range."""
        size = 0
        async for data in self:
            size += len(data)
        return size

    async def _fetch(self) -> bytes:
        partition = self._partition
        wanted = FetchPartition(
            partition=partition.index, current_leader_epoch=self._leader_epoch, fetch_offset=self._offset, partition_max_bytes=FETCH_BYTES
        )
        request = FetchRequest(topics=[FetchTopic(topic=partition.topic, topic_id=partition.topic_id, partitions=[wanted])])
        response = await self._brokers.request(self._broker_id, FetchRequest, lambda _: request, FetchResponse, FETCH_TIMEOUT_S)
        for topic in response.responses:
            for result in topic.partitions:
                if result.error_code != ErrorCode.NONE:
                    raise self._failure(error_entry(result.error_code).name)
                return bytes(result.records or b"")
        raise self._failure("the response lacks the partition")

    def _verified(self, data: bytes) -> bytes:
        """The batches at the start of `data` that belong to the range."""
        size = 0
        for position, header in iterate_batches(data):
            check_crc(data, position, header)
            base_offset, next_offset = int(header.base_offset), int(header.next_offset())
            # The checksum does not cover the base offset. Only the first batch may start early.
            if next_offset <= self._offset or base_offset < self._offset > self._first_offset:
                raise self._failure("its offsets are out of order")
            if base_offset >= self._end_offset:
                self._offset = self._end_offset
                return data[:size]
            if base_offset < self._first_offset or next_offset > self._end_offset:
                self.is_aligned = False
            self._offset = next_offset
            size += int(header.size)
            if next_offset >= self._end_offset:
                break
        if size == 0:
            raise self._failure("it returned no records")
        return data[:size]

    def _failure(self, reason: str) -> RepairFailed:
        return RepairFailed(f"broker {self._broker_id} cannot supply offset {self._offset}: {reason}")
