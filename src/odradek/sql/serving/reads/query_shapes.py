"""Finds what the queries that can share a plan have in common. The *shape* of a query is all of it except its literals.

A *filter* is a condition of WHERE, between its top-level ANDs, that names a column and has no subquery. Its SELECT must not be inside an
expression, because the binder merges equal expressions.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from odradek.sql.language.binder.conditions import conjuncts
from odradek.sql.language.binder.references import WITHOUT_PARENTHESES
from odradek.sql.language.functions.registry import FunctionKind, Functions
from odradek.sql.language.syntax import queries as ast
from odradek.sql.language.syntax.expressions import ColumnRef, Expression, FunctionCall, Literal, Node, walk
from odradek.sql.language.syntax.fingerprints import Fingerprint, fingerprint
from odradek.sql.language.syntax.parameters import nodes_of


class Shape(NamedTuple):
    """`key` is None if the query must be bound for each run."""

    key: Fingerprint | None
    # The literals that the key omits, and the index of each one by its id.
    literals: Sequence[Literal]
    indexes: dict[int, int]


def shape_of(query: ast.Query) -> Shape:
    # One object can be in several places of a tree.
    by_id = {id(node): node for node in nodes_of(query) if isinstance(node, Literal)}
    literals = list(by_id.values())
    indexes = {literal_id: index for index, literal_id in enumerate(by_id)}
    key = None if fingerprint([literal.value for literal in literals]) is None else fingerprint(query, indexes)
    return Shape(key, literals, indexes)


def filter_shape(query: ast.Query, shape: Shape, functions: Functions) -> Shape | None:
    """Return the shape with the indexes of only the literals in filters, or None if DuckDB's plan serves only one run."""
    filter_nodes = [node for condition in _filters(query) for node in walk(condition)]
    all_nodes = list(nodes_of(query))
    elsewhere = Counter(map(id, all_nodes)) - Counter(map(id, filter_nodes))
    for node in all_nodes:
        if _calls_user_function(node, functions) or (id(node) in elsewhere and may_read_clock(node, functions)):
            return None
    return shape._replace(indexes={literal_id: index for literal_id, index in shape.indexes.items() if literal_id not in elsewhere})


def may_read_clock(node: Node, functions: Functions) -> bool:
    """The translation can replace such a call with its result. Every function that reads the clock does so without arguments."""
    if isinstance(node, FunctionCall):
        return not node.arguments and functions.kind(node.name) is FunctionKind.SCALAR
    return isinstance(node, ColumnRef) and node.name in WITHOUT_PARENTHESES


def _calls_user_function(node: Node, functions: Functions) -> bool:
    if not isinstance(node, FunctionCall | ast.AnalyticCall) or functions.kind(node.name) is None:
        return False
    return functions.get(node.name).path != "internal"


def _filters(query: ast.Query) -> Iterator[Expression]:
    pending: list[Node | None] = [query]
    while pending:
        node = pending.pop()
        if isinstance(node, ast.Select):
            yield from filter(_is_filter, conjuncts(node.where))
            pending += (node.source, *node.ctes)
        elif isinstance(node, ast.Union):
            pending += (*node.parts, *node.ctes)
        elif isinstance(node, ast.Join):
            pending += (node.left, node.right)
        elif isinstance(node, ast.Subquery | ast.CommonTable):
            pending.append(node.query)


def _is_filter(condition: Expression) -> bool:
    kinds = set(map(type, walk(condition)))
    return ColumnRef in kinds and kinds.isdisjoint((ast.ScalarSubquery, ast.InSubquery, ast.Exists))
