"""Builds the TLS contexts of a node, and reloads renewed certificates without a restart.

The files are checked when a connection is made, at most once in `LOOKED_AT_INTERVAL_MS`. If the new files are unusable, the node logs
one error and keeps the old context.
"""

from __future__ import annotations

import logging
import ssl
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final, final

from odradek.base.clock import Clock
from odradek.base.errors import Misuse, ProtocolViolation, SettingError
from odradek.broker.authentication.key_stores import key_store, trust_store
from odradek.config.broker.listeners import Endpoint, security_protocols
from odradek.config.broker.table import (
    SSL_CIPHER_SUITES,
    SSL_CLIENT_AUTH,
    SSL_ENABLED_PROTOCOLS,
    SSL_ENDPOINT_IDENTIFICATION_ALGORITHM,
    SSL_PRINCIPAL_MAPPING_RULES,
    SSL_PROTOCOL,
)
from odradek.config.settings import LISTENER_PREFIX, Settings
from odradek.net.cipher_suites import forward_secret_suites, limit_suites, limit_versions
from odradek.net.key_store import KeyStore
from odradek.net.listener import TlsTerms
from odradek.net.renewing_tls import file_versions
from odradek.net.tls_refusal import TlsFailure
from odradek.security.certificate_expiry import CertificateExpiry, expiries_in
from odradek.security.certificate_subject import certificate_subject
from odradek.security.client_identity import ANONYMOUS, USER_TYPE
from odradek.security.principal_mapping import PrincipalMapping

log = logging.getLogger(__name__)

LOOKED_AT_INTERVAL_MS: Final = 5_000
_CLIENT_AUTHENTICATION: Final = {"none": ssl.CERT_NONE, "requested": ssl.CERT_OPTIONAL, "required": ssl.CERT_REQUIRED}

# A keystore and a truststore.
Stores = tuple[KeyStore | None, KeyStore | None]


def listener_context(settings: Settings, listener_name: str) -> tuple[ssl.SSLContext, Stores]:
    """Return a listener's server context, and the stores that it was read from.

    Raises:
        SettingError: a file is unusable, or settings are missing.
    """
    own = key_store(settings, listener_name)
    if own is None:
        raise SettingError(
            f"Listener {listener_name} needs a certificate: set ssl.keystore.location to a PEM or PKCS12 file with its key and certificate"
        )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.set_ciphers(forward_secret_suites())
    _limit(context, settings, listener_name)
    own.load_into(context)
    wanted = _CLIENT_AUTHENTICATION[_client_authentication(settings, listener_name)]
    trusted = trust_store(settings, listener_name)
    if wanted is not ssl.CERT_NONE:
        if trusted is None:
            raise SettingError(
                f"Listener {listener_name} has {SSL_CLIENT_AUTH.name}, but no truststore, so it would accept the certificates of every "
                "public CA: set ssl.truststore.location to the CA that signs your clients' certificates"
            )
        _trust(context, trusted)
    context.verify_mode = wanted
    return context, (own, trusted)


