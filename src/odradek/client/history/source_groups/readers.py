"""Finds the topics with a reader that needs every row as an event, because it does not apply a catalog's missing values.

That is any consumer group but those of SQL. A reader without a group commits an offset to be found. The functions raise ClientError.
"""

from __future__ import annotations

from typing import Final

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.any_type import describe_reading_groups
from odradek.client.admin.core.group_lag import HEARTBEAT_GROUP_SUFFIX, partitions_of
from odradek.client.history.source_groups import status, tables

GROUP_SUFFIX: Final = ".source-reader"
_SOURCE_SUFFIXES: Final = (HEARTBEAT_GROUP_SUFFIX, status.GROUP_SUFFIX, tables.GROUP_SUFFIX)
_SQL_PREFIX: Final = "_confluent-ksql-"


async def topics_with_readers(admin: AdminClient) -> set[str]:
    """It sees only the groups that the client may describe."""
    described = await describe_reading_groups(admin)
    groups = [group for group in described if not (group.group_id.endswith(_SOURCE_SUFFIXES) or group.group_id.startswith(_SQL_PREFIX))]
    if not groups:
        return set()
    committed = (await admin.committed_offsets([group.group_id for group in groups])).done
    return {partition.topic for group in groups for partition in partitions_of(group, committed.get(group.group_id, ()))}


async def register_reader(admin: AdminClient, topic: str) -> None:
    await admin.commit_offsets(topic + GROUP_SUFFIX, {TopicPartition(topic, 0): 0})


async def unregister_reader(admin: AdminClient, topic: str) -> None:
    await admin.delete_groups([topic + GROUP_SUFFIX])
