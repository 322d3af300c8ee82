"""Resolves the broker addresses to advertise to a client, for the listener that it uses."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, final

from odradek.config.broker.listeners import ADVERTISED_LISTENER, WILDCARD_HOSTS, advertised_listeners, broker_listeners
from odradek.net.loopback import is_loopback

if TYPE_CHECKING:
    from odradek.broker.requests.context import RequestContext
    from odradek.config.broker.listeners import Endpoint
    from odradek.config.settings import Settings
    from odradek.metadata.cluster import BrokerRegistration


def fixed_endpoints(settings: Settings) -> dict[str, Endpoint]:
    """Return the listeners whose advertised host does not depend on the client, by name.

    These are `advertised.listeners`, and the TLS listeners on one host other than loopback. A client verifies the certificate against the
    advertised host, and a certificate for a name rarely has that name's IP addresses too.
    """
    fixed = {}
    for endpoint in broker_listeners(settings):
        if endpoint.security_protocol.has_tls and endpoint.host not in WILDCARD_HOSTS and not is_loopback(endpoint.host):
            fixed[endpoint.name] = endpoint
    return fixed | {endpoint.name: endpoint for endpoint in advertised_listeners(settings)}


@final
class ClientEndpoints:
    """The addresses that one node advertises to its clients.

    `advertised` is the result of `fixed_endpoints`. For other listeners, a single broker (`is_alone`)
    advertises the address that the client connected to, which is known to work. In a larger cluster all brokers must advertise the same
    addresses, because some clients close a connection when its broker's address changes.
    """

    __slots__ = ("_advertised", "_is_alone", "_node_id")

    def __init__(self, node_id: int, advertised: Mapping[str, Endpoint], is_alone: Callable[[], bool]) -> None:
        self._node_id = node_id
        self._advertised = advertised
        self._is_alone = is_alone

    def of(self, broker: BrokerRegistration, context: RequestContext) -> tuple[str, int] | None:
        """Return the host and port of `broker` for this client, or None if the broker lacks the client's listener."""
        endpoint = broker.listeners.get(context.listener_name)
        if endpoint is None and context.listener_name == ADVERTISED_LISTENER and len(broker.listeners) == 1:
            # That broker runs without `--advertise`, so its only listener is the one for clients.
            (endpoint,) = broker.listeners.values()
        if broker.node_id == self._node_id and self._is_alone():
            advertised = self._advertised.get(context.listener_name)
            if advertised is None:
                return (context.dialled_host, context.dialled_port)
            if advertised.host in WILDCARD_HOSTS and endpoint is not None:
                return (context.dialled_host, endpoint.port)
        return None if endpoint is None else (endpoint.host, endpoint.port)
