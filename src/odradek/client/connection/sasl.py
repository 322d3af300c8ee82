"""The client side of the token-based SASL mechanisms: OAUTHBEARER (RFC 7628) and GSSAPI (Kerberos, RFC 4752).

The password mechanisms are in `security.sasl.proofs`, because nodes use them too.
"""

from __future__ import annotations

from typing import Protocol

from odradek.base.errors import ProtocolViolation
from odradek.client.errors import AuthenticationFailed, CredentialsRejected
from odradek.net.kerberos import KEYTAB_OPTION, SERVICE_DEFAULT, SERVICE_OPTION, Keytab, ask_in
from odradek.security.jaas import parse_login_module
from odradek.security.sasl.kerberos import tickets
from odradek.security.sasl.proofs import Dialogue


class Proof(Protocol):
    """Starts the SASL exchange for one connection."""

    def __call__(self) -> Dialogue: ...


def bearer(token: str) -> Dialogue:
    """Authenticate with an OAUTHBEARER token."""
    refused = yield b"n,,\x01auth=Bearer " + token.encode() + b"\x01\x01"
    if refused:
        # The broker sends the reason, and waits for one more byte before it closes the connection.
        yield b"\x01"
        raise CredentialsRejected(f"the token was rejected: {refused.decode('utf-8', 'replace')}")


def kerberos(host: str, service: str | None = None, login_module: str = "") -> Dialogue:
    """Authenticate with a Kerberos ticket for `service/host`.

    The credentials come from the keytab in the JAAS `login_module`, or else from the user's ticket cache (`kinit`) or KRB5_CLIENT_KTNAME.

    Raises:
        AuthenticationFailed: no ticket is available, or the broker rejects it.
        Misuse: the Kerberos library is missing, or the keytab is unusable.
    """
    options = parse_login_module(login_module).options if login_module else {}
    service = service or options.get(SERVICE_OPTION, SERVICE_DEFAULT)
    keytab = Keytab.named_in(options) if KEYTAB_OPTION in options else None
    try:
        yield from tickets(ask_in(service, host, keytab))
    except ProtocolViolation as violation:
        raise AuthenticationFailed(f"Kerberos authentication to {service}/{host} failed: {violation}") from violation
