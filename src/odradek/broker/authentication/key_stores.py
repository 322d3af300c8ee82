"""Loads keys and certificates from `ssl.keystore.*` and `ssl.truststore.*`. The format, PEM or PKCS#12, is detected from the file.

JKS files are rejected with the command that converts them. PKCS#12 requires the `cryptography` library.
"""

from __future__ import annotations

import os
import ssl
import tempfile
from dataclasses import dataclass
from typing import Final, final

from odradek.base.errors import SettingError
from odradek.base.install_hint import install_command
from odradek.config.broker.table import (
    SSL_KEY_PASSWORD,
    SSL_KEYSTORE_CERTIFICATE_CHAIN,
    SSL_KEYSTORE_KEY,
    SSL_KEYSTORE_LOCATION,
    SSL_KEYSTORE_PASSWORD,
    SSL_KEYSTORE_TYPE,
    SSL_TRUSTSTORE_CERTIFICATES,
    SSL_TRUSTSTORE_LOCATION,
    SSL_TRUSTSTORE_PASSWORD,
    SSL_TRUSTSTORE_TYPE,
)
from odradek.config.setting import Setting
from odradek.config.settings import Settings
from odradek.security.pem import certificates_in, private_key_in

_TYPES: Final = ("PEM", "PKCS12", "JKS")
_JKS_MAGIC: Final = (b"\xfe\xed\xfe\xed", b"\xce\xce\xce\xce")
_PKCS12_MAGIC: Final = b"\x30"
_PEM_MARK: Final = "-----BEGIN "


@final
@dataclass(frozen=True, slots=True)
class KeyStore:
    """Certificates in PEM, and the private key of the first one, if present. `path` is empty for an inline store."""

    certificates: str
    key: str
    password: str | None
    path: str

    def load_into(self, context: ssl.SSLContext) -> None:
        """Make `context` present these certificates.

        Raises:
            SettingError: the key does not match the certificate, or the password is incorrect.
        """
        if not self.key:
            raise SettingError(f"{self._name} has no private key")
        # OpenSSL loads keys only from files. The temporary file is readable only by this user.
        descriptor, path = tempfile.mkstemp(suffix=".pem")
        try:
            with os.fdopen(descriptor, "w", encoding="ascii") as file:
                file.write(f"{self.key}\n{self.certificates}\n")
            # Pass a callable, because OpenSSL would prompt on the terminal if the password were None.
            context.load_cert_chain(path, password=lambda: self.password or "")
        except ssl.SSLError as error:
            reason = "the key does not match the certificate" if error.reason == "KEY_VALUES_MISMATCH" else "is ssl.key.password correct?"
            raise SettingError(f"{self._name} cannot be used: {reason}") from error
        finally:
            os.unlink(path)

    @property
    def _name(self) -> str:
        return f"{SSL_KEYSTORE_LOCATION.name}={self.path}" if self.path else SSL_KEYSTORE_KEY.name


def key_store(settings: Settings, listener_name: str) -> KeyStore | None:
    """Return the listener's keystore, or None if none is configured.

    Raises:
        SettingError: the keystore cannot be read.
    """
    key_password = settings.of_listener(listener_name, SSL_KEY_PASSWORD)
    path = settings.of_listener(listener_name, SSL_KEYSTORE_LOCATION)
    kind = _kind(settings.of_listener(listener_name, SSL_KEYSTORE_TYPE), SSL_KEYSTORE_TYPE)
    key = settings.of_listener(listener_name, SSL_KEYSTORE_KEY) or None
    chain = settings.of_listener(listener_name, SSL_KEYSTORE_CERTIFICATE_CHAIN) or None
    if key is None and chain is None:
        store_password = settings.of_listener(listener_name, SSL_KEYSTORE_PASSWORD)
        return _read(path, SSL_KEYSTORE_LOCATION, kind, store_password, key_password) if path else None
    if path:
        raise SettingError(_both(listener_name, SSL_KEYSTORE_LOCATION, SSL_KEYSTORE_KEY if key else SSL_KEYSTORE_CERTIFICATE_CHAIN))
    if key is None or chain is None:
        raise SettingError(f"Listener {listener_name} needs both {SSL_KEYSTORE_KEY.name} and {SSL_KEYSTORE_CERTIFICATE_CHAIN.name}")
    return KeyStore(_inline_certificates(chain, SSL_KEYSTORE_CERTIFICATE_CHAIN), private_key_in(key), key_password, "")


