"""The report of a node that has started serving. `broker.main` produces it, and `cli` prints it."""

from __future__ import annotations

from collections.abc import Mapping

from odradek.base.quick_dataclass import dataclass
from odradek.broker.loopback import dialable
from odradek.config.broker.listeners import WILDCARD_HOSTS, advertised_listeners, broker_listeners
from odradek.config.settings import Settings


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadyReport:
    """`client_addresses` has the host:port of every client listener, with the bound port in place of port 0.

    `metrics_address` is the metrics URL, if metrics are enabled.
    """

    node_id: int
    cluster_id: str
    client_addresses: tuple[str, ...]
    log_directories: tuple[str, ...]
    metrics_address: str | None = None


def client_addresses(settings: Settings, bound_ports: Mapping[str, int]) -> tuple[str, ...]:
    """Return the address of each client listener. For a listener on all interfaces, that is the advertised address if it has one."""
    advertised = {endpoint.name: endpoint for endpoint in advertised_listeners(settings) if endpoint.host not in WILDCARD_HOSTS}
    addresses = []
    for listener in broker_listeners(settings):
        host, port = listener.host, bound_ports[listener.name]
        if host in WILDCARD_HOSTS and listener.name in advertised:
            host = advertised[listener.name].host
            port = advertised[listener.name].port or port
        addresses.append(f"{dialable(host)}:{port}")
    return tuple(addresses)
