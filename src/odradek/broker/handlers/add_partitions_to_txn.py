"""AddPartitionsToTxn (key 24): a producer adds partitions to its transaction before writing; brokers use it to verify that (KIP-890).

Version 2: a fenced producer gets PRODUCER_FENCED instead of INVALID_PRODUCER_EPOCH.
Version 4: sent by brokers, with several transactions per request, some of them verify-only. Clients stay at version 3.

`broker.transactions.path` serves nearly all requests. Those that are denied, or name an unknown partition or an internal topic, come here.
"""

from __future__ import annotations

from collections.abc import Set
from typing import TYPE_CHECKING

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.requests.context import RequestContext
from odradek.broker.transactions.response import code_for
from odradek.controller.topic_names import is_internal_topic
from odradek.coordinator.transaction.transaction import EPOCH_BUMP_VERSION
from odradek.protocol.field_versions import ADD_PARTITIONS_TO_TXN_TRANSACTIONS_SINCE
from odradek.protocol.messages.add_partitions_to_txn import (
    AddPartitionsToTxnPartitionResult,
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    AddPartitionsToTxnResult,
    AddPartitionsToTxnTopic,
    AddPartitionsToTxnTopicResult,
    AddPartitionsToTxnTransaction,
)
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.access.permissions import Access
    from odradek.broker.node import Node


async def handle(node: Node, request: AddPartitionsToTxnRequest, context: RequestContext) -> AddPartitionsToTxnResponse:
    """Return an error code for each partition."""
    access = node.access
    if context.api_version >= ADD_PARTITIONS_TO_TXN_TRANSACTIONS_SINCE:
        if access is not None and not access.may(context, AclOperation.CLUSTER_ACTION, ResourceKind.CLUSTER):
            return AddPartitionsToTxnResponse(error_code=ErrorCode.CLUSTER_AUTHORIZATION_FAILED)
        results = [
            AddPartitionsToTxnResult(it.transactional_id, await _decide(node, it, client_version=EPOCH_BUMP_VERSION))
            for it in request.transactions
        ]
        return AddPartitionsToTxnResponse(results_by_transaction=results)
    transaction = AddPartitionsToTxnTransaction(
        request.v3_and_below_transactional_id,
        request.v3_and_below_producer_id,
        request.v3_and_below_producer_epoch,
        topics=request.v3_and_below_topics,
    )
    name = transaction.transactional_id
    if access is not None and not access.may(context, AclOperation.WRITE, ResourceKind.TRANSACTIONAL_ID, name):
        partitions = [(topic.name, index) for topic in transaction.topics for index in topic.partitions]
        refused = _results(transaction.topics, dict.fromkeys(partitions, ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED))
        return AddPartitionsToTxnResponse(results_by_topic_v3_and_below=refused)
    hidden = _not_writable(access, transaction.topics, context)
    topics = await _decide(node, transaction, client_version=0, hidden=hidden)
    for result in (it for topic in topics for it in topic.results_by_partition):
        result.partition_error_code = code_for(context.api_version, ErrorCode(result.partition_error_code))
    return AddPartitionsToTxnResponse(results_by_topic_v3_and_below=topics)


def _not_writable(access: Access | None, topics: list[AddPartitionsToTxnTopic], context: RequestContext) -> Set[str]:
    """Return the topics that the client may not write to. No client may write to an internal topic."""
    return {
        topic.name
        for topic in topics
        if is_internal_topic(topic.name)
        or (access is not None and not access.may(context, AclOperation.WRITE, ResourceKind.TOPIC, topic.name))
    }


async def _decide(
    node: Node, it: AddPartitionsToTxnTransaction, *, client_version: int, hidden: Set[str] = frozenset()
) -> list[AddPartitionsToTxnTopicResult]:
    """Add or verify the partitions, and return a code for each. `hidden` are the topics that the client may not write to."""
    partitions = [(topic.name, index) for topic in it.topics for index in topic.partitions]
    unknown = {partition for partition in partitions if node.image.topics.partition(*partition) is None}
    if unknown or hidden:
        # The request is atomic, so the valid partitions are not added either.
        code_by_partition = {
            partition: ErrorCode.TOPIC_AUTHORIZATION_FAILED
            if partition[0] in hidden
            else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            if partition in unknown
            else ErrorCode.OPERATION_NOT_ATTEMPTED
            for partition in partitions
        }
        return _results(it.topics, code_by_partition)
    producer = (it.producer_id, it.producer_epoch)
    if it.verify_only:
        verify = node.transactions.verify_partition
        return _results(it.topics, {partition: verify(it.transactional_id, producer, partition) for partition in partitions})
    try:
        await node.transactions.ask(
            it.transactional_id,
            lambda shard, ticket, now: shard.add_partitions(
                ticket, it.transactional_id, producer, frozenset(partitions), client_version, now
            ),
        )
        code = ErrorCode.NONE
    except RequestRefused as refused:
        code = refused.code
    return _results(it.topics, dict.fromkeys(partitions, code))


def _results(
    topics: list[AddPartitionsToTxnTopic], code_by_partition: dict[tuple[str, int], ErrorCode]
) -> list[AddPartitionsToTxnTopicResult]:
    return [
        AddPartitionsToTxnTopicResult(
            topic.name, [AddPartitionsToTxnPartitionResult(index, code_by_partition[topic.name, index]) for index in topic.partitions]
        )
        for topic in topics
    ]
