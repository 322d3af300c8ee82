"""Checks that the other nodes will accept a controller's certificate, with a TLS handshake in memory.

The controller listener reuses the broker's certificate, which may not name the host in `--controllers`. Its principal may also have had
ACLs instead of an entry in `super.users`. Either mistake would otherwise appear only after the old cluster has been stopped.
"""

from __future__ import annotations

import ssl
from contextlib import suppress
from typing import Final

from odradek.base.identifiers import NodeId
from odradek.broker.authentication.tls_contexts import dialling_context, listener_context, principal_source
from odradek.config.broker.listeners import controller_listeners
from odradek.config.broker.own_settings import SUPER_USERS
from odradek.config.broker.quorum_addresses import parse_voters
from odradek.config.broker.table import AUTHORIZER_CLASS_NAME, CONTROLLER_QUORUM_VOTERS, NODE_ID
from odradek.config.settings import Settings
from odradek.net.tls_refusal import TlsFailure

# A TLS 1.2 handshake takes two round trips, and the client then reads the last message.
_HANDSHAKE_ROUNDS: Final = 3


def certificate_problem(settings: Settings) -> str | None:
    """Return the reason why the quorum could not form, or None. The stores must be readable. They stand in for those of the other nodes."""
    endpoint = next(iter(controller_listeners(settings)), None)
    address = parse_voters(settings[CONTROLLER_QUORUM_VOTERS]).get(NodeId(settings[NODE_ID]))
    if endpoint is None or address is None or not endpoint.security_protocol.has_tls:
        return None
    try:
        certificate = _client_certificate(settings, endpoint.name, address[0])
        if certificate is None or endpoint.security_protocol.has_sasl or not settings[AUTHORIZER_CLASS_NAME]:
            return None
        principal = principal_source(settings, endpoint.name)(certificate)
    except (ssl.SSLError, TlsFailure) as error:
        reason = error.verify_message if isinstance(error, ssl.SSLCertVerificationError) else str(error)
        return (
            f"nodes could not connect to the listener {endpoint.name} at {address[0]}: {reason.rstrip('.')}; use a host name of the "
            f"certificate in --controllers, or give the listener other stores with --set listener.name.{endpoint.name.lower()}.ssl.*"
        )
    if principal in (user.strip() for user in settings[SUPER_USERS].split(";")):
        return None
    return f"super.users must contain {principal}, because controllers connect to each other before they load ACLs; add it with --set"


def _client_certificate(settings: Settings, listener_name: str, host: str) -> bytes | None:
    """Connect the node to itself, and return the certificate that the listener receives, if it requests one."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = dialling_context(settings, listener_name)[0].wrap_bio(to_client, to_server, server_hostname=host)
    server = listener_context(settings, listener_name)[0].wrap_bio(to_server, to_client, server_side=True)
    for side in (client, server) * _HANDSHAKE_ROUNDS:
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    return server.getpeercert(binary_form=True)
