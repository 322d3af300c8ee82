"""Keeps a parameter's cast from failing in a branch that other parameter values rule out.

Handwritten SQL often makes a filter optional, as in `$1 = '' OR phase = $1::phase`. With an empty string, PostgreSQL never runs the cast.
Our binder converts every constant, so it would reject that string. The cast therefore gets NULL: `'' = '' OR phase = NULL::phase`. The
branch stays in the query, which keeps its result types, and the checks of its names and permissions.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from enum import Enum, auto
from typing import Final, final

from odradek.sql.errors import SqlError
from odradek.sql.language.codegen.compiler import compile_value
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax import expressions as ast
from odradek.sql.language.syntax.expressions import Cast, Expression, FunctionCall, Literal, Node, Parameter
from odradek.sql.language.syntax.parameters import NodeT, nodes_of, with_nodes_replaced
from odradek.sql.language.types.sql_types import BOOLEAN, is_number

# The result of a guard must not depend on a collation, which only the binder knows.
_GUARD_FUNCTIONS: Final = ("ARRAY_LENGTH", "BTRIM", "CARDINALITY", "CHAR_LENGTH", "COALESCE", "LENGTH", "NULLIF")
_GUARD_NODES: Final = (Literal, Parameter, Cast, ast.Logical, ast.Not, ast.IsNull, ast.InList)
_ORDERING_OPERATORS: Final = ("<", "<=", ">", ">=")


class _Truth(Enum):
    TRUE = auto()
    FALSE = auto()
    NULL = auto()
    UNDECIDED = auto()


def without_unreachable_casts(tree: NodeT, values: Sequence[Expression], functions: Callable[[], Functions]) -> NodeT:
    """`tree` still has its parameters, and `values[0]` is the value of `$1`."""
    return _Guards(values, functions).applied(tree) if values and _casts_parameter(tree) else tree


@final
class _Guards:
    def __init__(self, values: Sequence[Expression], functions: Callable[[], Functions]) -> None:
        self._values, self._functions = values, functions
        # By the id of a condition. A long chain of ORs would otherwise be evaluated once for each level.
        self._truths: dict[int, tuple[Expression, _Truth]] = {}

    def applied(self, tree: NodeT) -> NodeT:
        return with_nodes_replaced(tree, self._replacement)

    def _replacement(self, node: Node) -> Node | None:
        match node:
            case ast.Logical(operator, left, right) if _casts_parameter(right):
                if self._truth(left) is (_Truth.TRUE if operator == "OR" else _Truth.FALSE):
                    return replace(node, left=self.applied(left), right=_with_null_casts(right))
            case ast.Case() if _casts_parameter(node):
                return self._case(node)
        return None

    def _case(self, case: ast.Case) -> ast.Case:
        whens, is_decided = [], False
        for when in case.whens:
            if is_decided:
                whens.append(_with_null_casts(when))
                continue
            truth = self._truth(when.condition if case.operand is None else ast.Comparison("=", case.operand, when.condition))
            result = _with_null_casts(when.result) if truth in (_Truth.FALSE, _Truth.NULL) else self.applied(when.result)
            whens.append(replace(when, condition=self.applied(when.condition), result=result))
            is_decided = truth is _Truth.TRUE
        default = case.default and (_with_null_casts(case.default) if is_decided else self.applied(case.default))
        return replace(case, operand=case.operand and self.applied(case.operand), whens=tuple(whens), default=default)

    def _truth(self, condition: Expression) -> _Truth:
        if id(condition) not in self._truths:
            truth = self._junction(condition) if isinstance(condition, ast.Logical) else self._evaluated(condition)
            self._truths[id(condition)] = condition, truth
        return self._truths[id(condition)][1]

    def _junction(self, junction: ast.Logical) -> _Truth:
        decisive = _Truth.TRUE if junction.operator == "OR" else _Truth.FALSE
        left, right = self._truth(junction.left), self._truth(junction.right)
        return next((truth for truth in (decisive, _Truth.UNDECIDED, _Truth.NULL) if truth in (left, right)), left)

    def _evaluated(self, condition: Expression) -> _Truth:
        if not all(map(self._is_guard_part, ast.walk(condition))):
            return _Truth.UNDECIDED
        bound = ast.rewrite(condition, lambda node: self._values[node.number - 1] if isinstance(node, Parameter) else None)
        try:
            result = compile_value(Cast(bound, BOOLEAN), Scope(lambda _: None, self._functions()))(())
        except SqlError:
            # Binding the query reports it.
            return _Truth.UNDECIDED
        return _Truth.NULL if result is None else _Truth.TRUE if result else _Truth.FALSE

    def _is_guard_part(self, node: Expression) -> bool:
        match node:
            case Parameter(number):
                return 1 <= number <= len(self._values)
            case FunctionCall(name):
                return name in _GUARD_FUNCTIONS
            case ast.Comparison(sign, left, right):
                return sign not in _ORDERING_OPERATORS or any(isinstance(side, Literal) and is_number(side.type) for side in (left, right))
        return isinstance(node, _GUARD_NODES)


def _is_parameter_cast(node: Node) -> bool:
    match node:
        case Cast(Parameter()) | FunctionCall(ast.UNKNOWN_CAST | ast.SOURCE_CAST, (Parameter(), *_)):
            return True
    return False


def _casts_parameter(tree: Node) -> bool:
    return any(map(_is_parameter_cast, nodes_of(tree)))


def _with_null_casts(tree: NodeT) -> NodeT:
    def null_for(node: Node) -> Node | None:
        return Literal(None, None, position=node.position) if isinstance(node, Parameter) else None

    return with_nodes_replaced(tree, lambda node: with_nodes_replaced(node, null_for) if _is_parameter_cast(node) else None)
