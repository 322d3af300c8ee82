"""Writes bound expressions. Their compiled Python defines their values, and DuckDB's operators replace it where they agree."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, TypeAlias, final

from odradek.sql.engines.adhoc.collation_keys import for_each_distinct_text
from odradek.sql.engines.adhoc.native import NativeWriter, NotNative, comparison
from odradek.sql.engines.adhoc.program import Compute, Program, Sql, Translated
from odradek.sql.engines.adhoc.standard_native import StandardWriter, numeric_key
from odradek.sql.engines.adhoc.text_times import once, sortable
from odradek.sql.engines.duck.storage import literal, rows_of
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.comparable import compared_types, is_comparable, is_container
from odradek.sql.language.binder.conditions import is_volatile
from odradek.sql.language.binder.scalars import conjunct_scalars, field_value
from odradek.sql.language.codegen.compiler import ErrorHandler, compile_predicate, compile_value
from odradek.sql.language.codegen.table_functions import compile_table_functions
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.functions.source.collation_calls import collated_type
from odradek.sql.language.functions.standard.ordering import SORT_KEYS
from odradek.sql.language.syntax.expressions import Cast, ColumnRef, Comparison, Expression, FunctionCall, Literal
from odradek.sql.language.types.sql_types import (
    BOOLEAN,
    DOUBLE,
    NUMERIC,
    STRING,
    ArrayType,
    MapType,
    Row,
    SqlType,
    has_spellings,
    nested_types,
)

# Creates a function of a row for the run with this error handler. A plan keeps it, so it must not refer to a program.
_Compiler: TypeAlias = Callable[[ErrorHandler], Callable[[Row], Any]]


@final
@dataclass(frozen=True, slots=True)
class Scalars:
    """Writes the expressions of one query. `write_query` writes its subqueries."""

    program: Program
    write_query: Callable[[tree.Query], Translated]
    has_text_times: bool = False
    # The failures of a probe are not those of the query.
    is_probe: bool = False

    def input(self, found: tree.Input) -> Sql:
        """Return the name of a field, or the text of an outer value or a subquery."""
        values = self.program.values
        if found not in values:
            if isinstance(found, tree.OuterValue):
                values[found] = replace(self, is_probe=False).value(found.value)
            elif isinstance(found, tree.Subquery):
                values[found] = Sql(self._subquery(found), found.type)
        return values[found]

    def value(self, scalar: tree.Scalar, target: SqlType | None = None) -> Sql:
        expression, result = scalar.expression, scalar.type
        if result is None:
            return Sql(literal(None, target), target)
        if target is not None and target != result:
            expression, result = Cast(expression, target, position=expression.position), target
        if scalar.type == result == STRING and not self.is_probe and (key := self._collation_key(scalar)):
            return key
        scope, inputs = self._scope(scalar)
        is_probe = self.is_probe

        def compiled(on_error: ErrorHandler) -> Callable[[Row], Any]:
            return compile_value(expression, scope, (lambda *_: None) if is_probe else on_error)

        return self._written(expression, scope, inputs, result, compiled, as_test=False)

    def _collation_key(self, scalar: tree.Scalar) -> Sql | None:
        call, functions = scalar.expression, self.program.functions
        kind = collated_type(call)
        if kind is None or not isinstance(call, FunctionCall) or len(scalar.root.operands) != 2:
            return None
        operand = scalar.part(scalar.root.operands[0])
        if operand.type != STRING:
            return None
        of_text = field_value(ColumnRef("VALUE"), tree.Field(STRING))
        keyed = replace(call, arguments=(of_text.expression, call.arguments[1]))
        scope = of_text.scope(functions, lambda _: 0)

        def build(on_error: ErrorHandler) -> Compute:
            return for_each_distinct_text(compile_value(keyed, scope, on_error), kind)

        return self.program.call(build(self.program.on_expression_error), [self.value(operand)], STRING, build=build)

    def operand(self, operand: tree.Operand) -> Sql:
        return self.value(operand.value, operand.type or STRING)

    def converted(self, value: Sql, target: SqlType | None) -> Sql:
        if value.type is None:
            return Sql(literal(None, target), target)
        field = tree.Field(value.type)
        self.program.values[field] = value
        return self.value(field_value(ColumnRef("VALUE"), field), target)

    def key(self, value: Sql) -> Sql:
        """Return an equal value in which the entries of maps are sorted, because DuckDB compares them in order."""
        if value.type is None or not any(isinstance(one, MapType) for one in nested_types(value.type)):
            return value
        return self._python(lambda _: lambda row: _with_sorted_maps(row[0]), [value], value.type)

    def may_be_time(self, value: Sql) -> bool:
        """Whether equal values can have different spellings, so that only their `comparable` forms may be compared."""
        return has_spellings(value.type) or (self.has_text_times and value.type == STRING)

    def ordered(self, expression: Expression, value: Sql) -> Sql:
        """Return the value of an expression by which the query orders. If it is numeric text, the result gets a warning."""
        if value.type != STRING or isinstance(expression, Literal):
            return value
        return Sql(once(value.text, lambda name: f"CASE WHEN {self.program.numeric_text.probe(expression, name)} THEN {name} END"), STRING)

    def probe(self, operand: tree.Scalar) -> str:
        """Like `ordered`, for where that cannot be used: return a condition that is always true."""
        value = replace(self, is_probe=True).value(operand)
        return once(value.text, partial(self.program.numeric_text.probe, operand.written))

    def comparable(self, value: Sql) -> str:
        """Return the expression by which a value is sorted and compared."""
        if value.type == NUMERIC and value.text.isidentifier():
            return numeric_key(value.text)
        if sort_key := SORT_KEYS.get(value.type):
            # DuckDB recognizes a repeated expression only if it calls the same function.
            if value not in (keys := self.program.sort_keys):
                keys[value] = self._python(lambda _: lambda row: None if row[0] is None else sort_key(row[0]), [value], STRING).text
            return keys[value]
        return sortable(value.text) if self.may_be_time(value) else self.key(value).text

    def condition(self, conditions: Sequence[tree.Scalar], clause: str) -> str:
        """Return text that is true for the rows that pass. ANDs and comparisons stay visible, so that DuckDB can join on them."""
        return " AND ".join(self._comparison(test) or self._test(test, clause) for test in conjunct_scalars(conditions))

    def probed_sort_key(self, key: tree.SortKey, value: Sql) -> str:
        """DuckDB does not accept such a key in a window."""
        return self.sort_key(key, self.ordered(key.value.written, value))

    def sort_key(self, key: tree.SortKey, value: Sql) -> str:
        return f"{self.comparable(value)} {'DESC' if key.descending else 'ASC'} NULLS {'FIRST' if key.nulls_first else 'LAST'}"

    def table_function(self, bound: tree.Computed) -> Sql:
        """Return an expression that multiplies the rows."""
        call, array = bound.value.expression, ArrayType(bound.result.type)
        assert isinstance(call, FunctionCall)
        if call.name in ("EXPLODE", "UNNEST") and self.program.functions.get(call.name).path == "internal":
            values = self.value(bound.value.part(bound.value.root.operands[0]), array)
        else:
            scope, inputs = self._scope(bound.value)
            values = self._python(partial(_compile_table_function, call, scope), inputs, array, call)
        return Sql(f"unnest({values.text})", array.item)

    def _scope(self, scalar: tree.Scalar) -> tuple[Scope, list[Sql]]:
        """Return a scope, and the list in which it collects the values that it resolves."""
        values = {found: self.input(found) for found in scalar.inputs.values()}
        inputs: list[Sql] = []

        def index_of(found: tree.Input) -> int:
            if values[found] not in inputs:
                inputs.append(values[found])
            return inputs.index(values[found])

        return scalar.scope(self.program.functions, index_of), inputs

    def _subquery(self, subquery: tree.Subquery) -> str:
        self.program.has_joins = True
        inner = self.write_query(subquery.query)
        if isinstance(subquery, tree.Exists):
            return f"(EXISTS ({inner.text}))"
        if not isinstance(subquery, tree.AnySubquery):
            return f"({inner.text})"
        operand = self.comparable(self.value(subquery.operand, subquery.compared_type))
        value = self.comparable(self.converted(inner.outputs[0], subquery.compared_type))
        text = f"({operand} {subquery.operator} ANY (SELECT {value} FROM ({inner.text})))"
        return text if subquery.is_three_valued else f"coalesce({text}, false)"

    def _test(self, condition: tree.Scalar, clause: str) -> str:
        test = condition.expression
        scope, inputs = self._scope(condition)
        return self._written(test, scope, inputs, BOOLEAN, partial(compile_predicate, test, scope, clause=clause), as_test=True).text

    def _written(
        self,
        node: Expression,
        scope: Scope,
        inputs: list[Sql],
        result: SqlType,
        compiled: _Compiler,
        as_test: bool,
    ) -> Sql:
        has_postgres_operators = self.program.semantics.has_postgres_operators
        writer = StandardWriter(scope, inputs, self.program) if has_postgres_operators else NativeWriter(scope, inputs)
        with suppress(NotNative):
            text = writer.write(node, as_test=as_test)
            # An input that is not a name is a subquery or an aggregate, which must not be repeated.
            if all(one.text.isidentifier() or (not writer.exceptions and text.count(one.text) == 1) for one in inputs):
                if writer.exceptions:
                    text = (
                        f"(CASE WHEN {' OR '.join(writer.exceptions)} THEN {self._python(compiled, inputs, result).text} ELSE {text} END)"
                    )
                return Sql(text, result)
        return self._python(compiled, inputs, result, node)

    def _python(self, compiled: _Compiler, inputs: Sequence[Sql], result: SqlType, origin: Expression | None = None) -> Sql:
        # Compiling completes `inputs`.
        function = compiled(self.program.on_expression_error)
        types = [one.type for one in inputs]
        # DuckDB would evaluate a call without inputs once, and even if there are no rows.
        varies = not inputs or (origin is not None and is_volatile(origin, self.program.functions, with_user_functions=False))
        return self.program.call(
            _for_each_row(function, types),
            inputs,
            result,
            is_volatile=varies,
            build=lambda on_error: _for_each_row(compiled(on_error), types),
        )

    def _comparison(self, condition: tree.Scalar) -> str | None:
        """Translate each side separately. A side that fails is NULL, which drops the row just as a failed condition does."""
        test = condition.expression
        if not isinstance(test, Comparison) or test.operator.startswith("IS") or condition.root.input is not None:
            return None
        sides = list(map(condition.part, condition.root.operands))
        if (types := compared_types(sides[0].type, sides[1].type)) is None:
            return None
        if not is_comparable(types[0]):
            return None
        if (test.operator == "<>" and types[0] == DOUBLE) or (test.operator != "=" and is_container(types[0])):
            return None
        left, right = (self.key(self.value(side, target)).text for side, target in zip(sides, types, strict=True))
        if is_container(types[0]):
            return f"{left} IS NOT DISTINCT FROM {right} AND {left} IS NOT NULL"
        if types[0] == DOUBLE and not self.program.semantics.orders_nan:
            left, right = (left, without_nan(right)) if test.operator in ("<", "<=") else (without_nan(left), right)
        return comparison(test.operator, left, right, None)


def _for_each_row(function: Callable[[Row], Any], types: Sequence[SqlType | None]) -> Compute:
    return lambda table: map(function, rows_of(table, types))


def _compile_table_function(call: FunctionCall, scope: Scope, on_error: ErrorHandler) -> Callable[[Row], Any]:
    compiled = compile_table_functions([call], scope, on_error)
    return lambda row: [value for (value,) in compiled.rows(row)]


def without_nan(text: str) -> str:
    """Replace NaN with NULL. NULLIF evaluates its operand twice, so it suits only a name."""
    return f"nullif({text}, 'NaN'::DOUBLE)" if text.isidentifier() else f"list_filter([{text}], lambda x: NOT isnan(x))[1]"


def _with_sorted_maps(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _with_sorted_maps(value[key]) for key in sorted(value, key=repr)}
    return list(map(_with_sorted_maps, value)) if isinstance(value, list) else value
