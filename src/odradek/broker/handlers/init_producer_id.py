"""InitProducerId (key 22): returns a new producer id for an idempotent producer (KIP-98), or the id of a transactional id.

A transactional producer gets an epoch that fences earlier producers with the same transactional id. An open transaction is aborted first,
and the new producer must retry meanwhile.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, cast

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.identifiers import NO_PRODUCER_ID
from odradek.controller.topic_names import TRANSACTION_STATE_TOPIC
from odradek.protocol.messages.init_producer_id import InitProducerIdRequest, InitProducerIdResponse
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.access.permissions import Access
    from odradek.broker.node import Node
    from odradek.broker.requests.context import RequestContext

NO_PRODUCER_EPOCH: Final = -1
# Older clients expect INVALID_PRODUCER_EPOCH for a fenced producer.
PRODUCER_FENCED_VERSION_MIN: Final = 4


async def handle(node: Node, request: InitProducerIdRequest, context: RequestContext) -> InitProducerIdResponse:
    if node.access is not None:
        code = _missing_right(node.access, request, context)
        if code is not ErrorCode.NONE:
            return _refused(code)
    if (request.producer_id == NO_PRODUCER_ID) != (request.producer_epoch == NO_PRODUCER_EPOCH):
        return _refused(ErrorCode.INVALID_REQUEST)
    transactional_id = request.transactional_id
    if transactional_id is None:
        return InitProducerIdResponse(producer_id=await node.producer_ids.next_id(), producer_epoch=0)
    if transactional_id == "":
        return _refused(ErrorCode.INVALID_REQUEST)
    await node.auto_topics.ensure(TRANSACTION_STATE_TOPIC, context)
    await node.transactions.wait_for_completion(transactional_id)
    try:
        fresh_id = await node.transactions.producer_id_for(transactional_id)
        decided = await node.transactions.ask(
            transactional_id, lambda shard, ticket, now: shard.init_producer_id(ticket, request, fresh_id, now)
        )
    except RequestRefused as refused:
        return _refused(refused.code)
    response = cast(InitProducerIdResponse, decided)
    if response.error_code == ErrorCode.PRODUCER_FENCED and context.api_version < PRODUCER_FENCED_VERSION_MIN:
        response.error_code = ErrorCode.INVALID_PRODUCER_EPOCH
    return response


def _missing_right(access: Access, request: InitProducerIdRequest, context: RequestContext) -> ErrorCode:
    """Authorize the request. WRITE on any topic also permits idempotent writes (KIP-679)."""
    name = request.transactional_id
    if name is not None:
        is_allowed = access.may(context, AclOperation.WRITE, ResourceKind.TRANSACTIONAL_ID, name) and (
            not request.enable2_pc or access.may(context, AclOperation.TWO_PHASE_COMMIT, ResourceKind.TRANSACTIONAL_ID, name)
        )
        return ErrorCode.NONE if is_allowed else ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED
    is_allowed = access.suffices(context, AclOperation.IDEMPOTENT_WRITE, ResourceKind.CLUSTER) or access.may_on_any(
        context, AclOperation.WRITE, ResourceKind.TOPIC
    )
    return ErrorCode.NONE if is_allowed else ErrorCode.CLUSTER_AUTHORIZATION_FAILED


def _refused(code: ErrorCode) -> InitProducerIdResponse:
    return InitProducerIdResponse(error_code=code, producer_id=NO_PRODUCER_ID, producer_epoch=NO_PRODUCER_EPOCH)
