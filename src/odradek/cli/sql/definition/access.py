"""The settings with which a Java client reaches the cluster. They never have a value of the context that could be a secret.

A credential or a file is a placeholder such as `${KAFKA_PASSWORD}`, which the user fills from the environment.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, NamedTuple
from urllib.parse import urlsplit

from odradek.net.server_choice import split_urls

USER: Final = "${KAFKA_USER}"
PASSWORD: Final = "${KAFKA_PASSWORD}"
CA_FILE: Final = "${KAFKA_CA_FILE}"
KEY_FILE: Final = "${KAFKA_KEY_FILE}"
JAAS_CONFIG: Final = "${KAFKA_JAAS_CONFIG}"
TOKEN: Final = "${REGISTRY_TOKEN}"
_LOGIN_MODULES: Final = {
    "PLAIN": "org.apache.kafka.common.security.plain.PlainLoginModule",
    "SCRAM-SHA-256": "org.apache.kafka.common.security.scram.ScramLoginModule",
    "SCRAM-SHA-512": "org.apache.kafka.common.security.scram.ScramLoginModule",
}
_OAUTH_HANDLER: Final = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler"
_TOKEN_ENDPOINT: Final = "sasl.oauthbearer.token.endpoint.url"
_CLIENT_CERTIFICATE_PREFIXES: Final = ("ssl.keystore.", "ssl.certificate.")


class RegistryAccess(NamedTuple):
    """Each other field is empty, or has placeholders."""

    url: str
    user_info: str = ""
    token: str = ""
    ca_file: str = ""
    key_file: str = ""


class ClusterAccess(NamedTuple):
    kafka: Mapping[str, str]
    registry: RegistryAccess


def cluster_access(bootstrap: str, registry_urls: str, context: Mapping[str, str], registry_settings: Mapping[str, str]) -> ClusterAccess:
    """The definition authenticates in the same way as the context. `registry_urls` is empty if it needs no registry."""
    registry = _registry_access(registry_urls, context, registry_settings) if registry_urls else RegistryAccess("")
    return ClusterAccess(_kafka_settings(bootstrap, context), registry)


def placeholders(text: str) -> list[str]:
    """The names of those in a text."""
    return sorted(set(re.findall(r"\$\{((?:KAFKA|REGISTRY)_[A-Z_]+)\}", text)))


def _kafka_settings(bootstrap: str, context: Mapping[str, str]) -> dict[str, str]:
    # A source that runs exactly once and every view write in transactions.
    settings = {"bootstrap.servers": bootstrap, "isolation.level": "read_committed"}
    protocol = context.get("security.protocol", "PLAINTEXT").upper()
    if protocol != "PLAINTEXT":
        settings["security.protocol"] = protocol
    if protocol.startswith("SASL"):
        settings |= _sasl_settings(context)
    if protocol.endswith("SSL") and _has_ca(context):
        settings |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": CA_FILE}
    if protocol.endswith("SSL") and any(name.startswith(_CLIENT_CERTIFICATE_PREFIXES) for name in context):
        settings |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": KEY_FILE}
    return settings


def _sasl_settings(context: Mapping[str, str]) -> dict[str, str]:
    mechanism = (context.get("sasl.mechanism") or context.get("sasl.mechanisms") or "GSSAPI").upper()
    settings = {"sasl.mechanism": mechanism, "sasl.jaas.config": JAAS_CONFIG}
    if mechanism in _LOGIN_MODULES:
        settings["sasl.jaas.config"] = f'{_LOGIN_MODULES[mechanism]} required username="{USER}" password="{PASSWORD}";'
    elif mechanism == "GSSAPI":
        settings["sasl.kerberos.service.name"] = context.get("sasl.kerberos.service.name", "kafka")
    elif _TOKEN_ENDPOINT in context:
        settings |= {"sasl.login.callback.handler.class": _OAUTH_HANDLER, _TOKEN_ENDPOINT: _without_secrets(context[_TOKEN_ENDPOINT])}
    return settings


def _has_ca(settings: Mapping[str, str]) -> bool:
    return any("ssl.truststore." in name or "ssl.ca." in name for name in settings)


def _registry_access(urls: str, context: Mapping[str, str], settings: Mapping[str, str]) -> RegistryAccess:
    access = RegistryAccess(",".join(map(_without_secrets, split_urls(urls))))
    if any("bearer.auth." in name for name in settings):
        access = access._replace(token=TOKEN)
    elif "@" in urls or any("basic.auth." in name for name in settings):
        access = access._replace(user_info=f"{USER}:{PASSWORD}")
    if "https://" in urls and (_has_ca(settings) or _has_ca(context)):
        access = access._replace(ca_file=CA_FILE)
    if "https://" in urls and any(prefix in name for name in settings for prefix in _CLIENT_CERTIFICATE_PREFIXES):
        access = access._replace(key_file=KEY_FILE)
    return access


def _without_secrets(url: str) -> str:
    parts = urlsplit(url)
    return parts._replace(netloc=parts.netloc.rpartition("@")[2], query="", fragment="").geturl().rstrip("/")
