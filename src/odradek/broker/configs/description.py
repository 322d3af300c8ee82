"""Builds the DescribeConfigs entries of one resource: each config's value, source and synonyms.

Synonyms are listed in order of precedence: the topic's or group's override, the per-broker dynamic config, the cluster-wide dynamic
default, the static config, and the default. For a config with several names, the list starts at its own name. A config of unknown type is
treated as sensitive, and its value is omitted (`ConfigHelper`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass

from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.config.broker.automatic_replication import FULL_REPLICATION_FACTOR, MIN_ISR_NAME, automatic_values, replication_factor_for
from odradek.config.broker.dynamic import DYNAMIC_SETTINGS
from odradek.config.broker.listener_overrides import parse_listener_override
from odradek.config.broker.log_settings import LOG_FLUSH_INTERVAL_MS, LOG_FLUSH_SCHEDULER_INTERVAL_MS
from odradek.config.broker.own_settings import AUDIT_TOPIC, AUTOMATIC_REPLICATION_ENABLE, AUTOMATIC_REPLICATION_SETTINGS
from odradek.config.broker.precedence import SYNONYMS
from odradek.config.broker.table import BROKER_SETTINGS, DEFAULT_REPLICATION_FACTOR
from odradek.config.client_metrics.table import CLIENT_METRICS_SETTINGS
from odradek.config.group.table import GROUP_SETTINGS, group_values
from odradek.config.resource_type import ConfigSource
from odradek.config.setting import Setting
from odradek.config.settings import Settings
from odradek.config.topic.settings import WRITE_CACHING
from odradek.config.topic.table import TOPIC_SETTINGS, topic_values
from odradek.config.value_text import SettingType
from odradek.protocol.messages.describe_configs import DescribeConfigsResourceResult, DescribeConfigsSynonym

_TEXT_TYPES = (SettingType.STRING, SettingType.LIST, SettingType.CLASS, SettingType.PASSWORD)


@dataclass(frozen=True, slots=True, kw_only=True)
class Wanted:
    """The request's options. An empty `keys` selects all configs."""

    keys: frozenset[str] = frozenset()
    synonyms: bool = False
    documentation: bool = False

    def names(self, names: Iterable[str]) -> list[str]:
        """Return the requested subset of `names`, sorted."""
        return sorted(name for name in set(names) if not self.keys or name in self.keys)


def describe_broker(configuration: DynamicConfiguration, wanted: Wanted, brokers_count: int = 1) -> list[DescribeConfigsResourceResult]:
    """Describe all broker configs, including unknown ones that were set. Automatic replication settings follow `brokers_count`."""
    visible = [name for name, setting in BROKER_SETTINGS.items() if not setting.is_internal]
    automatic = automatic_values(configuration.current, brokers_count)
    if configuration[AUTOMATIC_REPLICATION_ENABLE] and not configuration.current.is_given(DEFAULT_REPLICATION_FACTOR):
        automatic.setdefault(DEFAULT_REPLICATION_FACTOR.name, replication_factor_for(brokers_count, FULL_REPLICATION_FACTOR))
    entries = [
        _broker_entry(configuration, name, wanted, lambda synonyms: synonyms)
        for name in wanted.names([*visible, *configuration.current.given])
    ]
    for entry in entries:
        # The effective minimum ISR is the one stored in the metadata.
        if entry.name in automatic and entry.name != MIN_ISR_NAME and not entry.is_sensitive:
            entry.value = str(automatic[entry.name])
    return entries


def describe_cluster(configuration: DynamicConfiguration, wanted: Wanted) -> list[DescribeConfigsResourceResult]:
    """Describe the cluster-wide dynamic defaults."""

    def only_own(synonyms: list[DescribeConfigsSynonym]) -> list[DescribeConfigsSynonym]:
        return [synonym for synonym in synonyms if synonym.source == ConfigSource.DYNAMIC_DEFAULT_BROKER]

    entries = []
    for name in wanted.names(configuration.cluster):
        entry = _broker_entry(configuration, name, wanted, only_own)
        if not entry.is_sensitive:
            entry.value = configuration.cluster[name]
        entries.append(entry)
    return entries


