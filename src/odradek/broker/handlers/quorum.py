"""KRaft requests between replicas of the metadata log: votes, epoch changes, log and snapshot fetches, and voter updates.

They are served only on controller listeners. `raft/wire` documents each version.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.quorum.raft_peers import respond
from odradek.protocol import api_keys

if TYPE_CHECKING:
    from odradek.broker.node import Node
    from odradek.broker.requests.context import RequestContext
    from odradek.protocol.message import Message

QUORUM_KEYS: Final = frozenset(
    {
        api_keys.VOTE,
        api_keys.BEGIN_QUORUM_EPOCH,
        api_keys.END_QUORUM_EPOCH,
        api_keys.FETCH,
        api_keys.FETCH_SNAPSHOT,
        api_keys.UPDATE_RAFT_VOTER,
    }
)


async def handle(node: Node, request: Message, context: RequestContext) -> Message:
    """Return the local replica's response, which may wait for new data."""
    try:
        return await respond(node.quorum, request, context.api_version)
    except RequestRefused as error:
        if error.code == ErrorCode.INCONSISTENT_CLUSTER_ID:
            node.foreign_requests.note(context.client_host, node.clock.monotonic_ms())
        raise
