"""Counts and sums one input of a join by its join key first.

The join then stores one row per key, even for a stream, and a change of its other input visits only that row.
"""

from __future__ import annotations

from dataclasses import replace

from odradek.sql.engines.views.algebra import EQUALITIES, Algebra
from odradek.sql.engines.views.relations import Aggregate, Call, Join, Relation, Variable
from odradek.sql.language.types.sql_types import DOUBLE


def aggregate_early(aggregate: Aggregate, algebra: Algebra) -> Aggregate:
    """Return an equivalent aggregate. Sums of doubles are not split, because each part would be rounded."""
    join, calls = aggregate.input, aggregate.calls
    is_additive = all(call.function in ("COUNT", "SUM") and not call.distinct and result.type != DOUBLE for result, call in calls.items())
    if not (isinstance(join, Join) and join.kind == "INNER" and is_additive and aggregate.retention is None):
        return aggregate
    arguments = {one for call in calls.values() for one in call.arguments}
    for side in (join.left, join.right):
        keys = _join_keys(join, side, algebra)
        if (
            keys
            and arguments <= side.columns
            and side.columns.intersection(aggregate.keys) <= set(keys)
            and not algebra.is_unique(side, set(keys))
        ):
            below, above = {}, {}
            for result, call in calls.items():
                part, is_count = algebra.variable(result.name, result.type), call.function == "COUNT"
                below[part] = call if is_count or call.is_standard else Call("PARTIAL_SUM", call.arguments)
                above[result] = Call("SUM_OF_COUNTS" if is_count else "SUM", (part,), is_standard=call.is_standard)
            early = Aggregate(side, keys, below)
            return replace(aggregate, input=replace(join, left=early) if side is join.left else replace(join, right=early), calls=above)
    return aggregate


def _join_keys(join: Join, side: Relation, algebra: Algebra) -> list[Variable]:
    """Return nothing unless every condition is an equality with a column of this side."""
    keys = []
    for condition in join.conditions:
        found = algebra.across(condition, side.columns)
        if found is None or found.operator not in EQUALITIES or not isinstance(found.left, Variable):
            return []
        keys.append(found.left)
    return list(dict.fromkeys(keys))
