"""Settings of one listener: `listener.name.<listener in lower case>.<setting>`, for SASL with the mechanism before the setting."""

from __future__ import annotations

from odradek.base.quick_tuple import NamedTuple
from odradek.config.broker.network_settings import (
    CONNECTIONS_MAX_IDLE_MS,
    CONNECTIONS_MAX_REAUTH_MS,
    MAX_CONNECTION_CREATION_RATE,
    MAX_CONNECTIONS,
)
from odradek.config.broker.security_settings import (
    SASL_ENABLED_MECHANISMS,
    SASL_JAAS_CONFIG,
    SASL_KERBEROS_PRINCIPAL_TO_LOCAL_RULES,
    SASL_KERBEROS_SERVICE_NAME,
    SSL_CIPHER_SUITES,
    SSL_CLIENT_AUTH,
    SSL_ENABLED_PROTOCOLS,
    SSL_ENDPOINT_IDENTIFICATION_ALGORITHM,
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
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.setting import Setting
from odradek.config.settings import LISTENER_PREFIX

# These come once for each SASL mechanism (`listener.name.<listener>.<mechanism>.sasl.jaas.config`).
MECHANISM_SETTINGS = (
    "sasl.jaas.config",
    "sasl.login.callback.handler.class",
    "sasl.login.class",
    "sasl.server.callback.handler.class",
    "connections.max.reauth.ms",
)
# What each listener may have for itself; any other setting acts for the whole node only.
OF_EACH_LISTENER = frozenset(
    row.name
    for row in (
        MAX_CONNECTIONS,
        MAX_CONNECTION_CREATION_RATE,
        CONNECTIONS_MAX_IDLE_MS,
        CONNECTIONS_MAX_REAUTH_MS,
        SASL_ENABLED_MECHANISMS,
        SASL_JAAS_CONFIG,
        SASL_KERBEROS_PRINCIPAL_TO_LOCAL_RULES,
        SASL_KERBEROS_SERVICE_NAME,
        SSL_CLIENT_AUTH,
        SSL_KEYSTORE_LOCATION,
        SSL_KEYSTORE_PASSWORD,
        SSL_KEYSTORE_TYPE,
        SSL_KEYSTORE_KEY,
        SSL_KEYSTORE_CERTIFICATE_CHAIN,
        SSL_KEY_PASSWORD,
        SSL_TRUSTSTORE_LOCATION,
        SSL_TRUSTSTORE_PASSWORD,
        SSL_TRUSTSTORE_TYPE,
        SSL_TRUSTSTORE_CERTIFICATES,
        SSL_CIPHER_SUITES,
        SSL_ENABLED_PROTOCOLS,
        SSL_ENDPOINT_IDENTIFICATION_ALGORITHM,
    )
)


class ListenerOverride(NamedTuple):
    """The name that was given, the listener it is for, and the setting it overrides there."""

    name: str
    listener_name: str
    setting: Setting[object]

    @property
    def acts(self) -> bool:
        """Whether the listener has a value of its own."""
        return self.setting.name in OF_EACH_LISTENER


def parse_listener_override(name: str) -> ListenerOverride | None:
    """What `name` overrides, or None when it is no such name."""
    if not name.startswith(LISTENER_PREFIX):
        return None
    listener_name, _, base = name[len(LISTENER_PREFIX) :].partition(".")
    mechanism = next((setting for setting in MECHANISM_SETTINGS if base.endswith(f".{setting}")), None)
    setting = BROKER_SETTINGS.get(mechanism or base)
    return ListenerOverride(name, listener_name, setting) if listener_name and setting is not None else None
