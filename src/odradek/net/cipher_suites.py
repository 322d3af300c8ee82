"""Applies `ssl.enabled.protocols` and `ssl.cipher.suites` to a TLS context, for nodes and clients.

Suites have Java's (IANA) names, which differ from OpenSSL's for TLS 1.2. Python can only enable all TLS 1.3 suites or none.
"""

from __future__ import annotations

import logging
import ssl
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from odradek.base.errors import SettingError

log = logging.getLogger(__name__)

# TLS 1.3 suite names have no key exchange part.
_EXCHANGE_END: Final = "_WITH_"
_VERSIONS: Final = {"TLSv1.2": ssl.TLSVersion.TLSv1_2, "TLSv1.3": ssl.TLSVersion.TLSv1_3}


def forward_secret_suites() -> str:
    """The default TLS 1.2 suites that have forward secrecy, for `set_ciphers`. Some builds of Python, such as Debian's, enable others."""
    suites = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).get_ciphers()
    return ":".join(suite["name"] for suite in suites if suite["kea"] in ("kx-ecdhe", "kx-dhe"))


def limit_versions(context: ssl.SSLContext, names: Sequence[str]) -> None:
    """Enable only the TLS versions in `names`. Raises SettingError for an obsolete or unknown version."""
    for name in names:
        if name not in _VERSIONS:
            raise SettingError(f"Invalid value {name} for configuration ssl.enabled.protocols: choose from {', '.join(_VERSIONS)}")
    versions = [_VERSIONS[name] for name in names] or list(_VERSIONS.values())
    context.minimum_version, context.maximum_version = min(versions), max(versions)


def limit_suites(context: ssl.SSLContext, names: Sequence[str]) -> None:
    """Enable only the suites in `names` and the TLS versions that have one of them. An empty list changes nothing.

    Raises:
        SettingError: none of the suites is available for an enabled TLS version.
    """
    if not names:
        return
    wanted = [openssl_name(name) for name in names if _EXCHANGE_END in name]
    # OpenSSL ignores unknown suites, and raises only if it knows none of them.
    with suppress(ssl.SSLError):
        context.set_ciphers(":".join(wanted))
    known = {suite["name"] for suite in context.get_ciphers()}
    older, newer = known.intersection(wanted), known.intersection(names)
    missing = [name for name in names if name not in newer and openssl_name(name) not in older]
    if missing:
        log.warning(
            "ignoring unknown cipher suites",
            extra={"setting": "ssl.cipher.suites", "suites": missing, "help": "OpenSSL lacks these suites; connections use the others"},
        )
    allows_older = bool(older) and context.minimum_version < ssl.TLSVersion.TLSv1_3
    allows_newer = bool(newer) and context.maximum_version >= ssl.TLSVersion.TLSv1_3
    if not allows_older and not allows_newer:
        raise SettingError(
            f"Invalid value {','.join(names)} for configuration ssl.cipher.suites: no enabled TLS version supports any of them"
        )
    if not allows_newer:
        context.maximum_version = ssl.TLSVersion.TLSv1_2
    if not allows_older:
        context.minimum_version = ssl.TLSVersion.TLSv1_3


def openssl_name(name: str) -> str:
    """Return OpenSSL's name for a TLS 1.2 suite."""
    exchange, _, cipher = name.removeprefix("TLS_").partition(_EXCHANGE_END)
    cipher = cipher.replace("AES_", "AES").replace("_CBC", "").replace("POLY1305_SHA256", "POLY1305")
    return (cipher if exchange == "RSA" else f"{exchange}_{cipher}").replace("_", "-")
