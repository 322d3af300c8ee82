"""Recognizes the state of services, and decides whether a service in the target is using the topic that a flow would write.

A registry, a Connect worker or a Streams application is running if its group has members. A SQL server without queries has no group, so a
command topic that the flow did not create counts as that of a running server.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Final, final

from odradek.base.streams_topics import STREAMS_TOPIC_SUFFIX
from odradek.mirror.core.copy_state import CopyState

REGISTRY: Final = "a schema registry"
CONNECT: Final = "Kafka Connect"
SQL: Final = "a SQL server"
STREAMS: Final = "a Streams application"
COMMAND_TOPIC_SUFFIX: Final = "_command_topic"

_SERVICE_BY_NAME: Final = (
    (re.compile("_schemas"), REGISTRY),
    (re.compile("connect-(configs|offsets|status|statuses)"), CONNECT),
    (re.compile("_confluent-ksql-.*"), SQL),
    (re.compile(f".+-.+{STREAMS_TOPIC_SUFFIX}"), STREAMS),
)
# The keys by which a topic with any other name is recognized.
_SERVICE_BY_KEY: Final = (
    (re.compile(rb'\{.*"keytype" ?:'), REGISTRY),
    (re.compile(rb"connector-|task-|commit-|target-state-|session-key|status-(connector|task|topic)-"), CONNECT),
    (re.compile(rb'(\{"schema":null,"payload":)?\["[^"]*", ?[{n]'), CONNECT),
)
_PROTOCOL_TYPES: Final = {REGISTRY: "sr", CONNECT: "connect"}


@final
@dataclass(frozen=True, slots=True)
class TargetServices:
    """What the target reveals about its services."""

    # The protocol type of each group that has members.
    active_groups: Mapping[str, str]
    # False if ACLs hide groups from the mirror.
    sees_all_groups: bool
    # The SQL command topics, each with whether it holds only this flow's copies.
    command_topics: Mapping[str, bool]


def service_by_name(topic: str) -> str | None:
    return next((service for pattern, service in _SERVICE_BY_NAME if pattern.fullmatch(topic)), None)


def service_by_key(key: bytes | None) -> str | None:
    return next((service for pattern, service in _SERVICE_BY_KEY if pattern.match(key or b"")), None)


def is_exclusive(state: CopyState | None) -> bool:
    """Whether the flow created the topic, and no other writer has used it."""
    return state is not None and not state.is_adopted and state.shared_from is None


def user_of_named_topic(copy: str, target: TargetServices, *, is_foreign: bool) -> str | None:
    """The running service whose state a target topic holds, going by its name. `is_foreign`: another client created or wrote it."""
    service = service_by_name(copy)
    if service is None:
        return None
    if service == SQL:
        return SQL if _has_sql_server(copy, target) else None
    if service == STREAMS:
        return STREAMS if _has_application(copy, target.active_groups) else None
    is_running = _PROTOCOL_TYPES[service] in target.active_groups.values()
    return service if is_running or (is_foreign and not target.sees_all_groups) else None


def may_be_running(service: str, target: TargetServices) -> bool:
    """For the registry and Connect."""
    return _PROTOCOL_TYPES[service] in target.active_groups.values()


def _has_application(topic: str, groups: Collection[str]) -> bool:
    return any(topic[: dash.start()] in groups for dash in re.finditer("-", topic.rpartition("-")[0]))


def _has_sql_server(topic: str, target: TargetServices) -> bool:
    for command_topic, is_copy_only in target.command_topics.items():
        prefix = command_topic.removesuffix(COMMAND_TOPIC_SUFFIX)
        has_queries = any(group.startswith(prefix) for group in target.active_groups)
        if topic.startswith(prefix) and (has_queries or not is_copy_only):
            return True
    return _has_application(topic, target.active_groups)
