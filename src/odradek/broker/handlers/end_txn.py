"""EndTxn (key 26): a producer commits or aborts its transaction.

Version 2: a fenced producer gets PRODUCER_FENCED instead of INVALID_PRODUCER_EPOCH.
Version 5: the producer epoch is bumped at the end of every transaction (KIP-890), and returned in the response.

`broker.transactions.path` serves nearly all requests. Those that need a new producer id come here.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from odradek.base.errors import RequestRefused
from odradek.base.identifiers import NO_PRODUCER_ID
from odradek.broker.requests.context import RequestContext
from odradek.broker.transactions.response import code_for
from odradek.coordinator.transaction.ending import ProducerAfterEnd
from odradek.coordinator.transaction.transaction import EPOCH_BUMP_VERSION
from odradek.protocol.field_versions import END_TXN_RESPONSE_PRODUCER_ID_SINCE
from odradek.protocol.messages.end_txn import EndTxnRequest, EndTxnResponse

if TYPE_CHECKING:
    from odradek.broker.node import Node


async def handle(node: Node, request: EndTxnRequest, context: RequestContext) -> EndTxnResponse:
    transactional_id = request.transactional_id
    client_version = EPOCH_BUMP_VERSION if context.api_version >= END_TXN_RESPONSE_PRODUCER_ID_SINCE else 0
    try:
        fresh_id = NO_PRODUCER_ID
        if client_version >= EPOCH_BUMP_VERSION and node.transactions.ends_with_other_producer_id(transactional_id):
            fresh_id = await node.producer_ids.next_id()
        response = await node.transactions.ask(
            transactional_id,
            lambda shard, ticket, now: shard.end(
                ticket,
                transactional_id,
                (request.producer_id, request.producer_epoch),
                is_commit=request.committed,
                client_version=client_version,
                fresh_producer_id=fresh_id,
                now=now,
            ),
        )
    except RequestRefused as refused:
        return EndTxnResponse(error_code=code_for(context.api_version, refused.code))
    after = cast(ProducerAfterEnd, response)
    return EndTxnResponse(producer_id=after.producer_id, producer_epoch=after.epoch)
