"""Decides whether a connector's tasks run in threads or in processes."""

from __future__ import annotations

from collections.abc import Mapping

from odradek.connect.core.owners import OWNER


def runs_in_process(connector: type, config: Mapping[str, str], worker_isolation: str | None) -> bool:
    """Follows `tasks.isolation` of the connector, then of the worker. By default, third-party and owned connectors get a process."""
    chosen = config.get("tasks.isolation") or worker_isolation
    return chosen.lower() == "process" if chosen else OWNER in config or not connector.__module__.startswith("odradek.")


def calls_in_process(connector: type, config: Mapping[str, str], worker: Mapping[str, str]) -> bool:
    """Whether validation and dry runs get a process too. A user's regular expression could otherwise block all threads."""
    return OWNER in config and runs_in_process(connector, config, worker.get("tasks.isolation"))


def isolation_warnings(connector: type, config: Mapping[str, str], worker: Mapping[str, str]) -> dict[str, str]:
    """A warning, by setting name, for a memory limit that cannot be enforced."""
    name = "tasks.memory.max.bytes"
    if name not in config or runs_in_process(connector, config, worker.get("tasks.isolation")):
        return {}
    return {name: f"{name} has no effect: the tasks run in threads; set tasks.isolation=process"}
