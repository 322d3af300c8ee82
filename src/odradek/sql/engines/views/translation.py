"""Turns the bound tree of a query into the relations of a view. A CTE keeps its state once for each use."""

from __future__ import annotations

from collections.abc import Sequence
from typing import final

from odradek.sql.engines.views.algebra import NULL, TRUE, bigint
from odradek.sql.engines.views.domains import copy_columns, substituted
from odradek.sql.engines.views.relations import Call, Compute, Concatenation, Repeat, Scan, Variable, filtered, in_order, variables_in
from odradek.sql.engines.views.rows import Rows
from odradek.sql.engines.views.select import SelectPlanner, Shared
from odradek.sql.engines.views.sources import ViewSource
from odradek.sql.language.binder import tree
from odradek.sql.language.syntax.expressions import Arithmetic, Comparison, Expression, FunctionCall
from odradek.sql.language.syntax.queries import OrderItem
from odradek.sql.language.types.sql_types import BIGINT, BOOLEAN


@final
class Translator:
    def __init__(self, shared: Shared) -> None:
        self._shared = shared
        self._algebra = shared.algebra

    def rows(self, relation: tree.Scan | tree.Query) -> Rows:
        match relation:
            case tree.Scan(ViewSource() as source):
                variables = [self._algebra.variable(column.name, column.type) for column in source.columns]
                rows = Rows(self._algebra, Scan(source, variables))
                rows.outputs = list(variables)
                return rows
            case tree.Select():
                return SelectPlanner(relation, self._shared, self.rows).plan()
            case tree.SetOperation():
                return self._set_operation(relation, [self.rows(part) for part in relation.parts])
        raise AssertionError("`planning` rejects recursive queries")

    def _set_operation(self, union: tree.SetOperation, parts: Sequence[Rows]) -> Rows:
        algebra = self._algebra
        columns = [algebra.variable(column.name, column.type) for column in union.columns]
        # A tag is NULL in the rows of all other parts.
        tags = [algebra.variable(f"PART_{index + 1}", BOOLEAN) for index in range(len(parts)) if union.operator != "UNION"]
        # Each row also has the values of the outer columns for which it exists.
        used = (variables_in(*one.correlation, *one.outputs, *one.total_conditions or ()) - one.relation.columns for one in parts)
        keys = {one: algebra.variable(one.name, one.type) for one in in_order(set[Variable]().union(*used))}
        relations = []
        for index, part in enumerate(parts):
            copies = copy_columns(part, keys.keys())
            outputs = zip(columns, substituted(part.outputs, copies), strict=True)
            values = {column: algebra.converted(one, column.type) for column, one in outputs}
            values |= {tag: TRUE if tag is tags[index] else NULL for tag in tags} | {key: copies[one] for one, key in keys.items()}
            relations.append(Compute(filtered(part.relation, substituted(part.correlation, copies)), values))
        rows = Rows(algebra, Concatenation(relations, [*columns, *tags, *keys.values()]), has_text_times=union.has_text_times)
        rows.correlation = [Comparison("IS NOT DISTINCT FROM", key, one) for one, key in keys.items()]
        counts = {algebra.variable(f"COUNT({tag.name})", BIGINT): Call("COUNT", (tag,)) for tag in tags}
        if union.distinct or counts:
            columns = rows.group(columns, counts)
        if counts:
            _keep_copies(rows, union, *counts)
        rows.outputs = [column if sql_type else NULL for column, sql_type in zip(columns, union.types, strict=True)]
        order = [OrderItem(columns[union.fields.index(key.value.as_input)], key.descending, key.nulls_first) for key in union.order_by]
        rows.limit(union, order)
        return rows


def _keep_copies(rows: Rows, union: tree.SetOperation, first: Variable, *others: Variable) -> None:
    """Finish INTERSECT or EXCEPT, given how often each part has a row."""
    copies: Expression = first
    if union.operator == "INTERSECT":
        copies = FunctionCall("LEAST", (first, *others))
    elif union.distinct:
        rows.filter([Comparison("=", one, bigint(0)) for one in others])
    else:
        for one in others:
            copies = Arithmetic("-", copies, one)
    (variable,) = rows.compute([copies])
    rows.filter([Comparison(">", variable, bigint(0))])
    if not union.distinct:
        rows.relation = Repeat(rows.relation, variable)
