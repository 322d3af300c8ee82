"""Checks with partition leaders whether they still have everything that a table has read (see `odradek.tables.log_position`)."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from itertools import groupby
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import CONSUMER_REPLICA_ID, TopicPartition
from odradek.client.admin.core.offset_calls import AT_LEADER
from odradek.client.connection.core.keyed_call import ApiResult, Ask, in_parts
from odradek.client.connection.core.lookups import LeaderLookup
from odradek.client.connection.requester import Deadline, Requester
from odradek.protocol.message import Message
from odradek.protocol.messages.offset_for_leader_epoch import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)
from odradek.tables.log_position import EpochEnd, LogPosition

TIMEOUT_S: Final = 30.0
# Earlier versions are for brokers only.
CONSUMER_VERSION_MIN: Final = 3


async def validated(requester: Requester, positions: Mapping[TopicPartition, LogPosition]) -> dict[TopicPartition, LogPosition]:
    """The positions, each moved back to the offset at which its partition was truncated, if it was.

    Raises:
        UnsupportedByBroker: the leader is older than Apache Kafka 2.3.
        ClientError: a leader does not respond, or rejects the request.
    """
    result = dict(positions)
    unsettled = list(positions)
    while epochs := {one: last.epoch for one in unsettled if (last := result[one].last_epoch) is not None}:
        ends = await epoch_ends(requester, epochs)
        moved = {one: position for one, end in ends.items() if (position := result[one].truncated(end)) != result[one]}
        result |= moved
        unsettled = list(moved)
    return result


async def epoch_ends(requester: Requester, epochs: Mapping[TopicPartition, int]) -> dict[TopicPartition, EpochEnd]:
    """For each partition, the leader's newest epoch that is not after the given one, and where it ends. Raises as `validated`."""
    return (await requester.ask(_EpochEnds(epochs), list(epochs), Deadline.after(TIMEOUT_S))).all()


@final
class _EpochEnds:
    """The OffsetForLeaderEpoch call."""

    def __init__(self, epochs: Mapping[TopicPartition, int]) -> None:
        self.lookup = LeaderLookup()
        self._epochs = epochs

    def asks(self, keys: Collection[TopicPartition]) -> Iterator[Ask[TopicPartition]]:
        for part in in_parts(sorted(keys)):
            topics = [
                OffsetForLeaderTopic(
                    topic=name,
                    partitions=[OffsetForLeaderPartition(partition=one.partition, leader_epoch=self._epochs[one]) for one in partitions],
                )
                for name, partitions in groupby(part, key=lambda one: one.topic)
            ]
            request = OffsetForLeaderEpochRequest(replica_id=CONSUMER_REPLICA_ID, topics=topics)
            yield Ask(request, OffsetForLeaderEpochResponse, part, version_min=CONSUMER_VERSION_MIN)

    def read(self, node_id: int, ask: Ask[TopicPartition], response: Message) -> ApiResult[TopicPartition, EpochEnd]:
        assert isinstance(response, OffsetForLeaderEpochResponse)
        result: ApiResult[TopicPartition, EpochEnd] = ApiResult()
        for topic in response.topics:
            for found in topic.partitions:
                partition = TopicPartition(topic.topic, found.partition)
                if found.error_code == ErrorCode.NONE:
                    result.done[partition] = EpochEnd(found.leader_epoch, found.end_offset)
                else:
                    result.add_error(partition, found.error_code, None, AT_LEADER)
        return result
