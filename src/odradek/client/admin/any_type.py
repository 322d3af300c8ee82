"""Describes share groups and streams groups in the form of consumer groups, so that callers can treat all types alike.

A streams group member is assigned the input partitions of its active tasks. A share group's start offsets take the place of committed
offsets.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.group_description import CONSUMER_PROTOCOL_TYPE, SHARE, STREAMS, GroupDescription, MemberDescription
from odradek.client.errors import BrokerError, ClientError, UnsupportedByBroker

if TYPE_CHECKING:
    from odradek.client.admin.admin_client import AdminClient
    from odradek.client.admin.cluster_view import ClusterView
    from odradek.client.admin.core.group_lag import PartitionLag
    from odradek.client.admin.core.offset_calls import CommittedByPartition
    from odradek.client.admin.core.share_group_calls import ShareGroupDescription
    from odradek.client.admin.core.streams_group_calls import StreamsGroupDescription, Task
    from odradek.client.connection.core.keyed_call import Outcomes


async def describe_groups(cluster: ClusterView | AdminClient, group_ids: Collection[str]) -> Outcomes[str, GroupDescription]:
    """Describe groups of any type. Each describe API reports a group of another type as not found, so they are tried in turn."""
    outcomes = await cluster.describe_groups(group_ids)
    for describe in (_describe_share_groups, describe_streams_groups):
        missing = [group_id for group_id, error in outcomes.refused.items() if _may_have_other_type(group_id, error)]
        if not missing:
            break
        try:
            found, errors = await describe(cluster, missing)
        except UnsupportedByBroker:
            continue
        for group in found:
            del outcomes.refused[group.group_id]
            outcomes.done[group.group_id] = group
        for group_id, error in errors.items():
            # A broker that lacks or has disabled a group type has no such groups.
            if isinstance(error, BrokerError) and error.code not in (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.UNSUPPORTED_VERSION):
                outcomes.refused[group_id] = error
    return outcomes


async def describe_reading_groups(admin: AdminClient) -> list[GroupDescription]:
    """Describe all consumer, share and streams groups, sorted by id. A group that is deleted meanwhile is skipped.

    Raises:
        ClientError: a group cannot be described, so the result would be incomplete.
    """
    listed = await admin.list_groups()
    group_ids = [one.group_id for one in listed if one.type in (SHARE, STREAMS) or one.protocol_type in ("", CONSUMER_PROTOCOL_TYPE)]
    outcomes = await describe_groups(admin, group_ids)
    for error in outcomes.refused.values():
        if not (isinstance(error, BrokerError) and error.code == ErrorCode.GROUP_ID_NOT_FOUND):
            raise error
    return [outcomes.done[group_id] for group_id in group_ids if group_id in outcomes.done]


async def group_lags(cluster: ClusterView | AdminClient, groups: Collection[GroupDescription]) -> dict[str, list[PartitionLag]]:
    """Return the lag of groups by their id. The lag of a share group excludes the records that it has completed out of order."""
    from odradek.client.admin.core.group_lag import PartitionLag
    from odradek.client.admin.core.offset_calls import Committed

    lags = await cluster.group_lags([group for group in groups if group.type != SHARE])
    shared = [group for group in groups if group.type == SHARE]
    starts = (await cluster.share_groups.starts([group.group_id for group in shared], include_unavailable=True)).all() if shared else {}
    for group in shared:
        started = starts[group.group_id]
        partitions = sorted({*started, *(one for member in group.members for one in member.assignment)})
        ends = await cluster.log_end_offsets(partitions)
        lags[group.group_id] = rows = []
        for partition in partitions:
            start, end = started.get(partition), ends.get(partition)
            completed_count = 0 if start is None or start.lag is None or end is None else end - start.offset - start.lag
            committed = (
                None if start is None or start.offset < 0 else Committed(offset=start.offset, leader_epoch=start.leader_epoch, metadata="")
            )
            skipped_count = None if start is None or start.gaps is None else start.gaps.skipped_count
            rows.append(PartitionLag(partition, committed, end, None, completed_count, skipped_count))
    return lags


async def share_starts(
    admin: AdminClient, group_ids: Collection[str], *, include_unstarted: bool = False, require_all: bool = False
) -> dict[str, CommittedByPartition]:
    """Return the start offsets of share groups as committed offsets. The options are those of `admin.share_groups.starts`."""
    from odradek.client.admin.core.offset_calls import Committed

    if not group_ids:
        return {}
    starts = (await admin.share_groups.starts(group_ids, include_unstarted=include_unstarted, require_all=require_all)).all()
    return {
        group_id: {
            one: Committed(offset=start.offset, leader_epoch=start.leader_epoch, metadata="") for one, start in sorted(found.items())
        }
        for group_id, found in starts.items()
    }


def _may_have_other_type(group_id: str, error: ClientError) -> bool:
    """Only the message distinguishes a group of another type from a missing group.

    A missing group is not requested again: older Odradek brokers advertise the other describe APIs but fail them with a retriable error.
    """
    return isinstance(error, BrokerError) and error.code == ErrorCode.GROUP_ID_NOT_FOUND and error.message != f"Group {group_id} not found."


async def _describe_share_groups(
    cluster: ClusterView | AdminClient, group_ids: Collection[str]
) -> tuple[list[GroupDescription], Mapping[str, ClientError]]:
    outcomes = await cluster.share_groups.describe(group_ids)
    return [_share_group(group) for group in outcomes.done.values()], outcomes.refused


async def describe_streams_groups(
    cluster: ClusterView | AdminClient, group_ids: Collection[str]
) -> tuple[list[GroupDescription], Mapping[str, ClientError]]:
    """Return the streams groups among `group_ids`, and the errors of the others."""
    outcomes = await cluster.streams_groups.describe(group_ids)
    names = {
        name for group in outcomes.done.values() for one in group.subtopologies for name in (*one.source_topics, *one.repartition_topics)
    }
    topics = (await cluster.describe_topics(names)).topics if names else {}
    counts = {name: len(topic.partitions) for name, topic in topics.items()}
    return [_streams_group(group, counts) for group in outcomes.done.values()], outcomes.refused


def _share_group(group: ShareGroupDescription) -> GroupDescription:
    members = tuple(
        MemberDescription(
            member_id=member.member_id,
            instance_id=None,
            rack_id=member.rack_id,
            client_id=member.client_id,
            host=member.host,
            assignment=member.assignment,
            target_assignment=None,
            epoch=member.epoch,
            subscribed_topics=member.subscribed_topics,
            subscribed_regex=None,
            is_classic=None,
        )
        for member in group.members
    )
    return _group(group, SHARE, group.assignor, members)


def _streams_group(group: StreamsGroupDescription, partition_counts: Mapping[str, int]) -> GroupDescription:
    inputs = {one.subtopology_id: (*one.source_topics, *one.repartition_topics) for one in group.subtopologies}

    def partitions_of(tasks: Iterable[Task]) -> tuple[TopicPartition, ...]:
        # A subtopology has as many tasks as its largest input has partitions.
        found = (TopicPartition(topic, task.partition) for task in tasks for topic in inputs.get(task.subtopology_id, ()))
        return tuple(sorted(one for one in found if one.partition < partition_counts.get(one.topic, 0)))

    members = tuple(
        MemberDescription(
            member_id=member.member_id,
            instance_id=member.instance_id,
            rack_id=None,
            client_id=member.client_id,
            host=member.host,
            assignment=partitions_of(member.tasks.active),
            target_assignment=partitions_of(member.target_tasks.active),
            epoch=member.epoch,
            subscribed_topics=(),
            subscribed_regex=None,
            is_classic=None,
            tasks=member.tasks,
        )
        for member in group.members
    )
    return _group(group, STREAMS, "", members)


def _group(
    group: ShareGroupDescription | StreamsGroupDescription, group_type: str, assignor: str, members: tuple[MemberDescription, ...]
) -> GroupDescription:
    return GroupDescription(
        group_id=group.group_id,
        type=group_type,
        protocol_type=group_type.lower(),
        state=group.state,
        assignor=assignor,
        coordinator_id=group.coordinator_id,
        epoch=group.epoch,
        assignment_epoch=group.assignment_epoch,
        members=members,
    )


async def omitted_partitions(
    cluster: ClusterView | AdminClient, lags: Mapping[str, Sequence[PartitionLag]]
) -> dict[str, list[TopicPartition]]:
    """For each group, the partitions of its topics that may have records, but lack the commit or the leader to compute a lag."""
    if not (names := {row.partition.topic for rows in lags.values() for row in rows}):
        return {group: [] for group in lags}
    topics = (await cluster.describe_topics(sorted(names))).topics
    uncounted = {}
    for group, rows in lags.items():
        counted = {row.partition for row in rows if row.lag is not None}
        # Without any known lag, no total is shown.
        own = topics.keys() & {row.partition.topic for row in rows} if counted else ()
        uncounted[group] = {TopicPartition(name, index) for name in own for index in topics[name].partitions} - counted
    ends = await cluster.log_end_offsets({one for partitions in uncounted.values() for one in partitions})
    return {group: sorted(one for one in partitions if ends.get(one) != 0) for group, partitions in uncounted.items()}
