"""The address at which a node's companion processes connect to it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from odradek.config.broker.listeners import Endpoint, broker_listeners, inter_broker_listener_name, reachable_endpoints
from odradek.config.broker.quorum_addresses import HostAndPort
from odradek.config.settings import Settings


def own_address(settings: Settings, bound_ports: Mapping[str, int]) -> str:
    """Return host:port with the advertised host name, which is the one in the certificate."""
    endpoint = own_listener(settings, reachable_endpoints(settings, broker_listeners(settings), bound_ports))
    return str(HostAndPort(endpoint.host, endpoint.port))


def own_listener(settings: Settings, endpoints: Sequence[Endpoint]) -> Endpoint:
    """Return the inter-broker listener. A single node may have none, and then uses its first client listener."""
    wanted = inter_broker_listener_name(settings)
    return next((one for one in endpoints if one.name == wanted), endpoints[0])
