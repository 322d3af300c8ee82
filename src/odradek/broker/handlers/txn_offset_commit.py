"""TxnOffsetCommit (key 28): a producer commits a group's offsets as part of its transaction.

With transaction version 2 (request version 5 and later), the producer does not send AddOffsetsToTxn, so this handler adds the offsets
partition. For older producers it verifies that the partition was added, so that a fenced producer's late commit is not written (KIP-890).

Version 6: topics are identified by id, and GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH are returned as such (KIP-1319).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, cast

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.identifiers import Uuid
from odradek.broker.handlers.add_offsets_to_txn import add_offsets_partition
from odradek.broker.handlers.group_asking import caller_of
from odradek.broker.requests.context import RequestContext
from odradek.config.broker.log_settings import TRANSACTION_PARTITION_VERIFICATION_ENABLE
from odradek.controller.topic_names import GROUP_METADATA_TOPIC
from odradek.coordinator.group.offsets.commit_request import NotedOffsets
from odradek.coordinator.transaction.transaction import EPOCH_BUMP_VERSION
from odradek.protocol.field_versions import TXN_OFFSET_COMMIT_TOPIC_ID_SINCE
from odradek.protocol.messages.txn_offset_commit import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitRequestTopic,
    TxnOffsetCommitResponse,
    TxnOffsetCommitResponsePartition,
    TxnOffsetCommitResponseTopic,
)

if TYPE_CHECKING:
    from odradek.broker.node import Node

EPOCH_BUMP_VERSION_MIN: Final = 5
ABORTABLE_VERSION_MIN: Final = 4
# Older clients get COORDINATOR_NOT_AVAILABLE instead of COORDINATOR_LOAD_IN_PROGRESS.
LOAD_IN_PROGRESS_VERSION_MIN: Final = 2

# A topic's name and id, and a partition index.
_Partition = tuple[str, Uuid, int]


async def handle(node: Node, request: TxnOffsetCommitRequest, context: RequestContext) -> TxnOffsetCommitResponse:
    """Return an error code for each partition."""
    has_topic_ids = context.api_version >= TXN_OFFSET_COMMIT_TOPIC_ID_SINCE
    codes: dict[_Partition, ErrorCode] = {}
    known: list[TxnOffsetCommitRequestTopic] = []
    for topic in request.topics:
        found = node.image.topics.by_id.get(topic.topic_id) if has_topic_ids else node.image.topics.by_name.get(topic.name)
        if found is not None:
            topic.name, topic.topic_id = found.name, found.id
        code = ErrorCode.UNKNOWN_TOPIC_ID if has_topic_ids and found is None else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        existing = []
        for partition in topic.partitions:
            if found is not None and partition.partition_index in found.partitions:
                existing.append(partition)
            else:
                codes[topic.name, topic.topic_id, partition.partition_index] = code
        if existing:
            known.append(TxnOffsetCommitRequestTopic(topic.name, topic.topic_id, existing))
    if known:
        request.topics = known
        codes.update(await _commit(node, request, context))
    # The partitions that do not exist come first.
    by_topic: dict[tuple[str, Uuid], TxnOffsetCommitResponseTopic] = {}
    for (name, topic_id, index), code in codes.items():
        result = by_topic.get((name, topic_id))
        if result is None:
            result = by_topic[name, topic_id] = TxnOffsetCommitResponseTopic(name, topic_id, [])
        result.partitions.append(TxnOffsetCommitResponsePartition(index, code))
    return TxnOffsetCommitResponse(topics=list(by_topic.values()))


async def _commit(node: Node, request: TxnOffsetCommitRequest, context: RequestContext) -> dict[_Partition, ErrorCode]:
    partitions = [(topic.name, topic.topic_id, it.partition_index) for topic in request.topics for it in topic.partitions]
    if not request.group_id:
        return dict.fromkeys(partitions, ErrorCode.INVALID_GROUP_ID)
    await node.auto_topics.ensure(GROUP_METADATA_TOPIC, context)
    try:
        code = await _join_transaction(node, request, context)
        if code is not ErrorCode.NONE:
            raise RequestRefused(as_commits_say(code, context.api_version))
        caller = caller_of(context)
        response = await node.groups.ask(
            request.group_id, lambda shard, ticket, now: shard.commit_offsets_in_transaction(ticket, request, caller, now)
        )
    except RequestRefused as refused:
        code = refused.code
        if code is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS and context.api_version < LOAD_IN_PROGRESS_VERSION_MIN:
            code = ErrorCode.COORDINATOR_NOT_AVAILABLE
        return dict.fromkeys(partitions, code)
    return dict(zip(partitions, cast(NotedOffsets, response).codes, strict=True))


async def _join_transaction(node: Node, request: TxnOffsetCommitRequest, context: RequestContext) -> ErrorCode:
    """Add the group's offsets partition to the transaction, or verify that it was added."""
    producer = (request.producer_id, request.producer_epoch)
    elsewhere = node.transactions.elsewhere.broker_of(request.transactional_id)
    if elsewhere is not None:
        return await _ask_elsewhere(node, elsewhere, request, is_to_add=context.api_version >= EPOCH_BUMP_VERSION_MIN)
    if context.api_version >= EPOCH_BUMP_VERSION_MIN:
        # If the transaction ends meanwhile, its marker bumps the epoch, and the log rejects offsets written after it.
        return await add_offsets_partition(node, request.transactional_id, producer, request.group_id, client_version=EPOCH_BUMP_VERSION)
    index = node.groups.partition_index_of(request.group_id)
    if index is None:
        return ErrorCode.COORDINATOR_NOT_AVAILABLE
    if not node.configuration[TRANSACTION_PARTITION_VERIFICATION_ENABLE]:
        return ErrorCode.NONE
    return node.transactions.verify_partition(request.transactional_id, producer, (GROUP_METADATA_TOPIC, index))


async def _ask_elsewhere(node: Node, broker_id: int, request: TxnOffsetCommitRequest, *, is_to_add: bool) -> ErrorCode:
    """Like `_join_transaction`, for a transaction coordinator on another broker."""
    index = node.groups.partition_index_of(request.group_id)
    partition = None if index is None else node.partitions.get(GROUP_METADATA_TOPIC, index)
    if partition is None or not partition.is_leader:
        return ErrorCode.NOT_COORDINATOR
    if not is_to_add and not node.configuration[TRANSACTION_PARTITION_VERIFICATION_ENABLE]:
        return ErrorCode.NONE
    producer = (request.producer_id, request.producer_epoch)
    codes = await node.transactions.elsewhere.ask(broker_id, request.transactional_id, producer, [partition], is_to_add=is_to_add)
    return codes[partition.topic, partition.index]


def as_commits_say(code: ErrorCode, version: int) -> ErrorCode:
    """Map a verification error to one that this TxnOffsetCommit version supports (`AddPartitionsToTxnManager`)."""
    if code is ErrorCode.PRODUCER_FENCED:
        return ErrorCode.INVALID_PRODUCER_EPOCH
    if code is ErrorCode.NETWORK_EXCEPTION:
        # The transaction coordinator was unreachable. This error makes clients retry without rediscovering the group coordinator.
        return ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    if code is ErrorCode.TRANSACTION_ABORTABLE and version < ABORTABLE_VERSION_MIN:
        return ErrorCode.INVALID_TXN_STATE
    return code
