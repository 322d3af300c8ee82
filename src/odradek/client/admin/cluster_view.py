"""The read-only operations that most commands need: brokers, topics, settings and groups.

`AdminClient` has these too, but importing it takes longer than a response.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Protocol, final

from odradek.client.admin.requesting import Asking, described_topics, from_every_broker
from odradek.client.connection.core.cluster import Broker, Cluster
from odradek.client.connection.core.keyed_call import Outcomes

if TYPE_CHECKING:
    from odradek.base.identifiers import TopicPartition
    from odradek.client.admin.core.cluster_calls import ClusterListing, QuorumDescription
    from odradek.client.admin.core.config_calls import Resource, SettingValue
    from odradek.client.admin.core.group_description import GroupDescription
    from odradek.client.admin.core.group_lag import PartitionLag
    from odradek.client.admin.core.group_listing import GroupListing
    from odradek.client.admin.core.topic_calls import TopicSetting
    from odradek.client.admin.other_groups import ShareGroups, StreamsGroups
    from odradek.protocol.node_problems import Problem
    from odradek.protocol.standby import StandbyStatus


class Describing(Protocol):
    """A client that can describe brokers and topics."""

    async def describe_cluster(self) -> ClusterListing: ...

    async def describe_topics(self, topics: Iterable[str] | None) -> Cluster: ...


async def listed_groups(questions: Asking, states: Sequence[str], types: Sequence[str]) -> list[GroupListing]:
    """All groups, sorted by id, optionally filtered by `states` and `types`."""
    from odradek.client.admin.core.group_listing import ListGroups

    listed = [group for groups in (await from_every_broker(questions, ListGroups(states, types))).values() for group in groups]
    stateless = {group.group_id: group.coordinator_id for group in listed if not group.state}
    if stateless:
        from odradek.client.admin.core.group_calls import DescribeStates

        state_by_id = (await questions.each(DescribeStates(stateless), stateless)).all()
        listed = [replace(group, state=group.state or state_by_id[group.group_id]) for group in listed]
    # Older brokers do not filter.
    return sorted((group for group in listed if group.passes(states, types)), key=lambda group: group.group_id)


@final
class ClusterView:
    """Every method raises ClientError, as those of `AdminClient` with the same names."""

    def __init__(self, questions: Asking) -> None:
        self._questions = questions

    def broker(self, node_id: int) -> Broker | None:
        """The broker with this id, if a response has named it."""
        return self._questions.broker(node_id)

    async def describe_topics(self, topics: Iterable[str] | None) -> Cluster:
        """The topics with these names, or all topics. One that cannot be described has an error code."""
        return await described_topics(self._questions, topics)

    async def describe_cluster(self) -> ClusterListing:
        """The brokers, fenced ones too."""
        from odradek.client.admin.core.cluster_calls import WHOLE_CLUSTER, DescribeCluster

        return await self._questions.one(DescribeCluster(), WHOLE_CLUSTER)

    async def describe_quorum(self) -> QuorumDescription:
        """Describe the KRaft quorum. Raises UnsupportedByBroker if there is none (before Kafka 3.3)."""
        from odradek.client.admin.core.cluster_calls import WHOLE_CLUSTER, DescribeQuorum

        return await self._questions.one(DescribeQuorum(), WHOLE_CLUSTER)

    async def responding_quorum(self) -> QuorumDescription | None:
        """Like `describe_quorum`, but None if no controller responds promptly."""
        from odradek.client.admin.broker_problems import responding_quorum

        return await responding_quorum(self._questions)

    async def broker_problems(self, listing: ClusterListing, quorum: QuorumDescription | None) -> list[Problem]:
        """What keeps running brokers from doing their work."""
        from odradek.client.admin.broker_problems import broker_problems

        return await broker_problems(self._questions, listing, quorum)

    async def standby_status(self, broker_id: int) -> StandbyStatus | None:
        """The cluster's role, or None if it is unknown. `broker_id` is any live broker."""
        from odradek.client.admin.standby import optional_status

        return await optional_status(self._questions, broker_id)

    async def describe_settings(
        self, resources: Collection[Resource], names: Sequence[str] | None = None
    ) -> Outcomes[Resource, Mapping[str, SettingValue]]:
        """The effective settings of each resource, as `AdminClient.settings.describe` returns them."""
        from odradek.client.admin.core.config_calls import DescribeSettings

        return await self._questions.each(DescribeSettings(names), resources)

    async def topic_settings(self, topics: Collection[str]) -> Outcomes[str, dict[str, TopicSetting]]:
        """The effective settings of topics."""
        from odradek.client.admin.core.topic_calls import DescribeTopicSettings

        return await self._questions.each(DescribeTopicSettings(None), topics)

    async def describe_groups(self, group_ids: Collection[str]) -> Outcomes[str, GroupDescription]:
        """Consumer groups of either protocol."""
        from odradek.client.admin.core.group_calls import DescribeGroups

        return await self._questions.each(DescribeGroups(), group_ids)

    @property
    def share_groups(self) -> ShareGroups:
        """The operations on share groups. Only those that read may be used."""
        from odradek.client.admin.other_groups import ShareGroups

        return ShareGroups(self._questions)

    @property
    def streams_groups(self) -> StreamsGroups:
        """The operations on streams groups."""
        from odradek.client.admin.other_groups import StreamsGroups

        return StreamsGroups(self._questions)

    async def log_end_offsets(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, int]:
        """The log end offsets of the partitions that exist and have a leader."""
        from odradek.client.admin.group_lags import log_end_offsets

        return await log_end_offsets(self._questions, partitions)

    async def group_lags(self, groups: Collection[GroupDescription]) -> dict[str, list[PartitionLag]]:
        """The lag of groups, by their id."""
        from odradek.client.admin.group_lags import group_lags

        return await group_lags(self._questions, groups)

    async def list_groups(self, *, states: Sequence[str] = (), types: Sequence[str] = ()) -> list[GroupListing]:
        """All groups, sorted by id, optionally filtered by `states` and `types`."""
        return await listed_groups(self._questions, states, types)
