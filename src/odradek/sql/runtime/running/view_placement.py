"""Deals the compute tasks of all views to the servers in turn. Every server derives the same order from the command topic."""

from __future__ import annotations

from odradek.sql.runtime.ddl.view_query import ViewQueryPlan
from odradek.sql.runtime.server.state import State
from odradek.streams.assignment.high_availability import Placement


def view_placement(state: State, view: str | None) -> Placement:
    """A replacement has the placement of its view."""
    task_counts = {}
    for deployment in state.deployments.values():
        if isinstance(deployment.query.plan, ViewQueryPlan):
            task_counts[deployment.query.sink] = deployment.query.plan.partitions
    first = total = 0
    for name in state.catalog.sources:
        if name == view:
            first = total
        total += task_counts.get(name, 0)
    return Placement(first, total)
