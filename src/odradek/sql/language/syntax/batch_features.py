"""Finds the standard SQL in a query that only the ad hoc executor supports."""

from __future__ import annotations

from odradek.sql.language.syntax.expressions import Node
from odradek.sql.language.syntax.queries import AnalyticCall, CommonTable, FieldText, Join, Select, Subquery


def batch_feature(node: Node) -> str | None:
    """Return the name of such a feature if the node itself uses one."""
    match node:
        case AnalyticCall():
            return "A window function" if node.over else "FILTER" if node.filter else "An ordered aggregate"
        case CommonTable() if node.is_recursive:
            return "WITH RECURSIVE"
        case FieldText():
            return "The operator ->>"
        case Join() if node.is_asof or node.using is not None:
            return "An ASOF join" if node.is_asof else "A join without ON"
        case Subquery() if node.is_lateral or node.columns:
            return "A lateral subquery or a function in FROM" if node.is_lateral else "A list of column aliases"
        case Select():
            used = {"DISTINCT ON": node.distinct_on, "A grouping set": node.grouping_sets, "WINDOW ... AS": node.windows}
            return "QUALIFY" if node.qualify else next((name for name, clause in used.items() if clause), None)
    return None
