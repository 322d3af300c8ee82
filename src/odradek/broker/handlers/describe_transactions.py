"""DescribeTransactions (key 65): the coordinator's state for transactional ids (KIP-664)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.requests.context import RequestContext
from odradek.coordinator.transaction.transaction import TransactionState as State
from odradek.protocol.messages.describe_transactions import (
    DescribeTransactionsRequest,
    DescribeTransactionsResponse,
    TopicData,
    TransactionState,
)
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.node import Node

# As in Kafka, a transaction is complete only once the record of that is committed.
_STATE_BEFORE: Final = {State.COMPLETE_COMMIT: State.PREPARE_COMMIT, State.COMPLETE_ABORT: State.PREPARE_ABORT}


def handle(node: Node, request: DescribeTransactionsRequest, context: RequestContext) -> DescribeTransactionsResponse:
    """One description for each id."""
    described = [_describe(node, it) for it in request.transactional_ids]
    access = node.access
    if access is not None:
        for state in described:
            state.topics = [it for it in state.topics if access.can(context, AclOperation.DESCRIBE, ResourceKind.TOPIC, it.topic)]
    return DescribeTransactionsResponse(transaction_states=described)


def _describe(node: Node, transactional_id: str) -> TransactionState:
    described = TransactionState(transactional_id=transactional_id)
    if not transactional_id:
        described.error_code = ErrorCode.INVALID_REQUEST
        return described
    try:
        transaction = node.transactions.peek(transactional_id).get(transactional_id)
    except RequestRefused as refused:
        described.error_code = refused.code
        return described
    if transaction is None:
        described.error_code = ErrorCode.TRANSACTIONAL_ID_NOT_FOUND
        return described
    by_topic: dict[str, list[int]] = {}
    for topic, index in sorted(transaction.partitions):
        by_topic.setdefault(topic, []).append(index)
    described.transaction_state = transaction.state.label
    if transaction.state in _STATE_BEFORE and not node.transactions.is_committed(transactional_id):
        described.transaction_state = _STATE_BEFORE[transaction.state].label
    described.transaction_timeout_ms = transaction.timeout_ms
    described.transaction_start_time_ms = transaction.start_ms
    described.producer_id = transaction.producer_id
    described.producer_epoch = transaction.epoch
    described.topics = [TopicData(topic, indexes) for topic, indexes in by_topic.items()]
    return described
