"""Stops a voter whose identity another process has. The two could vote for different leaders in one epoch."""

from __future__ import annotations

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import StartRefused
from odradek.config.broker.quorum_addresses import HostAndPort
from odradek.raft.events import ResponseReceived
from odradek.raft.messages import UpdateVoterResponse
from odradek.raft.node import RaftNode


def check_not_duplicate(node: RaftNode, outcome: ResponseReceived) -> None:
    """Raises StartRefused if the leader has rejected this node's address because of a second process (`raft.endpoint_check`)."""
    response = outcome.response
    if not isinstance(response, UpdateVoterResponse) or response.error is not ErrorCode.DUPLICATE_VOTER:
        return
    stored = node.voters.by_node_id.get(node.key.node_id)
    where = "" if stored is None else f" at {HostAndPort(stored.endpoints[0].host, stored.endpoints[0].port)}"
    raise StartRefused(
        f"another process{where} runs as node {node.key.node_id}, so one of the two data directories is a copy. "
        "Stop that process to run the node here, or make this directory a separate cluster with `odradek cluster fork`"
    )
