"""Keeps a connector's secrets out of the errors that a worker writes to the status topic and to DLQs, which many users can read."""

from __future__ import annotations

from collections.abc import Callable

from odradek.config.redaction import secrets_of, without_secrets
from odradek.config.value_text import SettingType
from odradek.connect.config_providers import ConfigProviders
from odradek.connect.core.configs import Config
from odradek.connect.plugin.catalog import Catalog, ConnectorClass, UnknownConnector
from odradek.connect.plugin.settings import definitions_of


def error_redactor(connector: ConnectorClass | None, config: Config, providers: ConfigProviders) -> Callable[[str], str]:
    """Return a function that replaces provided secrets with their references, and hides those that `config` contains."""
    definitions = definitions_of(connector.settings_class) if connector else ()
    secrets = secrets_of(config, {one.name for one in definitions if one.type is SettingType.PASSWORD})
    return lambda text: without_secrets(providers.hidden(text), secrets)


def redacted_trace(catalog: Catalog, providers: ConfigProviders, config: Config, trace: str) -> str:
    """Redact the trace of a failed connector or task. It may have failed because this worker does not have its plugin."""
    try:
        connector = catalog.find(config.get("connector.class", ""))
    except UnknownConnector:
        connector = None
    return error_redactor(connector, config, providers)(trace)
