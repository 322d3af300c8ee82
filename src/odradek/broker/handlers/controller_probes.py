"""Probes the voters' controller listeners for `odradek cluster status` and `odradek doctor`, which usually cannot reach them."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from odradek.broker.node import Node
from odradek.config.resource_type import ResourceType
from odradek.protocol.messages.describe_configs import (
    DescribeConfigsRequest,
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
    DescribeConfigsResult,
)
from odradek.protocol.node_problems import CONTROLLER_PROBE_PREFIX, controller_probe_key
from odradek.raft.voters import Voter


def voters_to_probe(node: Node, request: DescribeConfigsRequest) -> list[Voter]:
    """The other voters that the request names. Empty for any other DescribeConfigs request."""
    if len(request.resources) != 1:
        return []
    (resource,) = request.resources
    keys = resource.configuration_keys
    if resource.resource_type != ResourceType.BROKER or resource.resource_name != str(node.node_id):
        return []
    if not keys or not all(key.startswith(CONTROLLER_PROBE_PREFIX) for key in keys):
        return []
    raft = node.quorum.node
    voter_ids = [voter_id for voter_id in raft.voter_ids if voter_id != node.node_id and controller_probe_key(voter_id) in keys]
    return [raft.voters.by_node_id[voter_id] for voter_id in voter_ids]


async def probe_voters(node: Node, voters: Sequence[Voter]) -> DescribeConfigsResponse:
    failures = await asyncio.gather(*map(node.quorum.probe, voters))
    entries = [
        DescribeConfigsResourceResult(name=controller_probe_key(voter.key.node_id), value=failure or "", read_only=True)
        for voter, failure in zip(voters, failures, strict=True)
    ]
    result = DescribeConfigsResult(resource_type=ResourceType.BROKER, resource_name=str(node.node_id), configs=entries)
    return DescribeConfigsResponse(results=[result])
