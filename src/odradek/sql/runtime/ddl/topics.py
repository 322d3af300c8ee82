"""Decides which topic a CREATE statement needs."""

from __future__ import annotations

import re
from typing import Final

from odradek.sql.engines.streaming.environment import Facts, TopicInfo
from odradek.sql.engines.streaming.properties import WithClause
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.model import Source
from odradek.sql.runtime.ddl.command import NewTopic

_VALID_NAME: Final = re.compile(r"[a-zA-Z0-9._-]{1,249}")
_DEFAULT_RETENTION_MS: Final = 604_800_000
# A thousand years, to which stores can still add their own periods.
_FOREVER_MS: Final = 1_000 * 365 * 86_400_000


def topic_to_create(
    source: Source, clause: WithClause, facts: Facts, parent: TopicInfo | None = None, window_retention_ms: int | None = None
) -> NewTopic | None:
    """Return the source's topic if it does not exist. `parent` is the topic of a query's first source, which supplies the defaults."""
    name = source.topic
    if not _VALID_NAME.fullmatch(name) or name in (".", ".."):
        raise SqlError(
            f"Invalid topic name: '{name}'", hint="Set KAFKA_TOPIC to a name of 1 to 249 ASCII letters, digits, '.', '_' and '-'."
        )
    if "CLEANUP_POLICY" in clause:
        raise clause.error(
            "CLEANUP_POLICY",
            "Invalid config variable in the WITH clause: CLEANUP_POLICY.\n"
            "The CLEANUP_POLICY config is automatically inferred based on the type of source (STREAM or TABLE).",
        )
    partitions, replicas = clause.integer("PARTITIONS", 1), clause.integer("REPLICAS", -1, 2**15 - 1)
    retention_ms = clause.integer("RETENTION_MS", -1, 2**63 - 1)
    # As in ksqlDB, a declared table keeps its rows by default, even if its keys are windowed.
    expires = source.window is not None and (source.is_derived or retention_ms is not None)
    policy = "delete" if source.kind == "STREAM" or source.has_expiring_rows else "compact,delete" if expires else "compact"
    if policy == "compact" and retention_ms is not None:
        raise clause.error(
            "RETENTION_MS", "Invalid config variable in the WITH clause: RETENTION_MS. Non-windowed tables do not support retention."
        )
    if (existing := facts.topic(name)) is not None:
        _check_existing(name, existing, partitions or (parent.partitions if parent else None), replicas, retention_ms)
        return None
    if parent is not None:
        partitions, replicas = partitions or parent.partitions, replicas or parent.replicas
        retention_ms = parent.retention_ms if retention_ms is None else retention_ms
    if partitions is None:
        raise clause.error(
            "KAFKA_TOPIC",
            f"Topic '{name}' does not exist. If you want to create a new topic for the stream/table please re-run the statement "
            "providing the required 'PARTITIONS' configuration in the WITH clause (and optionally 'REPLICAS').",
        )
    if window_retention_ms is not None and retention_ms != -1:
        retention_ms = max(window_retention_ms, _DEFAULT_RETENTION_MS if retention_ms is None else retention_ms)
    settings = {"cleanup.policy": policy}
    if policy != "compact" and retention_ms is not None:
        settings["retention.ms"] = str(retention_ms)
    return NewTopic(name, partitions, None if replicas == -1 else replicas, settings)


def kept_ms(new: NewTopic | None, existing: TopicInfo | None) -> int:
    """How long a topic keeps its records, whether a statement creates it or it exists."""
    if new is not None:
        retention_ms = int(new.settings.get("retention.ms", _DEFAULT_RETENTION_MS))
    else:
        retention_ms = _DEFAULT_RETENTION_MS if existing is None or existing.retention_ms is None else existing.retention_ms
    return _FOREVER_MS if retention_ms == -1 else min(retention_ms, _FOREVER_MS)


def _check_existing(name: str, existing: TopicInfo, partitions: int | None, replicas: int | None, retention_ms: int | None) -> None:
    differences = []
    if partitions is not None and partitions != existing.partitions:
        differences.append(f"{partitions} partitions (topic has {existing.partitions})")
    if replicas is not None and replicas > existing.replicas:
        differences.append(f"{replicas} replication factor (topic has {existing.replicas})")
    if retention_ms is not None and existing.retention_ms not in (None, retention_ms):
        differences.append(f"{retention_ms} retention (topic has {existing.retention_ms})")
    if differences:
        raise SqlError(
            f"A Kafka topic with the name '{name}' already exists, with different partition/replica/retention configuration than "
            f"required. KSQL expects {', '.join(differences)}.",
            hint="State the topic's values in the WITH clause, or choose another KAFKA_TOPIC. A statement never changes a topic: "
            "use `odradek topic`, or declare it under `topics` for `odradek apply`.",
        )
