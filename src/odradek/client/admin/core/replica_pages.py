"""Reads the same offsets from several replicas of a partition, as a read_committed consumer. Followers serve such fetches too (KIP-392)."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.quick_dataclass import dataclass
from odradek.client.admin.core.replica_calls import Replica
from odradek.client.connection.core.keyed_call import ApiResult, Ask, RetryRule
from odradek.client.connection.core.lookups import KnownBroker
from odradek.protocol.field_versions import FETCH_TOPIC_TOPIC_UNTIL
from odradek.protocol.message import Message
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic
from odradek.records.batch import check_crc, decode_records, iterate_batches
from odradek.records.record import Record
from odradek.records.visibility import AbortedProducer, Visibility

# A larger first batch is still returned.
PAGE_BYTES: Final = 1 << 20
READ_COMMITTED: Final = 1
_RETRIED: Final = RetryRule(again=frozenset({ErrorCode.OFFSET_NOT_AVAILABLE}))


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicaPage:
    """One replica's response. `data` may end in a partial batch."""

    data: bytes
    aborted: tuple[AbortedProducer, ...]
    last_stable_offset: int
    high_watermark: int

    def end_offset(self) -> int:
        """The offset after the last whole batch, or 0 if there is none."""
        return max((int(batch.header.next_offset()) for batch in iterate_batches(self.data)), default=0)

    def records(self, first_offset: int, end_offset: int) -> dict[int, Record]:
        """The committed records of a range, by offset. Raises CorruptRecords."""
        visibility = Visibility(self.aborted)
        found = {}
        for position, header in iterate_batches(self.data):
            if header.base_offset >= end_offset:
                break
            check_crc(self.data, position, header)
            if not visibility.shows(self.data, position, header):
                continue
            for record in decode_records(self.data, position):
                if first_offset <= record.offset < end_offset:
                    found[record.offset] = record
        return found


@final
class ReadReplicas:
    """The page of each replica that starts at `offset`."""

    def __init__(self, offset: int) -> None:
        self.lookup: KnownBroker[Replica] = KnownBroker(lambda replica: replica.broker_id)
        self._offset = offset

    def asks(self, keys: Collection[Replica]) -> Iterator[Ask[Replica]]:
        for replica in keys:
            wanted = FetchPartition(partition=replica.partition.partition, fetch_offset=self._offset, partition_max_bytes=PAGE_BYTES)
            topic = FetchTopic(topic=replica.partition.topic, partitions=[wanted])
            request = FetchRequest(max_bytes=PAGE_BYTES, isolation_level=READ_COMMITTED, topics=[topic])
            yield Ask(request, FetchResponse, [replica], version_max=FETCH_TOPIC_TOPIC_UNTIL)

    def read(self, node_id: int, ask: Ask[Replica], response: Message) -> ApiResult[Replica, ReplicaPage]:
        assert isinstance(response, FetchResponse)
        (replica,) = ask.keys
        api_result: ApiResult[Replica, ReplicaPage] = ApiResult()
        results = [result for topic in response.responses for result in topic.partitions]
        # A fetch that exceeds a quota gets a response without partitions.
        code = response.error_code or (results[0].error_code if results else ErrorCode.OFFSET_NOT_AVAILABLE)
        if code != ErrorCode.NONE:
            api_result.add_error(replica, code, None, _RETRIED)
            return api_result
        result = results[0]
        aborted = sorted(AbortedProducer(entry.first_offset, entry.producer_id) for entry in result.aborted_transactions or ())
        api_result.done[replica] = ReplicaPage(
            data=bytes(result.records or b""),
            aborted=tuple(aborted),
            last_stable_offset=result.last_stable_offset,
            high_watermark=result.high_watermark,
        )
        return api_result
