"""The cluster's connector configurations, replayed from the config topic in Kafka's record formats (`KafkaConfigBackingStore.java`).

Task configurations take effect together, at the commit record that holds their count. If one is missing at that point, for example after a
crash or compaction, the connector is inconsistent and has no tasks until they are rewritten.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final, NamedTuple, final

from odradek.base.errors import OdradekError
from odradek.base.json_value import JsonObject, JsonValue, compact_json

CONNECTOR_PREFIX: Final = "connector-"
TARGET_PREFIX: Final = "target-state-"
TASK_PREFIX: Final = "task-"
COMMIT_PREFIX: Final = "commit-"
FENCING_PREFIX: Final = "tasks-fencing-"
RESTART_PREFIX: Final = "restart-connector-"
LOGGER_PREFIX: Final = "logger-cluster-"
SESSION_KEY: Final = "session-key"
# Names the forked cluster whose copied connectors were stopped. Other workers ignore it.
FORK_KEY: Final = "odradek-fork"
# Its presence enables exactly-once sources by default. Other workers ignore it.
EXACTLY_ONCE_KEY: Final = "odradek-exactly-once"
# In the target state of a connector that a fork has copied, and has never resumed.
COPIED_FIELD: Final = "odradek.copied"
# The revision of the defaults with which a connector was created; see `upgrades`. Other workers ignore it.
DEFAULTS_FIELD: Final = "odradek.defaults"
DEFAULTS_REVISION: Final = 2

Config = Mapping[str, str]


class TaskId(NamedTuple):
    """Identifies a task. The task number CONNECTOR identifies the connector itself."""

    connector: str
    task: int

    def __str__(self) -> str:
        return f"{self.connector}-{self.task}"


CONNECTOR: Final = -1


class TargetState(StrEnum):
    """The state that a user has requested for a connector."""

    STARTED = "STARTED"
    PAUSED = "PAUSED"
    STOPPED = "STOPPED"


@final
@dataclass(frozen=True, slots=True)
class SessionKey:
    """The key with which workers sign their internal requests."""

    key: bytes
    algorithm: str
    created_ms: int


@final
@dataclass(frozen=True, slots=True)
class RestartRequest:
    """A request to restart a connector, and optionally its tasks."""

    connector: str
    includes_tasks: bool
    only_failed: bool


@final
@dataclass(frozen=True, slots=True)
class LevelRequest:
    """A request to change a log level on all workers."""

    logger: str
    level: str


Request = RestartRequest | LevelRequest


@final
class UnreadableConfig(OdradekError):
    """A record in the config topic is invalid."""


Written = tuple[bytes, bytes | None]


def connector_record(name: str, config: Config | None, *, defaults_revision: int = 0) -> Written:
    """Build a connector configuration record. None deletes the connector."""
    key = f"{CONNECTOR_PREFIX}{name}".encode()
    if config is None:
        return key, None
    fields: JsonObject = {"properties": dict(config)}
    if defaults_revision:
        fields[DEFAULTS_FIELD] = defaults_revision
    return key, compact_json(fields)


def target_record(name: str, state: TargetState | None, *, is_copied: bool = False) -> Written:
    """Build a target state record. Older workers do not support STOPPED and read it as PAUSED."""
    key = f"{TARGET_PREFIX}{name}".encode()
    if state is None:
        return key, None
    fields: dict[str, object] = {"state": "STARTED" if state is TargetState.STARTED else "PAUSED", "state.v2": str(state)}
    if is_copied:
        fields[COPIED_FIELD] = True
    return key, compact_json(fields)


def task_records(name: str, configs: Sequence[Config]) -> list[Written]:
    """Build the configuration records of all tasks, followed by the commit record."""
    tasks = [(f"{TASK_PREFIX}{name}-{index}".encode(), compact_json({"properties": dict(config)})) for index, config in enumerate(configs)]
    return [*tasks, (f"{COMMIT_PREFIX}{name}".encode(), compact_json({"tasks": len(configs)}))]


def fencing_record(name: str, task_count: int) -> Written:
    """Build the record that confirms fencing, with the task count to fence next time."""
    return f"{FENCING_PREFIX}{name}".encode(), compact_json({"task-count": task_count})


def restart_record(request: RestartRequest) -> Written:
    value = compact_json({"include-tasks": request.includes_tasks, "only-failed": request.only_failed})
    return f"{RESTART_PREFIX}{request.connector}".encode(), value


def level_record(request: LevelRequest) -> Written:
    return f"{LOGGER_PREFIX}{request.logger}".encode(), compact_json({"level": request.level})


def fork_record(cluster_id: str) -> Written:
    return FORK_KEY.encode(), compact_json({"cluster.id": cluster_id})


def exactly_once_record() -> Written:
    return EXACTLY_ONCE_KEY.encode(), compact_json({})


def session_key_record(key: SessionKey) -> Written:
    from base64 import b64encode

    fields = {"key": b64encode(key.key).decode(), "algorithm": key.algorithm, "creation-timestamp": key.created_ms}
    return SESSION_KEY.encode(), compact_json(fields)


@final
@dataclass(slots=True)
class Configs:
    """The state of the config topic. Only `replay` modifies it, one record at a time."""

    connectors: dict[str, Config] = field(default_factory=dict)
    # The offset of each connector's latest configuration.
    revisions: dict[str, int] = field(default_factory=dict, compare=False)
    defaults_revisions: dict[str, int] = field(default_factory=dict)
    # A standalone worker creates its connectors at each start, so they get the revision of its first start.
    new_defaults_revision: int = DEFAULTS_REVISION
    targets: dict[str, TargetState] = field(default_factory=dict)
    tasks: dict[TaskId, Config] = field(default_factory=dict)
    task_counts: dict[str, int] = field(default_factory=dict)
    # The number of tasks with transactional producers as of the last fencing. Entries outlive their connector.
    fenced_counts: dict[str, int] = field(default_factory=dict)
    # How often this worker has seen each connector's task configurations rewritten.
    generations: Counter[str] = field(default_factory=Counter)
    # Connectors with new tasks whose previous producers have not been fenced yet.
    to_fence: set[str] = field(default_factory=set)
    inconsistent: set[str] = field(default_factory=set)
    session_key: SessionKey | None = None
    is_exactly_once: bool = False
    fork_id: str = ""
    # The connectors that have never run in this fork. Their replication slots belong to the original cluster.
    copied: set[str] = field(default_factory=set)
    # The offset of the next record. A worker with a higher offset has a newer view.
    next_offset: int = 0
    _waiting: dict[str, dict[TaskId, Config]] = field(default_factory=dict)
    # The keys of each connector's task, commit and restart records that have no tombstone. They include tasks that no longer run.
    _dependent_keys: dict[str, set[str]] = field(default_factory=dict, compare=False)

    @property
    def offset(self) -> int:
        """The config offset that group members compare: the offset after the last record, or -1 if there is none."""
        return self.next_offset or -1

    def target(self, connector: str) -> TargetState:
        return self.targets.get(connector, TargetState.STARTED)

    def defaults_revision(self, connector: str) -> int:
        """The connector need not exist yet."""
        return self.defaults_revisions.get(connector, self.new_defaults_revision)

    def tasks_of(self, connector: str) -> list[TaskId]:
        """The runnable tasks. A connector with inconsistent task configurations has none."""
        if connector not in self.connectors or connector in self.inconsistent:
            return []
        return [TaskId(connector, index) for index in range(self.task_counts.get(connector, 0))]

    def task_configs(self, connector: str) -> list[Config]:
        return [self.tasks[task] for task in self.tasks_of(connector)]

    def deletion_records(self, connector: str) -> list[Written]:
        """Build the tombstones that delete a connector. The first one takes effect, and the others let compaction remove its records.

        The fencing record stays, because a later connector with this name must fence this one's tasks.
        """
        dependent: list[Written] = [(key.encode(), None) for key in sorted(self._dependent_keys.get(connector, ()))]
        return [connector_record(connector, None), target_record(connector, None), *dependent]

    def replay(self, offset: int, key: bytes | None, value: bytes | None) -> Request | None:
        """Apply a record. A restart or log level request is returned for the caller to execute.

        Raises:
            UnreadableConfig: the record is invalid and is skipped.
        """
        self.next_offset = offset + 1
        name = (key or b"").decode(errors="replace")
        fields = _object(value)
        if name.startswith(TARGET_PREFIX):
            self._replay_target(name.removeprefix(TARGET_PREFIX), fields)
        elif name.startswith(FENCING_PREFIX):
            connector = name.removeprefix(FENCING_PREFIX)
            self.fenced_counts[connector] = _whole(fields, "task-count")
            self.to_fence.discard(connector)
        elif name.startswith(CONNECTOR_PREFIX):
            self._replay_connector(name.removeprefix(CONNECTOR_PREFIX), fields, offset)
        elif name.startswith(TASK_PREFIX):
            connector, _, index = name.removeprefix(TASK_PREFIX).rpartition("-")
            if not index.isdigit():
                raise UnreadableConfig(f"the key {name} has no task number")
            self._note_key(connector, name, fields)
            if fields is not None:
                self._waiting.setdefault(connector, {})[TaskId(connector, int(index))] = _texts(fields, "properties")
        elif name.startswith(COMMIT_PREFIX):
            connector = name.removeprefix(COMMIT_PREFIX)
            self._note_key(connector, name, fields)
            if fields is not None:
                self._replay_commit(connector, _whole(fields, "tasks"))
        elif name.startswith(RESTART_PREFIX):
            connector = name.removeprefix(RESTART_PREFIX)
            self._note_key(connector, name, fields)
            if fields is not None:
                return RestartRequest(connector, fields.get("include-tasks") is True, fields.get("only-failed") is True)
        elif name == SESSION_KEY and fields is not None:
            self.session_key = _session_key(fields)
        elif name == EXACTLY_ONCE_KEY:
            self.is_exactly_once = fields is not None
        elif name == FORK_KEY and fields is not None:
            self.fork_id = str(fields.get("cluster.id"))
        elif name.startswith(LOGGER_PREFIX) and fields is not None:
            return LevelRequest(name.removeprefix(LOGGER_PREFIX), str(fields.get("level")))
        return None

    def _note_key(self, connector: str, key: str, fields: JsonObject | None) -> None:
        keys = self._dependent_keys.setdefault(connector, set())
        if fields is None:
            keys.discard(key)
        else:
            keys.add(key)
        if not keys:
            del self._dependent_keys[connector]

    def _replay_connector(self, name: str, fields: JsonObject | None, offset: int) -> None:
        if fields is not None:
            self.connectors[name] = _texts(fields, "properties")
            self.revisions[name] = offset
            self.defaults_revisions[name] = _whole(fields, DEFAULTS_FIELD) if DEFAULTS_FIELD in fields else 0
            return
        self.defaults_revisions.pop(name, None)
        self.connectors.pop(name, None)
        self.revisions.pop(name, None)
        self.copied.discard(name)
        self.targets.pop(name, None)
        self.task_counts.pop(name, None)
        self._waiting.pop(name, None)
        self.inconsistent.discard(name)
        self.tasks = {task: config for task, config in self.tasks.items() if task.connector != name}

    def _replay_target(self, name: str, fields: JsonObject | None) -> None:
        self.copied.discard(name)
        if fields is None:
            self.targets.pop(name, None)
            return
        if fields.get(COPIED_FIELD) is True:
            self.copied.add(name)
        try:
            self.targets[name] = TargetState(str(fields.get("state.v2") or fields.get("state")))
        except ValueError as error:
            raise UnreadableConfig(f"the connector {name} has an unknown target state: {error}") from None

    def _replay_commit(self, name: str, count: int) -> None:
        if name not in self.connectors:
            # A leftover of a deleted connector.
            self._waiting.pop(name, None)
            return
        waiting = self._waiting.pop(name, {})
        new = {TaskId(name, index): waiting.get(TaskId(name, index)) for index in range(count)}
        known = {task: config or self.tasks.get(task) for task, config in new.items()}
        complete = {task: config for task, config in known.items() if config is not None}
        if len(complete) < count:
            self.inconsistent.add(name)
        else:
            self.inconsistent.discard(name)
            self.tasks = {task: config for task, config in self.tasks.items() if task.connector != name} | complete
        self.task_counts[name] = count
        self.generations[name] += 1
        self.to_fence.add(name)


def _object(value: bytes | None) -> JsonObject | None:
    if value is None:
        return None
    try:
        read = json.loads(value)
    except (ValueError, RecursionError) as error:
        raise UnreadableConfig(f"the value is not valid JSON: {error}") from None
    if not isinstance(read, dict):
        raise UnreadableConfig("the value is not a JSON object")
    return read


def _whole(fields: JsonObject | None, name: str) -> int:
    found = (fields or {}).get(name)
    if not isinstance(found, int) or isinstance(found, bool) or found < 0:
        raise UnreadableConfig(f"the value has no integer {name}")
    return found


def _texts(fields: JsonObject, name: str) -> dict[str, str]:
    found: JsonValue = fields.get(name)
    if not isinstance(found, dict):
        raise UnreadableConfig(f"the value has no object {name}")
    return {key: text for key, text in found.items() if isinstance(text, str)}


def _session_key(fields: JsonObject) -> SessionKey:
    from base64 import b64decode

    created = fields.get("creation-timestamp")
    try:
        return SessionKey(b64decode(str(fields.get("key"))), str(fields.get("algorithm")), created if isinstance(created, int) else 0)
    except ValueError as error:
        raise UnreadableConfig(f"the session key cannot be read: {error}") from None
