"""Reads a listener's JAAS entry, and rejects login modules and options that this version does not implement."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.base.errors import Misuse, SettingError
from odradek.config.broker.table import SASL_JAAS_CONFIG
from odradek.config.settings import LISTENER_PREFIX, Settings
from odradek.security.jaas import LoginModule, parse_login_module

# The package may be omitted.
_PACKAGES_BY_MODULE: Final[Mapping[str, tuple[str, ...]]] = {
    "PlainLoginModule": ("org.apache.kafka.common.security.plain",),
    "ScramLoginModule": ("org.apache.kafka.common.security.scram",),
    "OAuthBearerLoginModule": ("org.apache.kafka.common.security.oauthbearer",),
    "Krb5LoginModule": ("com.sun.security.auth.module", "com.ibm.security.auth.module"),
}
# Kafka's documentation has these in every broker's entry. They describe the token that the broker would present as a client.
_UNSECURED_LOGIN_OPTIONS: Final = "unsecuredLogin"


def login_options(settings: Settings, listener_name: str, mechanism: str) -> Mapping[str, str]:
    """Return the options of the JAAS entry for a listener and mechanism; empty if there is no entry.

    Raises:
        SettingError: the entry is malformed or not supported.
    """
    text = settings.of_listener(listener_name, SASL_JAAS_CONFIG, mechanism)
    if text is None:
        return {}
    try:
        module = parse_login_module(text)
        _check_supported(module)
    except Misuse as error:
        raise SettingError(f"Invalid value [hidden] for configuration {jaas_name(listener_name, mechanism)}: {error}") from error
    return module.options


def jaas_name(listener_name: str, mechanism: str) -> str:
    """Return the full name of `sasl.jaas.config` for a listener and mechanism."""
    return f"{LISTENER_PREFIX}{listener_name.lower()}.{mechanism.lower()}.{SASL_JAAS_CONFIG.name}"


def _check_supported(module: LoginModule) -> None:
    packages = _PACKAGES_BY_MODULE.get(module.name)
    if packages is None or module.package not in ("", *packages):
        name = f"{module.package}.{module.name}".lstrip(".")
        raise Misuse(f"the login module {name} is not supported; use Apache Kafka's {', '.join(_PACKAGES_BY_MODULE)}")
    if module.name == "OAuthBearerLoginModule":
        unsupported = [name for name in module.options if not name.startswith(_UNSECURED_LOGIN_OPTIONS)]
        if unsupported:
            raise Misuse(f"the option {unsupported[0]} is not supported; configure token validation with the sasl.oauthbearer.* settings")
