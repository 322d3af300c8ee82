"""Diagnoses TLS and SASL failures, and names the settings that fix them."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Mapping
from typing import Final, final

from odradek.base.errors import OdradekError
from odradek.base.quick_dataclass import dataclass
from odradek.cli.doctor.finding import Finding
from odradek.cli.doctor.port_inspection import Spoken, first_response, is_certificate_missing
from odradek.client.connection.connector import Connector, connect_plaintext
from odradek.client.connection.core.address import Address
from odradek.protocol.messages.api_versions import ApiVersionsRequest
from odradek.security.certificate_expiry import CertificateExpiry

# Hints for OpenSSL's certificate verification errors (X509_V_ERR_...).
_UNKNOWN_AUTHORITY: Final = "set ssl.truststore.location to a PEM file with the CA certificate that signed the broker's certificate"
_EXPIRED: Final = "renew the broker's certificate (ssl.keystore.location); if it is still valid, check this machine's clock"
_OTHER_HOST: Final = (
    "use a host name that is in the certificate, add this one to the broker's certificate, or leave "
    "ssl.endpoint.identification.algorithm empty, which trusts every certificate from the CA"
)
_HELP_BY_VERIFY_CODE: Final[Mapping[int, str]] = {
    **dict.fromkeys((2, 18, 19, 20, 21), _UNKNOWN_AUTHORITY),
    **dict.fromkeys((9, 10), _EXPIRED),
    **dict.fromkeys((62, 64), _OTHER_HOST),
}


@final
@dataclass(frozen=True, slots=True)
class ClientLogin:
    """A client's security configuration."""

    connector: Connector
    protocol: str
    mechanism: str = ""
    certificates: tuple[CertificateExpiry, ...] = ()

    @property
    def is_tls(self) -> bool:
        return self.protocol.endswith("SSL")


OPEN: Final = ClientLogin(connect_plaintext, "PLAINTEXT")


def mismatch(address: Address, spoken: Spoken, login: ClientLogin) -> Finding | None:
    """Detect, without connecting, that the client's security protocol or SASL mechanism does not match the listener's."""
    if not spoken.apis:
        # The TLS listener answered no request. It may require a client certificate.
        return (
            None
            if login.is_tls
            else Finding(f"{address} speaks TLS", "set security.protocol to SSL, or to SASL_SSL if it requires a password")
        )
    if not spoken.is_open and not spoken.mechanisms:
        return Finding(
            f"{address} speaks the Kafka protocol, but closes the connection after ApiVersions",
            "it requires SASL (security.protocol=SASL_PLAINTEXT), or this is a controller port: use a broker port",
        )
    if login.protocol != spoken.protocol:
        wants = [] if spoken.is_tls == login.is_tls else ["speaks TLS" if spoken.is_tls else "does not speak TLS"]
        if bool(spoken.mechanisms) != login.protocol.startswith("SASL"):
            wants.append(f"requires authentication with {' or '.join(spoken.mechanisms)}" if spoken.mechanisms else "does not use SASL")
        more = (
            ""
            if login.mechanism or not spoken.mechanisms
            else f", sasl.mechanism to {spoken.mechanisms[0]}, and sasl.username and sasl.password to yours"
        )
        return Finding(f"{address} {' and '.join(wants)}", f"set security.protocol to {spoken.protocol}{more}")
    if login.mechanism and login.mechanism not in spoken.mechanisms:
        return Finding(
            f"{address} supports the SASL mechanism {' or '.join(spoken.mechanisms)}, not {login.mechanism}",
            f"set sasl.mechanism to {spoken.mechanisms[0]}",
        )
    return None


async def login_ailment(address: Address, spoken: Spoken, login: ClientLogin, timeout_s: float) -> Finding | None:
    """Connect and authenticate as the client would. Returns None on success."""
    if login.protocol == OPEN.protocol:
        return None
    try:
        async with asyncio.timeout(timeout_s):
            reader, writer = await login.connector(address)
        try:
            # With TLS 1.3, a missing client certificate is reported only after the handshake.
            if await first_response(reader, writer, ApiVersionsRequest(), timeout_s):
                return None
        finally:
            writer.close()
    except TimeoutError:
        return Finding(f"{address} does not respond to this client within {timeout_s:g} s", "check security.protocol")
    except (OSError, OdradekError) as error:
        return _explained(address, error, login)
    return (
        _no_certificate(address) if spoken.is_certificate_wanted else Finding(f"{address} closes the connection", "check the broker's log")
    )


def _explained(address: Address, error: Exception, login: ClientLogin) -> Finding:
    cause = error.__cause__ if isinstance(error.__cause__, ssl.SSLError) else error
    if isinstance(cause, ssl.SSLCertVerificationError):
        help_line = _HELP_BY_VERIFY_CODE.get(cause.verify_code, "inspect it: openssl s_client -showcerts -connect " + str(address))
        return Finding(f"{address} has a certificate that this client does not accept: {cause.verify_message.rstrip('.')}", help_line)
    if isinstance(cause, ssl.SSLError) and is_certificate_missing(cause):
        return _no_certificate(address)
    if login.mechanism and isinstance(error, OdradekError):
        return Finding(f"{address} failed to authenticate this client: {error}", "check sasl.username and sasl.password")
    return Finding(f"{address} failed to authenticate this client: {error}", "check security.protocol")


def _no_certificate(address: Address) -> Finding:
    return Finding(
        f"{address} requires a trusted client certificate",
        "set ssl.keystore.location to a PEM file with key and certificate, signed by a CA in the broker's truststore",
    )
