"""How a standby reaches its primary: the addresses, and a client's security settings converted to those of a node's connections."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from odradek.base.errors import SettingError
from odradek.config.broker.listeners import broker_listeners, requires_authentication
from odradek.config.broker.own_settings import ALLOW_EVERYONE_IF_NO_ACL_FOUND, STANDBY_CLIENT_PROPERTIES, STANDBY_OF
from odradek.config.broker.security_settings import AUTHORIZER_CLASS_NAME
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.properties import parse_properties
from odradek.config.settings import Settings

LISTENER: Final = "PRIMARY"
# The link is one string in a metadata record.
LINK_LENGTH_MAX: Final = 30_000
# A stored link has one of these settings instead of its credentials (`broker/standby/link_protection.py`).
SHARED_SECRET: Final = "odradek.shared.secret"
ENCRYPTED: Final = "odradek.encrypted"
# The id of the generated key with which a link is encrypted, if the settings have no key.
KEY_ID: Final = "odradek.key.id"
_CREDENTIALS: Final = ("sasl.password", "ssl.keystore.key", "ssl.keystore.password", "ssl.key.password")
SECRET_SETTINGS: Final = (*_CREDENTIALS, "sasl.jaas.config", "ssl.truststore.password", "sasl.oauthbearer.client.credentials.client.secret")
_CERTIFICATE_SETTINGS: Final = ("ssl.keystore.location", "ssl.keystore.key", "ssl.keystore.certificate.chain")
_PROTOCOLS: Final = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")


class StandbyLink(NamedTuple):
    """`servers` is a list such as `bootstrap.servers`, and `settings` has the names of a client.properties."""

    servers: str
    settings: Mapping[str, str]

    def check(self) -> None:
        """Raises SettingError if the link is invalid or too large."""
        addresses_in(self.servers)
        self.node_settings()
        if len(self._as_json()) > LINK_LENGTH_MAX:
            raise SettingError(f"The settings for the primary exceed {LINK_LENGTH_MAX:,} bytes; trust only the primary's own CA")

    def to_text(self) -> str:
        """The stored form. Raises SettingError as `check` does."""
        self.check()
        return self._as_json()

    def _as_json(self) -> str:
        return json.dumps({"servers": self.servers, "settings": dict(sorted(self.settings.items()))})

    @classmethod
    def from_command(cls, command: Mapping[str, Any]) -> StandbyLink:
        """The link of a FOLLOW command. Raises KeyError or AttributeError if that is malformed."""
        return cls(str(command["servers"]), {str(name): str(text) for name, text in command["settings"].items()})

    @classmethod
    def from_text(cls, text: str) -> StandbyLink:
        data = json.loads(text)
        return cls(data["servers"], data["settings"])

    @property
    def mechanism(self) -> str:
        return self.settings.get("sasl.mechanism", "GSSAPI").upper()

    @property
    def uses_shared_secret(self) -> bool:
        return SHARED_SECRET in self.settings

    @property
    def has_clear_credentials(self) -> bool:
        """Whether the link has a password or a private key. The JAAS entry for Kerberos has neither."""
        return any(self.settings.get(name) for name in _CREDENTIALS) or "password" in self.settings.get("sasl.jaas.config", "")

    @property
    def has_credentials(self) -> bool:
        """Whether the link authenticates, with SASL or with a client certificate."""
        has_certificate = any(self.settings.get(name) for name in _CERTIFICATE_SETTINGS)
        protocol = self.settings.get("security.protocol", "").upper()
        return protocol.startswith("SASL") or (protocol == "SSL" and has_certificate)

    def node_settings(self) -> Settings:
        """The settings of a node whose peers listen as the primary does, on `LISTENER`. Raises SettingError if a value is invalid."""
        protocol = self.settings.get("security.protocol", "PLAINTEXT").upper()
        if protocol not in _PROTOCOLS:
            raise SettingError(f"Invalid value {protocol} for the primary's security.protocol: use one of {', '.join(_PROTOCOLS)}")
        given = {name: text for name, text in self.settings.items() if name.startswith(("ssl.", "sasl.")) and name in BROKER_SETTINGS}
        given["listener.security.protocol.map"] = f"{LISTENER}:{protocol}"
        user, password = self.settings.get("sasl.username"), self.settings.get("sasl.password")
        if user is not None and password is not None:
            given["sasl.jaas.config"] = f"PlainLoginModule required username={_quoted(user)} password={_quoted(password)};"
        return Settings.of(BROKER_SETTINGS, given)


def configured_link(settings: Settings) -> StandbyLink | None:
    """The link in a node's settings, if it has one."""
    servers = settings[STANDBY_OF]
    return StandbyLink(servers, parse_properties(settings[STANDBY_CLIENT_PROPERTIES] or "")) if servers else None


def require_protection(link: StandbyLink, settings: Settings) -> None:
    """Raises SettingError if any client could read a secured primary's data on a node with these settings."""
    is_authenticated = all(requires_authentication(settings, listener) for listener in broker_listeners(settings))
    denies_by_default = bool(settings[AUTHORIZER_CLASS_NAME]) and not settings[ALLOW_EVERYONE_IF_NO_ACL_FOUND]
    if link.has_credentials and not is_authenticated and not denies_by_default:
        raise SettingError(
            "The primary requires authentication, but this cluster would serve its data to anyone. "
            "Require authentication on all of its listeners. If you have moved the data of `up --secure`, move its .security folder too"
        )


def addresses_in(servers: str) -> list[tuple[str, int]]:
    """The hosts and ports of a comma-separated list. Raises SettingError if an entry is not HOST:PORT."""
    addresses = []
    for entry in servers.split(","):
        host, _, port = entry.strip().rpartition("://")[2].rpartition(":")
        if not host or not port.isascii() or not port.isdecimal() or not 0 < int(port) < 1 << 16:
            raise SettingError(f"The primary's address {entry.strip()!r} is not HOST:PORT")
        addresses.append((host.strip("[]"), int(port)))
    return addresses


def _quoted(text: str) -> str:
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'
