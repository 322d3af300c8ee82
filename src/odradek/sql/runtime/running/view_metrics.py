"""What each materialized view costs on this server, for Prometheus. A view and its replacement differ in the label `query`."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Final

from odradek.base.prometheus import COUNTER, Family, Metric, escaped
from odradek.sql.runtime.running.circuit_runner import CircuitRunner
from odradek.sql.runtime.running.persistent import PersistentQueries

_LABELS: Final = ("view", "query")
VIEW_CPU: Final = Metric("odradek_sql_view_cpu_seconds_total", _LABELS, "The CPU time that a view has used on this server.", COUNTER)
VIEW_STATE: Final = Metric("odradek_sql_view_state_bytes", _LABELS, "The size of a view's state, rows and indexes on this server.")
VIEW_DELAY: Final = Metric("odradek_sql_view_delay_seconds", _LABELS, "The time that a view needs for the records of its inputs.")
VIEW_DETACHED: Final = Metric("odradek_sql_view_detached", _LABELS, "1 while a view is at an earlier commit than its database source.")


async def view_families(queries: PersistentQueries) -> AsyncIterator[Family]:
    usages = await queries.local_view_usage()
    views = [
        ([escaped(runner.view.name), escaped(query_id)], usages[query_id], runner.view.delay.seconds)
        for query_id, runner in queries.runners.items()
        if runner.view is not None and query_id in usages
    ]
    in_circuits = [(query_id, runner) for query_id, runner in queries.runners.items() if isinstance(runner, CircuitRunner)]
    yield VIEW_DETACHED, [([escaped(runner.view.name), escaped(name)], int(bool(runner.detachment()))) for name, runner in in_circuits]
    yield VIEW_CPU, [(labels, usage.cpu_s) for labels, usage, _ in views]
    yield VIEW_STATE, [(labels, usage.state_bytes) for labels, usage, _ in views]
    yield VIEW_DELAY, [(labels, delay_s) for labels, _, delay_s in views]
