"""Expires the changelogs of windows and joins by stream time, as their stores expire.

A broker measures retention by the wall clock. It would delete the changes of a window that is still open because its input is quiet or
the application is stopped. These changelogs therefore have unlimited retention, and the application deletes what a commit has expired.
A changelog with a finite `retention.ms`, such as one that Java has created, is left to the broker.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Final

from odradek.client import AdminClient, ClientError, TopicPartition
from odradek.streams.settings import ADDITIONAL_RETENTION_MS, PURGE_INTERVAL_MS, StreamsSettings

if TYPE_CHECKING:
    from odradek.streams.runtime.clients import Clients
    from odradek.streams.runtime.running_task import RunningTask

log = logging.getLogger("odradek.streams")

_RETENTION: Final = "retention.ms"
_POLICY: Final = "cleanup.policy"
UNLIMITED_RETENTION: Final = {_RETENTION: "-1"}
_INTERVAL_MS_MIN: Final = 100
# A changelog is purged again when its store has expired this much more time.
_STEP_MS: Final = 600_000
_LOOKUP_S: Final = 30


async def is_expired_by_application(admin: AdminClient, topic: str) -> bool:
    """False if the broker expires the topic, if records cannot be deleted from it, or if this user may not read its settings."""
    described = await admin.topic_settings([topic], [_RETENTION, _POLICY])
    for error in described.refused.values():
        if error.retriable:
            raise error
    values = {name: setting.value or "" for name, setting in described.done.get(topic, {}).items()}
    return values.get(_RETENTION) == UNLIMITED_RETENTION[_RETENTION] and "delete" in values.get(_POLICY, "")


async def purge_window_changelogs(clients: Clients, admin: AdminClient, running: Callable[[], Iterable[RunningTask]]) -> None:
    """Delete the expired records, until cancelled. A failure is retried at the next interval."""
    purged_before_ms: dict[TopicPartition, int] = {}
    failing_topics: set[str] = set()
    while True:
        await asyncio.sleep(max(clients.settings[PURGE_INTERVAL_MS], _INTERVAL_MS_MIN) / 1_000)
        for changelog, before_ms in _expired_times(running(), clients.settings, clients.environment.now_ms()).items():
            if before_ms < purged_before_ms.get(changelog, 0) + _STEP_MS:
                continue
            try:
                await _delete_before(admin, changelog, before_ms)
            except ClientError as error:
                if not error.retriable and changelog.topic not in failing_topics:
                    failing_topics.add(changelog.topic)
                    log.warning(
                        "expired records cannot be deleted from a window changelog",
                        extra={"topic": changelog.topic, "reason": str(error), "help": "grant Delete on it, or it grows without limit"},
                    )
            else:
                purged_before_ms[changelog] = before_ms


def _expired_times(tasks: Iterable[RunningTask], settings: StreamsSettings, now_ms: int) -> dict[TopicPartition, int]:
    """By changelog, the timestamp before which no record is needed. A record never goes sooner than Java's retention would delete it."""
    times = {}
    for task in tasks:
        for changelog, spec in task.state.changelogs.items():
            live_from_ms = task.state.committed_live_from_ms.get(spec.name)
            has_own_retention = _RETENTION in spec.topic_settings or _RETENTION in settings.topic_settings
            if live_from_ms is not None and spec.retained_ms is not None and not has_own_retention:
                times[changelog] = min(live_from_ms, now_ms - spec.retained_ms) - settings[ADDITIONAL_RETENTION_MS]
    return times


async def _delete_before(admin: AdminClient, changelog: TopicPartition, timestamp_ms: int) -> None:
    if await is_expired_by_application(admin, changelog.topic):
        first_needed = (await admin.offsets_at([changelog], timestamp_ms, timeout_s=_LOOKUP_S)).single()
        if first_needed > 0:
            (await admin.delete_records({changelog: first_needed})).all()
