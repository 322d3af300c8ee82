"""Config providers resolve externalized secrets such as `${file:/etc/db.properties:password}` (KIP-297).

    config.providers=file,env
    config.providers.file.param.allowed.paths=/etc/secrets

A connector receives the resolved value. Stored configurations, REST responses and logs contain the reference: `hidden` substitutes it
wherever the secret appears. If a listed provider cannot resolve a reference, that is an error in its setting.

A reference to a provider that `config.providers` does not list stays literal text, as in Apache Kafka, because templates have the same
syntax. Validation rejects one that cannot be a template: it has the name of a built-in provider, or it is a whole password.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Collection, Mapping
from typing import Final, final

from odradek.base.errors import SettingError
from odradek.base.secret_sources import system_sources
from odradek.base.structured_log import fields_of, plain_message
from odradek.config.providers import REFERENCE, Provider, create_provider, provider_names
from odradek.connect.core.owners import OWNER

# Shorter values are not masked, because they would match inside ordinary words.
HIDDEN_LENGTH_MIN: Final = 4
_BUILT_IN_NAMES: Final = ("file", "directory", "dir", "env", "envvar")


@final
class ConfigProviders:
    """The config providers of one worker. Task threads also call them."""

    def __init__(self, providers: Mapping[str, Provider] | None = None, worker: Mapping[str, str] | None = None) -> None:
        self._worker = worker or {}
        self._providers = dict(providers or {})
        # Pairs of a secret and its reference.
        self._references: set[tuple[str, str]] = set()

    @classmethod
    def of(cls, worker: Mapping[str, str], environment: Mapping[str, str] | None = None) -> ConfigProviders:
        """Create the providers that the worker configuration lists.

        Raises:
            SettingError: a provider is unknown.
        """
        sources = system_sources(environment)
        return cls({name: create_provider(name, worker, sources, owner="worker") for name in provider_names(worker)}, worker)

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
                found[name] = REFERENCE.sub(self._found, text)
            except SettingError as error:
                raise UnresolvedSetting(name, f"{name}={text}: {error}") from error
        return found

    def require_listed(self, config: Mapping[str, str], password_settings: Collection[str]) -> None:
        """Raises UnresolvedSetting if the connector would receive a reference in place of its value."""
        for name, text in config.items():
            for reference in REFERENCE.finditer(text):
                provider = reference[1]
                is_whole_password = name in password_settings and reference[0] == text.strip()
                if provider not in self._providers and (provider in _BUILT_IN_NAMES or is_whole_password):
                    remedy = f"add {provider} to the worker's config.providers, or write the value itself"
                    raise UnresolvedSetting(name, f"{name} refers to a config provider that the worker lacks; {remedy}")

    def has_reference(self, text: str) -> bool:
        return any(one[1] in self._providers for one in REFERENCE.finditer(text))

    def _found(self, reference: re.Match[str]) -> str:
        provider = self._providers.get(reference[1])
        if provider is None:
            return reference[0]
        secret = provider(reference[2] or "", reference[3])
        if len(secret) >= HIDDEN_LENGTH_MIN:
            self._references.add((secret, reference[0]))
        return secret

    def hidden(self, text: str, config: Mapping[str, str] | None = None) -> str:
        """Replace each resolved secret in the text with its reference.

        For a `config` with an owner, only its references and the worker's count. Any other would reveal another team's secret.
        """
        own = [*config.values(), *self._worker.values()] if config and OWNER in config else None
        # Replace the longest first, because one secret may contain another.
        for secret, reference in sorted(self._references.copy(), key=lambda pair: (-len(pair[0]), pair)):
            if secret in text and (own is None or any(reference in one for one in own)):
                text = text.replace(secret, reference)
        return text

    def filter(self, record: logging.LogRecord) -> bool:
        """Mask secrets in a log record. This method makes the object a filter for logging handlers."""
        if self._references:
            record.msg, record.args = self.hidden(plain_message(record)), None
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
