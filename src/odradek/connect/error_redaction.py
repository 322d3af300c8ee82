"""Keeps a connector's secrets out of the status topic, DLQs and recent logs, and out of the responses to read-only users."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final, final

from odradek.config.redaction import (
    HIDDEN,
    HTTP_URL,
    REQUEST_PARTS,
    SALT,
    origins_only,
    reader_config,
    redacted_text,
    secrets_of,
    without_secrets,
)
from odradek.config.value_text import SettingType
from odradek.connect.config_providers import ConfigProviders
from odradek.connect.core.configs import Config
from odradek.connect.plugin.catalog import Catalog, ConnectorClass
from odradek.connect.plugin.settings import definitions_of

_HEADER_VALUE: Final = re.compile(r"[^\s:,|]{8,}(?=\s*(?:[,|]|$))")
# Response fields without secrets. A password such as `postgres` must not be revealed by a gap in a connector's name.
_IDENTIFIERS: Final = frozenset({"name", "connector", "state", "type", "worker_id", "topics", "topic", "kafka_topic", "level"})


def error_redactor(connector: ConnectorClass | None, config: Config, providers: ConfigProviders) -> Callable[[str], str]:
    """Return a function that replaces provided secrets with their references, and hides those that `config` contains."""
    secrets = secrets_of(config, password_names(connector))
    return lambda text: without_secrets(providers.hidden(text), secrets)


def redacted_trace(catalog: Catalog, providers: ConfigProviders, config: Config, trace: str) -> str:
    """Redact the trace of a failed connector or task. It may have failed because this worker does not have its plugin."""
    return without_secrets(providers.hidden(trace, config), secrets_of(config, password_names(catalog.of(config))))


def with_texts_changed(data: object, change: Callable[[str], str]) -> object:
    """Apply `change` to every string and key of JSON data."""
    if isinstance(data, dict):
        return {change(str(name)): with_texts_changed(one, change) for name, one in data.items()}
    if isinstance(data, list):
        return [with_texts_changed(one, change) for one in data]
    return change(data) if isinstance(data, str) else data


@final
class ReaderView:
    """What a user who may not change a connector sees of it."""

    def __init__(self, catalog: Catalog, providers: ConfigProviders, config: Config) -> None:
        self._providers = providers
        self._names = {*password_names(catalog.of(config)), *REQUEST_PARTS}
        self._secrets = secrets_of(config, self._names)
        self._secrets += [one for name, text in config.items() if "headers" in name for one in _HEADER_VALUE.findall(text)]
        # A server's error can quote the path without the host.
        self._secrets += [
            f"/{path}" for text in config.values() for url in HTTP_URL.findall(text) for path in {url[3], url[3].partition("?")[0]} if path
        ]

    def config(self, config: Config) -> dict[str, str]:
        return reader_config(config, self._names)

    def text(self, text: str) -> str:
        return SALT.sub(HIDDEN, origins_only(redacted_text(self._providers.hidden(text), self._secrets)))

    def response(self, data: object, field: str = "") -> object:
        """`field` is the key under which `data` appears. A DLQ record's key and value are the topic's data, and stay unchanged."""
        if isinstance(data, dict):
            if field == "config":
                return self.config(data)
            kept = ("key", "value") if "being_tried" in data else ()
            return {name: one if name in kept else self.response(one, name) for name, one in data.items()}
        if isinstance(data, list):
            return [self.response(one, field) for one in data]
        return self.text(data) if isinstance(data, str) and field not in _IDENTIFIERS else data


def password_names(connector: ConnectorClass | None) -> frozenset[str]:
    """The names of the connector's settings that have the type password."""
    definitions = definitions_of(connector.settings_class) if connector else ()
    return frozenset(one.name for one in definitions if one.type is SettingType.PASSWORD)
