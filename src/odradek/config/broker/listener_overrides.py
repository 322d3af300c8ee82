"""Per-listener settings: `listener.name.<listener>.<setting>` and `listener.name.<listener>.<mechanism>.<setting>`, in lower case."""

from __future__ import annotations

from odradek.base.quick_tuple import NamedTuple
from odradek.config.broker.network_settings import (
    CONNECTIONS_MAX_IDLE_MS,
    CONNECTIONS_MAX_REAUTH_MS,
    MAX_CONNECTION_CREATION_RATE,
    MAX_CONNECTIONS,
    NUM_NETWORK_THREADS,
)
from odradek.config.broker.security_settings import (
    SASL_ENABLED_MECHANISMS,
    SASL_JAAS_CONFIG,
    SASL_KERBEROS_PRINCIPAL_TO_LOCAL_RULES,
    SASL_KERBEROS_SERVICE_NAME,
    SASL_OAUTHBEARER_ALLOW_UNVERIFIED_AUDIENCE,
    SASL_OAUTHBEARER_ALLOW_UNVERIFIED_ISSUER,
    SASL_OAUTHBEARER_CLOCK_SKEW_SECONDS,
    SASL_OAUTHBEARER_EXPECTED_AUDIENCE,
    SASL_OAUTHBEARER_EXPECTED_ISSUER,
    SASL_OAUTHBEARER_JWKS_ENDPOINT_REFRESH_MS,
    SASL_OAUTHBEARER_JWKS_ENDPOINT_URL,
    SASL_OAUTHBEARER_JWT_VALIDATOR_CLASS,
    SASL_OAUTHBEARER_SUB_CLAIM_NAME,
    SASL_SERVER_CALLBACK_HANDLER_CLASS,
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
    SSL_PRINCIPAL_MAPPING_RULES,
    SSL_PROTOCOL,
    SSL_TRUSTSTORE_CERTIFICATES,
    SSL_TRUSTSTORE_LOCATION,
    SSL_TRUSTSTORE_PASSWORD,
    SSL_TRUSTSTORE_TYPE,
)
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.setting import Setting
from odradek.config.settings import LISTENER_PREFIX

MECHANISMS = ("plain", "scram-sha-256", "scram-sha-512", "oauthbearer", "gssapi")
_OF_OAUTHBEARER = (
    SASL_OAUTHBEARER_ALLOW_UNVERIFIED_AUDIENCE,
    SASL_OAUTHBEARER_ALLOW_UNVERIFIED_ISSUER,
    SASL_OAUTHBEARER_CLOCK_SKEW_SECONDS,
    SASL_OAUTHBEARER_EXPECTED_AUDIENCE,
    SASL_OAUTHBEARER_EXPECTED_ISSUER,
    SASL_OAUTHBEARER_JWKS_ENDPOINT_REFRESH_MS,
    SASL_OAUTHBEARER_JWKS_ENDPOINT_URL,
    SASL_OAUTHBEARER_JWT_VALIDATOR_CLASS,
    SASL_OAUTHBEARER_SUB_CLAIM_NAME,
)
# The settings that take effect under a mechanism prefix, and the mechanisms for which they do.
MECHANISMS_BY_SETTING = {
    **dict.fromkeys((SASL_JAAS_CONFIG.name, SASL_SERVER_CALLBACK_HANDLER_CLASS.name, CONNECTIONS_MAX_REAUTH_MS.name), MECHANISMS),
    **{row.name: ("oauthbearer",) for row in _OF_OAUTHBEARER},
    SASL_KERBEROS_SERVICE_NAME.name: ("gssapi",),
}
# The settings that take effect under a listener prefix. All others apply to the whole node.
OF_EACH_LISTENER = frozenset(
    row.name
    for row in (
        MAX_CONNECTIONS,
        MAX_CONNECTION_CREATION_RATE,
        NUM_NETWORK_THREADS,
        CONNECTIONS_MAX_IDLE_MS,
        CONNECTIONS_MAX_REAUTH_MS,
        SASL_ENABLED_MECHANISMS,
        SASL_JAAS_CONFIG,
        SASL_KERBEROS_PRINCIPAL_TO_LOCAL_RULES,
        SASL_KERBEROS_SERVICE_NAME,
        *_OF_OAUTHBEARER,
        SASL_SERVER_CALLBACK_HANDLER_CLASS,
        SSL_PRINCIPAL_MAPPING_RULES,
        SSL_PROTOCOL,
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
    """A prefixed name, split into its parts. `mechanism` is empty if the name has no mechanism prefix."""

    name: str
    listener_name: str
    setting: Setting[object]
    mechanism: str = ""

    @property
    def acts(self) -> bool:
        """Whether the setting takes effect under this prefix."""
        if self.mechanism:
            return self.mechanism in MECHANISMS_BY_SETTING.get(self.setting.name, ())
        return self.setting.name in OF_EACH_LISTENER


def parse_listener_override(name: str) -> ListenerOverride | None:
    """Split `name`, or return None if it is not a known setting under a listener prefix."""
    if not name.startswith(LISTENER_PREFIX):
        return None
    listener_name, _, base = name[len(LISTENER_PREFIX) :].partition(".")
    mechanism = ""
    if base not in BROKER_SETTINGS:
        mechanism, _, base = base.partition(".")
        if not mechanism:
            return None
    setting = BROKER_SETTINGS.get(base)
    return ListenerOverride(name, listener_name, setting, mechanism) if listener_name and setting is not None else None
