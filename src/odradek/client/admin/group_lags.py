"""Fetches the lag of consumer groups, with either the asyncio or the blocking client."""

from __future__ import annotations

from collections.abc import Collection

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import LATEST_TIMESTAMP, TopicPartition
from odradek.client.admin.core.group_description import GroupDescription
from odradek.client.admin.core.group_lag import PartitionLag, partition_lags, partitions_of
from odradek.client.admin.core.offset_calls import FetchOffsets, ListOffsets
from odradek.client.admin.requesting import Asking, described_topics
from odradek.client.connection.core.cluster import NO_LEADER
from odradek.client.errors import BrokerError


async def log_end_offsets(questions: Asking, partitions: Collection[TopicPartition]) -> dict[TopicPartition, int]:
    """The log end offset of each partition, without partitions that do not exist or have no leader."""
    if not partitions:
        return {}
    cluster = await described_topics(questions, {partition.topic for partition in partitions})
    led = [one for one in partitions if (found := cluster.partition(one)) is not None and found.leader_id != NO_LEADER]
    outcomes = await questions.each(ListOffsets(LATEST_TIMESTAMP), led)
    for error in outcomes.refused.values():
        # The topic was deleted between the two requests.
        if not isinstance(error, BrokerError) or error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise error
    return outcomes.done


async def group_lags(questions: Asking, groups: Collection[GroupDescription]) -> dict[str, list[PartitionLag]]:
    """The lag of groups, by their id."""
    committed = (await questions.each(FetchOffsets(), [group.group_id for group in groups])).all()
    ends = await log_end_offsets(questions, {one for group in groups for one in partitions_of(group, committed[group.group_id])})
    return {group.group_id: partition_lags(group, committed[group.group_id], ends) for group in groups}
