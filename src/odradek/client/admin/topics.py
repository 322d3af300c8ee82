"""Topics, their partitions and their settings."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from numbers import Integral

from odradek.base.errors import Misuse
from odradek.client.admin.core.topic_calls import (
    AddPartitions,
    AlterTopicSettings,
    CreatedTopic,
    CreateTopics,
    DeleteTopics,
    DescribeTopicSettings,
    NewTopic,
    TopicSetting,
)
from odradek.client.admin.operations import Operations
from odradek.client.admin.requesting import described_topics
from odradek.client.admin.requests import Questions
from odradek.client.arguments import as_names
from odradek.client.connection.core.cluster import Cluster
from odradek.client.connection.core.keyed_call import Outcomes


class TopicOperations(Operations):
    """The topic operations of `AdminClient`."""

    async def describe_topics(self, topics: Iterable[str] | None) -> Cluster:
        """The topics with these names, or all topics. One that cannot be described has an error code.

        >>> cluster = await admin.describe_topics(["orders"])
        >>> len(cluster.topics["orders"].partitions)
        1
        """
        topics = as_names(topics)
        return await described_topics(Questions(self._requester, self._timeout_s, self._deadline()), topics)

    async def create_topics(self, topics: Mapping[str, NewTopic], *, is_dry_run: bool = False) -> Outcomes[str, CreatedTopic]:
        """Create topics. With `is_dry_run`, only validate the request.

        >>> created = await admin.create_topics({"invoices": NewTopic(partition_count=6, settings={"retention.ms": "86400000"})})
        >>> created.all()["invoices"].partition_count
        6
        """
        if not isinstance(topics, Mapping) or not all(map(_is_new_topic, topics.values())):
            raise Misuse("create_topics takes odradek.client.NewTopic objects by name: {'orders': NewTopic(partition_count=6)}")
        return await self._questions.each(CreateTopics(topics, is_dry_run=is_dry_run), topics)

    async def delete_topics(self, topics: Collection[str]) -> Outcomes[str, None]:
        """Delete topics with all their records.

        >>> created = await admin.create_topics({"drafts": NewTopic(partition_count=1)})
        >>> (await admin.delete_topics(["drafts"])).all()
        {'drafts': None}
        """
        topics = as_names(topics)
        return await self._questions.each(DeleteTopics(), topics)

    async def add_partitions(self, count_by_topic: Mapping[str, int], *, is_dry_run: bool = False) -> Outcomes[str, None]:
        """Increase the total partition count of topics. This cannot be undone.

        >>> (await admin.add_partitions({"parcels": 3}, is_dry_run=True)).all()
        {'parcels': None}
        """
        if not isinstance(count_by_topic, Mapping) or not all(isinstance(count, Integral) for count in count_by_topic.values()):
            raise Misuse("add_partitions takes the new total counts by topic: {'orders': 12}")
        return await self._questions.each(AddPartitions(count_by_topic, is_dry_run=is_dry_run), count_by_topic)

    async def topic_settings(self, topics: Collection[str], names: Sequence[str] | None = None) -> Outcomes[str, dict[str, TopicSetting]]:
        """The effective settings of topics: all of them, or those in `names`.

        >>> (await admin.topic_settings(["orders"], ["retention.ms"])).all()["orders"]["retention.ms"].value
        '604800000'
        """
        topics = as_names(topics)
        names = as_names(names)
        return await self._questions.each(DescribeTopicSettings(names), topics)

    async def alter_topic_settings(
        self, topics: Collection[str], changes: Mapping[str, object], *, is_dry_run: bool = False
    ) -> Outcomes[str, None]:
        """Change settings of topics. None restores the cluster default.

        >>> (await admin.alter_topic_settings(["parcels"], {"retention.ms": "86400000"})).all()
        {'parcels': None}
        """
        topics = as_names(topics)
        return await self._questions.each(AlterTopicSettings(dict.fromkeys(topics, changes), is_dry_run=is_dry_run), topics)

    async def alter_settings_by_topic(self, changes_by_topic: Mapping[str, Mapping[str, object]]) -> Outcomes[str, None]:
        """Like `alter_topic_settings`, with separate changes for each topic.

        >>> (await admin.alter_settings_by_topic({"parcels": {"retention.ms": None}})).all()
        {'parcels': None}
        """
        return await self._questions.each(AlterTopicSettings(changes_by_topic), changes_by_topic)


def _is_new_topic(given: object) -> bool:
    # The `NewTopic` of other libraries has the name as its first argument.
    return isinstance(given, NewTopic) and not isinstance(given.partition_count, str)
