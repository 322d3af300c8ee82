"""Resolves the casts to an enum of the connection's home source.

The binder has no names of enums. It accepts `$1::phase` only beside a column, from which it takes the labels. Elsewhere, as in
`cardinality($1::phase[])`, the labels come from the published types of the tables that the query reads. Other tables are not searched,
because their labels may be hidden from the reader.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from odradek.changes.source_types import SourceType
from odradek.changes.structure import DataType
from odradek.sql.language.syntax import expressions as ast
from odradek.sql.language.syntax.expressions import ColumnRef, FunctionCall, Literal, Node
from odradek.sql.language.syntax.parameters import NodeT, nodes_of, with_nodes_replaced
from odradek.sql.language.types.sql_types import STRING


def has_unknown_cast(tree: Node) -> bool:
    return any(map(_is_unknown_cast, nodes_of(tree)))


def with_enum_casts(tree: NodeT, types: Iterable[DataType]) -> NodeT:
    """A cast beside a column stays as it is, so that its constant can still select a key of an index."""
    enums = {described.oid: described for described in types if described.kind == "e" and described.labels}
    beside_columns = {id(operand) for node in nodes_of(tree) if _compares_column(node) for operand in _operands(node)}

    def resolved(node: Node) -> Node | None:
        match node:
            case FunctionCall(ast.UNKNOWN_CAST, (constant, _, _, Literal(str(written)))) if id(node) not in beside_columns:
                name = written.removesuffix("[]")
                found = [enum for enum in enums.values() if name in (enum.name, f"{enum.schema}.{enum.name}")]
                if len(found) == 1:
                    kind = SourceType("enum", labels=found[0].labels, is_array=name != written)
                    return replace(node, name=ast.SOURCE_CAST, arguments=(constant, Literal(str(kind), STRING)))
        return None

    return with_nodes_replaced(tree, resolved)


def _is_unknown_cast(node: Node) -> bool:
    return isinstance(node, FunctionCall) and node.name == ast.UNKNOWN_CAST


def _operands(node: Node) -> list[ast.Expression]:
    is_quantified = isinstance(node, FunctionCall) and node.name in ("ANY", "ALL")
    is_comparison = is_quantified or isinstance(node, ast.Comparison | ast.InList)
    return list(ast.children(node)) if is_comparison and isinstance(node, ast.Expression) else []


def _compares_column(node: Node) -> bool:
    return any(isinstance(operand, ColumnRef) for operand in _operands(node))
