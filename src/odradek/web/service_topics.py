"""Finds the topics of the brokers, and of services that do not report theirs: Java's workers, Confluent's registry, or one that is down.

A usual name or the first records identify state, which is then protected. A weaker sign only marks a topic as internal.

For example, an empty compacted topic `team-off` next to Connect's config topic `team-cfg` is taken for that worker's offsets topic. A topic
that the user may not read counts as empty. These topics are protected:

    - one with a default name, such as `_schemas`, `connect-configs` or `mm2-offsets.east.internal`;
    - a compacted one whose first records are those of Connect or a registry;
    - one with `audit` in its name and audit entries;
    - an empty compacted one whose name differs from a Connect config topic's only in its last word,
      if that word is like `off` or `status`, or if it has 25 partitions.

Any other such sibling, and an empty compacted topic whose name ends in `configs`, `offsets`, `status` or `schemas`, is only internal:
`odradek apply` neither prunes nor exports it.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.base.streams_topics import STREAMS_TOPIC_SUFFIX
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.config_calls import Resource
from odradek.client.connection.core.cluster import NO_LEADER, Cluster, TopicDescription
from odradek.config.broker.own_settings import AUDIT_TOPIC
from odradek.config.connect_records import is_config_record
from odradek.config.resource_type import ResourceType
from odradek.records.record import Record
from odradek.security.acl import AclOperation
from odradek.services.cluster_permissions import allows_on_cluster
from odradek.services.core.usage import (
    COMPACTED,
    KEEPS_EVERYTHING,
    LIFETIME_SETTINGS,
    POLICY,
    Role,
    Usage,
    Use,
    partition_problem,
    setting_problem,
)
from odradek.web.connect_topics import STATUS_KEYS, first_records
from odradek.web.usage import audit_use

# How many topics with a similar name are read to find Connect's config topic.
SIBLINGS_MAX: Final = 100
_BROKERS: Final = "the brokers"
_CONNECT: Final = "Kafka Connect"
_REGISTRY: Final = "a schema registry"
# Each has a pattern, the user, the required settings and the required partition count.
_USUAL_NAMES: Final[tuple[tuple[re.Pattern[str], str, Mapping[str, str], int | None], ...]] = (
    (re.compile("__consumer_offsets|__transaction_state"), _BROKERS, COMPACTED, None),
    (re.compile("__share_group_state"), _BROKERS, {}, None),
    (re.compile("_schemas"), _REGISTRY, COMPACTED, 1),
    (re.compile("connect-configs"), _CONNECT, COMPACTED, 1),
    (re.compile("connect-(offsets|status|statuses)"), _CONNECT, COMPACTED, None),
    (re.compile("_confluent-ksql-.*_command_topic"), "a SQL server", KEEPS_EVERYTHING, 1),
    # A mirror has no address in a context, but these names are fixed.
    (re.compile(r"mm2-(offsets|copied-offsets|configs|status)\..+\.internal"), "a mirror", COMPACTED, None),
)
_INTERNAL_NAME: Final = re.compile(
    rf"""_.*
    | .*{STREAMS_TOPIC_SUFFIX}
    | (.*\.)?heartbeats | mm2.*internal | .*checkpoints.internal  # the mirror
    | .*ksql_processing_log""",
    re.IGNORECASE | re.VERBOSE,
)
_STATE_NAME: Final = re.compile(r"(config|offset|status|schema)(s|es)?$|connect.*(config|offset|status)", re.IGNORECASE)
_LAST_WORD: Final = re.compile(r"[^-._]*$")
_CONNECT_WORD: Final = re.compile(r"off(s|sets?)?|st(at|atus|atuses)?", re.IGNORECASE)
_OFFSET_PARTITIONS_DEFAULT: Final = 25
_REGISTRY_KEY: Final = re.compile(rb'\{.*"keytype" ?:')
_SOURCE_OFFSET_KEY: Final = re.compile(rb'(\{"schema":null,"payload":)?\["[^"]*", ?[{n]')


def has_internal_name(topic: str) -> bool:
    return _INTERNAL_NAME.fullmatch(topic) is not None


async def add_guesses(usage: Usage, admin: AdminClient, names: Collection[str]) -> None:
    """Add the uses of those topics that no service protects. A topic need not exist. Raises ClientError."""
    unknown = [name for name in names if usage.protection(name) is None]
    if unknown:
        cluster = await admin.describe_topics(None)
        usage.add(await _Guesser(admin, cluster, usage).guess(unknown))


async def alteration_problem(
    admin: AdminClient, topic: str, use: Use, partitions: int | None, changes: Mapping[str, str | None]
) -> str | None:
    """Why a protected topic cannot get this partition count or these settings. Raises ClientError."""
    if use.role is Role.AUDIT:
        # A plan counts the entries that a shorter retention deletes. A single command cannot show that, so it treats them as state.
        use, partitions = replace(use, role=Role.STATE), None
    if partitions is not None:
        described = (await admin.describe_topics([topic])).topics[topic]
        if problem := partition_problem(use, len(described.partitions), partitions):
            return problem
    settings = (await admin.topic_settings([topic], LIFETIME_SETTINGS)).done.get(topic, {})
    return setting_problem(use, {name: setting.value for name, setting in settings.items() if setting.value is not None}, changes)


@final
class _Guesser:
    def __init__(self, admin: AdminClient, cluster: Cluster, reported: Usage) -> None:
        self._admin = admin
        self._cluster = cluster
        self._reported = reported
        self._has_config_topic: dict[str, bool] = {}

    async def guess(self, names: list[str]) -> list[Use]:
        audit_topics, knows_audit_topics = await self._audit_topics()
        found = {name: use for name in names if (use := _by_name(name))}
        found |= {name: audit_use(name, _BROKERS) for name in names if name in audit_topics}
        topics = [self._cluster.topics[name] for name in names if name not in found and name in self._cluster.topics]
        compacted = await self._possibly_compacted(topics)
        for topic in topics:
            use = await self._of_compacted(topic) if topic.name in compacted else None
            if use is None and "audit" in topic.name.lower():
                use = await self._of_audit_name(topic, knows_audit_topics=knows_audit_topics)
            if use is None and (topic.is_internal or has_internal_name(topic.name)):
                use = _internal(topic.name, "an application or a service")
            if use is not None:
                found[topic.name] = use
        return list(found.values())

    async def _audit_topics(self) -> tuple[set[str], bool]:
        """Also returns whether every broker has revealed its setting. A team may not read it, and an earlier release hides it."""
        if await allows_on_cluster(self._admin, AclOperation.DESCRIBE_CONFIGS) is False:
            return set(), False
        brokers = [Resource(ResourceType.BROKER, str(node_id)) for node_id in self._cluster.brokers]
        described = await self._admin.settings.describe(brokers, [AUDIT_TOPIC.name])
        values = [settings[AUDIT_TOPIC.name].value for settings in described.done.values() if AUDIT_TOPIC.name in settings]
        return {value for value in values if value}, not described.refused and None not in values

    async def _possibly_compacted(self, topics: list[TopicDescription]) -> set[str]:
        names = [topic.name for topic in topics]
        settings = (await self._admin.topic_settings(names, [POLICY])).done if names else {}
        policies = {name: found[POLICY].value for name, found in settings.items() if POLICY in found}
        return {name for name in names if policies.get(name, "compact") == "compact"}

    async def _first_records(self, topic: TopicDescription) -> list[Record]:
        led = [TopicPartition(topic.name, index) for index, partition in topic.partitions.items() if partition.leader_id != NO_LEADER]
        return await first_records(self._admin, led) if led else []

    async def _of_compacted(self, topic: TopicDescription) -> Use | None:
        """Connect's and the registry's topics can have any name."""
        # The keys of a changelog belong to an application, and can look like anything.
        if topic.name.endswith("-changelog"):
            return None
        if records := await self._first_records(topic):
            user = next(filter(None, map(_writer_of, records)), None)
            return None if user is None else _state(topic.name, user)
        if await self._is_next_to_config_topic(topic.name):
            is_likely = _CONNECT_WORD.fullmatch(_split(topic.name)[1]) or len(topic.partitions) == _OFFSET_PARTITIONS_DEFAULT
            return _state(topic.name, _CONNECT) if is_likely else _internal(topic.name, _CONNECT)
        return _internal(topic.name, f"{_CONNECT} or {_REGISTRY}") if _STATE_NAME.search(topic.name) else None

    async def _is_next_to_config_topic(self, name: str) -> bool:
        """A worker's offset topic is empty until a source runs, but its name usually differs from the config topic's only in the end."""
        stem = _split(name)[0]
        if stem and stem not in self._has_config_topic:
            siblings = [
                topic
                for topic in self._cluster.topics.values()
                if len(topic.partitions) == 1 and _split(topic.name)[0] == stem and self._reported.protection(topic.name) is None
            ]
            compacted = await self._possibly_compacted(siblings)
            self._has_config_topic[stem] = await self._any_has_configs([topic for topic in siblings if topic.name in compacted])
        return self._has_config_topic.get(stem, False)

    async def _any_has_configs(self, topics: list[TopicDescription]) -> bool:
        likely_first = sorted(topics, key=lambda topic: re.search("conf|cfg", topic.name, re.IGNORECASE) is None)
        for topic in likely_first[:SIBLINGS_MAX]:
            if any(is_config_record(record.key, record.value) for record in await self._first_records(topic)):
                return True
        return False

    async def _of_audit_name(self, topic: TopicDescription, *, knows_audit_topics: bool) -> Use | None:
        records = await self._first_records(topic)
        if any(_is_audit_entry(record.value) for record in records):
            return replace(audit_use(topic.name, "a broker or a service"), is_guess=True)
        return None if records or knows_audit_topics else _internal(topic.name, _BROKERS)


def _by_name(name: str) -> Use | None:
    for pattern, user, settings, partitions in _USUAL_NAMES:
        if pattern.fullmatch(name):
            return replace(_state(name, user, settings), partitions=partitions, is_guess=user != _BROKERS)
    return None


def _state(name: str, user: str, settings: Mapping[str, str] = COMPACTED) -> Use:
    return Use(name=name, role=Role.STATE, user=user, settings=settings, is_guess=True)


def _internal(name: str, user: str) -> Use:
    return Use(name=name, role=Role.INTERNAL, user=user, is_guess=True)


def _split(name: str) -> tuple[str, str]:
    """A name's stem with its last separator, and its last word."""
    stem = _LAST_WORD.sub("", name)
    return stem, name.removeprefix(stem)


def _writer_of(record: Record) -> str | None:
    key = record.key or b""
    if _REGISTRY_KEY.match(key):
        return _REGISTRY
    is_connect = key.startswith(STATUS_KEYS) or _SOURCE_OFFSET_KEY.match(key) or is_config_record(key, record.value)
    return _CONNECT if is_connect else None


def _is_audit_entry(value: bytes | None) -> bool:
    try:
        entry = json.loads(value or b"")
    except ValueError, RecursionError:
        return False
    return isinstance(entry, dict) and {"principal", "operation", "allowed"} <= entry.keys()
