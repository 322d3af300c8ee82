"""How a client proves who it is on a new connection by what others have issued: OAUTHBEARER (RFC 7628), and GSSAPI (RFC 4752) with the
tickets of Kerberos. Passwords are in `security.sasl.proofs`, because nodes have them too.
"""

from __future__ import annotations

from typing import Protocol

from odradek.base.errors import ProtocolViolation
from odradek.client.errors import ClientError
from odradek.net.kerberos import KEYTAB_OPTION, SERVICE_DEFAULT, SERVICE_OPTION, Keytab, ask_in
from odradek.security.jaas import parse_login_module
from odradek.security.sasl.kerberos import tickets
from odradek.security.sasl.proofs import Dialogue


class AuthenticationFailed(ClientError):
    """The broker does not believe this client, or the other way round."""


class Proof(Protocol):
    """Begins a dialogue for one connection."""

    def __call__(self) -> Dialogue: ...


def bearer(token: str) -> Dialogue:
    """A token that somebody else has signed."""
    refused = yield b"n,,\x01auth=Bearer " + token.encode() + b"\x01\x01"
    if refused:
        # The broker says why, and waits for a last byte before it ends the connection.
        yield b"\x01"
        raise AuthenticationFailed(f"the token was refused: {refused.decode('utf-8', 'replace')}")


def kerberos(host: str, service: str | None = None, login_module: str = "") -> Dialogue:
    """A ticket for `service/host`: from this user's cache or keytab, as `kinit` and KRB5_CLIENT_KTNAME leave them, or by the keytab that
    `login_module` names in Java's notation.

    Raises:
        AuthenticationFailed: there is no ticket, or the broker does not take it.
        Misuse: the library is missing, or the keytab cannot be used.
    """
    options = parse_login_module(login_module).options if login_module else {}
    service = service or options.get(SERVICE_OPTION, SERVICE_DEFAULT)
    keytab = Keytab.named_in(options) if KEYTAB_OPTION in options else None
    try:
        yield from tickets(ask_in(service, host, keytab))
    except ProtocolViolation as violation:
        raise AuthenticationFailed(f"Kerberos gives no way into {service}/{host}: {violation}") from violation
