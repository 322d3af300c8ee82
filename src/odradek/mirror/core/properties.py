"""Parses a `connect-mirror-maker` properties file into flows.

A flow setting is looked up with the prefix `east->west.`, then with the target's alias, then with the source's alias, and then without a
prefix. A client setting applies to one cluster if it is prefixed with that cluster's alias, and to all clusters otherwise.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from typing import Final, final

from odradek.base.errors import SettingError
from odradek.mirror.core.clusters import KINDS, MirroredCluster
from odradek.mirror.core.flow import (
    ALLOW_OPEN_TARGET,
    GROUPS_EXCLUDED,
    SCHEMAS_TOPIC,
    SETTINGS_EXCLUDED,
    TOPICS_EXCLUDED,
    Flow,
    expressions,
)
from odradek.mirror.core.topic_names import Choice, Naming

CLUSTERS: Final = "clusters"
BOOTSTRAP: Final = "bootstrap.servers"
ARROW: Final = "->"
# All implemented flow settings, with their defaults.
DEFAULTS: Final[Mapping[str, str]] = {
    "enabled": "false",
    "topics": ".*",
    "topics.exclude": TOPICS_EXCLUDED,
    "config.properties.exclude": SETTINGS_EXCLUDED,
    "replication.policy.class": "DefaultReplicationPolicy",
    "replication.policy.separator": ".",
    "replication.factor": "2",
    "refresh.topics.interval.seconds": "30",
    "sync.topic.configs.enabled": "true",
    "sync.topic.acls.enabled": "true",
    "sync.topic.acls.interval.seconds": "30",
    ALLOW_OPEN_TARGET: "false",
    "heartbeats.replication.enabled": "true",
    "groups": ".*",
    "groups.exclude": GROUPS_EXCLUDED,
    "sync.group.offsets.enabled": "false",
    "emit.checkpoints.enabled": "true",
    "emit.checkpoints.interval.seconds": "10",
    "emit.heartbeats.enabled": "true",
    "emit.heartbeats.interval.seconds": "1",
    "emit.offset-syncs.enabled": "true",
    "offset-syncs.topic.location": "source",
    "skip.deleted.records": "false",
    "schema.check.enabled": "true",
    "schema.check.source.topic": SCHEMAS_TOPIC,
    "schema.check.target.topic": SCHEMAS_TOPIC,
}
_POLICIES: Final = {"DefaultReplicationPolicy": False, "IdentityReplicationPolicy": True}


@final
@dataclass(frozen=True, slots=True)
class MirrorPlan:
    """The enabled flows, and the names of the settings that are not recognized."""

    flows: tuple[Flow, ...]
    ignored: tuple[str, ...]


def read_plan(properties: Mapping[str, str], targets: Collection[str] = ()) -> MirrorPlan:
    """Build the plan from the properties. With `targets`, include only flows into those clusters.

    Raises:
        SettingError: a value is invalid, a cluster has no bootstrap servers, or no flow is enabled.
    """
    aliases = [alias for alias in re.split(r"[,\s]+", properties.get(CLUSTERS, "")) if alias]
    if len(aliases) < 2:
        raise SettingError(f"a mirror needs at least two clusters, as in {CLUSTERS}=east,west")
    for alias in targets:
        if alias not in aliases:
            raise SettingError(f"unknown cluster {alias}; {CLUSTERS} has {', '.join(aliases)}")
    clusters = {alias: _cluster(alias, properties) for alias in aliases}
    found = [
        _flow(_Settings(properties, source, target), clusters[source], clusters[target])
        for source in aliases
        for target in aliases
        if source != target and _Settings(properties, source, target).flag("enabled")
    ]
    if not found:
        raise SettingError(f"no flow is enabled: {aliases[0]}{ARROW}{aliases[1]}.enabled=true replicates from {aliases[0]} to {aliases[1]}")
    back = {(flow.target.alias, flow.source.alias): flow for flow in found if flow.naming.keeps_names}
    flows = [replace(flow, back=_topics_of(back.get((flow.source.alias, flow.target.alias)))) for flow in found]
    chosen = tuple(flow for flow in flows if not targets or flow.target.alias in targets)
    if not chosen:
        raise SettingError(f"no flow into {', '.join(targets)} is enabled; enabled flows: {', '.join(map(str, flows))}")
    return MirrorPlan(chosen, tuple(name for name in properties if not _is_known(name, aliases)))


def _topics_of(flow: Flow | None) -> Choice | None:
    return None if flow is None else flow.topics


def _cluster(alias: str, properties: Mapping[str, str]) -> MirroredCluster:
    prefix = f"{alias}."
    common = {name: value for name, value in properties.items() if _is_for_clients(name)}
    own = {name.removeprefix(prefix): value for name, value in properties.items() if name.startswith(prefix)}
    if not own.get(BOOTSTRAP):
        raise SettingError(f"the cluster {alias} has no address: set {prefix}{BOOTSTRAP}=HOST:PORT")
    return MirroredCluster(alias, common | {name: value for name, value in own.items() if _is_for_clients(name)})


def _is_for_clients(name: str) -> bool:
    kind, _, setting = name.partition(".")
    return any(name in table for table in KINDS.values()) or (kind in KINDS and setting in KINDS[kind])


def _is_known(name: str, aliases: Collection[str]) -> bool:
    if name == CLUSTERS:
        return True
    owner = next((one for one in name.split(".")[:1] if one in aliases or ARROW in one), None)
    setting = name if owner is None else name.removeprefix(f"{owner}.")
    return setting in DEFAULTS or _is_for_clients(setting)


@final
class _Settings:
    """The settings of one flow."""

    def __init__(self, properties: Mapping[str, str], source: str, target: str) -> None:
        self._properties = properties
        self._prefixes = (f"{source}{ARROW}{target}.", f"{target}.", f"{source}.", "")

    def _named(self, name: str) -> tuple[str, str]:
        """Return the effective setting's name as written in the file, and its value."""
        written = next((prefix + name for prefix in self._prefixes if prefix + name in self._properties), name)
        return written, self._properties.get(written, DEFAULTS[name]).strip()

    def text(self, name: str) -> str:
        return self._named(name)[1]

    def flag(self, name: str) -> bool:
        written, value = self._named(name)
        if value.lower() not in ("true", "false"):
            raise SettingError(f"{written}={value} is neither true nor false")
        return value.lower() == "true"

    def number(self, name: str) -> int:
        written, value = self._named(name)
        if not value.isdecimal() or not 0 < int(value) < 1 << 31:
            raise SettingError(f"{written}={value} is not a positive integer")
        return int(value)

    def interval_ms(self, subject: str) -> int:
        """Returns 0 if the activity is disabled."""
        return self.number(f"{subject}.interval.seconds") * 1_000 if self.flag(f"{subject}.enabled") else 0

    def one_of(self, name: str, allowed: Collection[str]) -> str:
        written, value = self._named(name)
        if value.lower() not in allowed:
            raise SettingError(f"{written}={value} is not one of {', '.join(allowed)}")
        return value.lower()

    def choice(self, included: str, excluded: str) -> Choice:
        return Choice(self.expressions(included), self.expressions(excluded))

    def expressions(self, name: str) -> tuple[re.Pattern[str], ...]:
        written, value = self._named(name)
        try:
            return expressions(value)
        except re.error as error:
            raise SettingError(f"{written}={value} is not a list of regular expressions: {error}") from error


