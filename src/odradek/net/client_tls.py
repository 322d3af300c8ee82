"""Builds the TLS context of an outgoing connection from a client's `ssl.` settings."""

from __future__ import annotations

import ssl
from functools import partial

from odradek.base.errors import Misuse, SettingError
from odradek.config.client import security_settings as setting
from odradek.config.settings import Settings
from odradek.net.cipher_suites import limit_suites, limit_versions
from odradek.net.key_store import KeyStore, read_store
from odradek.net.renewing_tls import RenewingContext
from odradek.security.certificate_expiry import CertificateExpiry, expiries_in
from odradek.security.pem import certificates_in, private_key_in


def tls_context(settings: Settings) -> RenewingContext:
    """Build a client's TLS context, which follows renewals. As in Java, a truststore replaces the system's certificate authorities.

    Raises:
        Misuse: a file cannot be read or is neither PEM nor PKCS12, or the settings contradict each other.
    """
    files = settings[setting.SSL_TRUSTSTORE_LOCATION], settings[setting.SSL_KEYSTORE_LOCATION]
    inline = (settings[setting.SSL_TRUSTSTORE_CERTIFICATES] or "") + (settings[setting.SSL_KEYSTORE_CERTIFICATE_CHAIN] or "")
    return RenewingContext(partial(_load_context, settings), files, partial(client_expiries, settings), inline)


def client_expiries(settings: Settings) -> list[CertificateExpiry]:
    """The certificates in a client's truststore and keystore. Raises SettingError."""
    truststore = settings[setting.SSL_TRUSTSTORE_LOCATION] or setting.SSL_TRUSTSTORE_CERTIFICATES.name
    chain = settings[setting.SSL_KEYSTORE_CERTIFICATE_CHAIN] or ""
    if path := settings[setting.SSL_KEYSTORE_LOCATION]:
        passwords = settings[setting.SSL_KEYSTORE_PASSWORD], settings[setting.SSL_KEY_PASSWORD]
        chain = read_store(path, setting.SSL_KEYSTORE_LOCATION, "PEM", *passwords).certificates
    trusted = expiries_in(truststore_certificates(settings), truststore)
    return trusted + expiries_in(chain, path or setting.SSL_KEYSTORE_CERTIFICATE_CHAIN.name)


def truststore_certificates(settings: Settings) -> str:
    """The truststore as PEM, which is empty if there is none. Raises SettingError."""
    if path := settings[setting.SSL_TRUSTSTORE_LOCATION]:
        return read_store(path, setting.SSL_TRUSTSTORE_LOCATION, "PEM", settings[setting.SSL_TRUSTSTORE_PASSWORD], None).certificates
    return certificates_in(settings[setting.SSL_TRUSTSTORE_CERTIFICATES] or "")


def certificates_context(certificates: str) -> ssl.SSLContext:
    """A client context that trusts these PEM certificates. Raises Misuse."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    try:
        context.load_verify_locations(cadata=certificates)
    except ssl.SSLError as error:
        raise Misuse(f"the CA certificates cannot be used: {error.reason or error}") from error
    return context


def _load_context(settings: Settings) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = bool(settings[setting.SSL_ENDPOINT_IDENTIFICATION_ALGORITHM])
    try:
        limit_versions(context, settings[setting.SSL_ENABLED_PROTOCOLS])
        limit_suites(context, settings[setting.SSL_CIPHER_SUITES])
        _load_truststore(context, settings)
        _load_keystore(context, settings)
    except SettingError as error:
        raise Misuse(str(error)) from error
    except ssl.SSLError as error:
        raise Misuse(f"the certificates cannot be used: {error.reason or error}") from error
    return context


def _load_truststore(context: ssl.SSLContext, settings: Settings) -> None:
    path, text = settings[setting.SSL_TRUSTSTORE_LOCATION], settings[setting.SSL_TRUSTSTORE_CERTIFICATES]
    if path is None and text is None:
        context.load_default_certs()
        return
    if path and text:
        raise Misuse("ssl.truststore.location and ssl.truststore.certificates are both set; remove one")
    if path:
        try:
            # Only OpenSSL itself reads its TRUSTED CERTIFICATE blocks.
            context.load_verify_locations(cafile=path)
        except OSError:
            store = read_store(path, setting.SSL_TRUSTSTORE_LOCATION, "PEM", settings[setting.SSL_TRUSTSTORE_PASSWORD], None)
            context.load_verify_locations(cadata=store.certificates)
    elif certificates := certificates_in(text or ""):
        context.load_verify_locations(cadata=certificates)
    else:
        raise Misuse("the truststore has no certificate in PEM format; check ssl.truststore.certificates or ssl.truststore.location")
    # Every certificate in the truststore is a trust anchor, whether it is self-signed or not.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN


def _load_keystore(context: ssl.SSLContext, settings: Settings) -> None:
    path, password = settings[setting.SSL_KEYSTORE_LOCATION], settings[setting.SSL_KEY_PASSWORD]
    key, chain = settings[setting.SSL_KEYSTORE_KEY], settings[setting.SSL_KEYSTORE_CERTIFICATE_CHAIN]
    if path and (key or chain):
        raise Misuse("ssl.keystore.location and an inline key or certificate chain are both set; remove one")
    if path:
        try:
            # A plain PEM file needs no temporary copy, and so no writable directory.
            context.load_cert_chain(path, password=password or "")
        except OSError:
            read_store(path, setting.SSL_KEYSTORE_LOCATION, "PEM", settings[setting.SSL_KEYSTORE_PASSWORD], password).load_into(context)
    elif key and chain:
        KeyStore(certificates_in(chain), private_key_in(key), password, "").load_into(context)
    elif key or chain:
        raise Misuse("ssl.keystore.key and ssl.keystore.certificate.chain must be set together")
