"""Probes other brokers at a peer's request (`replicas.reachability`), and steers admin clients away from those that fail."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Sequence
from typing import Final

from odradek.base.errors import ProtocolViolation
from odradek.broker.node import Node
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.replicas.reachability import KEY_PREFIX, PROBE_TIMEOUT_S, WITNESSES_COUNT, probe_key
from odradek.config.resource_type import ResourceType
from odradek.protocol.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from odradek.protocol.messages.describe_configs import (
    DescribeConfigsRequest,
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
    DescribeConfigsResult,
)

# How long a broker is not reported as the controller after a failed probe.
AVOIDED_MS: Final = 10_000


def brokers_to_probe(node: Node, request: DescribeConfigsRequest) -> list[int]:
    """The registered brokers that the request names. Empty for any other DescribeConfigs request."""
    if len(request.resources) != 1:
        return []
    (resource,) = request.resources
    keys = resource.configuration_keys or ()
    if resource.resource_type != ResourceType.BROKER or resource.resource_name != str(node.node_id) or len(keys) > WITNESSES_COUNT:
        return []
    # A node that is only a controller has no connections to the brokers.
    if not any(key.startswith(KEY_PREFIX) for key in keys) or node.problems is None:
        return []
    return [broker_id for broker_id in node.image.cluster.brokers if probe_key(broker_id) in keys]


async def probe_brokers(node: Node, broker_ids: Sequence[int]) -> DescribeConfigsResponse:
    """Report whether this node reaches each of the brokers."""

    async def entry_of(broker_id: int) -> DescribeConfigsResourceResult:
        is_reached = await _reaches(node.brokers, broker_id)
        if not is_reached:
            node.failed_probes_ms[broker_id] = node.clock.monotonic_ms()
        return DescribeConfigsResourceResult(name=probe_key(broker_id), value=str(is_reached).lower(), read_only=True)

    entries = await asyncio.gather(*map(entry_of, broker_ids))
    result = DescribeConfigsResult(resource_type=ResourceType.BROKER, resource_name=str(node.node_id), configs=entries)
    return DescribeConfigsResponse(results=[result])


def choose_reachable(node: Node, broker_ids: Sequence[int]) -> int:
    """A random one of the brokers. Those that have just failed a probe are the last resort."""
    since_ms = node.clock.monotonic_ms() - AVOIDED_MS
    reachable = [broker_id for broker_id in broker_ids if node.failed_probes_ms.get(broker_id, since_ms) <= since_ms]
    return node.rng.choice(reachable or broker_ids)


async def _reaches(brokers: BrokerPeers, broker_id: int) -> bool:
    """A broker that rejects the TLS handshake or the credentials has been reached."""
    request = ApiVersionsRequest(client_software_name="odradek-node", client_software_version="1")
    try:
        await brokers.probe(broker_id, request, ApiVersionsResponse, PROBE_TIMEOUT_S)
    except TimeoutError, ConnectionRefusedError:
        return False
    except OSError as error:
        return error.errno not in (errno.EHOSTUNREACH, errno.ENETUNREACH)
    except ProtocolViolation:
        return True
    return True
