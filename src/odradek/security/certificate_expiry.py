"""Finds when the certificates of a keystore or truststore expire, for the warnings, the metric and `odradek doctor`."""

from __future__ import annotations

import datetime
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from odradek.base.errors import ProtocolViolation
from odradek.base.prometheus import Family, Metric, escaped
from odradek.security.certificate_subject import certificate_expiry_ms, certificate_subject
from odradek.security.pem import der_certificates_in

DAY_MS: Final = 86_400_000
WARNING_MS: Final = 30 * DAY_MS
# A larger store is a bundle of public CAs, in which some root is always about to expire.
STORE_CERTIFICATES_MAX: Final = 50

EXPIRY: Final = Metric(
    "odradek_certificate_expiry_timestamp_seconds", ("store", "subject"), "When a certificate that this process presents or trusts expires."
)


class CertificateExpiry(NamedTuple):
    """`store` is a file, or the name of an inline setting."""

    expires_ms: int
    store: str
    subject: str

    @property
    def date(self) -> str:
        return f"{datetime.datetime.fromtimestamp(self.expires_ms // 1_000, datetime.UTC):%Y-%m-%d %H:%M} UTC"

    def is_near(self, now_ms: int) -> bool:
        return self.expires_ms - now_ms < WARNING_MS


def expiries_in(pem: str, store: str) -> list[CertificateExpiry]:
    """One entry per subject: a renewed certificate supersedes its predecessor in the same store."""
    certificates = der_certificates_in(pem)
    if len(certificates) > STORE_CERTIFICATES_MAX:
        return []
    latest: dict[str, int] = {}
    for certificate in certificates:
        try:
            subject, expires_ms = certificate_subject(certificate), certificate_expiry_ms(certificate)
        except ProtocolViolation:
            # OpenSSL decides whether a store is usable.
            continue
        latest[subject] = max(expires_ms, latest.get(subject, expires_ms))
    return [CertificateExpiry(expires_ms, store, subject) for subject, expires_ms in latest.items()]


def expiry_families(expiries: Iterable[CertificateExpiry]) -> Iterator[Family]:
    """The metric, unless there are no certificates."""
    earliest = {(escaped(expiry.store), escaped(expiry.subject)): expiry.expires_ms // 1_000 for expiry in sorted(expiries, reverse=True)}
    if earliest:
        yield EXPIRY, list(earliest.items())
