"""Connector and task statuses, replayed from the status topic (`KafkaStatusBackingStore.java`)."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final, final

from odradek.base.json_value import JsonObject, compact_json
from odradek.connect.core.configs import CONNECTOR, TaskId, Written

CONNECTOR_PREFIX: Final = "status-connector-"
TASK_PREFIX: Final = "status-task-"
TOPIC_PREFIX: Final = "status-topic-"
# An Odradek extension; see `worker.applied_configs`. Other workers skip these records.
APPLIED_PREFIX: Final = "odradek-applied-"
_TOPIC_SEPARATOR: Final = ":connector-"


class State(StrEnum):
    """The state of a connector or task. STOPPED applies only to connectors."""

    UNASSIGNED = "UNASSIGNED"
    RUNNING = "RUNNING"
    PAUSED = "PAUSED"
    FAILED = "FAILED"
    RESTARTING = "RESTARTING"
    STOPPED = "STOPPED"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Status:
    """`worker` is the address of the reporting worker, and `generation` is the group generation at the time of the report."""

    state: State
    worker: str
    generation: int = 0
    trace: str | None = None
    version: str | None = None

    def encode(self) -> bytes:
        return compact_json(
            {
                "state": str(self.state),
                "trace": self.trace,
                "worker_id": self.worker,
                "generation": self.generation,
                "version": self.version,
            }
        )

    def json(self) -> JsonObject:
        """The REST representation, which omits unknown fields."""
        shown: JsonObject = {"state": str(self.state), "worker_id": self.worker}
        if self.version is not None:
            shown["version"] = self.version
        if self.trace:
            shown["trace"] = self.trace
        return shown


def status_record(task: TaskId, status: Status | None) -> Written:
    """Build a status record. None deletes the status."""
    name = f"{CONNECTOR_PREFIX}{task.connector}" if task.task == CONNECTOR else f"{TASK_PREFIX}{task.connector}-{task.task}"
    return name.encode(), None if status is None else status.encode()


def applied_record(connector: str, revision: int | None) -> Written:
    """Build the record that confirms that a connector has no task with an earlier configuration. None deletes it."""
    return f"{APPLIED_PREFIX}{connector}".encode(), None if revision is None else str(revision).encode()


def topic_record(topic: str, task: TaskId, found_ms: int | None) -> Written:
    """Build the record that tracks a connector's use of a topic. Without `found_ms`, it is a tombstone."""
    key = f"{TOPIC_PREFIX}{topic}{_TOPIC_SEPARATOR}{task.connector}".encode()
    if found_ms is None:
        return key, None
    fields = {"name": topic, "connector": task.connector, "task": task.task, "discoverTimestamp": found_ms}
    return key, compact_json({"topic": fields})


@final
@dataclass(slots=True)
class Statuses:
    """The last record wins, except that a stale UNASSIGNED does not overwrite RUNNING from another worker."""

    by_task: dict[TaskId, Status] = field(default_factory=dict)
    topics: dict[str, set[str]] = field(default_factory=dict)
    applied_revisions: dict[str, int] = field(default_factory=dict)

    def may_write(self, task: TaskId, status: Status) -> bool:
        """Whether a worker may write this status. A previous owner's FAILED or UNASSIGNED must not overwrite the new owner's status."""
        known = self.by_task.get(task)
        if known is None or status.state not in (State.FAILED, State.UNASSIGNED):
            return True
        return known.worker == status.worker or known.generation <= status.generation

    def replay(self, key: bytes | None, value: bytes | None) -> None:
        """Apply a record. Invalid records are skipped."""
        name = (key or b"").decode(errors="replace")
        if name.startswith(TOPIC_PREFIX):
            topic, _, connector = name.removeprefix(TOPIC_PREFIX).partition(_TOPIC_SEPARATOR)
            used = self.topics.setdefault(connector, set())
            used.discard(topic) if value is None else used.add(topic)
            return
        if name.startswith(APPLIED_PREFIX):
            self._replay_applied(name.removeprefix(APPLIED_PREFIX), value)
            return
        task = _task_of(name)
        if task is None:
            return
        if value is None:
            self.by_task.pop(task, None)
        elif (status := _status_of(value)) is not None and not self._is_late(task, status):
            self.by_task[task] = status

    def _replay_applied(self, connector: str, value: bytes | None) -> None:
        try:
            self.applied_revisions[connector] = int(value or b"")
        except ValueError:
            self.applied_revisions.pop(connector, None)

    def _is_late(self, task: TaskId, status: Status) -> bool:
        known = self.by_task.get(task)
        return (
            status.state is State.UNASSIGNED
            and known is not None
            and known.state is State.RUNNING
            and known.generation >= status.generation
            and known.worker != status.worker
        )

    def tasks_of(self, connector: str) -> Mapping[int, Status]:
        """Return a connector's task statuses, ordered by task number."""
        found = {task.task: status for task, status in self.by_task.items() if task.connector == connector and task.task != CONNECTOR}
        return dict(sorted(found.items()))


def _task_of(name: str) -> TaskId | None:
    if name.startswith(CONNECTOR_PREFIX):
        return TaskId(name.removeprefix(CONNECTOR_PREFIX), CONNECTOR)
    connector, _, index = name.removeprefix(TASK_PREFIX).rpartition("-")
    return TaskId(connector, int(index)) if name.startswith(TASK_PREFIX) and index.isdigit() else None


def _status_of(value: bytes) -> Status | None:
    try:
        fields = json.loads(value)
        return Status(
            state=State(fields["state"]),
            worker=str(fields.get("worker_id")),
            generation=int(fields.get("generation") or 0),
            trace=fields.get("trace"),
            version=fields.get("version"),
        )
    except ValueError, KeyError, TypeError, AttributeError, RecursionError:
        return None
