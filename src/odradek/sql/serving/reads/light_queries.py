"""Decides whether the event loop can afford to bind a query, and to evaluate its expressions for one row.

This chooses a thread, and never a route. A *light* query is short, and the time of each of its functions is linear in their arguments.
"""

from __future__ import annotations

from typing import Final

from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax import expressions as e
from odradek.sql.language.syntax import queries as ast
from odradek.sql.language.syntax.parameters import nodes_of

NODES_MAX: Final = 300
_OPERATORS: Final = frozenset(("+", "-", "*", "/", "%", "||", "->", "->>", "#>", "#>>", "?", "~~", "!~~", "~~*", "!~~*"))
_FUNCTIONS: Final = frozenset(
    name
    for names in (
        "ANY ALL COALESCE IFNULL NULLIF GREATEST LEAST ROW COLLATE_C",
        "COUNT SUM AVG MIN MAX BOOL_AND BOOL_OR ANY_VALUE ARRAY_AGG JSON_AGG JSONB_AGG",
        "ROW_NUMBER RANK DENSE_RANK LAG LEAD FIRST_VALUE LAST_VALUE",
        "ABS SIGN MOD CEIL CEILING FLOOR ROUND TRUNC",
        "LOWER UPPER LCASE UCASE LEN LENGTH CHAR_LENGTH OCTET_LENGTH CONCAT LEFT RIGHT SUBSTR SUBSTRING TRIM BTRIM LTRIM RTRIM MD5",
        "ARRAY_LENGTH CARDINALITY JSON_BUILD_OBJECT JSONB_BUILD_OBJECT JSON_BUILD_ARRAY JSONB_BUILD_ARRAY",
        "NOW DATE_PART EXTRACT DATE_TRUNC AGE TIMEZONE TO_TIMESTAMP FROM_UNIXTIME UNIX_TIMESTAMP",
    )
    for name in names.split()
)


def is_light(query: ast.Query, functions: Functions) -> bool:
    cte_count = 0
    for count, node in enumerate(nodes_of(query)):
        # A CTE is bound once for each use, so CTEs that read each other multiply the work.
        cte_count += isinstance(node, ast.CommonTable)
        if count > NODES_MAX or cte_count > 1:
            return False
        if isinstance(node, e.FunctionCall | ast.AnalyticCall):
            is_user_function = functions.kind(node.name) is not None and functions.get(node.name).path != "internal"
            if node.name not in _FUNCTIONS or is_user_function:
                return False
        elif isinstance(node, e.Arithmetic) and node.operator not in _OPERATORS:
            return False
    return True
