"""Finds the persistent queries whose results reach a stream, a table or a view."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from odradek.sql.runtime.server.left_faults import LeftFaults
from odradek.sql.runtime.server.state import Deployment, State


def feeders_of(state: State, sources: Iterable[str]) -> list[Deployment]:
    """The queries that feed these sources, directly or not, with each one after those that feed it."""
    found: dict[str, Deployment] = {}
    visited: set[str] = set()

    def visit(name: str) -> None:
        if name in visited:
            return
        visited.add(name)
        for query in (*state.catalog.writers(name), *filter(None, [state.catalog.materializing(name)])):
            for source in query.sources:
                visit(source)
            found.setdefault(query.id, state.deployments[query.id])

    for name in sources:
        visit(name)
    return list(found.values())


def left_faults_of(state: State, sources: Sequence[str]) -> dict[str, LeftFaults]:
    """The faults that terminated queries have left in these sources, or in those that feed them."""
    if not state.left_faults:
        return {}
    names = [*sources, *(name for feeder in feeders_of(state, sources) for name in feeder.query.sources)]
    return {name: state.left_faults[name] for name in names if name in state.left_faults}
