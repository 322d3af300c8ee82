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
from odradek.changes.transactions import is_unsettled
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.offset_calls import CommitOffsets, Committed
from odradek.client.connection.requester import Deadline
from odradek.client.consumer.core.offsets import OffsetAndMetadata
from odradek.client.errors import BrokerError

GROUP_SUFFIX: Final = ".source-status"
REASON_CHARACTERS_MAX: Final = 500
_OFFSETS_TOPIC: Final = "__consumer_offsets"
_TIMEOUT_S: Final = 30.0
# The offset encodes the condition. It is past the end of any topic, so that lag monitors report no backlog.
_OFFSETS: Final = {Condition.DOUBTFUL: (1 << 52) + 1, Condition.DIFFERENT: (1 << 52) + 2}
_CONDITIONS: Final = {offset: condition for condition, offset in _OFFSETS.items()}
# Releases up to 0.4 commit offset 0, and encode DOUBTFUL only in these first words. Their readers still need them.
_FAILURE_PREFIX: Final = "the connector "


def failure_reason(connector: str) -> str:
    return f"{_FAILURE_PREFIX}{connector} has failed"


def truncation_reason(connector: str) -> str:
    return f"{_FAILURE_PREFIX}{connector} has skipped a TRUNCATE"


def migration_reason(connector: str) -> str:
    return f"{_FAILURE_PREFIX}{connector} has no events for a migration or replacement of that table"


def missing_table_reason(connector: str) -> str:
    return f"{_FAILURE_PREFIX}{connector} no longer captures that table, which was dropped, renamed or excluded"


def status_report(topic: str, status: Committed | None) -> TableReport:
    if status is None or not status.metadata:
        return TableReport(topic)
    condition = _CONDITIONS.get(status.offset) or _condition_of_earlier_release(status.metadata)
    return TableReport(topic, condition, difference_warning(topic, status.metadata))


def _condition_of_earlier_release(reason: str) -> Condition:
    return Condition.DOUBTFUL if reason.startswith(_FAILURE_PREFIX) else Condition.DIFFERENT


async def has_offsets_topic(admin: AdminClient) -> bool:
    """Looking up a coordinator would create that topic."""
    return (await admin.describe_topics([_OFFSETS_TOPIC])).topics[_OFFSETS_TOPIC].error_code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


async def _read_statuses(admin: AdminClient, topics: Collection[str]) -> dict[str, Committed | None]:
    if not topics or not await has_offsets_topic(admin):
        return {}
    groups = (await admin.committed_offsets([topic + GROUP_SUFFIX for topic in topics])).all()
    return {topic: groups[topic + GROUP_SUFFIX].get(TopicPartition(topic, 0)) for topic in topics}


async def read_reasons(admin: AdminClient, topics: Collection[str]) -> dict[str, str]:
    """Those topics that differ, with the reason."""
    statuses = await _read_statuses(admin, topics)
    return {topic: status.metadata for topic, status in statuses.items() if status is not None and status.metadata}


async def read_report(admin: AdminClient, topic: str) -> TableReport:
    statuses = await _read_statuses(admin, [topic])
    return status_report(topic, statuses.get(topic))


async def has_unsettled_topic(admin: AdminClient, transaction_topic: str, topics: Collection[str]) -> bool:
    reasons = await read_reasons(admin, [transaction_topic])
    return is_unsettled(reasons.get(transaction_topic, ""), topics)


async def write_reason(admin: AdminClient, topic: str, reason: str, condition: Condition = Condition.DIFFERENT) -> None:
    """An empty reason ends the warning. A topic that does not exist has no readers, and is skipped."""
    group, partition = topic + GROUP_SUFFIX, TopicPartition(topic, 0)
    if reason:
        commit = CommitOffsets({partition: OffsetAndMetadata(_OFFSETS[condition], reason[:REASON_CHARACTERS_MAX])})
        error = (await admin.requester.ask(commit, [group], Deadline.after(_TIMEOUT_S))).single()[partition]
        if error is not None and error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise error
        return
    try:
        (await admin.delete_groups([group])).single()
    except BrokerError as refusal:
        if refusal.code != ErrorCode.GROUP_ID_NOT_FOUND:
            raise
