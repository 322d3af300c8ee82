"""Reads the state of a whole cluster at one time: brokers, partitions, sizes and the lag of every group.

Only the topic metadata is required. Any other part that the user may not read, the broker does not support or an outage delays is left
empty, so that the console still works during the outages that it is needed for.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, TypeVar, final

from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, TopicPartition
from odradek.client import AclOperation, AdminClient, ClientError
from odradek.client.admin.core.cluster_calls import ClusterListing, QuorumDescription
from odradek.client.admin.core.group_description import CONSUMER_PROTOCOL_TYPE, EMPTY, SHARE, STREAMS
from odradek.client.admin.core.group_lag import is_heartbeat_group
from odradek.client.admin.core.group_listing import GroupListing
from odradek.client.admin.core.log_dir_calls import LogDirectory
from odradek.client.connection.core.cluster import NO_LEADER, Cluster
from odradek.client.consumer.core.skipped_records import SkippedRecords, split_note
from odradek.protocol.standby import StandbyStatus
from odradek.services.cluster_permissions import allows_on_cluster
from odradek.services.core.own_groups import bookkeeper_of

T = TypeVar("T")

# Identifies a running Streams application that uses the classic protocol.
STREAMS_ASSIGNOR: Final = "stream"


@final
@dataclass(frozen=True, slots=True)
class GroupSample:
    """`lag_by_topic` has the topics with committed offsets. `position` is the sum of those offsets."""

    listing: GroupListing
    members: int | None
    lag_by_topic: Mapping[str, int]
    position: int
    is_streams: bool = False
    # The topics that the current members read, and how many of the members have partitions.
    subscribed: frozenset[str] = frozenset()
    assigned_members: int = 0
    # Whether the lag omits a partition that has records but no commit, or a commit but no leader.
    omits_partitions: bool = False
    # False if its committed offsets, or the end of one of their partitions, could not be read.
    is_lag_known: bool = True
    # The offsets between its commits and the starts of their logs, and the gaps that its consumers have already passed.
    deleted_count: int = 0
    skipped: Sequence[SkippedRecords] = ()

    @property
    def topics(self) -> frozenset[str]:
        return self.subscribed.union(self.lag_by_topic)

    @property
    def lag(self) -> int | None:
        return sum(self.lag_by_topic.values()) if self.lag_by_topic else None


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Sample:
    """`ends` has the high watermarks. `size_by_topic` is the sum over all replicas."""

    time_ms: int
    cluster: Cluster
    listing: ClusterListing | None
    quorum: QuorumDescription | None
    ends: Mapping[TopicPartition, int]
    directories: Mapping[int, Mapping[str, LogDirectory]]
    size_by_topic: Mapping[str, int]
    groups: Mapping[str, GroupSample]
    # The brokers that are advertised but did not respond.
    silent_ids: frozenset[int] = frozenset()
    are_groups_known: bool = True
    # None if the cluster does not report a role.
    standby: StandbyStatus | None = None

    @property
    def is_read_only(self) -> bool:
        return self.standby is not None and not self.standby.accepts_writes

    def size_of(self, partition: TopicPartition, broker_id: int) -> int | None:
        """The size of a replica in bytes."""
        found = (one.replicas.get(partition) for one in self.directories.get(broker_id, {}).values())
        return next((files.size for files in found if files is not None), None)


async def take_sample(admin: AdminClient, time_ms: int, applications: Collection[str] = (), standby: StandbyStatus | None = None) -> Sample:
    """`applications` are the groups that were Streams applications before, which a classic group no longer shows once it is empty.

    The groups of a read-only cluster are unknown, because it has no coordinators.

    Raises:
        ClientError: no broker returns metadata.
    """
    cluster = await admin.describe_topics(None)
    # Sampling repeats, so a request that is denied would fill the audit log.
    may_describe = await allows_on_cluster(admin, AclOperation.DESCRIBE) is not False
    listing, quorum, (ends, directories, silent_ids), committed = await asyncio.gather(
        optional(admin.describe_cluster()),
        _quorum(admin, may_describe=may_describe),
        _partitions(admin, cluster, may_describe=may_describe),
        optional(_groups(admin, applications)) if standby is None or standby.accepts_writes else asyncio.sleep(0, None),
    )
    sizes: Counter[str] = Counter()
    for by_path in directories.values():
        for directory in by_path.values():
            for partition, files in directory.replicas.items():
                sizes[partition.topic] += files.size
    written = Counter(partition.topic for partition, end in ends.items() if end)
    starts = await _log_starts(admin, cluster, committed or (), ends)
    return Sample(
        time_ms=time_ms,
        cluster=cluster,
        listing=listing,
        quorum=quorum,
        ends=ends,
        directories=directories,
        size_by_topic=sizes,
        groups={one.listing.group_id: one.against(starts, ends, written) for one in committed or ()},
        silent_ids=silent_ids,
        are_groups_known=committed is not None,
        standby=standby,
    )


async def sample_groups(admin: AdminClient, cluster: Cluster, time_ms: int) -> Sample:
    """A sample with only the groups and the end offsets that they need. Raises ClientError."""
    committed = await _groups(admin, ())
    read_topics = {partition.topic for group in committed for partition in group.offsets}
    topics = {name: topic for name, topic in cluster.topics.items() if name in read_topics}
    ends, _, _ = await _partitions(admin, replace(cluster, topics=topics), may_describe=False)
    written = Counter(partition.topic for partition, end in ends.items() if end)
    starts = await _log_starts(admin, cluster, committed, ends)
    groups = {group.listing.group_id: group.against(starts, ends, written) for group in committed}
    return Sample(time_ms=time_ms, cluster=cluster, listing=None, quorum=None, ends=ends, directories={}, size_by_topic={}, groups=groups)


async def relisted(admin: AdminClient, sample: Sample) -> Sample:
    """The sample with the current topics and without deleted groups, which costs a fraction of a new sample."""
    cluster, listed = await admin.describe_topics(None), await optional(admin.list_groups())
    groups = (
        sample.groups if listed is None else {one.group_id: sample.groups[one.group_id] for one in listed if one.group_id in sample.groups}
    )
    return replace(sample, cluster=cluster, groups=groups)


async def optional(result: Awaitable[T]) -> T | None:
    """Return the result, or None if the request fails."""
    try:
        return await result
    except ClientError:
        return None


async def _quorum(admin: AdminClient, *, may_describe: bool) -> QuorumDescription | None:
    return await optional(admin.describe_quorum()) if may_describe else None


async def _partitions(
    admin: AdminClient, cluster: Cluster, *, may_describe: bool
) -> tuple[dict[TopicPartition, int], dict[int, Mapping[str, LogDirectory]], frozenset[int]]:
    """Each broker is queried separately, because a request for several fails as a whole if one of them is down."""
    led: dict[int, list[TopicPartition]] = {broker_id: [] for broker_id in cluster.brokers}
    for name, topic in cluster.topics.items():
        for index, found in topic.partitions.items():
            if found.leader_id != NO_LEADER and found.leader_id in led:
                led[found.leader_id].append(TopicPartition(name, index))
    offsets, described = await asyncio.gather(
        asyncio.gather(*(optional(admin.offsets_at(partitions, LATEST_TIMESTAMP, timeout_s=3)) for partitions in led.values())),
        asyncio.gather(*(optional(admin.log_directories.describe([broker_id])) for broker_id in led if may_describe)),
    )
    responses = described if may_describe else offsets
    return (
        {partition: end for outcomes in offsets if outcomes for partition, end in outcomes.done.items()},
        {broker_id: found for outcomes in described if outcomes for broker_id, found in outcomes.done.items()},
        frozenset(broker_id for broker_id, outcomes in zip(led, responses, strict=True) if outcomes is None),
    )


async def _log_starts(
    admin: AdminClient, cluster: Cluster, groups: Collection[_Committed], ends: Mapping[TopicPartition, int]
) -> dict[TopicPartition, int]:
    """The start offsets of the partitions in which a consumer group lags. As in `_partitions`, each broker is queried separately."""
    by_leader: dict[int, set[TopicPartition]] = {}
    for group in groups:
        if group.listing.type == SHARE:
            continue
        for partition, offset in group.offsets.items():
            if offset < ends.get(partition, 0) and (described := cluster.partition(partition)) is not None:
                by_leader.setdefault(described.leader_id, set()).add(partition)
    requests = (optional(admin.offsets_at(partitions, EARLIEST_TIMESTAMP, timeout_s=3)) for partitions in by_leader.values())
    return {partition: start for outcomes in await asyncio.gather(*requests) if outcomes for partition, start in outcomes.done.items()}


@dataclass(frozen=True, slots=True)
class _Members:
    total: int | None
    assigned: int = 0
    subscribed: frozenset[str] = frozenset()
    assignor: str = ""


@dataclass(frozen=True, slots=True)
class _Committed:
    """`lags` has the lags that the broker computed, which it does for share groups. Their unavailable partitions have no offset."""

    listing: GroupListing
    members: _Members
    offsets: Mapping[TopicPartition, int]
    lags: Mapping[TopicPartition, int | None]
    is_streams: bool
    are_offsets_known: bool = True
    skipped: Sequence[SkippedRecords] = ()

    def against(self, starts: Mapping[TopicPartition, int], ends: Mapping[TopicPartition, int], written: Counter[str]) -> GroupSample:
        """`written` counts the partitions of each topic whose end offset is above 0."""
        by_topic: dict[str, int] = {}
        for partition, offset in self.offsets.items():
            if partition in ends:
                lag = self.lags.get(partition)
                by_topic[partition.topic] = by_topic.get(partition.topic, 0) + max(0, ends[partition] - offset if lag is None else lag)
        counted = sum(bool(ends.get(partition)) for partition in self.offsets)
        is_partial = counted < sum(written[topic] for topic in self.members.subscribed.union(by_topic))
        omits = bool(by_topic) and (is_partial or not self.lags.keys() <= self.offsets.keys() <= ends.keys())
        members, position = self.members, sum(self.offsets.values())
        is_known = self.are_offsets_known and self.offsets.keys() <= ends.keys()
        group = GroupSample(
            self.listing, members.total, by_topic, position, self.is_streams, members.subscribed, members.assigned, omits, is_known
        )
        # A share group's leaders count its deleted records.
        if self.listing.type == SHARE:
            return group
        deleted_count = sum(max(starts.get(partition, 0) - offset, 0) for partition, offset in self.offsets.items())
        return replace(group, deleted_count=deleted_count, skipped=self.skipped)


async def _groups(admin: AdminClient, applications: Collection[str]) -> list[_Committed]:
    listed = [group for group in await admin.list_groups() if not is_heartbeat_group(group.group_id)]
    described = await _members(admin, listed)
    # The offsets of the platform's own groups are no positions of a consumer.
    own_ids = {group.group_id for group in listed if group.state == EMPTY and bookkeeper_of(group.group_id)}
    consumer_ids = [group.group_id for group in listed if group.type != SHARE and group.group_id not in own_ids]
    committed = (await admin.committed_offsets(consumer_ids)).done
    starts = (await admin.share_groups.starts([one.group_id for one in listed if one.type == SHARE], include_unavailable=True)).done
    found = []
    for group in listed:
        started = starts.get(group.group_id, {})
        offsets = {partition: one.offset for partition, one in committed.get(group.group_id, {}).items()}
        offsets |= {partition: one.offset for partition, one in started.items() if one.offset >= 0}
        members = described.get(group.group_id, _Members(0 if group.state == EMPTY else None))
        is_streams = group.type == STREAMS or (members.assignor == STREAMS_ASSIGNOR if members.assignor else group.group_id in applications)
        lags = {partition: one.lag for partition, one in started.items()}
        notes = (split_note(commit.metadata or "")[1] for commit in committed.get(group.group_id, {}).values())
        skipped = [note for note in notes if note is not None]
        is_known = group.group_id in committed or group.group_id in starts or group.group_id in own_ids
        found.append(_Committed(group, members, offsets, lags, is_streams, is_known, skipped))
    return found


async def _members(admin: AdminClient, listed: Sequence[GroupListing]) -> dict[str, _Members]:
    active = [one for one in listed if one.state != EMPTY]
    consumers = await admin.describe_groups([one.group_id for one in active if one.type not in (SHARE, STREAMS)])
    shares = await admin.share_groups.describe([one.group_id for one in active if one.type == SHARE])
    streams = await admin.streams_groups.describe([one.group_id for one in active if one.type == STREAMS])
    found = {name: _Members(len(group.members)) for name, group in shares.done.items()}
    for name, group in consumers.done.items():
        topics = {topic for one in group.members for topic in (*one.subscribed_topics, *(each.topic for each in one.assignment))}
        assigned = sum(bool(one.assignment) for one in group.members)
        # The members of other protocols, such as Connect workers, have metadata that only resembles a subscription.
        subscribed = frozenset(topics if group.protocol_type == CONSUMER_PROTOCOL_TYPE else ())
        found[name] = _Members(len(group.members), assigned, subscribed, group.assignor)
    for name, application in streams.done.items():
        subscribed = frozenset(topic for one in application.subtopologies for topic in one.source_topics)
        found[name] = _Members(len(application.members), sum(bool(one.tasks.active) for one in application.members), subscribed)
    return found
