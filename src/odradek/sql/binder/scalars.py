"""Checks the expressions of one clause, whose names are already resolved."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Generic, TypeVar, final

from odradek.changes.source_types import SourceType
from odradek.sql.binder.comparable import require_sortable
from odradek.sql.binder.conditions import all_of, is_volatile
from odradek.sql.binder.lowering import lowered
from odradek.sql.binder.tree import Field, Input, Origin, OuterValue, Scalar, SortKey, Subquery
from odradek.sql.errors import SqlError
from odradek.sql.expressions.checker import Checker, check_predicate, type_of
from odradek.sql.functions.registry import Functions
from odradek.sql.source_types import comparisons
from odradek.sql.source_types.collations import final_type, fitted
from odradek.sql.source_types.columns import SourceDatabases
from odradek.sql.source_types.expressions import SourceTyper, is_binder_function
from odradek.sql.source_types.operands import Value, call
from odradek.sql.syntax.expressions import Cast, ColumnRef, Expression, FunctionCall, Literal, children
from odradek.sql.syntax.queries import AnalyticCall, OrderItem
from odradek.sql.types.sql_types import BOOLEAN, STRING, SqlType

_Call = TypeVar("_Call", FunctionCall, AnalyticCall)


@dataclass(frozen=True, slots=True)
class LoweredCall(Generic[_Call]):
    """A call that needs no knowledge of source types. Bind it with `ScalarBinder.plain`."""

    call: _Call
    source_type: SourceType | None = None
    is_ranked: bool = False
    explicit_collation: str = ""

    def result(self, sql_type: SqlType) -> Field:
        kind = fitted(self.source_type, sql_type)
        return Field(sql_type, source_type=kind, explicit_collation=self.explicit_collation if kind else "", is_ranked=self.is_ranked)


@final
@dataclass(frozen=True, slots=True)
class ScalarBinder:
    """`resolve` returns the input that provides a subexpression, if any. The methods raise SqlError for an invalid expression."""

    functions: Functions
    resolve: Callable[[Expression], Input | None]
    is_three_valued: bool = True
    converts_text_times: bool = False
    # None for expressions whose source types are already lowered.
    databases: SourceDatabases | None = None

    @classmethod
    def like(cls, scalar: Scalar, functions: Functions) -> ScalarBinder:
        """For lowered expressions over the inputs of a scalar."""
        return cls(functions, scalar.inputs.get, scalar.is_three_valued, scalar.converts_text_times)

    @property
    def plain(self) -> ScalarBinder:
        return replace(self, databases=None)

    @property
    def default_collation(self) -> str:
        return "" if self.databases is None else self.databases.default_collation()

    def value(self, resolved: Expression) -> Scalar:
        scalar = self._lowered(resolved)
        return replace(scalar, type=type_of(scalar.expression, scalar.scope(self.functions)))

    def conditions(self, resolved: Sequence[Expression], clause: str) -> list[Scalar]:
        """Bind conditions that must all be true."""
        parts = [self._condition(condition) for condition in resolved]
        if parts:
            whole = self._combined(all_of([part.written for part in parts]), all_of([part.expression for part in parts]), parts)
            check_predicate(whole.expression, whole.scope(self.functions), clause)
        return parts

    def sort_keys(self, items: Iterable[OrderItem]) -> list[SortKey]:
        return [sort_key(item, self.value(item.expression)) for item in items]

    def sorted_by(self, scalar: Scalar) -> Scalar:
        """The key that has the source's order of a value. It is the scalar itself if that has this order."""
        return self.derived(scalar, comparisons.sort_key(operand_of(scalar), self.default_collation))

    def grouped_by(self, scalar: Scalar) -> Scalar:
        """Like `sorted_by`, for the source's equality."""
        return self.derived(scalar, comparisons.group_key(operand_of(scalar), self.default_collation))

    def derived(self, scalar: Scalar, written: Expression) -> Scalar:
        """Bind a lowered expression that contains `scalar.written`."""
        return scalar if written is scalar.written else ScalarBinder.like(scalar, self.functions).value(written)

    def lowered_call(self, resolved: _Call) -> LoweredCall[_Call]:
        """Apply the source types of an aggregate, window or table function."""
        inputs, has_source_types = self._inputs(children(resolved))
        if not has_source_types:
            return LoweredCall(resolved)
        value, is_ranked = self._typer(inputs).call(resolved)
        assert isinstance(value.node, type(resolved))
        return LoweredCall(value.node, value.type, is_ranked, value.explicit_collation)

    def unchecked_call(self, written: FunctionCall) -> Scalar:
        """Bind the arguments of an aggregate or a table function. The caller resolves the overload, which checks them."""
        arguments = [self._lowered(argument) for argument in written.arguments]
        expression = replace(written, arguments=tuple(argument.expression for argument in arguments))
        return self._combined(written, expression, arguments)

    def _condition(self, resolved: Expression) -> Scalar:
        scalar = self._lowered(resolved)
        if scalar.source_type is not None:
            scalar = self.derived(scalar, comparisons.condition(operand_of(scalar)))
        scalar = replace(scalar, type=BOOLEAN, source_type=None, origin=Origin(resolved, self.databases))
        if self.functions.dialect.is_standard and isinstance(resolved, Literal) and resolved.type == STRING:
            return replace(scalar, expression=Cast(resolved, BOOLEAN, position=resolved.position))
        return scalar

    def _lowered(self, resolved: Expression) -> Scalar:
        inputs, has_source_types = self._inputs([resolved])
        scalar = self._untyped(resolved, resolved, inputs)
        if has_source_types:
            value = self._typer(inputs).value(resolved)
            kind = final_type(value, self.default_collation)
            scalar = replace(scalar, written=value.node, source_type=kind, explicit_collation=value.explicit_collation)
        expression = lowered(scalar.written, scalar.scope(self.functions), converts_text_times=self.converts_text_times)
        return replace(scalar, expression=expression)

    def _inputs(self, roots: Iterable[Expression]) -> tuple[dict[Expression, Input], bool]:
        """Also return whether the rules for source types could change anything."""
        inputs: dict[Expression, Input] = {}
        has_source_types = bool(self.default_collation)
        pending = list(roots)[::-1]
        while pending:
            node = pending.pop()
            if isinstance(node, Literal):
                continue
            found = self.resolve(node)
            if found is None:
                pending += reversed(list(children(node)))
                has_source_types = has_source_types or is_binder_function(node, self.functions)
            else:
                inputs[node] = found
                has_source_types = has_source_types or found.source_type is not None or found.is_ranked
        return inputs, has_source_types and self.databases is not None

    def _typer(self, inputs: Mapping[Expression, Input]) -> SourceTyper:
        assert self.databases is not None
        scope = self._untyped(Literal(None, None), Literal(None, None), inputs).scope(self.functions)
        checker = Checker(scope)

        def input_value(node: Expression) -> Value | None:
            found = inputs.get(node)
            if found is None:
                return None
            read = call("UNRANKED", node) if found.is_ranked else node
            has_columns = not isinstance(found, OuterValue | Subquery)
            return Value(read, found.source_type, found.type, has_columns=has_columns, explicit_collation=found.explicit_collation)

        def sql_type_of(node: Expression) -> SqlType | None:
            # The check of the whole expression reports an error.
            with suppress(SqlError):
                return checker.check(node).type
            if not self.functions.dialect.is_standard:
                with suppress(SqlError):
                    return checker.check(lowered(node, scope, converts_text_times=self.converts_text_times)).type
            return None

        return SourceTyper(self.functions, self.databases, input_value, sql_type_of)

    def _combined(self, written: Expression, expression: Expression, parts: Sequence[Scalar]) -> Scalar:
        inputs = {node: found for part in parts for node, found in part.inputs.items()}
        return self._untyped(written, expression, inputs)

    def _untyped(self, written: Expression, expression: Expression, inputs: Mapping[Expression, Input]) -> Scalar:
        return Scalar(
            expression=expression,
            written=written,
            type=None,
            inputs=inputs,
            is_three_valued=self.is_three_valued,
            converts_text_times=self.converts_text_times,
        )