def trust_store(settings: Settings, listener_name: str) -> KeyStore | None:
    """Return the listener's truststore, or None if none is configured.

    Raises:
        SettingError: the truststore cannot be read, or has no certificate.
    """
    path = settings.of_listener(listener_name, SSL_TRUSTSTORE_LOCATION)
    kind = _kind(settings.of_listener(listener_name, SSL_TRUSTSTORE_TYPE), SSL_TRUSTSTORE_TYPE)
    text = settings.of_listener(listener_name, SSL_TRUSTSTORE_CERTIFICATES)
    if path and text:
        raise SettingError(_both(listener_name, SSL_TRUSTSTORE_LOCATION, SSL_TRUSTSTORE_CERTIFICATES))
    if path:
        return _read(path, SSL_TRUSTSTORE_LOCATION, kind, settings.of_listener(listener_name, SSL_TRUSTSTORE_PASSWORD), None)
    if text is None and settings.of_listener(listener_name, SSL_TRUSTSTORE_PASSWORD):
        # As in Kafka. The operator meant to use a truststore, and the system's CAs would admit other certificates.
        raise SettingError(f"Listener {listener_name} needs both {SSL_TRUSTSTORE_LOCATION.name} and its password, or neither")
    # An empty value is an error: it must not fall back to the system's certificate authorities.
    return None if path is None and text is None else KeyStore(_inline_certificates(text or "", SSL_TRUSTSTORE_CERTIFICATES), "", None, "")


def _both(listener_name: str, location: Setting[str | None], inline: Setting[str | None]) -> str:
    return f"Listener {listener_name} has both {location.name} and {inline.name}; remove one, or set it to an empty value for this listener"


def _inline_certificates(text: str, setting: Setting[str | None]) -> str:
    certificates = certificates_in(text)
    if not certificates:
        raise SettingError(f"{setting.name} has no certificate in PEM format")
    return certificates


def _kind(text: str, setting: Setting[str]) -> str:
    if text.upper() not in _TYPES:
        raise SettingError(f"Invalid value {text} for configuration {setting.name}: use PEM or PKCS12")
    return text.upper()


def _read(path: str, setting: Setting[str | None], kind: str, store_password: str | None, key_password: str | None) -> KeyStore:
    try:
        with open(path, "rb") as file:
            data = file.read()
    except OSError as error:
        raise SettingError(f"{setting.name}={path} cannot be read: {(error.strerror or str(error)).lower()}") from error
    text = data.decode("utf-8-sig", "replace")
    if _PEM_MARK in text:
        certificates = certificates_in(text)
        if not certificates:
            raise SettingError(f"{setting.name}={path} has no certificate")
        return KeyStore(certificates, private_key_in(text), key_password, path)
    if data.startswith(_JKS_MAGIC):
        raise SettingError(
            f"{setting.name}={path} is a Java keystore (JKS), which only Java reads. Convert it: "
            f"keytool -importkeystore -srckeystore {path} -destkeystore {path}.p12 -deststoretype PKCS12"
        )
    if not data.startswith(_PKCS12_MAGIC):
        raise SettingError(f"{setting.name}={path} is neither a PEM nor a PKCS12 file, though its type is {kind}")
    return _from_pkcs12(data, f"{setting.name}={path}", path, store_password or "")


def _from_pkcs12(data: bytes, name: str, path: str, password: str) -> KeyStore:
    try:
        from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, pkcs12
    except ImportError as error:
        raise SettingError(f"{name} is a PKCS12 file, which needs a library (PEM does not): {install_command('security')}") from error
    try:
        store = pkcs12.load_pkcs12(data, password.encode())
    except ValueError as error:
        raise SettingError(f"{name} cannot be opened: the password is incorrect, or the file is corrupt") from error
    found = [store.cert, *store.additional_certs]
    certificates = "\n".join(one.certificate.public_bytes(Encoding.PEM).decode() for one in found if one is not None)
    if not certificates:
        raise SettingError(f"{name} has no certificate")
    key = "" if store.key is None else store.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    return KeyStore(certificates, key, None, path)
