"""Creates a self-signed certificate authority (CA), and issues node and user certificates with it.

Requires the `cryptography` library.
"""

from __future__ import annotations

import datetime
from collections.abc import Collection
from ipaddress import ip_address
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
    pkcs12,
)
from cryptography.x509.oid import ExtendedKeyUsageOID

# Every client has a copy of the CA certificate, so it should outlive the cluster. Node certificates are renewed automatically.
AUTHORITY_VALID: Final = datetime.timedelta(days=3650)
# The longest validity that browsers accept.
VALID: Final = datetime.timedelta(days=398)
RENEWED_DAYS_BEFORE: Final = 30
# A running node renews earlier, so that the warnings of the last 30 days appear only if it cannot.
RENEWAL_LEAD: Final = datetime.timedelta(days=60)
_NAME: Final = "odradek"


def is_good(certificate: bytes, hosts: Collection[str], now: datetime.datetime) -> bool:
    """Whether a PEM certificate covers `hosts` and is not yet due for renewal."""
    current = x509.load_pem_x509_certificate(certificate)
    is_lasting = current.not_valid_after_utc - now > datetime.timedelta(days=RENEWED_DAYS_BEFORE)
    if not is_lasting or not hosts:
        return is_lasting
    known = current.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    return all(_named(host) in known for host in hosts)


def new_authority(now: datetime.datetime) -> tuple[str, str]:
    """Return the key and certificate of a new CA in PEM."""
    key = ec.generate_private_key(ec.SECP256R1())
    # A unique name lets a client that trusts two clusters distinguish their CAs.
    subject = _subject(f"{_NAME} authority {x509.random_serial_number() >> 128:08x}")
    certificate = (
        _builder(subject, subject, key.public_key(), now, now + AUTHORITY_VALID)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_usage(signs_certificates=True), critical=True)
        .sign(key, hashes.SHA256())
    )
    return _key_text(key), _text(certificate)


def issued(
    authority: bytes, hosts: Collection[str], now: datetime.datetime, *, name: str | x509.Name = _NAME, valid: datetime.timedelta = VALID
) -> tuple[str, str]:
    """Return a new key and certificate in PEM, for a node at `hosts`, or for a user if `hosts` is empty.

    `authority` holds the CA's key and certificate. The new certificate expires no later than the CA's.

    Raises:
        ValueError: `authority` has no usable signing key, or has expired.
    """
    try:
        signing = load_pem_private_key(authority, None)
    except TypeError as error:
        raise ValueError("its key has a password") from error
    if not isinstance(signing, ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey):
        raise ValueError("its key is of an unsupported type")
    issuer = x509.load_pem_x509_certificate(authority)
    if issuer.public_key() != signing.public_key():
        raise ValueError("its key belongs to another certificate")
    if issuer.not_valid_after_utc <= now:
        raise ValueError(f"it expired on {issuer.not_valid_after_utc:%Y-%m-%d}")
    key = ec.generate_private_key(ec.SECP256R1())
    # Nodes are clients of each other.
    purposes = [ExtendedKeyUsageOID.CLIENT_AUTH, *([ExtendedKeyUsageOID.SERVER_AUTH] if hosts else [])]
    subject = _subject(name) if isinstance(name, str) else name
    builder = (
        _builder(subject, issuer.subject, key.public_key(), now, min(now + valid, issuer.not_valid_after_utc))
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_usage(signs_certificates=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signing.public_key()), critical=False)
    )
    if hosts:
        builder = builder.add_extension(x509.SubjectAlternativeName([_named(host) for host in hosts]), critical=False)
    return _key_text(key), _text(builder.sign(signing, hashes.SHA256()))


def renewed_if_due(keystore: bytes, authority: bytes, now: datetime.datetime) -> str | None:
    """Return the successor of a PEM key and certificate, or None if it is too early or the CA expires no later. Raises ValueError."""
    current, issuer = x509.load_pem_x509_certificate(keystore), x509.load_pem_x509_certificate(authority)
    if current.not_valid_after_utc - now > RENEWAL_LEAD or issuer.not_valid_after_utc <= current.not_valid_after_utc:
        return None
    if current.issuer != issuer.subject:
        raise ValueError(f"another CA issued it: {current.issuer.rfc4514_string()}")
    return reissued(keystore, authority, now)


def reissued(keystore: bytes, authority: bytes, now: datetime.datetime) -> str:
    """Return a new key and certificate for the subject and hosts of the PEM certificate in `keystore`. Raises ValueError."""
    current = x509.load_pem_x509_certificate(keystore)
    hosts = []
    for extension in current.extensions:
        if isinstance(names := extension.value, x509.SubjectAlternativeName):
            hosts += [*names.get_values_for_type(x509.DNSName), *map(str, names.get_values_for_type(x509.IPAddress))]
    return "".join(issued(authority, hosts, now, name=current.subject))


def expiry_of(certificate: str) -> datetime.datetime:
    """Return the expiry time of a PEM certificate."""
    return x509.load_pem_x509_certificate(certificate.encode()).not_valid_after_utc


def as_pkcs12(name: str, key: str, chain: str, password: str) -> bytes:
    """Convert a PEM key and certificate chain to PKCS#12."""
    private = load_pem_private_key(key.encode(), None)
    assert isinstance(private, ec.EllipticCurvePrivateKey)
    certificate, *others = x509.load_pem_x509_certificates(chain.encode())
    encryption = BestAvailableEncryption(password.encode())
    return pkcs12.serialize_key_and_certificates(name.encode(), private, certificate, others, encryption)


def _builder(
    subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePublicKey, now: datetime.datetime, until: datetime.datetime
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - datetime.timedelta(days=1))
        .not_valid_after(until)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
    )


def _usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        crl_sign=False,
        encipher_only=False,
        decipher_only=False,
    )


def _subject(name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])


def _key_text(key: ec.EllipticCurvePrivateKey) -> str:
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()


def _text(certificate: x509.Certificate) -> str:
    return certificate.public_bytes(Encoding.PEM).decode()


def _named(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(host))
    except ValueError:
        return x509.DNSName(host)
