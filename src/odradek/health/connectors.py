"""The line of the connectors, from the states that a Connect worker reports. The console's data flow uses the same rules.

connector_condition({"connector": {"state": "RUNNING"}, "tasks": [{"state": "FAILED"}, {"state": "RUNNING"}]})
# Condition("FAILED", Level.FAILING, "1 of 2 tasks failed.", has_trace=True)
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from odradek.base.name_lists import counted
from odradek.health.readings import Readings
from odradek.health.servers import CONNECT
from odradek.health.services import query, responding_server, url_option
from odradek.health.verdict import Level, Line, Problem


class Condition(NamedTuple):
    """Traces can have secrets, so `reason` never quotes one."""

    state: str
    level: Level = Level.OK
    reason: str = ""
    has_trace: bool = False


def connector_condition(status: Mapping[str, Any]) -> Condition:
    state, tasks = status["connector"]["state"], status["tasks"]
    task_states = Counter(task["state"] for task in tasks)
    of_all = f"of {counted(len(tasks), 'task')}"
    if task_states["FAILED"]:
        return Condition("FAILED", Level.FAILING, f"{task_states['FAILED']} {of_all} failed.", has_trace=True)
    if state == "FAILED":
        return Condition("FAILED", Level.FAILING, "The connector failed.", has_trace=True)
    if stalled_count := sum("makes no progress" in task.get("trace", "") for task in tasks):
        return Condition("RETRYING", Level.WARNING, f"{stalled_count} {of_all} cannot make progress.", has_trace=True)
    if warned_count := sum(bool(task.get("trace")) for task in tasks):
        return Condition(state, Level.WARNING, f"{warned_count} {of_all} reported a warning.", has_trace=True)
    if state == "UNASSIGNED" or task_states["UNASSIGNED"]:
        return Condition("UNASSIGNED", Level.WARNING, "The connector or one of its tasks has no worker.")
    return Condition(state)


async def check_connectors(readings: Readings, line: Line) -> None:
    server = await responding_server(readings, line, CONNECT)
    if server is None:
        return
    connectors = await query(readings, line, CONNECT, server, "/connectors?expand=status")
    if connectors is None:
        return
    conditions = {name: connector_condition(entry["status"]) for name, entry in sorted(connectors.items())}
    summarize(line, (condition.state for condition in conditions.values()))
    for name, condition in conditions.items():
        if condition.level is not Level.OK:
            title = f"Connector {name} {'has failed' if condition.level is Level.FAILING else 'needs attention'}"
            command = ("connect", "status", name)
            line.problems.append(Problem(condition.level, title, condition.reason, command, url_option(CONNECT, server), name))


def summarize(line: Line, states: Iterable[str]) -> None:
    """Give the line a summary such as `498 running, 2 failed`."""
    counts = Counter(state.lower() for state in states)
    if counts:
        line.summary = ", ".join(f"{count:,} {state}" for state, count in counts.most_common())
    else:
        line.set(Level.ABSENT, "none")
