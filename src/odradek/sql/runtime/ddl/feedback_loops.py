"""Warns of a persistent query whose output returns to its input, directly or through other queries.

ksqlDB accepts such a query, and a filter can end the loop, so it is not rejected. The search follows topics, because two sources can
share one.
"""

from __future__ import annotations

from collections import defaultdict

from odradek.sql.language.catalog.catalog import Catalog, PersistentQuery


def feedback_notices(query: PersistentQuery, catalog: Catalog) -> tuple[str, ...]:
    """`catalog` includes the query and its sink. The notice names no other query, because the user may not be allowed to see those."""
    if query.kind not in ("INSERT", "CREATE_AS") or query.sink is None:
        return ()
    reached = _downstream_topics(catalog.sources[query.sink].topic, catalog)
    return tuple(
        f"This query creates a feedback loop: its output reaches its own input {name}. "
        f"Unless a filter ends the loop, each record is copied forever. To stop it, run TERMINATE {query.id}."
        for name in query.sources
        if catalog.sources[name].topic in reached
    )


def _downstream_topics(start: str, catalog: Catalog) -> set[str]:
    """The topic `start`, and every topic that queries fill from it."""
    sources = catalog.sources
    outputs_by_input: defaultdict[str, set[str]] = defaultdict(set)
    for query in catalog.queries.values():
        for name in query.sources:
            if name in sources and query.sink is not None and query.sink in sources:
                outputs_by_input[sources[name].topic].add(sources[query.sink].topic)
    reached, pending = {start}, [start]
    while pending:
        new = outputs_by_input[pending.pop()] - reached
        reached |= new
        pending += new
    return reached
