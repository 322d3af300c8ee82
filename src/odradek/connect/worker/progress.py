"""What the worker's readiness needs to know about its tasks. A failed task does not count, because it has its own state and metric."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from odradek.connect.client_settings import ClientSettings
from odradek.connect.launching.task_thread import TaskThread
from odradek.services.core.progress import STALL_S, PartPositions

SILENT_S: Final = 45.0
_ACCESS_PREFIXES: Final = ("bootstrap.", "security.", "sasl.", "ssl.")


def sink_positions(tasks: Iterable[TaskThread], client: ClientSettings) -> PartPositions:
    """Omits the sinks with another cluster or other credentials, whose topics the worker's admin client may not see."""
    own = _access(client.admin())
    return {f"task {one.id}": one.positions for one in tasks if one.positions and _access(one.plan.client.consumer({})) == own}


def retrying_tasks(tasks: Iterable[TaskThread], now_s: float) -> list[str]:
    """A sentence for each task that keeps retrying. The reasons can contain secrets, which only the status hides."""
    return [
        f"task {one.id} has been retrying for {now_s - since_s:.0f} s; its status has the reason"
        for one in tasks
        if (since_s := one.stalled_since_s) is not None and now_s - since_s >= STALL_S
    ]


def hanging_tasks(tasks: Sequence[TaskThread], client: ClientSettings, now_s: float) -> list[str]:
    """A sentence for each task without a recent heartbeat, unless its retries or its positions show the stall."""
    watched = sink_positions(tasks, client)
    return [
        f"task {one.id} has been waiting for its connector or for Kafka for {now_s - one.heartbeat_s:.0f} s"
        for one in tasks
        if now_s - one.heartbeat_s >= SILENT_S and one.stalled_since_s is None and f"task {one.id}" not in watched
    ]


def _access(settings: Mapping[str, str]) -> dict[str, str]:
    return {name: text for name, text in settings.items() if name.startswith(_ACCESS_PREFIXES)}
