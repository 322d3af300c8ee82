"""Creates typed variables, and derives facts about expressions and relations."""

from __future__ import annotations

from collections.abc import Iterable, Set
from dataclasses import replace
from itertools import count
from typing import Final, final

from odradek.sql.engines.views.relations import (
    Aggregate,
    AsOfMatch,
    Compute,
    Filter,
    Join,
    OneRow,
    Rank,
    Ranks,
    Relation,
    Scan,
    Variable,
    Windowed,
    variables_in,
)
from odradek.sql.language.binder.comparable import compared_types, is_comparable, is_container
from odradek.sql.language.binder.semantics import semantics_of
from odradek.sql.language.expressions.checker import type_of
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import Case, Cast, Comparison, Expression, FunctionCall, Literal, Logical, When, rewrite
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.types.sql_types import BIGINT, BOOLEAN, INTEGER, STRING, SqlType, has_spellings

TRUE: Final = Literal(True, BOOLEAN)
FALSE: Final = Literal(False, BOOLEAN)
NULL: Final = Literal(None, None)
EQUALITIES: Final = ("=", "IS NOT DISTINCT FROM")
MIRRORED: Final = {"<": ">", "<=": ">=", ">": "<", ">=": "<=", **{one: one for one in EQUALITIES}}
_NAME_LENGTH_MAX: Final = 120
# Each join can multiply the number of unique keys.
_UNIQUE_KEYS_MAX: Final = 16


def bigint(value: int) -> Literal:
    return Literal(value, BIGINT)


def when(condition: Expression, result: Expression, default: Expression | None = None) -> Expression:
    return Case(None, (When(condition, result),), default)


@final
class Algebra:
    def __init__(self, functions: Functions, *, keeps_first_rules: bool = False) -> None:
        self.functions = functions
        # Set for a view whose release stored no plan. Its state needs the same steps again.
        self.keeps_first_rules = keeps_first_rules
        self.semantics = semantics_of(functions)
        self.scope = Scope(lambda node: (0, node.type) if isinstance(node, Variable) else None, functions, standard=True)
        # The rows of the queries around the subquery that is being translated.
        self.enclosing: list[Relation] = []
        self.notices: dict[str, None] = {}
        self._numbers = count()

    def variable(self, name: str, sql_type: SqlType | None) -> Variable:
        return Variable(name, number=next(self._numbers), type=sql_type or STRING)

    def variable_for(self, expression: Expression, sql_type: SqlType | None) -> Variable:
        return self.variable(format_expression(expression)[:_NAME_LENGTH_MAX], sql_type)

    def type(self, expression: Expression) -> SqlType | None:
        return type_of(expression, self.scope)

    def converted(self, expression: Expression, target: SqlType | None) -> Expression:
        """INTEGER and BIGINT values have the same representation, so they need no cast."""
        found = self.type(expression)
        return expression if target is None or found == target or (found, target) == (INTEGER, BIGINT) else Cast(expression, target)

    def comparable(self, expression: Expression, *, has_text_times: bool) -> Expression:
        """Return what a value is grouped and sorted by. As in ad hoc queries, the text of an undeclared topic can hold times."""
        if has_spellings(sql_type := self.type(expression)):
            return FunctionCall("SORT_KEY", (expression,))
        return FunctionCall("SORTABLE_TIME", (expression,)) if has_text_times and sql_type == STRING else expression

    def compute(self, relation: Relation, expressions: Iterable[Expression]) -> tuple[Relation, list[Variable]]:
        """Return a relation that has the expressions as columns, and those columns."""
        added: dict[Expression, Variable] = {}
        variables = []
        for one in expressions:
            if not isinstance(one, Variable) and one not in added:
                added[one] = self.variable_for(one, self.type(one))
            variables.append(one if isinstance(one, Variable) else added[one])
        return Compute(relation, {variable: one for one, variable in added.items()}) if added else relation, variables

    def across(self, condition: Expression, left: Set[Variable]) -> Comparison | None:
        """If a condition compares the `left` columns with others, return it with them on the left, and with operands of one type."""
        if not isinstance(condition, Comparison) or condition.operator not in MIRRORED:
            return None
        operator, one, other = condition.operator, condition.left, condition.right
        if not variables_in(one) <= left:
            operator, one, other = MIRRORED[operator], other, one
        own, others = variables_in(one), variables_in(other)
        if not (own and others and own <= left and others.isdisjoint(left)):
            return None
        types = compared_types(self.type(one), self.type(other))
        if types is None or not is_comparable(types[0]) or (is_container(types[0]) and operator not in EQUALITIES):
            return None
        one, other = (self.comparable(self.converted(*pair), has_text_times=False) for pair in zip((one, other), types, strict=True))
        return Comparison(operator, one, other)

    def without_widening(self, expression: Expression) -> Expression:
        """Remove the casts from INTEGER to BIGINT that the binder adds to comparisons. They would hide keys and bounds."""

        def bare(side: Expression) -> Expression:
            return side.operand if isinstance(side, Cast) and side.type == BIGINT and self.type(side.operand) == INTEGER else side

        def replacement(node: Expression) -> Expression | None:
            if isinstance(node, Comparison):
                return replace(node, left=bare(node.left), right=bare(node.right))
            return None if isinstance(node, Logical) else node

        return rewrite(expression, replacement) if self.semantics.has_postgres_operators else expression

    def equated(self, conditions: Iterable[Expression], columns: Set[Variable]) -> set[Expression]:
        """Return the expressions over `columns` that must equal an expression over other columns."""
        return {found.left for one in conditions if (found := self.across(one, columns)) and found.operator in EQUALITIES}

    def is_unique(self, relation: Relation, values: Set[Expression]) -> bool:
        return any(key <= values for key in self.unique_keys(relation))

    def unique_keys(self, relation: Relation) -> list[frozenset[Variable]]:
        """Return sets of columns in which no two rows agree once the view has caught up. NULLs count as equal."""
        match relation:
            case OneRow():
                return [frozenset()]
            case Scan() if relation.source.key is not None:
                return [frozenset(relation.key)]
            case AsOfMatch():
                return self.unique_keys(relation.sides[0])
            case Filter() | Compute() | Ranks() | Windowed():
                return self.unique_keys(relation.input)
            case Aggregate():
                return [frozenset(relation.keys), frozenset(relation.spellings.get(key, key) for key in relation.keys)]
            case Rank():
                numbered = frozenset(relation.partition if relation.first == relation.last else (*relation.partition, relation.rank))
                return [numbered] * (relation.function == "ROW_NUMBER") + self.unique_keys(relation.input)
            case Join("MARK"):
                return self.unique_keys(relation.left)
            case Join("INNER" | "LEFT"):
                return self._join_keys(relation)
        return []

    def _join_keys(self, join: Join) -> list[frozenset[Variable]]:
        left, right = self.unique_keys(join.left), self.unique_keys(join.right)
        left_equated, right_equated = (self.equated(join.conditions, side.columns) for side in (join.left, join.right))
        found = [one | other.difference(right_equated) for one in left for other in right]
        if join.kind == "INNER":
            found += [one.difference(left_equated) | other for one in left for other in right]
        return sorted(dict.fromkeys(found), key=len)[:_UNIQUE_KEYS_MAX]
