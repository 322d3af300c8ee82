"""Offset lookups that reject an outdated response.

A broker that is cut off from the cluster still names itself as leader and coordinator, and returns the offsets that it had at that time.
These calls then look the broker up again, and the requester sends each retry to another broker.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from typing import final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.offset_calls import CommittedByPartition, FetchOffsets, ListOffsets
from odradek.client.connection.core.keyed_call import ApiResult, Ask
from odradek.protocol.message import Message


@final
class FetchOffsetsAsMember:
    """Fetches stable offsets. If `coordinator_id` returns a broker, only that one may respond: it has completed the member's join."""

    def __init__(self, partitions: Collection[TopicPartition], coordinator_id: Callable[[], int | None]) -> None:
        self._call = FetchOffsets(is_stable=True, partitions=partitions)
        self._coordinator_id = coordinator_id
        self.lookup = self._call.lookup

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        return self._call.asks(keys)

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, CommittedByPartition]:
        if self._coordinator_id() not in (None, node_id):
            return ApiResult(moved=set(ask.keys), pending=dict.fromkeys(ask.keys, ErrorCode.NOT_COORDINATOR))
        return self._call.read(node_id, ask, response)


@final
class ListOffsetsAtLeast:
    """Lists offsets like `ListOffsets`, and retries a partition while its result is below its entry in `offsets_min`."""

    def __init__(self, timestamp_ms: int, offsets_min: Mapping[TopicPartition, int]) -> None:
        self._call = ListOffsets(timestamp_ms)
        self._offsets_min = offsets_min
        self.lookup = self._call.lookup

    def asks(self, keys: Collection[TopicPartition]) -> Iterator[Ask[TopicPartition]]:
        return self._call.asks(keys)

    def read(self, node_id: int, ask: Ask[TopicPartition], response: Message) -> ApiResult[TopicPartition, int]:
        api_result = self._call.read(node_id, ask, response)
        for partition in [one for one, offset in api_result.done.items() if offset < self._offsets_min.get(one, offset)]:
            del api_result.done[partition]
            api_result.moved.add(partition)
            api_result.pending[partition] = ErrorCode.OFFSET_NOT_AVAILABLE
        return api_result
