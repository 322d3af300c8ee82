"""Finds where ksqlDB's rule that a comparison with NULL is false can make a SELECT differ from its materialized view.

Views use three-valued logic. Filters treat false and NULL alike, so the two differ only where a condition is negated or used as a value.
"""

from __future__ import annotations

from collections.abc import Iterator

from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import RESERVED_NAMES
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.functions.signatures import FunctionKind
from odradek.sql.language.syntax import expressions as e
from odradek.sql.language.syntax import queries as q
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.syntax.parameters import nodes_of

_SHOWN_CHARACTERS_MAX = 80


def null_rule_warnings(query: q.Query, catalog: Catalog, functions: Functions) -> list[str]:
    nodes = list(nodes_of(query))
    common_tables = {node.name: node.query for node in nodes if isinstance(node, q.CommonTable)}
    for select in (node for node in nodes if isinstance(node, q.Select)):
        condition = next(_affected_conditions(select, functions), None)
        if condition is not None and _reads_only_declared(select, catalog, dict(common_tables)):
            return [
                f"{format_expression(condition)[:_SHOWN_CHARACTERS_MAX]} is false here if an operand is NULL, as in ksqlDB. In a "
                "materialized view and in PostgreSQL it is NULL, so their rows can differ. Add IS NOT NULL, or use the standard dialect."
            ]
    return []


def _reads_only_declared(node: q.Query | q.Relation | None, catalog: Catalog, unvisited: dict[str, q.Query | None]) -> bool:
    """`unvisited` has the query of each CTE, or None once it has been followed."""
    match node:
        case q.Select():
            return _reads_only_declared(node.source, catalog, unvisited)
        case q.Subquery():
            return node.is_lateral or _reads_only_declared(node.query, catalog, unvisited)
        case q.Union() | q.Join():
            parts = node.parts if isinstance(node, q.Union) else (node.left, node.right)
            return all(_reads_only_declared(part, catalog, unvisited) for part in parts)
        case q.SourceRef(name) if name in unvisited or name in catalog.plain_views:
            query, unvisited[name] = unvisited[name] if name in unvisited else catalog.plain_views[name].query, None
            return query is None or _reads_only_declared(query, catalog, unvisited)
        case q.SourceRef(name):
            return name in catalog.sources
    return False


def _affected_conditions(select: q.Select, functions: Functions) -> Iterator[e.Expression]:
    filters, relation = [select.where], select.source
    while isinstance(relation, q.Join):
        filters.append(relation.condition)
        relation = relation.left
    values = [*(one.expression for one in select.items if isinstance(one, q.SelectExpression)), *select.group_by, *select.order_by]
    filtered = _null_checked(select.where, "AND")
    # Each entry has an expression, whether it only filters, and the expressions that cannot be NULL where it matters.
    pending = [(one, True, frozenset[e.Expression]()) for one in filters if one] + [(one, False, filtered) for one in values]
    while pending:
        node, is_filter, not_null = pending.pop()
        if isinstance(node, q.AnalyticCall) or (isinstance(node, e.FunctionCall) and functions.kind(node.name) is FunctionKind.AGGREGATE):
            continue
        operands = list(e.children(node))
        if isinstance(node, e.Logical):
            operands = _terms(node, node.operator)
            not_null |= _null_checked(node, node.operator)
        elif not is_filter and _compares(node) and (isinstance(node, q.InSubquery) or any(_may_be_null(one, not_null) for one in operands)):
            yield node
        for one in operands:
            only_filters = (is_filter and isinstance(node, e.Logical)) or (isinstance(node, e.When) and one is node.condition)
            pending.append((one, only_filters, not_null))


def _compares(node: e.Expression) -> bool:
    if isinstance(node, e.Comparison):
        return "DISTINCT" not in node.operator
    return isinstance(node, e.Between | e.InList | e.Like | q.InSubquery)


def _terms(condition: e.Expression, operator: str) -> list[e.Expression]:
    terms, pending = [], [condition]
    while pending:
        if isinstance(node := pending.pop(), e.Logical) and node.operator == operator:
            pending += (node.left, node.right)
        else:
            terms.append(node)
    return terms


def _null_checked(condition: e.Expression | None, operator: str) -> frozenset[e.Expression]:
    """The `x` of each `x IS NOT NULL AND ...` or `x IS NULL OR ...`."""
    terms = [] if condition is None else _terms(condition, operator)
    return frozenset(one.operand for one in terms if isinstance(one, e.IsNull) and one.negated == (operator == "AND"))


def _may_be_null(node: e.Expression, not_null: frozenset[e.Expression]) -> bool:
    if isinstance(node, e.Literal):
        return node.value is None
    return not (isinstance(node, e.ColumnRef) and node.name in RESERVED_NAMES) and not (not_null and node in not_null)
