"""Gives a subquery its own copies of outer columns, where its correlation cannot wait for the join with the outer query.

A copy is either a column that the correlation already equates with the outer column, or a column of a *domain*: the distinct values of the
outer columns, joined to the subquery's rows. A domain can have more values than the outer rows, but never fewer.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Set
from dataclasses import replace
from functools import partial, reduce
from typing import TYPE_CHECKING

from odradek.sql.engines.views.algebra import EQUALITIES
from odradek.sql.engines.views.relations import (
    Aggregate,
    AsOfMatch,
    Compute,
    Filter,
    Join,
    Recomputed,
    Relation,
    Unary,
    Variable,
    filtered,
    in_order,
    unsupported,
    unsupported_correlation,
    variables_in,
)
from odradek.sql.language.binder.comparable import is_container
from odradek.sql.language.syntax.expressions import Comparison, Expression, rewrite
from odradek.sql.language.types.sql_types import DOUBLE, JSON, has_spellings

if TYPE_CHECKING:
    from odradek.sql.engines.views.rows import Rows


def equated_columns(rows: Rows) -> dict[Variable, Variable]:
    """Return the outer columns that are identical to a column of the rows, wherever the correlation holds."""
    found = {}
    for condition in rows.correlation:
        match rows.algebra.across(condition, rows.relation.columns):
            case Comparison(sign, Variable() as own, Variable() as outer) if (
                sign in EQUALITIES and own.type == outer.type and is_exact(own)
            ):
                found[outer] = own
    return found


def copy_columns(rows: Rows, needed: Set[Variable]) -> dict[Variable, Variable]:
    """Return a column of the rows for each of these outer columns. A correlated aggregate also gets its missing rows."""
    algebra, copies = rows.algebra, equated_columns(rows)
    if needed <= copies.keys() and rows.total_conditions is None:
        return copies
    for one in in_order(needed):
        if not is_exact(one):
            construct = (
                f"an outer column of type {one.type} ({one.name}) in an inequality, a nested subquery, a set operation or an outer join"
            )
            raise unsupported(construct, "Cast it to DECIMAL, or select its field, in a CTE that the outer query reads.", one.position)
    # With the other columns of the correlation, its equalities become the keys of the join with the domain.
    wanted = set(filter(is_exact, variables_in(*rows.correlation) - rows.relation.columns)) | set(needed)
    copies, domains = {}, list[Relation]()
    for outer in algebra.enclosing:
        if added := {one: algebra.variable(one.name, one.type) for one in in_order(wanted & outer.columns)}:
            values = Compute(Recomputed(_origin(outer, added.keys())), {copy: one for one, copy in added.items()})
            domains.append(Aggregate(values, list(added.values()), {}))
            copies |= added
    if missing := in_order(needed - copies.keys()):
        raise unsupported_correlation(f"in this position ({missing[0].name})", missing[0].position)
    waiting = [one for one in rows.correlation if not variables_in(one) <= rows.relation.columns.union(copies)]
    join, conditions = partial(Join, "INNER"), substituted((one for one in rows.correlation if one not in waiting), copies)
    if rows.total_conditions is None:
        rows.relation = reduce(join, domains, rows.relation)
    else:
        rows.relation = Join("LEFT", reduce(join, domains), rows.relation, conditions)
        conditions, rows.total_conditions = substituted(rows.total_conditions, copies), None
    rows.correlation = waiting + [Comparison("IS NOT DISTINCT FROM", copy, one) for one, copy in copies.items()]
    rows.filter(conditions)
    return copies


def apply_inequalities(rows: Rows) -> None:
    """Apply the correlation's conditions that cannot become the keys of a group, to copies of their outer columns."""
    columns = rows.relation.columns
    conditions = [each for each in rows.correlation if variables_in(each) & columns and not rows.algebra.equated([each], columns)]
    if not conditions:
        return
    copies = copy_columns(rows, variables_in(*conditions) - columns)
    # They still wait if the equalities have provided the copies.
    waiting = [condition for condition in conditions if condition in rows.correlation]
    rows.correlation = [condition for condition in rows.correlation if condition not in waiting]
    rows.filter(substituted(waiting, copies))


def substituted(expressions: Iterable[Expression], copies: Mapping[Variable, Variable]) -> list[Expression]:
    def copy(node: Expression) -> Expression | None:
        # The checker recognizes ROWTIME and the window bounds by their names.
        return replace(copies[node], name=node.name) if isinstance(node, Variable) and node in copies else None

    return [rewrite(one, copy) for one in expressions]


def is_exact(column: Variable) -> bool:
    """Return whether equal values are identical, and each value equals itself. That is not so for -0.0, NaN and 1.00."""
    return column.type not in (DOUBLE, JSON) and not (is_container(column.type) or has_spellings(column.type))


def _origin(relation: Relation, columns: Set[Variable]) -> Relation:
    """Return the smallest part of a relation that has all its combinations of these columns, so that no more is computed twice."""
    match relation:
        case Filter():
            part = _origin(relation.input, columns)
            return filtered(part, [one for one in relation.conditions if variables_in(one) <= part.columns])
        case AsOfMatch() if columns <= relation.left_columns:
            return _origin(relation.sides[0], columns)
        case Unary() if not isinstance(relation, Aggregate) and columns <= relation.input.columns:
            return _origin(relation.input, columns)
        case Join() if relation.kind != "FULL" and columns <= relation.left.columns:
            return _origin(relation.left, columns)
        case Join("INNER") if columns <= relation.right.columns:
            return _origin(relation.right, columns)
    return relation
