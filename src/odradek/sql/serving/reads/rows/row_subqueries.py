"""The parts of a row plan for the subqueries in expressions.

A subquery that does not depend on the current row runs once for all rows. It can also run before the tables are read, and narrow them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any, Final, TypeVar, final

from odradek.sql.engines.views.encoding import are_plain
from odradek.sql.errors import SqlError
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.scalars import conjunct_scalars
from odradek.sql.language.expressions.standard_rules import COMPARISONS
from odradek.sql.language.syntax.expressions import ColumnRef, FunctionCall, Literal
from odradek.sql.language.types.sql_types import BIGINT, BOOLEAN, INTEGER, STRING, ArrayType, Row
from odradek.sql.serving.reads.rows.row_runs import RowRun
from odradek.sql.serving.reads.rows.row_sorting import comparable
from odradek.sql.sqlstates import CARDINALITY_VIOLATION

T = TypeVar("T")

# No column can have an empty name.
_ARRAY: Final = ColumnRef("")


def subqueries_in(values: Iterable[tree.Scalar]) -> list[tree.Subquery]:
    return [found for value in values for found in value.inputs.values() if isinstance(found, tree.Subquery)]


def narrowing_subqueries(conditions: Sequence[tree.Scalar]) -> list[tree.Subquery]:
    """Those that are known before any row, and are a value in a condition, or are a whole condition of the form `IN (query)`."""
    found: list[tree.Subquery] = [subquery for subquery in subqueries_in(conditions) if isinstance(subquery, tree.ScalarSubquery)]
    for condition in conjunct_scalars(conditions):
        subquery = condition.root.input
        if isinstance(subquery, tree.AnySubquery) and subquery.operator == "=" and _keeps_operand(subquery):
            found.append(subquery)
    return [subquery for subquery in dict.fromkeys(found) if not subquery.depends_on_row]


def _keeps_operand(subquery: tree.AnySubquery) -> bool:
    """A conversion could make values equal that a key or an index keeps apart."""
    types = {subquery.operand.type, subquery.compared_type}
    return None not in types and (len(types) == 1 or types == {INTEGER, BIGINT})


def as_array_condition(subquery: tree.AnySubquery) -> tuple[tree.Field, tree.Scalar]:
    """Return a field for the array of the subquery's values, and the condition `operand = ANY (that array)`."""
    assert subquery.compared_type is not None, "it is one of the narrowing subqueries"
    operand, array = subquery.operand, tree.Field(ArrayType(subquery.compared_type))
    terms = tree.Term(Literal("=", STRING), STRING), operand.root, tree.Term(_ARRAY, array.type, input=array)
    test = tree.Term(FunctionCall("ANY", tuple(term.form for term in terms)), BOOLEAN, terms)
    return array, replace(operand, root=test, written=test.form, source_type=None, inputs={**operand.inputs, _ARRAY: array})


def for_each_row(subquery: tree.Subquery, run: RowRun, rows: list[Row], compute: Callable[[Row], T]) -> Iterator[tuple[Row, T]]:
    """Yield each row with the result of the subquery for it."""
    for number, row in enumerate(rows):
        run.check_time()
        if subquery.depends_on_row or not number:
            result = compute(row)
        yield row, result


def only_value(rows: list[Row]) -> Any:
    if len(rows) > 1:
        raise SqlError("A subquery that is used as a value returned more than one row.", sqlstate=CARDINALITY_VIOLATION)
    return rows[0][0] if rows else None


@final
class AnyTest:
    """`value = ANY (values)`, or the same with the subquery's other operator."""

    def __init__(self, subquery: tree.AnySubquery, values: Sequence[Any]) -> None:
        compared_type = subquery.compared_type
        self._key = comparable(compared_type) or (lambda value: value)
        self._test, _ = COMPARISONS[subquery.operator]
        self._keys = [self._key(value) for value in values if value is not None]
        is_hashable = subquery.operator == "=" and compared_type is not None and are_plain([compared_type])
        self._key_set = set(self._keys) if is_hashable else None
        self._has_null = len(self._keys) < len(values)
        self._unknown = None if subquery.is_three_valued else False

    def result(self, value: Any) -> bool | None:
        if value is None:
            return self._unknown if self._keys or self._has_null else False
        if self._matches(self._key(value)):
            return True
        return self._unknown if self._has_null else False

    def _matches(self, key: Any) -> bool:
        if self._key_set is not None:
            return key in self._key_set
        return any(self._test(key, other) for other in self._keys)
