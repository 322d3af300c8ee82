"""Lets a source tell the readers of a topic that it differs from its table, without a record in that topic.

The reason is the metadata of an offset in a group without members. The group's name starts with the topic's, so a team's prefixed ACLs
cover it. The offset expires after `offsets.retention.minutes` unless it is committed again. Every function raises ClientError.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.changes.readability import Condition, TableReport, difference_warning
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.offset_calls import CommitOffsets
from odradek.client.connection.requester import Deadline
from odradek.client.consumer.core.offsets import OffsetAndMetadata
from odradek.client.errors import BrokerError

GROUP_SUFFIX: Final = ".source-status"
REASON_CHARACTERS_MAX: Final = 500
_OFFSETS_TOPIC: Final = "__consumer_offsets"
_TIMEOUT_S: Final = 30.0
_FAILURE_PREFIX: Final = "the connector "


def failure_reason(connector: str) -> str:
    return f"{_FAILURE_PREFIX}{connector} has failed"


def truncation_reason(connector: str) -> str:
    return f"{_FAILURE_PREFIX}{connector} has skipped a TRUNCATE"


def migration_reason(connector: str) -> str:
    return f"{_FAILURE_PREFIX}{connector} has no events for a migration or replacement of that table"


def missing_table_reason(connector: str) -> str:
    return f"{_FAILURE_PREFIX}{connector} no longer captures that table, which was dropped, renamed or excluded"


def reason_report(topic: str, reason: str) -> TableReport:
    """In this released format, the first words mark a connector that has only stopped or skipped a statement."""
    if not reason:
        return TableReport(topic)
    condition = Condition.DOUBTFUL if reason.startswith(_FAILURE_PREFIX) else Condition.DIFFERENT
    return TableReport(topic, condition, difference_warning(topic, reason))


async def has_offsets_topic(admin: AdminClient) -> bool:
    """Looking up a coordinator would create that topic."""
    return (await admin.describe_topics([_OFFSETS_TOPIC])).topics[_OFFSETS_TOPIC].error_code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


async def read_reasons(admin: AdminClient, topics: Collection[str]) -> dict[str, str]:
    """Those topics that differ, with the reason."""
    if not topics or not await has_offsets_topic(admin):
        return {}
    groups = (await admin.committed_offsets([topic + GROUP_SUFFIX for topic in topics])).all()
    found = {topic: groups[topic + GROUP_SUFFIX].get(TopicPartition(topic, 0)) for topic in topics}
    return {topic: one.metadata for topic, one in found.items() if one is not None and one.metadata}


async def write_reason(admin: AdminClient, topic: str, reason: str) -> None:
    """An empty reason ends the warning. A topic that does not exist has no readers, and is skipped."""
    group, partition = topic + GROUP_SUFFIX, TopicPartition(topic, 0)
    if reason:
        commit = CommitOffsets({partition: OffsetAndMetadata(0, reason[:REASON_CHARACTERS_MAX])})
        error = (await admin.requester.ask(commit, [group], Deadline.after(_TIMEOUT_S))).single()[partition]
        if error is not None and error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise error
        return
    try:
        (await admin.delete_groups([group])).single()
    except BrokerError as refusal:
        if refusal.code != ErrorCode.GROUP_ID_NOT_FOUND:
            raise
