"""Builds a worker's REST listener from its options and Kafka's settings, and rejects the security settings that it does not enforce."""

from __future__ import annotations

import argparse
import re
import ssl
from collections.abc import Mapping
from typing import Final
from urllib.parse import urlsplit

from odradek.base.errors import Misuse, SettingError
from odradek.cli.common.service_options import peer_tls, tls_files
from odradek.cli.connect import PORT_DEFAULT
from odradek.config.client.load import load_client_settings
from odradek.config.client.security_settings import SECURITY_SETTINGS
from odradek.connect.core.override_policy import ALLOWLIST, POLICY
from odradek.connect.worker import signing
from odradek.net.client_tls import tls_context
from odradek.web.host import HostSettings
from odradek.web.security_settings import reject_unenforced
from odradek.web.serving import ServerAddress, TlsFiles

HOST_DEFAULT: Final = "127.0.0.1"
_HTTPS: Final = "listeners.https."
_ORIGINS: Final = "access.control.allow.origin"
_METHODS: Final = "access.control.allow.methods"
_OF_CLIENTS: Final = {row.name: row for row in SECURITY_SETTINGS}
_KEYSTORE: Final = ("ssl.keystore.location", "ssl.keystore.type", "ssl.key.password", "ssl.keystore.password")
_TRUST: Final = (
    *(f"ssl.truststore.{part}" for part in ("location", "certificates", "type", "password")),
    "ssl.endpoint.identification.algorithm",
)
# These components check their own settings. A context also has the credentials with which commands call the services.
_DELEGATED: Final = re.compile(
    r"(key|value|header)\.converter\.|config\.providers\.|((schema\.registry|connect|k?sql)\.)+(ssl|(basic|bearer)\.auth)\."
    r"|(basic|bearer)\.auth\.|((producer|consumer)\.)?confluent\.(monitoring\.interceptor|topic)\."
)
_VERSIONS: Final = ("TLSv1.2,TLSv1.3", "TLSv1.3,TLSv1.2")
# The worker always behaves as these values request.
_FIXED: Final[Mapping[str, tuple[str, ...]]] = {
    "inter.worker.key.generation.algorithm": (signing.ALGORITHM,),
    "inter.worker.signature.algorithm": (signing.ALGORITHM,),
    "inter.worker.verification.algorithms": (signing.ALGORITHM,),
    "inter.worker.key.size": ("256",),
    "inter.worker.key.ttl.ms": (str(signing.KEY_MS),),
    "ssl.enabled.protocols": _VERSIONS,
    f"{_HTTPS}ssl.enabled.protocols": _VERSIONS,
    f"{_HTTPS}ssl.protocol": ("TLSv1.3", "TLS"),
}


def listener_of(options: argparse.Namespace, config: Mapping[str, str]) -> tuple[HostSettings, ssl.SSLContext | None]:
    """Return the listener, and the context that verifies other workers. Options take precedence. Raises SettingError or StartRefused."""
    address, is_https = _address(options, config)
    # As in Kafka, any prefixed setting hides all those without the prefix.
    prefix = _HTTPS if any(name.startswith(_HTTPS) for name in config) else ""
    tls = tls_files(options) or (_keystore(config, prefix) if is_https else None)
    _reject_unenforced(config, has_tls=tls is not None, shares_client_tls=is_https and not prefix)
    scheme = "http" if tls is None else "https"
    if config.get("rest.advertised.listener", "").strip().lower() not in ("", scheme):
        raise SettingError(f"rest.advertised.listener must be {scheme}, the protocol of the worker's listener")
    host = HostSettings(
        address=address,
        tls=tls,
        allowed_hosts=options.allowed_host,
        origins=_items(config.get(_ORIGINS, "")),
        origin_methods=_items(config.get(_METHODS, "").upper()) or ("GET", "POST", "HEAD"),
    )
    return host, peer_tls(options) or (_trust(config, prefix) if is_https or prefix else None)


def _items(text: str) -> list[str]:
    return text.replace(",", " ").split()


def _address(options: argparse.Namespace, config: Mapping[str, str]) -> tuple[ServerAddress, bool]:
    """The address of the first listener, and whether it uses TLS."""
    try:
        listeners = [urlsplit(one) for one in _items(config.get("listeners", "")) or [f"http://{HOST_DEFAULT}"]]
        host, port = listeners[0].hostname or "", listeners[0].port or PORT_DEFAULT
    except ValueError as error:
        raise SettingError(f"listeners is invalid: {error}") from error
    if {one.scheme for one in listeners} not in ({"http"}, {"https"}):
        raise SettingError("listeners: a worker has one listener; specify either http://HOST:PORT or https://HOST:PORT")
    address = ServerAddress(host if options.host is None else options.host, port if options.port is None else options.port)
    return address, listeners[0].scheme == "https"


def _keystore(config: Mapping[str, str], prefix: str) -> TlsFiles:
    location, kind, key_password, store_password = (config.get(prefix + name, "").strip() for name in _KEYSTORE)
    if not location or kind.upper() not in ("", "PEM") or location.endswith((".jks", ".p12", ".pfx")):
        raise SettingError(
            f"listeners has an https listener, which needs a PEM file with the key and the certificate: set {_HTTPS}ssl.keystore.location "
            f"and {_HTTPS}ssl.keystore.type=PEM, or pass --tls-certificate"
        )
    return TlsFiles(certificate=location, password=key_password or store_password or None)


def _trust(config: Mapping[str, str], prefix: str) -> ssl.SSLContext:
    try:
        return tls_context(load_client_settings(_OF_CLIENTS, {name: config.get(prefix + name) for name in _TRUST}))
    except Misuse as error:
        raise SettingError(f"{prefix}ssl.truststore.location: {error}") from error


def _reject_unenforced(config: Mapping[str, str], *, has_tls: bool, shares_client_tls: bool) -> None:
    enforced = {POLICY, ALLOWLIST, _ORIGINS, _METHODS}
    enforced |= {prefix + name for prefix in ("", "producer.", "consumer.", "admin.") for name in _OF_CLIENTS}
    if has_tls:
        enforced |= {_HTTPS + name for name in (*_KEYSTORE, *_TRUST)}
    if shares_client_tls:
        enforced -= {"ssl.cipher.suites", "ssl.enabled.protocols"}
    enforced |= {name for name, values in _FIXED.items() if config.get(name, "").replace(" ", "") in values}
    reject_unenforced(config, lambda name: name in enforced or _DELEGATED.match(name) is not None)
