"""Finds the topics with a reader that needs every row as an event, because it does not apply a catalog's missing values.

That is every consumer group whose offsets do not declare otherwise. A reader without a group commits an offset to be found.
The functions raise ClientError.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.any_type import describe_reading_groups
from odradek.client.admin.core.group_description import STREAMS, GroupDescription
from odradek.client.admin.core.offset_calls import Committed
from odradek.client.history.core.offset_values import FOLLOWS_CATALOG, decode_values, value_name
from odradek.client.history.source_groups.reports import groups_of_source

GROUP_SUFFIX: Final = ".source-reader"
_STREAMS_ASSIGNOR: Final = "stream"


async def topics_with_readers(admin: AdminClient, topics: Collection[str]) -> set[str]:
    """Those of a source's topics that have such a reader. It sees only the groups that the client may describe."""
    own_groups = {group_id for topic in topics for group_id in groups_of_source(topic)}
    groups = [group for group in await describe_reading_groups(admin) if group.group_id not in own_groups]
    if not groups:
        return set()
    committed = (await admin.committed_offsets([group.group_id for group in groups])).done
    return {topic for group in groups for topic in topics_read_as_events(group, committed.get(group.group_id, {})) if topic in topics}


def topics_read_as_events(group: GroupDescription, committed: Mapping[TopicPartition, Committed]) -> set[str]:
    topics = {partition.topic for partition in committed}
    # A Streams task commits as soon as it has read a record, and only that offset shows whether it follows the catalog.
    if group.type != STREAMS and group.assignor != _STREAMS_ASSIGNOR:
        topics |= {partition.topic for member in group.members for partition in member.assignment}
    return topics - {partition.topic for partition, offset in committed.items() if _follows_catalog(partition.topic, offset)}


def _follows_catalog(topic: str, offset: Committed) -> bool:
    _, values, _ = decode_values(offset.metadata or "")
    return value_name(FOLLOWS_CATALOG, topic) in values


async def register_reader(admin: AdminClient, topic: str) -> None:
    await admin.commit_offsets(topic + GROUP_SUFFIX, {TopicPartition(topic, 0): 0})


async def unregister_reader(admin: AdminClient, topic: str) -> None:
    await admin.delete_groups([topic + GROUP_SUFFIX])
