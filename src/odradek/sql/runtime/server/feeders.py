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
        # A query may write the topic through another declaration.
        of_topic = state.writers_by_topic.get(state.catalog.sources[name].topic, []) if name in state.catalog.sources else []
        for query in (*state.catalog.writers(name), *of_topic, *filter(None, [state.catalog.materializing(name)])):
            for source in query.sources:
                visit(source)
            found.setdefault(query.id, state.deployments[query.id])

    for name in sources:
        visit(name)
    return list(found.values())


def feeding_topics(state: State, sources: Sequence[str]) -> dict[str, str]:
    """The topics of these sources and of those that feed them, each with the name under which it is read."""
    feeders = feeders_of(state, sources)
    names = [*(name for feeder in feeders for name in feeder.query.sources), *sources]
    undeclared = {topic: f"the topic {topic}" for feeder in feeders for topic in feeder.query.plan.topics}
    return undeclared | {state.catalog.sources[name].topic: name for name in names if name in state.catalog.sources}


def left_faults_of(state: State, sources: Sequence[str]) -> dict[str, LeftFaults]:
    """The faults that ended queries have left in the topics of these sources, or in those that feed them."""
    if not (faults := state.leftovers.faults):
        return {}
    return {topic: faults[topic] for topic in feeding_topics(state, sources) if topic in faults}
