"""Translates OpenSSL's handshake errors into messages that an operator can act on."""

from __future__ import annotations

import ssl
from collections.abc import Mapping
from typing import Final

_NO_TLS: Final = "the peer does not use TLS: it needs security.protocol=SSL, or SASL_SSL on a SASL listener"
_NO_COMMON: Final = "the two sides have no TLS version or cipher in common (ssl.enabled.protocols)"
_NOT_ACCEPTED: Final = (
    "the peer does not accept our certificate: it may name another host, be signed by an untrusted CA, or not be valid yet by the peer's "
    "clock"
)
# X509_V_ERR_CERT_NOT_YET_VALID and X509_V_ERR_CERT_HAS_EXPIRED.
_NOT_NOW: Final = frozenset({9, 10})
_SENTENCES: Final[Mapping[str, str]] = {
    "HTTP_REQUEST": "the peer speaks HTTP, not TLS",
    "WRONG_VERSION_NUMBER": _NO_TLS,
    "UNKNOWN_PROTOCOL": _NO_TLS,
    "PACKET_LENGTH_TOO_LONG": _NO_TLS,
    "RECORD_LAYER_FAILURE": _NO_TLS,
    "UNSUPPORTED_PROTOCOL": _NO_COMMON,
    "NO_SHARED_CIPHER": _NO_COMMON,
    "TLSV1_ALERT_PROTOCOL_VERSION": _NO_COMMON,
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "the peer presented no certificate, but ssl.client.auth=required needs one",
    "TLSV1_ALERT_UNKNOWN_CA": "the peer does not trust the CA of our certificate: add it to the peer's truststore",
    "SSLV3_ALERT_CERTIFICATE_EXPIRED": "the peer reports that our certificate has expired: renew it, or check both clocks",
    "SSLV3_ALERT_BAD_CERTIFICATE": _NOT_ACCEPTED,
    "SSLV3_ALERT_CERTIFICATE_UNKNOWN": _NOT_ACCEPTED,
    "TLSV13_ALERT_CERTIFICATE_REQUIRED": "the peer requires a certificate, but ssl.keystore.location is not set here",
}


class TlsFailure(ConnectionError):
    """One side rejected the other. A peer that just closes the connection, as TCP health checks do, is not such a failure."""


def clock_hint(error: ssl.SSLCertVerificationError) -> str:
    """Return a hint about clock skew if the certificate is expired or not yet valid."""
    return "; if it should be valid, compare the clocks of both machines" if error.verify_code in _NOT_NOW else ""


def refusal_of(error: ssl.SSLError) -> ConnectionError:
    """Convert an OpenSSL error to the error that the transport logs."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return TlsFailure(f"the peer's certificate is not accepted: {error.verify_message}{clock_hint(error)}")
    if isinstance(error, ssl.SSLEOFError | ssl.SSLZeroReturnError):
        return ConnectionError("the peer closed the connection during the TLS handshake: it may not accept our certificate")
    reason = error.reason or ""
    return TlsFailure(f"TLS handshake failed: {_SENTENCES.get(reason, reason.lower().replace('_', ' ') or str(error))}")
