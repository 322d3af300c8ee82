"""The fail-closed rule: a security setting, class or prefix that this version does not implement is an error.

Ignoring such a setting could admit clients that the operator meant to keep out. The rule applies to the properties file and to dynamic
changes. A setting at its default is always accepted, because the default is what the node does. Values never appear in these messages,
except class names: an unknown setting may hold a password.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from odradek.base.errors import SettingError
from odradek.config.broker import security_settings as security
from odradek.config.broker.listener_overrides import MECHANISMS, ListenerOverride, parse_listener_override
from odradek.config.broker.listeners import security_protocols
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.setting import Effect, Setting
from odradek.config.settings import LISTENER_PREFIX, Settings
from odradek.config.value_text import SettingType

_PACKAGE: Final = "org.apache.kafka.common.security"
SIGNED_TOKEN_HANDLERS: Final = (
    f"{_PACKAGE}.oauthbearer.OAuthBearerValidatorCallbackHandler",
    # Its name before Kafka 4.0.
    f"{_PACKAGE}.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
)
UNSIGNED_TOKEN_HANDLER: Final = f"{_PACKAGE}.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler"
BROKER_JWT_VALIDATOR: Final = f"{_PACKAGE}.oauthbearer.BrokerJwtValidator"
_HANDLERS_BY_MECHANISM: Final[Mapping[str, tuple[str, ...]]] = {
    "plain": (f"{_PACKAGE}.plain.internals.PlainServerCallbackHandler",),
    "scram-sha-256": (f"{_PACKAGE}.scram.internals.ScramServerCallbackHandler",),
    "scram-sha-512": (f"{_PACKAGE}.scram.internals.ScramServerCallbackHandler",),
    "oauthbearer": (*SIGNED_TOKEN_HANDLERS, UNSIGNED_TOKEN_HANDLER),
    "gssapi": (f"{_PACKAGE}.authenticator.SaslServerCallbackHandler",),
}
# Settings of which only the default and these values are implemented.
_OTHER_VALUES: Final[Mapping[str, tuple[str, ...]]] = {
    security.SASL_SERVER_CALLBACK_HANDLER_CLASS.name: tuple(dict.fromkeys(sum(_HANDLERS_BY_MECHANISM.values(), ()))),
    security.SASL_OAUTHBEARER_JWT_VALIDATOR_CLASS.name: (BROKER_JWT_VALIDATOR,),
    security.SSL_PROTOCOL.name: ("TLS", "TLSv1.2"),
    security.SSL_KEYMANAGER_ALGORITHM.name: ("PKIX", "NewSunX509"),
    security.SSL_TRUSTMANAGER_ALGORITHM.name: ("SunX509", "SunPKIX", "X509"),
}
_FAMILIES: Final = ("sasl.", "ssl.", "authorizer.", "principal.")
_OTHER_NAMES: Final = ("security.providers", "connections.max.reauth.ms", "super.users", "allow.everyone.if.no.acl.found")
# The Docker images of Apache Kafka and Confluent derive the settings on the right from those on the left, and write both to the file.
DERIVED_BY_IMAGES: Final[Mapping[str, str]] = {
    "ssl.keystore.filename": security.SSL_KEYSTORE_LOCATION.name,
    "ssl.keystore.credentials": security.SSL_KEYSTORE_PASSWORD.name,
    "ssl.key.credentials": security.SSL_KEY_PASSWORD.name,
    "ssl.truststore.filename": security.SSL_TRUSTSTORE_LOCATION.name,
    "ssl.truststore.credentials": security.SSL_TRUSTSTORE_PASSWORD.name,
}
_WHY: Final = "a security setting is never ignored"


def is_security_name(name: str) -> bool:
    """Whether `name` configures TLS, authentication or authorization, with or without a prefix, in any letter case."""
    name = name.lower()
    override = parse_listener_override(name)
    if override is not None:
        # The name of the listener, which is often `ssl`, does not count.
        name = override.setting.name
    elif name.startswith(("listener.", "listeners.")):
        # This includes a misspelled prefix, such as `listeners.name.`.
        return any(f".{family}" in name for family in _FAMILIES) or name.endswith(_OTHER_NAMES)
    first, _, rest = name.partition(".")
    base = rest if first in MECHANISMS else name
    return base.startswith(_FAMILIES) or base in _OTHER_NAMES


def unsupported_security_setting(name: str, text: str, table: Mapping[str, Setting[object]]) -> str | None:
    """Explain why `name=text` cannot be honoured. Returns None if it can, or if it is not a security setting.

    Raises:
        SettingError: the value is invalid.
    """
    if not is_security_name(name):
        return None
    override = parse_listener_override(name)
    setting = table.get(name) if override is None else override.setting
    if setting is None:
        return _unknown_name(name)
    value = setting.parse(text)
    if value == setting.default or (value == "" and setting.default is None and setting.effect is not Effect.ACTS):
        return None
    if override is not None and setting.acts and not override.acts:
        return _unsupported_prefix(override)
    others = () if setting.effect is Effect.REFUSED else _OTHER_VALUES.get(setting.name)
    if override is not None and override.mechanism and setting is security.SASL_SERVER_CALLBACK_HANDLER_CLASS:
        others = _HANDLERS_BY_MECHANISM[override.mechanism]
    if others is None or value in others:
        return None
    shown = f" {text.strip()}" if setting.type is SettingType.CLASS else ""
    allowed = [one for one in (setting.default_text, *others) if one]
    advice = f"remove it or use {' or '.join(allowed)}" if allowed else "remove it"
    return f"Invalid value{shown} for configuration {name}: not supported in this version, and {_WHY}; {advice}"


def settings_of_unknown_listeners(settings: Settings) -> Iterator[tuple[str, str]]:
    """Yield the name and an error message for each security setting whose prefix matches no listener.

    Any listener in `listener.security.protocol.map` counts, so brokers and controllers can share a file.
    """
    try:
        known = sorted(name.lower() for name in security_protocols(settings))
    except SettingError:
        return  # The listener checks report the invalid map.
    for name in settings.given:
        override = parse_listener_override(name)
        if override is not None and is_security_name(name) and override.listener_name not in known:
            reason = f"its prefix matches no listener, and {_WHY}; use one of {', '.join(known)} (in lower case)"
            yield name, f"Invalid configuration {name}: {reason}"


def _unknown_name(name: str) -> str:
    if name in DERIVED_BY_IMAGES:
        return f"Invalid configuration {name}: only a Docker image's start script reads it, and {_WHY}; set {DERIVED_BY_IMAGES[name]}"
    mechanism, _, base = name.partition(".")
    if mechanism in MECHANISMS and base in BROKER_SETTINGS:
        return f"Invalid configuration {name}: a mechanism prefix needs a listener prefix; use {LISTENER_PREFIX}<listener>.{name}"
    return f"Invalid configuration {name}: this version has no such broker setting, and {_WHY}; remove it"


def _unsupported_prefix(override: ListenerOverride) -> str:
    plain = override._replace(mechanism="")
    instead = f"{LISTENER_PREFIX}{plain.listener_name}.{plain.setting.name}" if plain.acts else plain.setting.name
    return f"Invalid configuration {override.name}: the setting has no effect under this prefix, and {_WHY}; use {instead}"
