"""Which tables a query loads before its streams."""

from __future__ import annotations

from collections.abc import Iterable

from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.plan import Join, QueryPlan, Read, Step


def inherits_preload(result: Step) -> bool:
    """A table that is computed from reference data is reference data too, unless a stream contributes to it."""
    sources = [step.source for step in result.walk() if isinstance(step, Read)]
    return all(one.kind == "TABLE" for one in sources) and any(one.is_preloaded for one in sources)


def preloaded_tables(steps: Iterable[Step]) -> list[Source]:
    """Return the tables with PRELOAD on the right side of a join with a stream."""
    joins = (step for step in steps if isinstance(step, Join) and not step.left.shape.is_table)
    return [step.source for join in joins for step in join.right.walk() if isinstance(step, Read) and step.source.is_preloaded]


def awaited_tables(plan: QueryPlan) -> list[str]:
    """Return the preloaded tables that other queries write. Their topics are complete only when those queries have caught up."""
    return [one.name for one in preloaded_tables(plan.root.walk()) if one.is_derived]
