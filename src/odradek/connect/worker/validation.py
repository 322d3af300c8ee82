"""Validates a configuration before it runs: the common settings, the connector's settings, and the connector's own checks."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final, final

from odradek.base.errors import SettingError
from odradek.base.json_value import JsonObject
from odradek.changes.copy_config import COPY_ID
from odradek.config.client.admin_settings import ADMIN_SETTINGS
from odradek.config.client.consumer_settings import CONSUMER_SETTINGS
from odradek.config.client.load import load_client_settings
from odradek.config.client.producer_settings import PRODUCER_SETTINGS
from odradek.connect.cdc.common.settings import CdcSettings
from odradek.connect.cdc.repair.requirements import PLAIN_LOG_CHOICE, repair_problems
from odradek.connect.client_settings import ClientSettings
from odradek.connect.config_providers import ConfigProviders, UnresolvedSetting
from odradek.connect.converters.choice import (
    converter_findings,
    converter_for,
    header_converter_for,
    lacks_registry,
    plaintext_registry_problems,
)
from odradek.connect.core.config_infos import config_infos
from odradek.connect.core.configs import Config
from odradek.connect.core.connector_settings import SinkSettings, SourceSettings, problems_in
from odradek.connect.core.copy_settings import copy_problems
from odradek.connect.core.isolation import calls_in_process, isolation_warnings
from odradek.connect.core.override_policy import override_problems
from odradek.connect.core.owners import OWNER
from odradek.connect.core.plaintext_secrets import plaintext_problem
from odradek.connect.core.setting_findings import findings_of
from odradek.connect.core.upgrades import checks_registry_credentials, with_former_defaults
from odradek.connect.core.worker_settings import EXACTLY_ONCE_SUPPORT
from odradek.connect.error_redaction import password_names
from odradek.connect.launching.task_process import call_in_process
from odradek.connect.plugin.catalog import Catalog, ConnectorClass, UnknownConnector
from odradek.connect.plugin.connector import SinkConnector, SourceConnector
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.settings import definitions_of, problems_of, settings_from
from odradek.connect.tasks.topic_creation import TopicRules
from odradek.connect.transforms.chain import chain_of, chain_settings
from odradek.connect.worker.isolated import isolated
from odradek.web.refusal import HttpRefusal

VALIDATE_S: Final = 60.0
CLASS: Final = "connector.class"
EXACTLY_ONCE: Final = "exactly.once.support"
BOUNDARY: Final = "transaction.boundary"


@final
@dataclass(frozen=True, slots=True)
class Validated:
    """The connector class of a configuration, with the validation errors and warnings by setting name."""

    connector: ConnectorClass
    problems: Mapping[str, list[str]]
    warnings: Mapping[str, str]
    unknown_settings: Collection[str] = ()
    # Whether the value converter is invalid, and has no schema registry.
    lacks_registry: bool = False

    def infos(self, config: Config) -> JsonObject:
        common = definitions_of(SinkSettings if issubclass(self.connector, SinkConnector) else SourceSettings)
        known = {one.name for one in common}
        own = [one for one in definitions_of(self.connector.settings_class) if one.name not in known]
        return config_infos(config[CLASS], [*common, *own], config, self.problems)


async def validated(catalog: Catalog, config: Config, worker: Config, providers: ConfigProviders, defaults_revision: int) -> Validated:
    """Validate a connector configuration. `worker` is the worker configuration, which supplies the default converters.

    Raises:
        HttpRefusal: `connector.class` is missing or unknown.
    """
    if not config.get(CLASS):
        raise HttpRefusal(400, "Connector config contains no connector type")
    try:
        connector = catalog.find(config[CLASS])
    except UnknownConnector as error:
        raise HttpRefusal(400, str(error)) from error
    try:
        providers.require_listed(config, password_names(connector))
        effective = with_former_defaults(connector, providers.resolved(config), defaults_revision)
        check = partial(_checked, connector, effective, worker, defaults_revision)
        found = await (call_in_process(check, VALIDATE_S) if calls_in_process(connector, config, worker) else check())
    except UnresolvedSetting as error:
        findings = findings_of(connector, config, chain_settings(config))
        found = Validated(connector, {error.setting: [str(error)]}, findings.warnings, findings.unknown)
    except ConnectError as error:
        found = Validated(connector, {CLASS: [f"Validation failed: {error}"]}, {})
    return replace(found, problems={name: [providers.hidden(one, config) for one in several] for name, several in found.problems.items()})


async def _checked(connector: ConnectorClass, config: Config, worker: Config, defaults_revision: int) -> Validated:
    findings = findings_of(connector, config, chain_settings(config))
    of_converters = converter_findings(config, worker)
    warnings = findings.warnings | of_converters.warnings | isolation_warnings(connector, config, worker)
    problems = await _problems(connector, config, worker, findings.errors)
    if not problems and checks_registry_credentials(defaults_revision):
        problems = {name: [problem] for name, problem in plaintext_registry_problems(config, worker).items()}
    has_no_registry = "value.converter" in problems and lacks_registry("value", config, worker)
    return Validated(connector, problems, warnings, findings.unknown | of_converters.unknown, has_no_registry)


async def _problems(connector: ConnectorClass, config: Config, worker: Config, unsupported: Mapping[str, str]) -> dict[str, list[str]]:
    is_sink = issubclass(connector, SinkConnector)
    found = problems_in(config, is_sink=is_sink) | problems_of(definitions_of(connector.settings_class), config)
    if is_sink and COPY_ID in config:
        found |= copy_problems(config)
    problems = {name: [problem] for name, problem in {**found, **unsupported, **override_problems(worker, config)}.items()}
    if not is_sink:
        for name, problem in _exactness_problems(connector, config, worker):
            problems.setdefault(name, []).append(problem)
        try:
            TopicRules.read(config)
        except SettingError as error:
            problems.setdefault("topic.creation.groups", []).append(str(error))
    problems = _with_others(problems, config, worker, is_sink=is_sink)
    if not problems:
        problems = (
            _secret_problems(connector, config) or await _own_problems(connector, config) or _repair_problems(connector, config, worker)
        )
    return problems


def _secret_problems(connector: ConnectorClass, config: Config) -> dict[str, list[str]]:
    is_built_in = connector.__module__.startswith("odradek.")
    problem = plaintext_problem(settings_from(connector.settings_class, config)) if is_built_in else None
    return {"tls.mode": [problem]} if problem else {}


def _repair_problems(connector: ConnectorClass, config: Config, worker: Config) -> dict[str, list[str]]:
    settings: object = settings_from(connector.settings_class, config)
    if not (isinstance(settings, CdcSettings) and settings.topic_repair):
        return {}
    problems = list(repair_problems(settings, config, worker).values())
    if "topic.repair" not in config and not settings.table_catalog:
        problems = [f"{problem}; or {PLAIN_LOG_CHOICE}" for problem in problems]
    return {"topic.repair": problems} if problems else {}


def _exactness_problems(connector: ConnectorClass, config: Config, worker: Config) -> Iterator[tuple[str, str]]:
    """Yield the exactly-once requirements that a source cannot meet, with Kafka's messages."""
    if config.get(BOUNDARY, "").strip().lower() == "connector":
        yield BOUNDARY, "The connector does not support connector-defined transaction boundaries with the given configuration."
    is_enabled = worker.get(EXACTLY_ONCE_SUPPORT, "").strip().lower() == "enabled"
    client = ClientSettings(worker, config)
    if is_enabled and client.writes_to_other_cluster and not client.has_one_cluster:
        problem = "An exactly-once source stores its offsets in the cluster that it writes to"
        yield "producer.override.", f"{problem}: give consumer.override.bootstrap.servers and admin.override.bootstrap.servers that value."
    if config.get(EXACTLY_ONCE, "").strip().lower() != "required":
        return
    if not is_enabled:
        yield EXACTLY_ONCE, f"This worker does not have exactly-once source support enabled ({EXACTLY_ONCE_SUPPORT})."
    elif issubclass(connector, SourceConnector) and not connector.supports_exactly_once:
        yield EXACTLY_ONCE, "The connector does not support exactly-once semantics with the provided configuration."


