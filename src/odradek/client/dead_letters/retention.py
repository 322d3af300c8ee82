"""Creates DLQ topics that keep their records, and reports existing ones that do not. `odradek dlq purge` deletes resolved records."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from dataclasses import replace
from typing import Final, NamedTuple

from odradek.base.error_codes import ErrorCode
from odradek.base.units import bytes_text
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.errors import BrokerError
from odradek.config.topic.dead_letter_retention import KEEPING_SETTINGS
from odradek.security.acl import AclOperation

log = logging.getLogger("odradek.client")

_SETTINGS_REJECTED: Final = (ErrorCode.POLICY_VIOLATION, ErrorCode.INVALID_CONFIG)


class Expiry(NamedTuple):
    """How a topic loses open records, and the command that prevents it."""

    sentence: str
    remedy: str


async def create_dlq_topic(admin: AdminClient, name: str, topic: NewTopic) -> None:
    """Create the topic without a retention limit. An existing topic is left as it is. Raises ClientError."""
    try:
        await _create(admin, name, replace(topic, settings=KEEPING_SETTINGS))
    except BrokerError as error:
        if error.code not in _SETTINGS_REJECTED:
            raise
        # Some hosted clusters limit the retention.
        await _create(admin, name, topic)
        log.warning(
            "the cluster rejected unlimited retention for a DLQ, so its records will expire: %s: %s",
            name,
            error.message,
            extra={"help": "raise the topic's retention as far as the cluster allows"},
        )


async def _create(admin: AdminClient, name: str, topic: NewTopic) -> None:
    try:
        (await admin.create_topics({name: topic})).single()
    except BrokerError as error:
        if error.code != ErrorCode.TOPIC_ALREADY_EXISTS:
            raise


async def visible_settings(admin: AdminClient, topic: str) -> Mapping[str, str | None] | None:
    """The topic's retention settings, or None if the user may not describe them. Raises ClientError."""
    # A denied request would add an entry to the audit log.
    if AclOperation.DESCRIBE_CONFIGS not in (await admin.acls.topic_operations([topic]))[topic]:
        return None
    settings = (await admin.topic_settings([topic], list(KEEPING_SETTINGS))).single()
    return {name: setting.value for name, setting in settings.items()}


async def read_expiry(admin: AdminClient, topic: str) -> Expiry | None:
    """Return None if the topic keeps its records, or if the user may not describe its settings. Raises ClientError."""
    settings = await visible_settings(admin, topic) or {}
    policy = settings.get("cleanup.policy") or ""
    retention_ms = int(settings.get("retention.ms") or -1)
    retention_bytes = int(settings.get("retention.bytes") or -1)
    losses = {}
    if "compact" in policy:
        losses["cleanup.policy"] = "when a newer one has the same key"
    if "delete" in policy and retention_ms >= 0:
        losses["retention.ms"] = f"after {_span_text(retention_ms)}"
    if "delete" in policy and retention_bytes >= 0:
        losses["retention.bytes"] = f"when a partition exceeds {bytes_text(retention_bytes)}"
    if not losses:
        return None
    changes = " ".join(f"--set {name}={value}" for name, value in KEEPING_SETTINGS.items() if settings.get(name) != value)
    return Expiry(f"{topic} deletes open dead letters {', and '.join(losses.values())}", f"odradek topic alter {topic} {changes}")


def _span_text(span_ms: int) -> str:
    for unit, unit_ms in (("days", 86_400_000), ("hours", 3_600_000), ("minutes", 60_000)):
        if span_ms >= 2 * unit_ms:
            return f"{span_ms // unit_ms} {unit}"
    return f"{span_ms / 1_000:g} s"
