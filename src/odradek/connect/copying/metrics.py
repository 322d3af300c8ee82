"""The Prometheus metrics of the sinks that keep copies. The worker that has a connector reports it, also while its task does not run."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from odradek.base.clock_steps import CLOCK_STEPS
from odradek.base.prometheus import COUNTER, Family, Metric, Value, escaped
from odradek.changes.copy_config import COPY_ID
from odradek.changes.copy_status import CopyPhase
from odradek.connect.copying.stored_entries import StoredEntries
from odradek.connect.core.configs import CONNECTOR, TaskId
from odradek.connect.core.statuses import State as RunState
from odradek.connect.store.state import State

STALENESS: Final = Metric(
    "odradek_connect_sink_staleness_seconds", ("connector",), "The age of the oldest commit that the target of a sink may lack."
)
BLOCKED: Final = Metric("odradek_connect_sink_blocked", ("connector",), "1 if a sink has failed or cannot copy a table, otherwise 0.")
DIFFERING: Final = Metric(
    "odradek_connect_sink_differing_tables", ("connector",), "The number of a sink's tables with missing, outdated or extra rows."
)
REPAIRS: Final = Metric(
    "odradek_connect_sink_repairs_total", ("connector",), "The number of times that a sink has repaired a copy automatically.", COUNTER
)


def copy_families(worker: str, state: State) -> Iterator[Family]:
    """`worker` is this worker's ID in the statuses. A sink has no staleness until its first copy is complete."""
    staleness: list[Value] = []
    blocked: list[Value] = []
    differing: list[Value] = []
    repairs: list[Value] = []
    for name, config in state.configs.connectors.items():
        status = state.statuses.by_task.get(TaskId(name, CONNECTOR))
        if COPY_ID not in config or status is None or status.worker != worker:
            continue
        entries = StoredEntries(config[COPY_ID].strip(), state.offsets.of(name))
        summary = entries.summary
        differing.append(([escaped(name)], sum(table.phase == CopyPhase.DIFFERS for table in entries.tables.values())))
        repairs.append(([escaped(name)], sum(entries.repair_counts.values())))
        has_failed = any(part.state is RunState.FAILED for part in (status, *state.statuses.tasks_of(name).values()))
        is_blocked = summary is not None and summary.phase == CopyPhase.BLOCKED
        blocked.append(([escaped(name)], int(has_failed or is_blocked)))
        if summary is not None and summary.complete_ms is not None:
            staleness.append(([escaped(name)], CLOCK_STEPS.age_ms(summary.complete_ms) / 1_000))
    yield STALENESS, staleness
    yield BLOCKED, blocked
    yield DIFFERING, differing
    yield REPAIRS, repairs
