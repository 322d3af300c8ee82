"""Debezium's `log` notification channel, which reports the progress of snapshots."""

from __future__ import annotations

import logging
from typing import Final

from odradek.connect.cdc.common.settings import CdcSettings
from odradek.connect.cdc.common.signals import Progress

log = logging.getLogger("odradek.connect")

INITIAL: Final = "Initial Snapshot"
INCREMENTAL: Final = "Incremental Snapshot"


def notify(settings: CdcSettings, aggregate_type: str, kind: str, table: str = "") -> None:
    """Log a notification if the channel is enabled. A restart can repeat one."""
    if settings.notification_enabled_channels:
        fields = {"topic_prefix": settings.topic_prefix, "aggregate_type": aggregate_type, "type": kind}
        log.info("snapshot notification", extra=fields | ({"table": table} if table else {}))


def signal_effect(before: Progress, after: Progress) -> str | None:
    """The type of the notification for a signal that changed the progress."""
    if len(after.requests) < len(before.requests):
        return "ABORTED"
    if after.requests and not before.requests:
        return "STARTED"
    if after.is_paused != before.is_paused:
        return "PAUSED" if after.is_paused else "RESUMED"
    return None