def resolved_form(condition: Scalar) -> Expression:
    assert condition.origin is not None, "only a condition can be bound again"
    return condition.origin.resolved


def rebound(condition: Scalar, resolved: Expression, functions: Functions) -> Scalar:
    """Bind a variant of `resolved_form(condition)` with the same inputs, as a condition of WHERE. Raises SqlError."""
    assert condition.origin is not None
    binder = replace(ScalarBinder.like(condition, functions), databases=condition.origin.databases)
    return binder.conditions([resolved], "WHERE")[0]


def operand_of(scalar: Scalar) -> Value:
    """A bound value as an operand of the rules for source types."""
    is_quoted = isinstance(scalar.written, Literal) and scalar.written.type == STRING
    return Value(
        scalar.written,
        None if is_quoted else scalar.source_type,
        scalar.type,
        is_constant=not scalar.inputs,
        has_columns=bool(scalar.inputs),
        explicit_collation=scalar.explicit_collation,
    )


def require_repeatable(scalar: Scalar, key: Scalar, functions: Functions) -> None:
    """A key evaluates its value again."""
    if key is not scalar and is_volatile(scalar.written, functions, with_user_functions=False):
        message = "A random value of a source's type or collation cannot be both selected and compared."
        raise SqlError(message, scalar.written.position, "Compute it in a subquery.")


def field_value(name: ColumnRef, field: Field) -> Scalar:
    return Scalar(expression=name, written=name, type=field.type, source_type=field.source_type, inputs={name: field})


def sort_key(item: OrderItem, value: Scalar) -> SortKey:
    require_sortable(value.type, item.expression.position)
    return SortKey(value, item.descending, item.nulls_first)
