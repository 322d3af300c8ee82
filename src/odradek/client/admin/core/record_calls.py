"""Requests to partition leaders that read raw batches or delete a prefix of the log (`Admin.deleteRecords`)."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from itertools import groupby
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.offset_calls import AT_LEADER
from odradek.client.connection.core.keyed_call import ApiResult, Ask, in_parts
from odradek.client.connection.core.lookups import LeaderLookup
from odradek.protocol.field_versions import FETCH_TOPIC_TOPIC_UNTIL
from odradek.protocol.message import Message
from odradek.protocol.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsResponse,
    DeleteRecordsTopic,
)
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic

# The size limit of a response. A larger first batch is still returned.
RESPONSE_BYTES_MAX: Final = 8 << 20
# How long a leader may wait until its followers have deleted them too.
DELETE_TIMEOUT_MS: Final = 30_000


@final
class DeleteRecords:
    """Deletes the records below an offset of each partition, where -1 is the high watermark. The value is the new log start offset."""

    def __init__(self, offsets: Mapping[TopicPartition, int]) -> None:
        self.lookup = LeaderLookup()
        self._offsets = offsets

    def asks(self, keys: Collection[TopicPartition]) -> Iterator[Ask[TopicPartition]]:
        for part in in_parts(sorted(keys)):
            topics = [
                DeleteRecordsTopic(name, [DeleteRecordsPartition(one.partition, self._offsets[one]) for one in partitions])
                for name, partitions in groupby(part, key=lambda partition: partition.topic)
            ]
            yield Ask(DeleteRecordsRequest(topics=topics, timeout_ms=DELETE_TIMEOUT_MS), DeleteRecordsResponse, part)

    def read(self, node_id: int, ask: Ask[TopicPartition], response: Message) -> ApiResult[TopicPartition, int]:
        assert isinstance(response, DeleteRecordsResponse)
        api_result: ApiResult[TopicPartition, int] = ApiResult()
        for topic in response.topics:
            for found in topic.partitions:
                partition = TopicPartition(topic.name, found.partition_index)
                if found.error_code == ErrorCode.NONE:
                    api_result.done[partition] = found.low_watermark
                else:
                    api_result.add_error(partition, found.error_code, None, AT_LEADER)
        return api_result


@final
class ReadBatches:
    """The batches from an offset of each partition on, as many as one response holds; empty at the end of the partition."""

    def __init__(self, offsets: Mapping[TopicPartition, int]) -> None:
        self.lookup = LeaderLookup()
        self._offsets = offsets

    def asks(self, keys: Collection[TopicPartition]) -> Iterator[Ask[TopicPartition]]:
        for partition in keys:
            asked = FetchPartition(
                partition=partition.partition, fetch_offset=self._offsets[partition], partition_max_bytes=RESPONSE_BYTES_MAX
            )
            request = FetchRequest(max_bytes=RESPONSE_BYTES_MAX, topics=[FetchTopic(topic=partition.topic, partitions=[asked])])
            yield Ask(request, FetchResponse, [partition], version_max=FETCH_TOPIC_TOPIC_UNTIL)

    def read(self, node_id: int, ask: Ask[TopicPartition], response: Message) -> ApiResult[TopicPartition, bytes]:
        assert isinstance(response, FetchResponse)
        (partition,) = ask.keys
        api_result: ApiResult[TopicPartition, bytes] = ApiResult()
        found = [one for topic in response.responses for one in topic.partitions]
        code = response.error_code or (found[0].error_code if found else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        if code != ErrorCode.NONE:
            api_result.add_error(partition, code, None, AT_LEADER)
        else:
            api_result.done[partition] = bytes(found[0].records or b"")
        return api_result