def _flow(settings: _Settings, source: MirroredCluster, target: MirroredCluster) -> Flow:
    policy = settings.text("replication.policy.class").rpartition(".")[2]
    if policy not in _POLICIES:
        raise SettingError(f"replication.policy.class={policy} is not supported; the supported policies are {' and '.join(_POLICIES)}")
    return Flow(
        source=source,
        target=target,
        naming=Naming(source.alias, target.alias, settings.text("replication.policy.separator"), _POLICIES[policy]),
        topics=settings.choice("topics", "topics.exclude"),
        settings_excluded=Choice(settings.expressions("config.properties.exclude")),
        copies_settings=settings.flag("sync.topic.configs.enabled"),
        access_interval_ms=settings.interval_ms("sync.topic.acls"),
        allows_open_target=settings.flag(ALLOW_OPEN_TARGET),
        with_heartbeats=settings.flag("heartbeats.replication.enabled"),
        replication_factor=settings.number("replication.factor"),
        refresh_interval_ms=settings.number("refresh.topics.interval.seconds") * 1_000,
        groups=settings.choice("groups", "groups.exclude"),
        commits_groups=settings.flag("sync.group.offsets.enabled"),
        checkpoint_interval_ms=settings.interval_ms("emit.checkpoints"),
        heartbeat_interval_ms=settings.interval_ms("emit.heartbeats"),
        emits_syncs=settings.flag("emit.offset-syncs.enabled"),
        syncs_in_source=settings.one_of("offset-syncs.topic.location", ("source", "target")) == "source",
        skips_deleted_records=settings.flag("skip.deleted.records"),
        checks_schemas=settings.flag("schema.check.enabled"),
        source_schemas_topic=settings.text("schema.check.source.topic"),
        target_schemas_topic=settings.text("schema.check.target.topic"),
    )