def describe_topic(
    configuration: DynamicConfiguration, overrides: Mapping[str, str], wanted: Wanted
) -> list[DescribeConfigsResourceResult]:
    """Describe all configs of a topic with the given `overrides`."""

    def inherited(name: str) -> list[DescribeConfigsSynonym]:
        # The first only: the others are synonyms of that one.
        setting = TOPIC_SETTINGS.get(name)
        if setting is None or not setting.synonyms:
            return []
        return _broker_synonyms(configuration, setting.synonyms[0].setting.name, is_sensitive=False)

    values = topic_values(overrides, configuration.current)
    # Kafka has no such config, but a user must be able to see that a topic is not durable.
    also_listed = [WRITE_CACHING.name] if values[WRITE_CACHING] else []
    return _entries(TOPIC_SETTINGS, values, overrides, ConfigSource.TOPIC, inherited, wanted, also_listed)


def describe_group(
    configuration: DynamicConfiguration, overrides: Mapping[str, str], wanted: Wanted
) -> list[DescribeConfigsResourceResult]:
    """Describe all configs of a group with the given `overrides`."""

    def inherited(name: str) -> list[DescribeConfigsSynonym]:
        setting = GROUP_SETTINGS.get(name)
        if setting is None:
            return []
        if setting.synonyms:
            return _broker_synonyms(configuration, setting.synonyms[0].setting.name, is_sensitive=False)
        return [DescribeConfigsSynonym(name=name, value=setting.default_text, source=ConfigSource.DEFAULT)]

    values = group_values(overrides, configuration.current)
    # An internal config is also listed if the broker sets its default.
    set_on_broker = [name for name, setting in GROUP_SETTINGS.items() if _is_set_on_broker(setting, configuration.current)]
    return _entries(GROUP_SETTINGS, values, overrides, ConfigSource.GROUP, inherited, wanted, set_on_broker)


def _is_set_on_broker(setting: Setting[object], broker: Settings) -> bool:
    return any(broker.is_given(synonym.setting) for synonym in setting.synonyms)


def describe_client_metrics(overrides: Mapping[str, str], wanted: Wanted) -> list[DescribeConfigsResourceResult]:
    """Describe all configs of a client metrics subscription with the given `overrides`."""
    values = Settings.of(CLIENT_METRICS_SETTINGS, overrides)
    return _entries(CLIENT_METRICS_SETTINGS, values, overrides, ConfigSource.CLIENT_METRICS, lambda _: [], wanted)


def describe_loggers(level_by_logger: Mapping[str, str], wanted: Wanted) -> list[DescribeConfigsResourceResult]:
    """The level of every logger of this node."""
    return [
        DescribeConfigsResourceResult(name=name, value=level_by_logger[name], config_source=ConfigSource.DYNAMIC_BROKER_LOGGER)
        for name in wanted.names(level_by_logger)
    ]


def _entries(
    table: Mapping[str, Setting[object]],
    values: Settings,
    overrides: Mapping[str, str],
    own_source: ConfigSource,
    inherited: Callable[[str], list[DescribeConfigsSynonym]],
    wanted: Wanted,
    also_listed: Sequence[str] = (),
) -> list[DescribeConfigsResourceResult]:
    """Return the entries of a resource whose overrides take precedence over the broker's configs."""
    visible = [name for name, setting in table.items() if not setting.is_internal]
    entries = []
    for name in wanted.names([*visible, *overrides, *also_listed]):
        setting = table.get(name)
        value = None if setting is None or setting.is_sensitive else setting.format(values[setting])
        synonyms = inherited(name)
        if name in overrides:
            synonyms.insert(0, DescribeConfigsSynonym(name=name, value=value, source=own_source))
        entries.append(_entry(name, setting, value, synonyms, wanted, is_read_only=False))
    return entries


