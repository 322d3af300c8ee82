"""What the images share: how a variable maps to a setting, which variables have no meaning here, and which ones concern security."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, final

from odradek.base.errors import SettingError
from odradek.base.secret_sources import read_secret_file
from odradek.base.utf8 import decoded_text
from odradek.config.broker.listener_overrides import MECHANISMS, parse_listener_override
from odradek.config.properties import parse_entries
from odradek.config.properties_file import PropertiesFile

PREFIX: Final = "KAFKA_"
NEVER_IGNORED: Final = "a security setting is never ignored"
_JVM_ONLY: Final = re.compile(
    r"KAFKA_(HEAP_OPTS|GC_LOG_OPTS|VERSION|HOME|DEBUG|(JMX|JVM|LOG4J|TOOLS_LOG4J)_.*)|JMX_PORT",
)
# Kubernetes defines these for every Service whose name starts with `kafka`.
_SERVICE_LINK: Final = re.compile(r"KAFKA_(.*_)?(SERVICE_HOST|SERVICE_PORT(_.*)?|PORT_\d+_(TCP|UDP)(_.*)?)")
_SECURITY_WORDS: Final = re.compile(
    r"(?<![a-z])(acls?|auth[a-z]*|certs?|certificates?|credentials?|encrypt[a-z]*|jaas|kerberos|keystore|ldap|mtls|oauth[a-z]*|passwords?"
    r"|rbac|sasl|scram|secrets?|secure|security|ssl|tls|truststore|users?|username)(?![a-z])"
)
# A variable name cannot contain these names' separators in every tool, so they are often written with single underscores.
_SCRAM_MECHANISMS: Final = ("scram-sha-256", "scram-sha-512")
_LISTENER_PREFIX: Final = "listener.name."
_PROTOCOLS: Final = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")


@final
@dataclass(frozen=True, slots=True)
class ScramUser:
    """A credential that formatting stores."""

    mechanism: str
    name: str
    password: str = field(repr=False)


@final
@dataclass(slots=True, kw_only=True)
class ContainerNode:
    """A node as its environment describes it. `ignored` has the names of the variables without effect."""

    properties: dict[str, str] = field(default_factory=dict, repr=False)
    file: PropertiesFile = field(default_factory=PropertiesFile, repr=False)
    cluster_id: str | None = None
    initial_controllers: str | None = None
    may_format: bool = True
    image_ignores_log_dirs: bool = False
    scram_users: list[ScramUser] = field(default_factory=list)
    ignored: list[str] = field(default_factory=list)


@final
class Variables:
    """The environment. Reading a variable with `take` removes it, so that whatever remains is known to be unhandled."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self._left = {name: value for name, value in environment.items() if not _is_service_link(name, value)}

    def take(self, name: str) -> str | None:
        return self._left.pop(name, None)

    def take_first(self, *names: str) -> str | None:
        """Take all of `names`, and return the first value that is not empty."""
        return next(filter(None, [self.take(name) for name in names]), None)

    def take_all(self, prefix: str) -> dict[str, str]:
        return {name: self._left.pop(name) for name in sorted(self._left) if name.startswith(prefix)}

    def take_jvm_only(self) -> list[str]:
        """Take the variables that configure only a JVM, and return their names."""
        names = sorted(filter(_JVM_ONLY.fullmatch, self._left))
        for name in names:
            del self._left[name]
        return names

    def take_secret(self, name: str) -> str | None:
        """Take `name`, or the contents of the file that `name`_FILE points to.

        Raises:
            SettingError: the file cannot be read.
        """
        value, path = self.take(name), self.take(f"{name}_FILE")
        return (read_text(Path(path), f"{name}_FILE") if path else value) or None


def settings_of(variables: Mapping[str, str], prefix: str) -> dict[str, str]:
    """Map variables to settings: `_` becomes `.`, `__` becomes `_`, and `___` becomes `-`."""
    return {setting_name(name.removeprefix(prefix)): _unescaped(value) for name, value in variables.items()}


def setting_name(variable: str) -> str:
    return variable.lower().replace("_", ".").replace("...", "-").replace("..", "_")


def concerns_security(name: str) -> bool:
    """Whether the name of an unknown variable or setting suggests that it restricts access."""
    return _SECURITY_WORDS.search(name.lower()) is not None


def listener_protocols(properties: Mapping[str, str]) -> dict[str, str]:
    """The security protocol of each listener that the node serves or connects to. Malformed entries are reported later."""
    pairs = (entry.rpartition(":") for entry in properties.get("listener.security.protocol.map", "").upper().split(","))
    mapped = {**{name: name for name in _PROTOCOLS}, **{name.strip(): protocol.strip() for name, _, protocol in pairs}}
    entries = f"{properties.get('listeners', 'PLAINTEXT')},{properties.get('controller.listener.names', '')}".upper().split(",")
    return {name: mapped.get(name, "PLAINTEXT") for entry in entries if (name := entry.partition("://")[0].strip())}


def with_listener_prefixes(properties: Mapping[str, str]) -> dict[str, str]:
    """Restore `_` and `-` in listener and mechanism names: `listener.name.sasl.ssl.scram.sha.256.` has `sasl_ssl` and `scram-sha-256`."""
    listeners = sorted((name.lower() for name in listener_protocols(properties)), key=len, reverse=True)

    def restored(name: str) -> str:
        override = parse_listener_override(name)
        is_valid = override is not None and override.listener_name in listeners and override.mechanism in ("", *MECHANISMS)
        if is_valid or not name.startswith(_LISTENER_PREFIX):
            return name
        for listener in listeners:
            rest = name.removeprefix(f"{_LISTENER_PREFIX}{re.sub('[_-]', '.', listener)}.")
            if rest != name:
                name = f"{_LISTENER_PREFIX}{listener}.{rest}"
                break
        for mechanism in _SCRAM_MECHANISMS:
            name = name.replace(f".{mechanism.replace('-', '.')}.", f".{mechanism}.")
        return name

    return {restored(name): value for name, value in properties.items()}


def read_text(path: Path, variable: str) -> str:
    """Read the file that `variable` refers to, without its final line break.

    Raises:
        SettingError: the file cannot be read.
    """
    try:
        return decoded_text(read_secret_file(str(path))).rstrip("\r\n")
    except (OSError, ValueError) as error:
        reason = (error.strerror or str(error)).lower() if isinstance(error, OSError) else str(error)
        raise SettingError(f"{variable}: cannot read {path}: {reason}") from error


def _is_service_link(name: str, value: str) -> bool:
    return bool(_SERVICE_LINK.fullmatch(name)) or (name.endswith("_PORT") and value.startswith(("tcp://", "udp://")))


def _unescaped(value: str) -> str:
    """Apply the escapes and line continuations of a properties file, because the images write values to one.

    A value with several lines, such as a PEM key, would be corrupted by the images and is kept unchanged here.
    """
    try:
        entries = list(parse_entries(f"value={value}"))
    except ValueError:
        return value
    return entries[0].value if len(entries) == 1 else value
