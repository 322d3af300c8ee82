"""The host name that this node advertises to other nodes when its settings specify none."""

from __future__ import annotations

import socket
from collections.abc import Iterable, Mapping
from functools import cache, partial

from odradek.config.broker.listeners import LOCALHOST, Endpoint, reachable_endpoints
from odradek.config.broker.node_settings import CONTROLLER_QUORUM_BOOTSTRAP_SERVERS, CONTROLLER_QUORUM_VOTERS
from odradek.config.broker.quorum_addresses import parse_bootstrap_servers, parse_voters
from odradek.config.settings import Settings
from odradek.net.loopback import is_loopback


def registered_endpoints(settings: Settings, endpoints: Iterable[Endpoint], bound_ports: Mapping[str, int]) -> list[Endpoint]:
    """Like `reachable_endpoints`, for other nodes of the cluster."""
    return reachable_endpoints(settings, endpoints, bound_ports, partial(machine_name, settings))


def machine_name(settings: Settings) -> str:
    """Return the fully qualified host name, as Apache Kafka does, or `localhost` if every controller has a loopback address."""
    controllers = [*parse_voters(settings[CONTROLLER_QUORUM_VOTERS]).values()]
    controllers += parse_bootstrap_servers(settings[CONTROLLER_QUORUM_BOOTSTRAP_SERVERS])
    return LOCALHOST if all(is_loopback(one.host) for one in controllers) else full_name()


@cache
def full_name() -> str:
    """Cached, because the lookup takes seconds when DNS does not respond."""
    return socket.getfqdn()
