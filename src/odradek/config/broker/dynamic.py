"""Dynamic broker configs (KIP-226): which settings can change at run time, and how their three layers are merged.

A per-broker value overrides the cluster-wide default, which overrides the properties file. Synonyms (`log.retention.ms`, minutes, hours)
are replaced together, so dynamic hours override milliseconds in the file.

`check_broker_change` validates a change on the receiving broker. Its messages go to clients with INVALID_REQUEST and match Kafka's, except
for changes that this version cannot apply and therefore rejects.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from types import MappingProxyType

from odradek.base.errors import SettingError
from odradek.config.bounds import LONG_MAX
from odradek.config.broker import log_settings as log
from odradek.config.broker import network_settings as network
from odradek.config.broker import node_settings as node
from odradek.config.broker.contradictions import refuse_contradictions
from odradek.config.broker.listener_overrides import parse_listener_override
from odradek.config.broker.own_settings import OWN_SETTINGS
from odradek.config.broker.precedence import SYNONYMS, retention_ms
from odradek.config.broker.replication_settings import NUM_REPLICA_FETCHERS
from odradek.config.broker.security_support import is_security_name, settings_of_unknown_listeners, unsupported_security_setting
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.declaration import long
from odradek.config.setting import DynamicScope, Effect, Setting
from odradek.config.settings import Settings
from odradek.config.topic.remote_rules import check_copy_lag

# Replication quotas are dynamic only and cannot be set in server.properties.
LEADER_REPLICATION_THROTTLED_RATE = long(
    "leader.replication.throttled.rate",
    LONG_MAX,
    "The maximum bytes per second that this broker sends to followers of throttled replicas.",
    scope=DynamicScope.CLUSTER_WIDE,
    minimum=0,
)
FOLLOWER_REPLICATION_THROTTLED_RATE = long(
    "follower.replication.throttled.rate",
    LONG_MAX,
    "The maximum bytes per second that this broker fetches for throttled replicas.",
    scope=DynamicScope.CLUSTER_WIDE,
    minimum=0,
)
REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND = long(
    "replica.alter.log.dirs.io.max.bytes.per.second",
    LONG_MAX,
    "The maximum bytes per second that this broker moves between its log directories.",
    scope=DynamicScope.CLUSTER_WIDE,
    minimum=0,
)

DYNAMIC_ONLY_SETTINGS: Mapping[str, Setting[object]] = {
    row.name: row
    for row in (
        FOLLOWER_REPLICATION_THROTTLED_RATE,
        LEADER_REPLICATION_THROTTLED_RATE,
        REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND,
    )
}
DYNAMIC_SETTINGS: Mapping[str, Setting[object]] = {
    **{name: row for name, row in BROKER_SETTINGS.items() if row.is_dynamic},
    **{name: row for name, row in OWN_SETTINGS.items() if row.is_dynamic},
    **DYNAMIC_ONLY_SETTINGS,
}

_LISTENER_SETTING = re.compile(r"listener\.name\.[^.]*\.(.*)")
# `${provider:key}` or `${provider:path:key}` (KIP-421).
_PROVIDER_VARIABLE = re.compile(r"\$\{[^${}:]++:[^${}]*+\}")
# Keys and certificates can be updated only with a listener prefix.
_KEY_MATERIAL = frozenset(
    f"ssl.{name}"
    for name in (
        "key.password",
        "keystore.certificate.chain",
        "keystore.key",
        "keystore.location",
        "keystore.password",
        "keystore.type",
        "truststore.certificates",
        "truststore.location",
        "truststore.password",
        "truststore.type",
    )
)
_CLUSTER_WIDE_OF_LISTENERS = frozenset(
    {network.MAX_CONNECTIONS.name, network.MAX_CONNECTION_CREATION_RATE.name, network.NUM_NETWORK_THREADS.name}
)
# These control who can reach the node and which files it reads, so rejecting a change is safer than accepting it without effect.
_REFUSED_WHILE_RUNNING = frozenset({network.LISTENERS.name, network.LISTENER_SECURITY_PROTOCOL_MAP.name, node.CONFIG_PROVIDERS.name})
# Kafka allows at most halving or doubling a thread pool. The same limit applies here, so that tools behave the same on both.
_POOL_SIZES: tuple[Setting[int], ...] = (
    node.NUM_IO_THREADS,
    node.BACKGROUND_THREADS,
    network.NUM_NETWORK_THREADS,
    log.LOG_CLEANER_THREADS,
    log.NUM_RECOVERY_THREADS_PER_DATA_DIR,
    NUM_REPLICA_FETCHERS,
)
NOTHING: Mapping[str, str] = MappingProxyType({})


def base_name(name: str) -> str:
    """Return `name` without its listener prefix, if it has one."""
    match = _LISTENER_SETTING.fullmatch(name)
    return name if match is None else match[1]


def is_fixed_while_running(name: str) -> bool:
    """Whether this version rejects every dynamic change of `name`, even if Kafka would accept it."""
    return base_name(name) in _REFUSED_WHILE_RUNNING


# Includes Odradek's own settings, so that they survive a dynamic change of a Kafka setting.
_TABLE: Mapping[str, Setting[object]] = {**BROKER_SETTINGS, **OWN_SETTINGS}


def merged_settings(static: Settings, *layers: Mapping[str, str]) -> Settings:
    """Apply `layers` on top of `static`. Later layers take precedence.

    Raises:
        SettingError: a value is not allowed.
    """
    given = dict(static.given)
    for layer in layers:
        for name, text in layer.items():
            for synonym in _replaced_by(name):
                given.pop(synonym, None)
            given[name] = text
    return Settings.of(_TABLE, given)


def _replaced_by(name: str) -> Iterable[str]:
    if name == log.LOG_FLUSH_INTERVAL_MS.name:
        return (name, log.LOG_FLUSH_SCHEDULER_INTERVAL_MS.name)
    return next((synonyms for synonyms in SYNONYMS if name in synonyms), (name,))


def applicable(stored: Mapping[str, str], *, is_per_broker: bool) -> tuple[dict[str, str], list[str]]:
    """Return the stored dynamic configs that a running node can apply, and a message for each one that it cannot."""
    taken, complaints = {}, []
    for name, text in stored.items():
        complaint = _complaint(name, text, is_per_broker=is_per_broker)
        if complaint is None:
            taken[name] = text
        else:
            complaints.append(complaint)
    return taken, complaints


def _complaint(name: str, text: str, *, is_per_broker: bool) -> str | None:
    if _is_read_only(name):
        return f"{name} cannot change while the node runs"
    if name in _KEY_MATERIAL:
        return f"{name} can change only for one listener, with its prefix"
    if not is_per_broker and _is_per_broker(name):
        return f"{name} can be set for one broker only"
    try:
        _parse(name, text)
        return _unsupported_security_change(name, text)
    except SettingError as error:
        return str(error)


def _unsupported_security_change(name: str, text: str) -> str | None:
    if is_security_name(name) and _PROVIDER_VARIABLE.search(text):
        # Kafka would substitute a secret. Here the variable itself would become the password, and it is easy to guess.
        return f"Invalid value for configuration {name}: config provider variables work only in static settings; set the value itself"
    return unsupported_security_setting(name, text, _TABLE)


def _is_read_only(name: str) -> bool:
    override = parse_listener_override(name)
    if override is not None and is_security_name(name) and override.setting is not network.CONNECTIONS_MAX_REAUTH_MS:
        # Kafka stores these until the next restart. Here a listener reads them before the metadata log, so they would never apply.
        return not override.setting.is_dynamic
    if name.startswith("confluent.") and name in OWN_SETTINGS:
        return True
    return name in BROKER_SETTINGS and name not in DYNAMIC_SETTINGS


def _is_per_broker(name: str) -> bool:
    base = base_name(name)
    if base != name:
        return base not in _CLUSTER_WIDE_OF_LISTENERS
    setting = DYNAMIC_SETTINGS.get(name)
    return setting is not None and setting.scope is DynamicScope.PER_BROKER


def _parse(name: str, text: str) -> None:
    setting = DYNAMIC_SETTINGS.get(base_name(name))
    if setting is not None:
        setting.parse(text)


def check_broker_change(
    static: Settings, current: Settings, after: Mapping[str, str], other_layer: Mapping[str, str], *, is_per_broker: bool
) -> Settings:
    """Validate a per-broker or cluster-wide dynamic change, and return the resulting settings.

    `after` holds all configs of the resource after the change, and `other_layer` those of the other dynamic layer.

    Raises:
        SettingError: the message goes to the client with INVALID_REQUEST.
    """
    _refuse_names((name for name in after if _is_read_only(name)), "Cannot update these configs dynamically")
    _refuse_names(
        (name for name in after if name in _KEY_MATERIAL),
        "These security configs can be dynamically updated only per-listener using the listener prefix",
    )
    for name, text in after.items():
        _parse(name, text)
    if not is_per_broker:
        _refuse_names(
            (name for name in after if _is_per_broker(name)),
            "Cannot update these configs at default cluster level, broker id must be specified",
        )
    refuse_unsupported(after)
    merged = merged_settings(static, other_layer, after) if is_per_broker else merged_settings(static, after, other_layer)
    refuse_contradictions(merged)
    for name, sentence in settings_of_unknown_listeners(merged):
        if name in after:
            raise SettingError(sentence)
    for setting in _POOL_SIZES:
        _check_pool_size(setting, current[setting], merged[setting])
    _check_local_share(log.LOG_LOCAL_RETENTION_BYTES, merged, merged[log.LOG_RETENTION_BYTES], log.LOG_RETENTION_BYTES.name)
    _check_local_share(log.LOG_LOCAL_RETENTION_MS, merged, retention_ms(merged), log.LOG_RETENTION_MS.name)
    check_copy_lag(merged, log.LOG_REMOTE_COPY_LAG_MS, log.LOG_LOCAL_RETENTION_MS, retention_ms(merged))
    check_copy_lag(merged, log.LOG_REMOTE_COPY_LAG_BYTES, log.LOG_LOCAL_RETENTION_BYTES, merged[log.LOG_RETENTION_BYTES])
    return merged


def _check_pool_size(setting: Setting[int], before: int, after: int) -> None:
    failed = f"Dynamic thread count update validation failed for {setting.name}={after}"
    if after < before // 2:
        raise SettingError(f"{failed}, value should be at least half the current value {before}")
    if after > before * 2:
        raise SettingError(f"{failed}, value should not be greater than double the current value {before}")


def _check_local_share(setting: Setting[int], merged: Settings, whole: int, whole_name: str) -> None:
    """Check that local retention does not exceed total retention. -1 means no limit, and -2 means the same as the total."""
    share = merged[setting]
    if whole == -1 or share == -2:
        return
    if share == -1:
        raise SettingError(
            f"Invalid value -1 for configuration {setting.name}: Value must not be -1 as {whole_name} value is set as {whole}."
        )
    if share > whole:
        raise SettingError(
            f"Invalid value {share} for configuration {setting.name}: Value must not be more than {whole_name} property value: {whole}"
        )


def _refuse_names(names: Iterable[str], sentence: str) -> None:
    refused = sorted(names)
    if refused:
        raise SettingError(f"{sentence}: [{', '.join(refused)}]")


def refuse_unsupported(after: Mapping[str, str]) -> None:
    """Raises SettingError for a dynamic config that Kafka applies and this version cannot."""
    for name, text in after.items():
        unsupported = _unsupported_security_change(name, text)
        if unsupported is not None:
            raise SettingError(unsupported)
        base = base_name(name)
        setting = DYNAMIC_SETTINGS.get(base)
        if setting is None:
            continue
        is_refused = setting.effect is Effect.REFUSED and setting.parse(text) != setting.default
        if is_refused or is_fixed_while_running(name):
            raise SettingError(f"Changing {name} while the node runs is not supported in this version of Odradek")
