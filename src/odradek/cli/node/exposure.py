"""Who can reach a node that `odradek up` starts: one sentence where that is more than this machine and nobody has to log in."""

from __future__ import annotations

from ipaddress import ip_address

from odradek.config.broker.listeners import LOCALHOST, Endpoint, SecurityProtocol, broker_listeners
from odradek.config.broker.table import SSL_CLIENT_AUTH
from odradek.config.settings import Settings


def exposure_notice(settings: Settings) -> str | None:
    """A warning; None where only this machine reaches the node, or everybody says who they are."""
    open_listeners = [
        endpoint for endpoint in broker_listeners(settings) if _is_far_reaching(endpoint.host) and _is_open(settings, endpoint)
    ]
    if not open_listeners:
        return None
    endpoint = open_listeners[0]
    where = f"port {endpoint.port} of {endpoint.host or 'this machine'}"
    return (
        f"everybody who can reach {where} can read, write and delete everything here: listener {endpoint.name} asks for no login. "
        "`odradek up --secure` makes a user and a certificate; docs/security.md has the rest"
    )


def _is_open(settings: Settings, endpoint: Endpoint) -> bool:
    if endpoint.security_protocol.has_sasl:
        return False
    is_encrypted = endpoint.security_protocol is SecurityProtocol.SSL
    return not is_encrypted or settings.of_listener(endpoint.name, SSL_CLIENT_AUTH) != "required"


def _is_far_reaching(host: str) -> bool:
    """Whether other machines may get to a listener on `host`."""
    if host.lower() == LOCALHOST:
        return False
    try:
        return not ip_address(host).is_loopback
    except ValueError:
        # Every interface, or a name, which is rarely one of loopback.
        return True
