"""Kafka's file, directory and environment config providers (KIP-297, KIP-421), for brokers and Connect workers.

config.providers=file,env
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.file.param.allowed.paths=/etc/secrets
ssl.key.password=${file:/etc/secrets/tls.properties:password}
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Final

from odradek.base.errors import SettingError
from odradek.base.java.regex import compile_pattern
from odradek.base.secret_sources import SecretSources
from odradek.base.utf8 import decoded_text
from odradek.config.properties_file import parse_properties_file

SETTING: Final = "config.providers"
# `${provider:path:key}`, or `${provider:key}`.
REFERENCE: Final = re.compile(r"\$\{([^{}:]*):(?:([^{}]*):)?([^{}:]*)\}")

# Maps a path, which may be empty, and a key to a value. It raises SettingError, whose message never contains a value.
Provider = Callable[[str, str], str]


def provider_names(properties: Mapping[str, str]) -> list[str]:
    """The names that `config.providers` lists."""
    return _entries(properties.get(SETTING, ""))


def create_provider(name: str, properties: Mapping[str, str], sources: SecretSources, *, owner: str) -> Provider:
    """Create the provider `name`. Without a `class` setting, its name selects its kind. `owner` is "worker" or "node", for messages.

    Raises:
        SettingError: the class is not supported, or a parameter is invalid.
    """
    prefix = f"{SETTING}.{name}."
    kind = properties.get(f"{prefix}class", name).strip().rpartition(".")[2].removesuffix("ConfigProvider").lower()
    allowed = [sources.real_path(one).rstrip("/") + "/" for one in _entries(properties.get(f"{prefix}param.allowed.paths", ""))]
    try:
        pattern = compile_pattern(properties.get(f"{prefix}param.allowlist.pattern", "").strip() or ".*")
    except re.error as error:
        raise SettingError(f"{prefix}param.allowlist.pattern is not a valid regular expression: {error}") from error

    def content_of(path: str) -> bytes:
        if allowed and not f"{sources.real_path(path)}/".startswith(tuple(allowed)):
            raise SettingError(f"{path} is not under {prefix}param.allowed.paths")
        return sources.read(path)

    def from_file(path: str, key: str) -> str:
        try:
            values = parse_properties_file(path, content_of(path)).properties
        except (OSError, ValueError) as error:
            raise _unreadable(path, error) from error
        if key not in values:
            raise SettingError(f"{path} has no {key}")
        return values[key]

    def from_directory(path: str, key: str) -> str:
        file = f"{path.rstrip('/')}/{key}" if path else key
        if "/" in key or key in ("", ".", ".."):
            raise SettingError(f"{key} is not a file name in {path}")
        try:
            # Editors and `echo` append a line break, which is not part of the password.
            return decoded_text(content_of(file)).rstrip("\r\n")
        except (OSError, ValueError) as error:
            raise _unreadable(file, error) from error

    def from_environment(_: str, key: str) -> str:
        if key not in sources.environment or not pattern.fullmatch(key):
            raise SettingError(f"the {owner}'s environment has no variable {key}")
        return sources.environment[key]

    kinds = {"file": from_file, "directory": from_directory, "dir": from_directory, "envvar": from_environment, "env": from_environment}
    if kind not in kinds:
        raise SettingError(
            f"{prefix}class={properties.get(f'{prefix}class', '')} is not supported; use FileConfigProvider, DirectoryConfigProvider or "
            "EnvVarConfigProvider"
        )
    return kinds[kind]


def _entries(text: str) -> list[str]:
    return [one.strip() for one in text.split(",") if one.strip()]


def _unreadable(path: str, error: Exception) -> SettingError:
    if isinstance(error, SettingError):
        return error
    return SettingError(f"{path} cannot be read: {(error.strerror if isinstance(error, OSError) else None) or error}")
