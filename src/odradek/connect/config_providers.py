"""Config providers resolve externalized secrets such as `${file:/etc/db.properties:password}` (KIP-297).

    config.providers=file,env
    config.providers.file.param.allowed.paths=/etc/secrets

A connector receives the resolved value. Stored configurations, REST responses and logs contain the reference: `hidden` substitutes it
wherever the secret appears. An unresolvable reference is an error in its setting, and is never used as a literal password.
"""

from __future__ import annotations

import logging
import os
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, final

from odradek.base.errors import SettingError
from odradek.base.structured_log import fields_of
from odradek.config.properties import parse_properties
from odradek.config.properties_file import decoded_text

SETTING: Final = "config.providers"
# `${provider:path:key}`, or `${provider:key}`.
_REFERENCE: Final = re.compile(r"\$\{([^{}:]*):(?:([^{}]*):)?([^{}:]*)\}")
# Shorter values are not masked, because they would match inside ordinary words.
HIDDEN_LENGTH_MIN: Final = 4

# Maps a path, which may be empty, and a key to a value.
Provider = Callable[[str, str], str]


@final
class ConfigProviders:
    """The config providers of one worker. Task threads also call them."""

    def __init__(self, providers: Mapping[str, Provider] | None = None) -> None:
        self._providers = dict(providers or {})
        self._references: dict[str, str] = {}

    @classmethod
    def of(cls, worker: Mapping[str, str], environment: Mapping[str, str] | None = None) -> ConfigProviders:
        """Create the providers that the worker configuration lists.

        Raises:
            SettingError: a provider is unknown.
        """
        names = [one.strip() for one in worker.get(SETTING, "").split(",") if one.strip()]
        return cls({name: _provider(name, worker, os.environ if environment is None else environment) for name in names})

    def resolved(self, config: Mapping[str, str]) -> dict[str, str]:
        """Return the configuration with all references resolved.

        Raises:
            SettingError: a reference cannot be resolved; the message starts with the setting's name.
        """
        if not self._providers:
            return dict(config)
        found = {}
        for name, text in config.items():
            try:
                found[name] = _REFERENCE.sub(self._found, text)
            except SettingError as error:
                raise UnresolvedSetting(name, f"{name}={text}: {error}") from error
        return found

    def _found(self, reference: re.Match[str]) -> str:
        provider = self._providers.get(reference[1])
        if provider is None:
            return reference[0]
        secret = provider(reference[2] or "", reference[3])
        if len(secret) >= HIDDEN_LENGTH_MIN:
            self._references[secret] = reference[0]
        return secret

    def hidden(self, text: str) -> str:
        """Replace each resolved secret in the text with its reference."""
        # Replace the longest first, because one secret may contain another.
        for secret in sorted(self._references, key=len, reverse=True):
            if secret in text:
                text = text.replace(secret, self._references[secret])
        return text

    def filter(self, record: logging.LogRecord) -> bool:
        """Mask secrets in a log record. This method makes the object a filter for logging handlers."""
        if self._references:
            record.msg, record.args = self.hidden(record.getMessage()), None
            for name, value in fields_of(record).items():
                if (shown := self.hidden(str(value))) != str(value):
                    setattr(record, name, shown)
            if record.exc_info:
                trace = logging.Formatter().formatException(record.exc_info)
                if (shown := self.hidden(trace)) != trace:
                    record.exc_info, record.msg = None, f"{record.msg}: {shown}"
        return True


@final
class UnresolvedSetting(SettingError):
    """A config provider reference cannot be resolved."""

    def __init__(self, setting: str, message: str) -> None:
        super().__init__(message)
        self.setting = setting


def _provider(name: str, worker: Mapping[str, str], environment: Mapping[str, str]) -> Provider:
    prefix = f"{SETTING}.{name}."
    kind = worker.get(f"{prefix}class", name).strip().rpartition(".")[2].removesuffix("ConfigProvider").lower()
    allowed = [Path(one.strip()).resolve() for one in worker.get(f"{prefix}param.allowed.paths", "").split(",") if one.strip()]

    def permitted(path: Path) -> Path:
        if allowed and not any(path.resolve().is_relative_to(one) for one in allowed):
            raise SettingError(f"{path} is not under {prefix}param.allowed.paths")
        return path

    def from_file(path: str, key: str) -> str:
        try:
            values = parse_properties(decoded_text(permitted(Path(path)).read_bytes())[0])
        except (OSError, ValueError) as error:
            raise SettingError(f"{path} cannot be read: {_reason(error)}") from error
        if key not in values:
            raise SettingError(f"{path} has no {key}")
        return values[key]

    def from_directory(path: str, key: str) -> str:
        file = permitted(Path(path) / key)
        if file.parent != Path(path):
            raise SettingError(f"{key} is not a file name in {path}")
        try:
            # Editors and `echo` append a line break, which is not part of the password.
            return decoded_text(file.read_bytes())[0].rstrip("\r\n")
        except (OSError, ValueError) as error:
            raise SettingError(f"{file} cannot be read: {_reason(error)}") from error

    pattern = worker.get(f"{prefix}param.allowlist.pattern", "").strip() or ".*"

    def from_environment(_: str, key: str) -> str:
        if key not in environment or not re.fullmatch(pattern, key):
            raise SettingError(f"the worker's environment has no variable {key}")
        return environment[key]

    found = {"file": from_file, "directory": from_directory, "envvar": from_environment, "env": from_environment}.get(kind)
    if found is None:
        raise SettingError(
            f"{prefix}class={worker.get(f'{prefix}class', '')} is not supported; use FileConfigProvider, DirectoryConfigProvider or "
            "EnvVarConfigProvider"
        )
    return found


def _reason(error: Exception) -> str:
    return (error.strerror if isinstance(error, OSError) else None) or str(error)