def _broker_entry(
    configuration: DynamicConfiguration,
    name: str,
    wanted: Wanted,
    select: Callable[[list[DescribeConfigsSynonym]], list[DescribeConfigsSynonym]],
) -> DescribeConfigsResourceResult:
    declared = BROKER_SETTINGS.get(name)
    setting = declared or _setting_behind(name)
    is_sensitive = setting is None or setting.is_sensitive or _is_provided_text(configuration, name)
    if is_sensitive:
        value = None
    elif declared is None:
        value = configuration.current.given.get(name)
    else:
        value = declared.format(configuration.current[declared])
    synonyms = select(_broker_synonyms(configuration, name, is_sensitive=is_sensitive))
    entry = _entry(name, setting, value, synonyms, wanted, is_read_only=name not in DYNAMIC_SETTINGS)
    entry.is_sensitive = is_sensitive
    if declared is None and wanted.documentation:
        entry.documentation = None
    return entry


def _is_provided_text(configuration: DynamicConfiguration, name: str) -> bool:
    """Whether a config provider supplied the static value of `name`. Numbers and booleans are not treated as secrets."""
    if name not in configuration.static.provided:
        return False
    setting = BROKER_SETTINGS.get(name) or _setting_behind(name)
    return setting is None or setting.type in _TEXT_TYPES


def _setting_behind(name: str) -> Setting[object] | None:
    if name == AUTOMATIC_REPLICATION_SETTINGS.name:
        # A joining node reads it. The other `odradek.` settings stay hidden, because some of them hold credentials.
        return AUTOMATIC_REPLICATION_SETTINGS
    if name == AUDIT_TOPIC.name:
        # The tools read it to protect that topic.
        return AUDIT_TOPIC
    override = parse_listener_override(name)
    return DYNAMIC_SETTINGS.get(name) if override is None else override.setting


def _entry(
    name: str,
    setting: Setting[object] | None,
    value: str | None,
    synonyms: list[DescribeConfigsSynonym],
    wanted: Wanted,
    *,
    is_read_only: bool,
) -> DescribeConfigsResourceResult:
    return DescribeConfigsResourceResult(
        name=name,
        value=value,
        read_only=is_read_only,
        config_source=synonyms[0].source if synonyms else ConfigSource.DEFAULT,
        is_sensitive=setting is None or setting.is_sensitive,
        synonyms=synonyms if wanted.synonyms else [],
        config_type=0 if setting is None else setting.type,
        documentation=_documentation(setting) if wanted.documentation else None,
    )


def _documentation(setting: Setting[object] | None) -> str | None:
    if setting is None:
        return None
    return setting.doc if setting.acts else f"{setting.doc} This version does not act on it."


def _broker_synonyms(configuration: DynamicConfiguration, name: str, *, is_sensitive: bool) -> list[DescribeConfigsSynonym]:
    """Return the synonyms of `name` on this broker, in order of precedence."""
    names = _names_of_one_thing(name)
    layers = (
        (configuration.own, ConfigSource.DYNAMIC_BROKER),
        (configuration.cluster, ConfigSource.DYNAMIC_DEFAULT_BROKER),
        (configuration.static.given, ConfigSource.STATIC_BROKER),
        (_DEFAULTS, ConfigSource.DEFAULT),
    )
    synonyms = [
        DescribeConfigsSynonym(
            name=synonym, value=None if is_sensitive or _is_provided_text(configuration, synonym) else layer[synonym], source=source
        )
        for layer, source in layers
        for synonym in names
        if synonym in layer
    ]
    # Drop the synonyms that precede the first entry with the config's own name.
    first = next((position for position, synonym in enumerate(synonyms) if synonym.name == name), len(synonyms))
    return synonyms[first:]


def _names_of_one_thing(name: str) -> Sequence[str]:
    if name == LOG_FLUSH_INTERVAL_MS.name:
        return (name, LOG_FLUSH_SCHEDULER_INTERVAL_MS.name)
    override = parse_listener_override(name)
    if override is not None:
        return (name, override.setting.name)
    return next((names for names in SYNONYMS if name in names), (name,))


_DEFAULTS: Mapping[str, str] = {
    name: text for name, text in ((name, setting.default_text) for name, setting in BROKER_SETTINGS.items()) if text is not None
}
