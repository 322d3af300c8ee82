"""Certificates for tests: an authority of their own, and whom it has signed, good ones and such as nobody should take."""

from __future__ import annotations

import datetime
from dataclasses import dataclass
from ipaddress import ip_address
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, NoEncryption, PrivateFormat, pkcs12
from cryptography.x509.oid import NameOID

LOOPBACK: Final = "127.0.0.1"
DAY: Final = datetime.timedelta(days=1)


@dataclass(frozen=True, slots=True)
class Certificate:
    """A certificate with its key, and that of who has signed it."""

    key: ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey
    certificate: x509.Certificate
    authority: x509.Certificate

    def pem(self) -> str:
        """Key and chain, as one file."""
        key = self.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        return (key + self.certificate.public_bytes(Encoding.PEM) + self.authority.public_bytes(Encoding.PEM)).decode()

    def pkcs12(self, password: str) -> bytes:
        return pkcs12.serialize_key_and_certificates(
            b"odradek", self.key, self.certificate, [self.authority], BestAvailableEncryption(password.encode())
        )

    def write(self, path: Path) -> str:
        """`pem` in a file; its name."""
        path.write_text(self.pem())
        return str(path)


class Authority:
    """Signs whatever a test wants."""

    def __init__(self, *, has_fixed_sizes: bool = False, has_key_usage: bool = True) -> None:
        """With `has_fixed_sizes`, keys are Ed25519, so that every handshake has the same length and a simulation is repeatable."""
        self._new_key = ed25519.Ed25519PrivateKey.generate if has_fixed_sizes else lambda: ec.generate_private_key(ec.SECP256R1())
        self._digest = None if has_fixed_sizes else hashes.SHA256()
        self._has_key_usage = has_key_usage
        self._key = self._new_key()
        self._name = named("test authority")
        self.certificate = self._sign(self._name, self._key.public_key(), days=90, host=None, is_authority=True)

    def pem(self) -> str:
        return self.certificate.public_bytes(Encoding.PEM).decode()

    def write(self, path: Path) -> str:
        path.write_text(self.pem())
        return str(path)

    def revocation_list(self, *revoked: x509.Certificate) -> bytes:
        start, end = self.certificate.not_valid_before_utc, self.certificate.not_valid_after_utc
        builder = x509.CertificateRevocationListBuilder().issuer_name(self._name).last_update(start).next_update(end)
        for certificate in revoked:
            entry = x509.RevokedCertificateBuilder().serial_number(certificate.serial_number).revocation_date(start)
            builder = builder.add_revoked_certificate(entry.build())
        return builder.sign(self._key, self._digest).public_bytes(Encoding.PEM)

    def issue(
        self, name: str | x509.Name = "odradek", *, host: str = LOOPBACK, days: int = 90, begins: datetime.timedelta = -10 * DAY
    ) -> Certificate:
        """A certificate for `host`; one that has expired where `days` is negative, and is not valid yet where `begins` is not."""
        key = self._new_key()
        subject = named(name) if isinstance(name, str) else name
        return Certificate(
            key, self._sign(subject, key.public_key(), days=days, host=host, is_authority=False, begins=begins), self.certificate
        )

    def _sign(
        self,
        subject: x509.Name,
        key: ec.EllipticCurvePublicKey | ed25519.Ed25519PublicKey,
        *,
        days: int,
        host: str | None,
        is_authority: bool,
        begins: datetime.timedelta = -10 * DAY,
    ) -> x509.Certificate:
        now = datetime.datetime.now(datetime.UTC)
        builder = (
            x509.CertificateBuilder()
            .subject_name(subject)
            .issuer_name(self._name)
            .public_key(key)
            .serial_number(x509.random_serial_number() | 1 << 158)
            .not_valid_before(now + begins)
            .not_valid_after(now + days * DAY)
            .add_extension(x509.BasicConstraints(ca=is_authority, path_length=None), critical=True)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
            .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key()), critical=False)
        )
        if is_authority and self._has_key_usage:
            # Python's default context requires this of a CA.
            usage = x509.KeyUsage(
                digital_signature=True, key_cert_sign=True, crl_sign=True, content_commitment=False, key_encipherment=False,
                data_encipherment=False, key_agreement=False, encipher_only=False, decipher_only=False,
            )  # fmt: skip
            builder = builder.add_extension(usage, critical=True)
        if host is not None:
            name = x509.IPAddress(ip_address(host)) if host[0].isdecimal() else x509.DNSName(host)
            builder = builder.add_extension(x509.SubjectAlternativeName([name]), critical=False)
        return builder.sign(self._key, self._digest)


def named(common_name: str) -> x509.Name:
    """A subject with a common name alone."""
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])
