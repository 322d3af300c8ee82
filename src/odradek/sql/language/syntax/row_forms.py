"""Rewrites PostgreSQL's tests of rows and of ranges as tests of single values, which every executor can join and filter on."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, final

from odradek.sql.errors import LimitExceeded, NotSupported, SqlError
from odradek.sql.language.syntax import expressions as ast
from odradek.sql.language.syntax.expression_parser import chain
from odradek.sql.language.syntax.expressions import ColumnRef, Comparison, Expression, FunctionCall, Literal, Node
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.syntax.queries import Exists, Query, Select, SelectExpression, Subquery, Union
from odradek.sql.language.types.sql_types import BOOLEAN
from odradek.sql.sqlstates import SYNTAX_ERROR

# Most forms repeat their operands, so nesting them would grow a statement's tree exponentially.
REPEATED_NODES_MAX: Final = 50_000
_TRUE: Final = Literal(True, BOOLEAN)
_FALSE: Final = Literal(False, BOOLEAN)
_NULL: Final = Literal(None, None)
_JUNCTIONS: Final = {"=": "AND", "IS NOT DISTINCT FROM": "AND", "<>": "OR", "IS DISTINCT FROM": "OR"}


def row_items(node: Expression) -> tuple[Expression, ...]:
    """Return the items of `(a, b)` or `ROW(a, b)`, and nothing for another expression."""
    return node.arguments if isinstance(node, FunctionCall) and node.name == "ROW" else ()


def null_test(operand: Expression, *, is_negated: bool) -> Expression:
    """A row with some NULL items is neither NULL nor NOT NULL."""
    return chain("AND", [ast.IsNull(item, is_negated) for item in row_items(operand) or [operand]])


def as_filter(condition: Expression) -> Expression:
    """WHERE treats unknown as false, so it does not need the second subquery of `RowForms.in_subquery`, which compares all pairs."""
    match condition:
        case ast.Logical(operator, left, right):
            return ast.Logical(operator, as_filter(left), as_filter(right), position=condition.position)
        case ast.Case(None, (ast.When(Exists() as found, result), _)) if result is _TRUE:
            return found
    return condition


@final
class RowForms:
    """One instance serves one statement. The methods raise SqlError."""

    def __init__(self) -> None:
        self._repeated_count = 0

    def repeat(self, operands: Sequence[Node], times: int = 1) -> None:
        """Check that the operands can be evaluated this many more times."""
        for operand in operands:
            if not times or isinstance(operand, ColumnRef | Literal | ast.Parameter):
                continue
            for node in nodes_of(operand):
                self._repeated_count += times
                if self._repeated_count > REPEATED_NODES_MAX:
                    message = f"Statement is too large to parse: it expands to more than {REPEATED_NODES_MAX:,} repeated operands."
                    raise LimitExceeded(message, operand.position)
                if isinstance(node, FunctionCall) and node.name == "RANDOM":
                    raise NotSupported("random() is not supported in this operand.", node.position, "Compute it in a subquery.")

    def comparison(self, sign: str, left: Expression, right: Expression) -> Expression:
        left_items, right_items = row_items(left), row_items(right)
        if not left_items or not right_items:
            return Comparison(sign, left, right)
        if len(left_items) != len(right_items):
            raise SqlError("The compared rows must have the same number of columns.", left.position, sqlstate=SYNTAX_ERROR)
        pairs = list(zip(left_items, right_items, strict=True))
        if sign in _JUNCTIONS:
            return chain(_JUNCTIONS[sign], [Comparison(sign, *pair) for pair in pairs])
        result: Expression = Comparison(sign, *pairs[-1])
        for pair in reversed(pairs[:-1]):
            self.repeat(pair)
            result = ast.Logical("OR", Comparison(sign[0], *pair), ast.Logical("AND", Comparison("=", *pair), result))
        return result

    def in_list(self, left: Expression, values: Sequence[Expression]) -> Expression:
        if not row_items(left):
            return ast.InList(left, tuple(values))
        self.repeat(row_items(left), len(values) - 1)
        return chain("OR", [self.comparison("=", left, value) for value in values])

    def in_subquery(self, row: Expression, query: Query, sign: str) -> Expression:
        """Rewrite `(a, b) IN (query)`, or `(a, b) < ANY (query)` with another sign."""
        first = query
        while isinstance(first, Union):
            first = first.parts[0]
        if not all(isinstance(item, SelectExpression) for item in first.items):
            raise NotSupported("`*` is not supported in a subquery that is compared with a row.", row.position, "List its columns.")
        # The row's own columns cannot have such names, so they still refer to the enclosing query.
        names = tuple(f"(item {number})" for number in range(1, len(first.items) + 1))
        source = Subquery(query, "(rows)", names, position=query.position)
        test = self.comparison(sign, row, FunctionCall("ROW", tuple(map(ColumnRef, names))))
        self.repeat([test, query])

        def exists(condition: Expression) -> Exists:
            return Exists(Select((SelectExpression(_TRUE),), source, where=condition, position=query.position), position=row.position)

        return ast.Case(None, (ast.When(exists(test), _TRUE), ast.When(exists(ast.IsNull(test)), _NULL)), _FALSE)

    def between(self, operand: Expression, low: Expression, high: Expression, *, is_symmetric: bool = False) -> Expression:
        if is_symmetric:
            self.repeat([operand, low, high])
            return ast.Logical("OR", self.between(operand, low, high), self.between(operand, high, low))
        if not row_items(operand):
            return ast.Between(operand, low, high)
        self.repeat(row_items(operand))
        return ast.Logical("AND", self.comparison(">=", operand, low), self.comparison("<=", operand, high))
