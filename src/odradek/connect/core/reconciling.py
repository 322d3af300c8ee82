"""Computes which connectors and tasks a worker must start and stop, from its assignment and what it is running."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import final

from odradek.connect.core.configs import CONNECTOR, Config, Configs, TargetState, TaskId


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Changes:
    """Stops are applied first. A connector or task whose configuration has changed is in both `stop` and `start`."""

    stop: frozenset[TaskId] = frozenset()
    start: frozenset[TaskId] = frozenset()
    pause: frozenset[TaskId] = frozenset()
    resume: frozenset[TaskId] = frozenset()


def wanted(work: Collection[TaskId], configs: Configs) -> dict[TaskId, Config]:
    """Return the runnable connectors and tasks of a member's assignment, with their configurations."""
    found: dict[TaskId, Config] = {}
    for one in work:
        if one.connector not in configs.connectors or configs.target(one.connector) is TargetState.STOPPED:
            continue
        if one.task == CONNECTOR:
            found[one] = configs.connectors[one.connector]
        elif one in configs.tasks_of(one.connector) and not is_outdated(one, configs.tasks[one], configs):
            found[one] = configs.tasks[one]
    return found


def has_catalog(config: Config) -> bool:
    return config.get("table.catalog", "").strip().lower() == "true"


def is_outdated(task: TaskId, task_config: Config, configs: Configs) -> bool:
    """Whether the task of a database source has an earlier configuration than its connector.

    It must not run until its configuration is rewritten, which for a paused connector happens only after it has resumed.
    """
    config = configs.connectors.get(task.connector, {})
    return has_catalog(config) and {**task_config, "task.class": ""} != {**config, "task.class": ""}


def changes(
    work: Collection[TaskId],
    configs: Configs,
    running: Mapping[TaskId, Config],
    *,
    paused: Collection[TaskId],
    failed: Mapping[TaskId, Config],
) -> Changes:
    """`paused` is a subset of `running`. An entry in `failed` stays stopped until it is restarted or reconfigured."""
    goal = wanted(work, configs)
    stop = frozenset(one for one, config in running.items() if goal.get(one) != config)
    kept = running.keys() - stop
    to_pause = {one for one in goal if configs.target(one.connector) is TargetState.PAUSED}
    return Changes(
        stop=stop,
        start=frozenset(one for one, config in goal.items() if one not in kept and failed.get(one) != config),
        pause=frozenset((kept & to_pause) - set(paused)),
        resume=frozenset((kept & set(paused)) - to_pause),
    )


def configured(configs: Configs) -> set[TaskId]:
    """Return all connectors and tasks that must be assigned."""
    return {one for name in configs.connectors for one in (TaskId(name, CONNECTOR), *configs.tasks_of(name))}
