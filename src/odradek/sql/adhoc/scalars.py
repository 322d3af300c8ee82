"""Translates bound expressions. The engine's checker gives their types, and its compiled Python defines their values."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, final

from odradek.sql.adhoc.conditions import conjuncts, is_volatile
from odradek.sql.adhoc.lowering import lowered
from odradek.sql.adhoc.native import NativeWriter, NotNative, compared_types, comparison, is_container
from odradek.sql.adhoc.numeric_text import can_probe
from odradek.sql.adhoc.program import Program, Sql
from odradek.sql.adhoc.standard_native import StandardWriter, numeric_key
from odradek.sql.adhoc.text_times import once, sortable
from odradek.sql.codegen.compiler import compile_predicate, compile_value
from odradek.sql.codegen.table_functions import compile_table_functions
from odradek.sql.duck.storage import literal, rows_of
from odradek.sql.errors import SqlError
from odradek.sql.expressions.checker import check_predicate, type_of
from odradek.sql.expressions.scope import Scope
from odradek.sql.functions.standard.ordering import SORT_KEYS
from odradek.sql.syntax.expressions import Cast, ColumnRef, Comparison, Expression, FunctionCall, Literal
from odradek.sql.syntax.queries import OrderItem
from odradek.sql.types.sql_types import (
    BOOLEAN,
    DOUBLE,
    JSON,
    NUMERIC,
    STRING,
    ArrayType,
    MapType,
    Row,
    SqlType,
    has_spellings,
    nested_types,
)


@final
@dataclass(frozen=True, slots=True)
class Scalars:
    """`resolve` returns the value of a subexpression that DuckDB provides, such as a column, an aggregate or a subquery.

    `is_standard` selects three-valued logic instead of ksqlDB's NULL rules. The methods raise SqlError for an invalid expression.
    """

    program: Program
    resolve: Callable[[Expression], Sql | None]
    is_standard: bool = True
    # Declared sources sort and group text as text, as their persistent queries do.
    has_text_times: bool = True
    # The failures of a probe are not those of the query.
    is_probe: bool = False

    def scope(self) -> tuple[Scope, list[Sql]]:
        """Return a scope, and the list in which it collects the values that it resolves."""
        inputs: list[Sql] = []

        def resolve(node: Expression) -> tuple[int, SqlType] | None:
            if isinstance(node, Literal) or (found := self.resolve(node)) is None or found.type is None:
                return None
            if found not in inputs:
                inputs.append(found)
            return inputs.index(found), found.type

        return Scope(resolve, self.program.functions, standard=self.is_standard), inputs

    def type(self, expression: Expression) -> SqlType | None:
        scope, _ = self.scope()
        return type_of(lowered(expression, scope), scope)

    def value(self, expression: Expression, target: SqlType | None = None) -> Sql:
        return self._value(lowered(expression, self.scope()[0]), target)

    def converted(self, value: Sql, target: SqlType | None) -> Sql:
        if value.type is None:
            return Sql(literal(None, target), target)
        return Scalars(self.program, lambda node: value if isinstance(node, ColumnRef) else None)._value(ColumnRef("VALUE"), target)

    def key(self, value: Sql) -> Sql:
        """Return an equal value in which the entries of maps are sorted, because DuckDB compares them in order."""
        if value.type is not None and not is_comparable(value.type):
            raise SqlError(f"Values of the type {value.type} cannot be grouped or sorted.", hint="Cast them to jsonb or text.")
        if value.type is None or not any(isinstance(one, MapType) for one in nested_types(value.type)):
            return value
        return self._python(lambda row: _with_sorted_maps(row[0]), [value], value.type)

    def may_be_time(self, value: Sql) -> bool:
        """Whether equal values can have different spellings, so that only their `comparable` forms may be compared."""
        return has_spellings(value.type) or (self.has_text_times and value.type == STRING and not self.program.is_standard)

    def ordered(self, expression: Expression, value: Sql) -> Sql:
        """Return the value of an expression by which the query orders. If it is numeric text, the result gets a warning."""
        if value.type != STRING or isinstance(expression, Literal):
            return value
        return Sql(once(value.text, lambda name: f"CASE WHEN {self.program.numeric_text.probe(expression, name)} THEN {name} END"), STRING)

    def probes(self, operands: Iterable[Expression]) -> list[str]:
        """Like `ordered`, for where that cannot be used: return conditions that are always true."""
        found = []
        for operand in dict.fromkeys(operands):
            # An operand inside an aggregate or a lambda has no value here.
            with suppress(SqlError):
                if can_probe(operand, self.program.functions) and self.type(operand) == STRING:
                    found.append(once(replace(self, is_probe=True).value(operand).text, partial(self.program.numeric_text.probe, operand)))
        return found

    def comparable(self, value: Sql) -> str:
        """Return the expression by which a value is sorted and compared."""
        if value.type == NUMERIC and value.text.isidentifier():
            return numeric_key(value.text)
        if sort_key := SORT_KEYS.get(value.type):
            # DuckDB recognizes a repeated expression only if it calls the same function.
            if value not in (keys := self.program.sort_keys):
                keys[value] = self._python(lambda row: None if row[0] is None else sort_key(row[0]), [value], STRING).text
            return keys[value]
        return sortable(value.text) if self.may_be_time(value) else self.key(value).text

    def condition(self, expression: Expression, clause: str) -> str:
        """Return text that is true for the rows that pass. ANDs and comparisons stay visible, so that DuckDB can join on them."""
        scope, _ = self.scope()
        expression = lowered(expression, scope)
        check_predicate(expression, scope, clause)
        return " AND ".join(self._comparison(one, scope) or self._test(one, clause) for one in conjuncts(expression))

    def sort_keys(self, items: Sequence[OrderItem]) -> list[str]:
        return [self.sort_key(item, self.value(item.expression)) for item in items]

    def probed_sort_key(self, item: OrderItem, value: Sql) -> str:
        """DuckDB does not accept such a key in a window."""
        return self.sort_key(item, self.ordered(item.expression, value))

    def sort_key(self, item: OrderItem, value: Sql) -> str:
        if is_container(value.type):
            hint = "Order by one of its fields or elements."
            raise SqlError(f"Cannot order by a value of type {value.type}.", item.expression.position, hint)
        return f"{self.comparable(value)} {'DESC' if item.descending else 'ASC'} NULLS {'FIRST' if item.nulls_first else 'LAST'}"

    def table_function(self, call: FunctionCall) -> Sql:
        """Return an expression that multiplies the rows."""
        scope, inputs = self.scope()
        call = FunctionCall(call.name, tuple(lowered(one, scope) for one in call.arguments), call.distinct, position=call.position)
        compiled = compile_table_functions([call], scope, self.program.on_expression_error)
        array = ArrayType(compiled.types[0])
        if call.name in ("EXPLODE", "UNNEST") and self.program.functions.get(call.name).path == "internal":
            values = self._value(call.arguments[0], array)
        else:
            values = self._python(lambda row: [one for (one,) in compiled.rows(row)], inputs, array, call)
        return Sql(f"unnest({values.text})", array.item)

    def _value(self, expression: Expression, target: SqlType | None) -> Sql:
        scope, inputs = self.scope()
        result = type_of(expression, scope)
        if result is None:
            return Sql(literal(None, target), target)
        if target is not None and target != result:
            expression, result = Cast(expression, target, position=expression.position), target
        on_error = (lambda *_: None) if self.is_probe else self.program.on_expression_error
        return self._written(expression, scope, inputs, result, lambda: compile_value(expression, scope, on_error), as_test=False)

    def _test(self, test: Expression, clause: str) -> str:
        scope, inputs = self.scope()
        on_error = self.program.on_expression_error
        return self._written(test, scope, inputs, BOOLEAN, lambda: compile_predicate(test, scope, on_error, clause), as_test=True).text

    def _written(
        self,
        node: Expression,
        scope: Scope,
        inputs: list[Sql],
        result: SqlType,
        compiled: Callable[[], Callable[[Row], Any]],
        as_test: bool,
    ) -> Sql:
        writer = StandardWriter(scope, inputs, self.program) if self.program.is_standard else NativeWriter(scope, inputs)
        with suppress(NotNative):
            text = writer.write(node, as_test=as_test)
            # An input that is not a name is a subquery or an aggregate, which must not be repeated.
            if all(one.text.isidentifier() or (not writer.exceptions and text.count(one.text) == 1) for one in inputs):
                if writer.exceptions:
                    text = (
                        f"(CASE WHEN {' OR '.join(writer.exceptions)} THEN {self._python(compiled(), inputs, result).text} ELSE {text} END)"
                    )
                return Sql(text, result)
        return self._python(compiled(), inputs, result, node)

    def _python(self, function: Callable[[Row], Any], inputs: Sequence[Sql], result: SqlType, origin: Expression | None = None) -> Sql:
        types = [one.type for one in inputs]
        # DuckDB would evaluate a call without inputs once, and even if there are no rows.
        varies = not inputs or (origin is not None and is_volatile(origin, self.program.functions, with_user_functions=False))
        return self.program.call(lambda table: map(function, rows_of(table, types)), inputs, result, is_volatile=varies)

    def _comparison(self, test: Expression, scope: Scope) -> str | None:
        """Translate each side separately. A side that fails is NULL, which drops the row just as a failed condition does."""
        if not isinstance(test, Comparison) or test.operator.startswith("IS") or scope.resolve(test) is not None:
            return None
        if (types := compared_types(type_of(test.left, scope), type_of(test.right, scope))) is None:
            return None
        if not is_comparable(types[0]):
            return None
        if (test.operator == "<>" and types[0] == DOUBLE) or (test.operator != "=" and is_container(types[0])):
            return None
        left, right = (self.key(self._value(side, one)).text for side, one in zip((test.left, test.right), types, strict=True))
        if is_container(types[0]):
            return f"{left} IS NOT DISTINCT FROM {right} AND {left} IS NOT NULL"
        if types[0] == DOUBLE and not self.program.is_standard:
            left, right = (left, without_nan(right)) if test.operator in ("<", "<=") else (without_nan(left), right)
        return comparison(test.operator, left, right, None)


def is_comparable(sql_type: SqlType) -> bool:
    """SORT_KEY does not apply to the values inside a container."""
    return not any(one == JSON or (has_spellings(one) and one is not sql_type) for one in nested_types(sql_type))


def without_nan(text: str) -> str:
    """Replace NaN with NULL. NULLIF evaluates its operand twice, so it suits only a name."""
    return f"nullif({text}, 'NaN'::DOUBLE)" if text.isidentifier() else f"list_filter([{text}], lambda x: NOT isnan(x))[1]"


def _with_sorted_maps(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _with_sorted_maps(value[key]) for key in sorted(value, key=repr)}
    return list(map(_with_sorted_maps, value)) if isinstance(value, list) else value
