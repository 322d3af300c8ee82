"""Finds the persistent queries whose results reach a stream, a table or a view."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from odradek.sql.language.catalog.catalog import PersistentQuery
from odradek.sql.runtime.server.left_faults import LeftFaults
from odradek.sql.runtime.server.state import Deployment, State


def feeders_of(state: State, sources: Iterable[str], topics: Iterable[str] = ()) -> list[Deployment]:
    """The queries that feed these sources and undeclared topics, directly or not, with each one after those that feed it."""
    found: dict[str, Deployment] = {}
    visited: set[str] = set()
    visited_topics: set[str] = set()

    def visit_query(query: PersistentQuery) -> None:
        for source in query.sources:
            visit(source)
        for topic in query.plan.topics:
            visit_topic(topic)
        found.setdefault(query.id, state.deployments[query.id])

    def visit_topic(topic: str) -> None:
        if topic not in visited_topics:
            visited_topics.add(topic)
            for query in state.writers_by_topic.get(topic, ()):
                visit_query(query)

    def visit(name: str) -> None:
        if name in visited:
            return
        visited.add(name)
        for query in state.catalog.writers(name):
            visit_query(query)
        if name in state.catalog.sources:
            # A query may write the topic through another declaration.
            visit_topic(state.catalog.sources[name].topic)
        if (materializing := state.catalog.materializing(name)) is not None:
            visit_query(materializing)

    for name in sources:
        visit(name)
    for topic in topics:
        visit_topic(topic)
    return list(found.values())


def feeding_topics(state: State, sources: Sequence[str], topics: Sequence[str] = ()) -> dict[str, str]:
    """The topics of these sources and of those that feed them, each with the name under which it is read."""
    feeders = feeders_of(state, sources, topics)
    names = [*(name for feeder in feeders for name in feeder.query.sources), *sources]
    inputs = [topic for feeder in feeders for topic in feeder.query.plan.topics]
    undeclared = {topic: f"the topic {topic}" for topic in (*inputs, *topics)}
    return undeclared | {state.catalog.sources[name].topic: name for name in names if name in state.catalog.sources}


def left_faults_of(state: State, sources: Sequence[str], topics: Sequence[str] = ()) -> dict[str, LeftFaults]:
    """The faults that ended queries have left in the topics of these sources, or in those that feed them."""
    if not (faults := state.leftovers.faults):
        return {}
    return {topic: faults[topic] for topic in feeding_topics(state, sources, topics) if topic in faults}
