"""Builds error responses for APIs that have per-item error codes instead of a top-level one.

When such a request fails as a whole, the response must echo every item, at every level, or clients wait for results that never arrive. An
`Echo` maps a list of the request to a list of the response. The classes and fields are Kafka's, and the table follows `getErrorResponse` of
each request class.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from importlib import import_module
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.quick_dataclass import dataclass
from odradek.protocol.api_keys import OFFSET_DELETE


@dataclass(frozen=True, slots=True, kw_only=True)
class Echo:
    """Fills the response's `target` list with one `item` per element of the request's `source` list.

    `fields` are copied, and are written as `response=request` if the two names differ. An element that is a plain number or string is
    copied to the only field. The error code is set in the item's `error_field`, if it has one, and in the `inner` items. The error message
    is set from `message_version_min` on. A dot in `source` flattens a nested list.
    """

    source: str
    target: str
    item: str
    fields: tuple[str, ...] = ()
    inner: Echo | None = None
    error_field: str = "error_code"
    message_version_min: int = 0


def _groups(source: str, target: str, item: str, field: str = "group_id") -> Echo:
    return Echo(source=source, target=target, item=item, fields=(field,))


def _share_state(item: str) -> Echo:
    partition = Echo(source="partitions", target="partitions", item="PartitionResult", fields=("partition",))
    return Echo(source="topics", target="results", item=item, fields=("topic_id",), inner=partition)


def _offset_topic(prefix: str, fields: tuple[str, ...] = ("name",)) -> Echo:
    partition = Echo(source="partitions", target="partitions", item=f"{prefix}ResponsePartition", fields=("partition_index",))
    return Echo(source="topics", target="topics", item=f"{prefix}ResponseTopic", fields=fields, inner=partition)


_CONFIG_RESOURCE: Final = ("resource_type", "resource_name")
_ALTERED_RESOURCE: Final = Echo(source="resources", target="responses", item="AlterConfigsResourceResponse", fields=_CONFIG_RESOURCE)

ECHOES_BY_MODULE: Final[Mapping[str, tuple[Echo, ...]]] = {
    "produce": (
        Echo(
            source="topic_data",
            target="responses",
            item="TopicProduceResponse",
            fields=("name", "topic_id"),
            inner=Echo(source="partition_data", target="partition_responses", item="PartitionProduceResponse", fields=("index",)),
        ),
    ),
    "fetch": (
        Echo(
            source="topics",
            target="responses",
            item="FetchableTopicResponse",
            fields=("topic", "topic_id"),
            inner=Echo(source="partitions", target="partitions", item="PartitionData", fields=("partition_index=partition",)),
        ),
    ),
    "list_offsets": (
        Echo(
            source="topics",
            target="topics",
            item="ListOffsetsTopicResponse",
            fields=("name",),
            inner=Echo(source="partitions", target="partitions", item="ListOffsetsPartitionResponse", fields=("partition_index",)),
        ),
    ),
    "offset_commit": (_offset_topic("OffsetCommit", ("name", "topic_id")),),
    "txn_offset_commit": (_offset_topic("TxnOffsetCommit", ("name", "topic_id")),),
    "offset_delete": (),
    "describe_groups": (Echo(source="groups", target="groups", item="DescribedGroup", fields=("group_id",), message_version_min=6),),
    "consumer_group_describe": (_groups("group_ids", "groups", "DescribedGroup"),),
    "share_group_describe": (_groups("group_ids", "groups", "DescribedGroup"),),
    "streams_group_describe": (_groups("group_ids", "groups", "DescribedGroup"),),
    "delete_groups": (_groups("groups_names", "results", "DeletableGroupResult"),),
    "describe_share_group_offsets": (_groups("groups", "groups", "DescribeShareGroupOffsetsResponseGroup"),),
    "describe_transactions": (_groups("transactional_ids", "transaction_states", "TransactionState", "transactional_id"),),
    "create_topics": (Echo(source="topics", target="topics", item="CreatableTopicResult", fields=("name",)),),
    "delete_topics": (
        Echo(source="topics", target="responses", item="DeletableTopicResult", fields=("name", "topic_id")),
        Echo(source="topic_names", target="responses", item="DeletableTopicResult", fields=("name",), message_version_min=5),
    ),
    "create_partitions": (Echo(source="topics", target="results", item="CreatePartitionsTopicResult", fields=("name",)),),
    "delete_records": (
        Echo(
            source="topics",
            target="topics",
            item="DeleteRecordsTopicResult",
            fields=("name",),
            inner=Echo(source="partitions", target="partitions", item="DeleteRecordsPartitionResult", fields=("partition_index",)),
        ),
    ),
    "offset_for_leader_epoch": (
        Echo(
            source="topics",
            target="topics",
            item="OffsetForLeaderTopicResult",
            fields=("topic",),
            inner=Echo(source="partitions", target="partitions", item="EpochEndOffset", fields=("partition",)),
        ),
    ),
    "write_txn_markers": (
        Echo(
            source="markers",
            target="markers",
            item="WritableTxnMarkerResult",
            fields=("producer_id",),
            inner=Echo(
                source="topics",
                target="topics",
                item="WritableTxnMarkerTopicResult",
                fields=("name",),
                inner=Echo(
                    source="partition_indexes",
                    target="partitions",
                    item="WritableTxnMarkerPartitionResult",
                    fields=("partition_index",),
                ),
            ),
        ),
    ),
    "describe_configs": (Echo(source="resources", target="results", item="DescribeConfigsResult", fields=_CONFIG_RESOURCE),),
    "alter_configs": (_ALTERED_RESOURCE,),
    "incremental_alter_configs": (_ALTERED_RESOURCE,),
    "alter_replica_log_dirs": (
        Echo(
            source="dirs.topics",
            target="results",
            item="AlterReplicaLogDirTopicResult",
            fields=("topic_name=name",),
            inner=Echo(source="partitions", target="partitions", item="AlterReplicaLogDirPartitionResult", fields=("partition_index",)),
        ),
    ),
    "create_acls": (Echo(source="creations", target="results", item="AclCreationResult"),),
    "delete_acls": (Echo(source="filters", target="filter_results", item="DeleteAclsFilterResult"),),
    "describe_producers": (
        Echo(
            source="topics",
            target="topics",
            item="TopicResponse",
            fields=("name",),
            inner=Echo(source="partition_indexes", target="partitions", item="PartitionResponse", fields=("partition_index",)),
        ),
    ),
    "describe_topic_partitions": (Echo(source="topics", target="topics", item="DescribeTopicPartitionsResponseTopic", fields=("name",)),),
    "metadata": (Echo(source="topics", target="topics", item="MetadataResponseTopic", fields=("name", "topic_id")),),
    "alter_client_quotas": (
        Echo(
            source="entries",
            target="entries",
            item="AlterClientQuotasResponseEntryData",
            inner=Echo(
                source="entity",
                target="entity",
                item="AlterClientQuotasResponseEntityData",
                fields=("entity_type", "entity_name"),
            ),
        ),
    ),
    "alter_user_scram_credentials": (
        Echo(source="deletions", target="results", item="AlterUserScramCredentialsResult", fields=("user=name",)),
        Echo(source="upsertions", target="results", item="AlterUserScramCredentialsResult", fields=("user=name",)),
    ),
    "elect_leaders": (
        Echo(
            source="topic_partitions",
            target="replica_election_results",
            item="ReplicaElectionResult",
            fields=("topic",),
            inner=Echo(source="partitions", target="partition_result", item="PartitionResult", fields=("partition_id",)),
        ),
    ),
    "alter_partition_reassignments": (
        Echo(
            source="topics",
            target="responses",
            item="ReassignableTopicResponse",
            fields=("name",),
            inner=Echo(source="partitions", target="partitions", item="ReassignablePartitionResponse", fields=("partition_index",)),
        ),
    ),
    "list_partition_reassignments": (
        Echo(
            source="topics",
            target="topics",
            item="OngoingTopicReassignment",
            fields=("name",),
            inner=Echo(source="partition_indexes", target="partitions", item="OngoingPartitionReassignment", fields=("partition_index",)),
        ),
    ),
    "describe_user_scram_credentials": (Echo(source="users", target="results", item="DescribeUserScramCredentialsResult"),),
    "initialize_share_group_state": (_share_state("InitializeStateResult"),),
    "read_share_group_state": (_share_state("ReadStateResult"),),
    "write_share_group_state": (_share_state("WriteStateResult"),),
    "delete_share_group_state": (_share_state("DeleteStateResult"),),
    "read_share_group_state_summary": (_share_state("ReadStateSummaryResult"),),
}

ADDED_PARTITIONS_BY_TOPIC: Final = Echo(
    source="v3_and_below_topics",
    target="results_by_topic_v3_and_below",
    item="AddPartitionsToTxnTopicResult",
    fields=("name",),
    inner=Echo(
        source="partitions",
        target="results_by_partition",
        item="AddPartitionsToTxnPartitionResult",
        fields=("partition_index",),
        error_field="partition_error_code",
    ),
)
FETCHED_OFFSETS_BY_TOPIC: Final = Echo(
    source="topics",
    target="topics",
    item="OffsetFetchResponseTopic",
    fields=("name",),
    inner=Echo(source="partition_indexes", target="partitions", item="OffsetFetchResponsePartition", fields=("partition_index",)),
)
FETCHED_OFFSETS_BY_GROUP: Final = Echo(source="groups", target="groups", item="OffsetFetchResponseGroup", fields=("group_id",))
# By API key: items that have their own error code, but are not echoed when the whole request fails.
ITEM_ECHOES: Final[Mapping[int, tuple[Echo, ...]]] = {OFFSET_DELETE: (_offset_topic("OffsetDelete"),)}
FOUND_COORDINATORS: Final = Echo(source="coordinator_keys", target="coordinators", item="Coordinator", fields=("key",))


def repeat(echo: Echo, request: object, response: object, *, module: str, version: int, code: ErrorCode, message: str | None) -> None:
    """Fill the list `echo.target` of `response` from `request`."""
    item_type = getattr(import_module(f"odradek.protocol.messages.{module}"), echo.item)
    items = getattr(response, echo.target)
    for element in _elements(request, echo.source):
        item = item_type()
        for field in echo.fields:
            target, _, source = field.partition("=")
            setattr(item, target, element if isinstance(element, int | str) else getattr(element, source or target))
        if hasattr(item, echo.error_field):
            setattr(item, echo.error_field, int(code))
        if hasattr(item, "error_message") and version >= echo.message_version_min:
            item.error_message = message
        if echo.inner is not None:
            repeat(echo.inner, element, item, module=module, version=version, code=code, message=message)
        items.append(item)


def _elements(request: object, source: str) -> Iterable[object]:
    outer, _, inner = source.partition(".")
    elements = getattr(request, outer) or ()
    return (nested for element in elements for nested in getattr(element, inner)) if inner else elements
