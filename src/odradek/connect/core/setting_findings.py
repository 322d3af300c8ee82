"""Classifies a whole connector configuration: the framework's settings, the connector's, and those of its transformations."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from odradek.changes.copy_config import COPY_ID
from odradek.connect.core.connector_settings import SinkSettings, SourceSettings
from odradek.connect.core.copy_settings import CopySettings
from odradek.connect.core.owners import ASSIGNED_OWNER, STORED
from odradek.connect.plugin.catalog import ConnectorClass
from odradek.connect.plugin.compatibility import Findings, classify, each
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.settings import definitions_of

# The component that receives these settings checks them.
_DELEGATED: Final = (
    "key.converter.*", "value.converter.*", "header.converter.*", "producer.override.*", "consumer.override.*", "admin.override.*",
)  # fmt: skip
_DELEGATED_BY_SOURCES: Final = ("topic.creation.*",)
_IGNORED: Final = {
    **each("confluent.license confluent.topic confluent.topic.*", "no license is needed"),
    **each(
        "connector.plugin.version key.converter.plugin.version value.converter.plugin.version header.converter.plugin.version",
        "only one version of each plugin is installed",
    ),
}
# If these were ignored, the connector would run with the worker's credentials instead of its own.
_CLIENT_SECURITY: Final = re.compile(r"(producer|consumer|admin)\.(ssl|sasl|security)\.|principal\.service\.")


def findings_of(connector: ConnectorClass, config: Mapping[str, str], chain_settings: tuple[str, ...]) -> Findings:
    """`chain_settings` are the full names of the settings that the configured transformations and predicates have."""
    is_sink = issubclass(connector, SinkConnector)
    definitions = (*definitions_of(SinkSettings if is_sink else SourceSettings), *definitions_of(connector.settings_class))
    implemented = [*(one.name for one in definitions), *_DELEGATED, *(() if is_sink else _DELEGATED_BY_SOURCES), *chain_settings]
    implemented += [ASSIGNED_OWNER, *STORED]
    if is_sink and COPY_ID in config:
        implemented += [definition.name for definition in definitions_of(CopySettings)]
    findings = classify(config, implemented, {**_IGNORED, **connector.ignored_settings}, connector.unsupported_settings)
    for name, text in config.items():
        if ".override.confluent.monitoring." in name or (name.endswith(".interceptor.classes") and "io.confluent.monitoring." in text):
            findings.warnings[name] = f"{name} has no effect: Confluent's monitoring interceptors are not run; use the worker's /metrics"
            findings.unknown.discard(name)
        elif name in findings.warnings and _CLIENT_SECURITY.match(name):
            del findings.warnings[name]
            findings.unknown.discard(name)
            findings.errors[name] = f"{name} is not enforced: use the prefixes producer.override., consumer.override. and admin.override."
    return findings