def dialling_context(settings: Settings, listener_name: str) -> tuple[ssl.SSLContext, Stores]:
    """Return the context for connections to `listener_name` of other nodes, and the stores that it was read from.

    Raises:
        SettingError: a file cannot be used.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = bool(settings.of_listener(listener_name, SSL_ENDPOINT_IDENTIFICATION_ALGORITHM))
    _limit(context, settings, listener_name)
    if settings.of_listener(listener_name, SSL_PROTOCOL) == "TLSv1.2" and context.minimum_version <= ssl.TLSVersion.TLSv1_2:
        context.maximum_version = ssl.TLSVersion.TLSv1_2
    trusted, own = trust_store(settings, listener_name), key_store(settings, listener_name)
    _trust(context, trusted)
    if own is not None:
        own.load_into(context)
    return context, (own, trusted)


def _limit(context: ssl.SSLContext, settings: Settings, listener_name: str) -> None:
    limit_versions(context, settings.of_listener(listener_name, SSL_ENABLED_PROTOCOLS))
    limit_suites(context, settings.of_listener(listener_name, SSL_CIPHER_SUITES))


def _client_authentication(settings: Settings, listener_name: str) -> str:
    """A SASL listener uses `ssl.client.auth` only if it is set with the listener prefix (KIP-684)."""
    is_own = f"{LISTENER_PREFIX}{listener_name.lower()}.{SSL_CLIENT_AUTH.name}" in settings.given
    if security_protocols(settings)[listener_name].has_sasl and not is_own:
        return "none"
    return settings.of_listener(listener_name, SSL_CLIENT_AUTH)


def _trust(context: ssl.SSLContext, trusted: KeyStore | None) -> None:
    if trusted is None:
        context.load_default_certs()
    else:
        try:
            context.load_verify_locations(cadata=trusted.certificates)
        except (ssl.SSLError, TypeError) as error:
            raise SettingError(f"The truststore {trusted.path or 'in the settings'} has a corrupt certificate") from error
        # As in Java, every certificate in the truststore is a trust anchor, whether it is self-signed or not.
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN


BuildContext = Callable[[Settings, str], tuple[ssl.SSLContext, Stores]]


@dataclass(slots=True)
class _Loaded:
    settings: Settings
    context: ssl.SSLContext
    files: tuple[str, ...]
    state: object
    looked_at_ms: int
    expiries: list[CertificateExpiry]


@final
class TlsContexts:
    """The current context for each listener name. `build` is `listener_context` or `dialling_context`."""

    __slots__ = ("_build", "_clock", "_loaded", "_settings_now")

    def __init__(self, settings_now: Callable[[], Settings], clock: Clock, build: BuildContext = listener_context) -> None:
        self._build = build
        self._settings_now = settings_now
        self._clock = clock
        self._loaded: dict[str, _Loaded] = {}

    def terms_of(self, endpoint: Endpoint) -> TlsTerms | None:
        """Return a listener's TLS configuration, or None if it does not use TLS.

        Raises:
            SettingError: the configuration is unusable.
        """
        if not endpoint.security_protocol.has_tls:
            return None
        self.context_of(endpoint.name)
        if endpoint.security_protocol.has_sasl:
            # SASL determines the principal.
            return TlsTerms(partial(self.context_of, endpoint.name), lambda _: ANONYMOUS)
        return TlsTerms(partial(self.context_of, endpoint.name), principal_source(self._settings_now(), endpoint.name))

    def context_of(self, name: str) -> ssl.SSLContext:
        """Return the context for the next connection.

        Raises:
            SettingError: no context has been loaded yet, and the files are unusable.
        """
        settings, now_ms = self._settings_now(), self._clock.monotonic_ms()
        loaded = self._loaded.get(name)
        if loaded is None:
            loaded = self._loaded[name] = self._load(settings, name, now_ms)
        elif settings is not loaded.settings or now_ms - loaded.looked_at_ms >= LOOKED_AT_INTERVAL_MS:
            self._check_files(settings, name, now_ms)
        return self._loaded[name].context

    def reload(self) -> None:
        """Check the files now, without waiting for a connection."""
        for name in self._loaded:
            self._check_files(self._settings_now(), name, self._clock.monotonic_ms())

    def expiries(self) -> list[CertificateExpiry]:
        """The certificates in use. They differ from the files if those are unusable."""
        return [expiry for loaded in self._loaded.values() for expiry in loaded.expiries]

    def _check_files(self, settings: Settings, name: str, now_ms: int) -> None:
        loaded = self._loaded[name]
        loaded.looked_at_ms = now_ms
        state = file_versions(loaded.files)
        is_renewed = state != loaded.state
        if is_renewed or settings is not loaded.settings:
            loaded.settings, loaded.state = settings, state
            self._renew(settings, name, now_ms, is_renewed=is_renewed)

    def _load(self, settings: Settings, name: str, now_ms: int) -> _Loaded:
        context, stores = self._build(settings, name)
        present = [store for store in stores if store is not None]
        files = tuple(store.path for store in present if store.path)
        expiries = [
            expiry for store in present for expiry in expiries_in(store.certificates, store.path or f"the settings of listener {name}")
        ]
        previous = self._loaded.get(name)
        # The versions from before the reading count, so that a file that changed meanwhile is read again.
        state = previous.state if previous is not None and previous.files == files else file_versions(files)
        return _Loaded(settings, context, files, state, now_ms, expiries)

    def _renew(self, settings: Settings, name: str, now_ms: int, *, is_renewed: bool) -> None:
        try:
            self._loaded[name] = self._load(settings, name, now_ms)
        except SettingError as error:
            log.error(
                "renewed certificate cannot be used; keeping the old one",
                extra={"listener": name, "reason": str(error), "help": "fix the file before the old certificate expires"},
            )
            return
        if is_renewed:
            log.info("certificates were reloaded", extra={"listener": name})


def principal_source(settings: Settings, listener_name: str) -> Callable[[bytes], str]:
    """Return the function that maps a client certificate to a principal.

    Raises:
        SettingError: `ssl.principal.mapping.rules` is invalid.
    """
    try:
        mapping = PrincipalMapping(settings.of_listener(listener_name, SSL_PRINCIPAL_MAPPING_RULES))
    except Misuse as error:
        raise SettingError(f"Invalid value for configuration {SSL_PRINCIPAL_MAPPING_RULES.name}: {error}") from error

    def principal_of(certificate: bytes) -> str:
        try:
            subject = certificate_subject(certificate)
        except ProtocolViolation as violation:
            raise TlsFailure(str(violation)) from violation
        name = mapping.name_of(subject)
        if name is None:
            raise TlsFailure(f"no rule of {SSL_PRINCIPAL_MAPPING_RULES.name} matches the certificate of {subject}")
        return f"{USER_TYPE}:{name}"

    return principal_of