def _with_others(found: Mapping[str, list[str]], config: Config, worker: Config, *, is_sink: bool) -> dict[str, list[str]]:
    """Add the errors in converter, transformation and client settings."""
    problems = dict(found)
    client = ClientSettings(worker, config)
    checks: tuple[tuple[str, Callable[[], object]], ...] = (
        ("value.converter", lambda: converter_for("value", config, worker)),
        ("key.converter", lambda: converter_for("key", config, worker)),
        ("header.converter", lambda: header_converter_for(config, worker)),
        ("transforms", lambda: chain_of(config, is_sink=is_sink)),
        ("producer.override.", lambda: load_client_settings(PRODUCER_SETTINGS, client.producer({}))),
        ("consumer.override.", lambda: load_client_settings(CONSUMER_SETTINGS, client.consumer({}))),
        ("admin.override.", lambda: load_client_settings(ADMIN_SETTINGS, client.admin())),
    )
    for name, check in checks:
        try:
            check()
        except SettingError as error:
            problems.setdefault(name, []).append(str(error))
    return problems


async def _own_problems(connector: ConnectorClass, config: Config) -> dict[str, list[str]]:
    settings: Any = settings_from(connector.settings_class, config)

    async def validate() -> Mapping[str, str]:
        problems = await connector.validate(settings)
        if problems or not issubclass(connector, SinkConnector) or COPY_ID in config:
            return problems
        return await connector.check_target(settings, config)

    # The log of the connector with this name may be another user's.
    log_name = "" if OWNER in config else config.get("name", "")
    try:
        found: Mapping[str, str] = await isolated(validate, VALIDATE_S, log_name)
    except Exception as error:  # any connector error
        return {CLASS: [f"{type(error).__name__} while the connector validated its configuration: {error}"]}
    return {name: [problem] for name, problem in found.items()}
