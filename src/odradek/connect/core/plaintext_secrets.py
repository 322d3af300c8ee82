"""Finds the configurations that would send a secret to another machine in plaintext, without having chosen that with `tls.mode=disable`.

HTTP and Redis cannot negotiate TLS, so their connectors cannot turn it on by default, as those for PostgreSQL and MySQL do.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any, Final
from urllib.parse import urlsplit

from odradek.connect.plugin.settings import Password
from odradek.connect.plugin.tls import VERIFY_FULL, TlsSettings, is_local

# The fields with the URLs that get a connector's secrets. S3 is absent, because its requests have only signatures.
_URL_FIELDS: Final = (
    "connection_url", "http_url", "http_api_url", "http_request_url", "oauth2_token_url", "oauth2_access_token_url", "iceberg_catalog",
    "iceberg_oauth2_server_uri",
)  # fmt: skip
_UNSENT_SECRETS: Final = ("iceberg_s3_secret_access_key",)


def plaintext_problem(settings: object) -> str | None:
    """For the settings of a built-in connector."""
    if not isinstance(settings, TlsSettings) or settings.tls_mode is not None or settings.tls_default_mode.lower() != VERIFY_FULL:
        return None
    has_secret = any(isinstance(value, Password) and value for name, value in vars(settings).items() if name not in _UNSENT_SECRETS)
    host = _exposing_host(_urls(settings), has_secret=has_secret)
    if host is None:
        return None
    return (
        f"The connector would send its credentials to {host} in plaintext. Connect with TLS, and for a private CA set "
        "tls.ca.file (in SQL, the URL option sslrootcert). To allow plaintext, set tls.mode=disable (in SQL, sslmode=disable)."
    )


def registry_plaintext_problem(prefix: str, settings: Mapping[str, str]) -> str | None:
    """For the registry settings of a converter, which have `prefix` in the connector's configuration."""
    if settings.get("tls.mode", "").strip().lower() == "disable":
        return None
    urls, secrets = registry_login(settings)
    host = _exposing_host(urls, has_secret=bool(secrets))
    if host is None:
        return None
    return (
        f"The converter would send its credentials to the registry {host} in plaintext. Use an https URL, and for a private CA set "
        f"{prefix}schema.registry.ssl.truststore.location. To allow plaintext, set {prefix}tls.mode=disable."
    )


def registry_login(settings: Mapping[str, str]) -> tuple[list[str], set[str]]:
    """The URLs of a registry, and the secrets that its client sends."""
    urls = settings.get("schema.registry.url", "").replace(",", " ").split()
    return urls, {text for name, text in settings.items() if text and name.endswith(("basic.auth.user.info", "bearer.auth.token"))}


def _exposing_host(urls: Iterable[str], *, has_secret: bool) -> str | None:
    for text in urls:
        # The connector's own validation reports an invalid URL.
        with suppress(ValueError):
            url = urlsplit(text)
            if url.scheme in ("http", "redis") and url.hostname and not is_local(url.hostname) and (has_secret or url.password):
                return url.hostname
    return None


def _urls(settings: Any) -> list[str]:
    texts: list[str] = []
    for name in _URL_FIELDS:
        value = getattr(settings, name, None) or ()
        texts += [value] if isinstance(value, str) else value
    if getattr(settings, "ssl", True) is False:
        texts.append(f"http://{settings.hostname}")
    if getattr(settings, "redis_uri", None):
        texts.append(settings.redis_uri)
    elif hasattr(settings, "redis_hosts") and not (settings.redis_tls or settings.redis_ssl_enabled or settings.tls_ca_file):
        texts += [f"redis://{address}" for address in settings.redis_hosts or [settings.redis_host]]
    return texts
