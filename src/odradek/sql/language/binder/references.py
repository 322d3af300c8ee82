"""Resolves the names in the expressions of one SELECT to its sources, its aliases and the enclosing SELECTs."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import replace
from itertools import count
from typing import Final, NamedTuple, TypeAlias, final

from odradek.base.sql_labels import unfolded
from odradek.sql.errors import SqlError
from odradek.sql.language.binder.from_clause import FromClause
from odradek.sql.language.binder.names import NamedColumns, Namespace, UnknownColumn, matching
from odradek.sql.language.binder.tree import Field, Input, OuterValue, Scalar
from odradek.sql.language.binder.whole_rows import named_fields, row_source, whole_row
from odradek.sql.language.binder.windows import with_base, with_interval
from odradek.sql.language.functions.aggregate_forms import function_kind
from odradek.sql.language.functions.registry import FunctionKind, Functions
from odradek.sql.language.syntax.expressions import ColumnRef, Dereference, Expression, FunctionCall, Literal, rewrite, walk
from odradek.sql.language.syntax.json_rows import TO_JSON_FUNCTIONS, json_row
from odradek.sql.language.syntax.queries import AllColumns, AllFields, AnalyticCall, FrameBound, OrderItem, Over, Select, SelectExpression
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import BIGINT, STRING, SqlType, StructType
from odradek.sql.sqlstates import AMBIGUOUS_COLUMN, INVALID_COLUMN_REFERENCE, WINDOWING_ERROR

# Finds a column of an enclosing SELECT, or raises UnknownColumn.
Outer: TypeAlias = Callable[[ColumnRef], Scalar] | None

_WINDOW: Final = "(window)"
_WINDOW_BOUNDS: Final = (ColumnRef("WINDOWSTART", _WINDOW), ColumnRef("WINDOWEND", _WINDOW))
WITHOUT_PARENTHESES: Final = ("CURRENT_DATE", "CURRENT_TIME", "CURRENT_TIMESTAMP")


class Output(NamedTuple):
    name: str
    expression: Expression
    label: str | None = None


@final
class References:
    def __init__(self, functions: Functions, sources: FromClause, outer: Outer, select: Select) -> None:
        self.outputs: list[Output] = []
        # The aliases of the sources whose columns `*` selects.
        self.starred: set[str] = set()
        self.outer_values: dict[Expression, OuterValue] = {}
        # The bounds of a time window, which no source provides.
        self.window_bounds: dict[ColumnRef, Field] = {}
        self._functions = functions
        self._sources = sources
        self._outer = outer
        self._relation = select.source
        self._windows: dict[str, Over] = {}
        for name, over in select.windows:
            if name in self._windows:
                raise SqlError(f"WINDOW defines `{name}` twice.", over.position, sqlstate=WINDOWING_ERROR)
            self._windows[name] = with_base(over, self._windows)

    def bind(self, expression: Expression, names: Namespace | None = None, *, with_aliases: bool = False) -> Expression:
        visible = names or self._sources.names
        json_arguments: set[int] = set()

        def replacement(node: Expression) -> Expression | None:
            if isinstance(node, Over) and node.base is not None:
                return rewrite(with_base(node, self._windows), replacement)
            if isinstance(node, FrameBound) and self._functions.dialect.is_standard:
                return with_interval(node)
            if isinstance(node, Dereference):
                return visible.field(rewrite(node.base, replacement), node)
            if isinstance(node, FunctionCall | AnalyticCall) and node.name in TO_JSON_FUNCTIONS:
                json_arguments.update(map(id, node.arguments))
            if id(node) in json_arguments and (row := self._named_row(node, visible)) is not None:
                return row
            if not isinstance(node, ColumnRef):
                return None
            try:
                return visible.bind(node)
            except UnknownColumn:
                if row_source(node, self._relation) is not None:
                    return self._outside(replace(node, may_be_row=False)) or self._whole_row(node, visible)
                # PostgreSQL does not see aliases inside an expression, so an outer column must take precedence there.
                if self._functions.dialect.is_standard and node is not expression and (found := self._outside(node)) is not None:
                    return found
                if (found := (self._output_named(node) if with_aliases else None) or self._outside(node)) is None:
                    raise
                return found

        return rewrite(expression, replacement)

    def _whole_row(self, reference: ColumnRef, visible: Namespace) -> Expression | None:
        self._sources.read_whole.update(visible.aliases(reference.source or reference.name))
        return whole_row(reference, self._relation, visible)

    def _named_row(self, expression: Expression, visible: Namespace) -> Expression | None:
        """The row of `named_fields`. None for any other expression, and if the row's name also means a column, which takes precedence."""
        if (found := named_fields(expression)) is None:
            return None
        row, items = found
        with suppress(UnknownColumn):
            self.bind(row, visible)
            return None
        fields: list[tuple[str, Expression]] = []
        for item in items:
            if isinstance(item, AllColumns) and item.source is not None:
                self._sources.read_whole.update(visible.aliases(item.source))
                fields += [(column.standard_name, value) for _, value in visible.expand(item) if (column := visible.column(value))]
            elif isinstance(item, SelectExpression) and not any(map(self.kind, walk(item.expression))):
                own_label = item.expression.label if isinstance(item.expression, ColumnRef) else None
                fields.append((item.label or own_label or "", self.bind(item.expression, visible)))
            else:
                return None
        is_shadowed = any(label.upper() in ("", row.name.upper()) for label, _ in fields)
        return None if is_shadowed else json_row(fields, expression.position)

    def column(self, bound: ColumnRef) -> Input:
        return self.outer_values.get(bound) or self.window_bounds.get(bound) or self._sources.field(bound)

    def group_key(self, expression: Expression) -> Expression:
        index = ordinal(expression, len(self.outputs), "GROUP BY")
        return self.bind(expression, with_aliases=True) if index is None else self.outputs[index].expression

    def order_key(self, expression: Expression) -> Expression:
        """Unlike in GROUP BY, the name of a selected column takes precedence over that of a source's column."""
        if (index := ordinal(expression, len(self.outputs), "ORDER BY")) is not None:
            return self.outputs[index].expression
        return self._output_named(expression) or self.bind(expression, with_aliases=True)

    def order_item(self, item: OrderItem) -> OrderItem:
        return replace(item, expression=self.order_key(item.expression))

    def add_window_bounds(self) -> list[Field]:
        """Make WINDOWSTART and WINDOWEND visible, and return their fields."""
        self.window_bounds = {bound: Field(BIGINT) for bound in _WINDOW_BOUNDS}
        columns = NamedColumns(_WINDOW, [Column(bound.name, BIGINT) for bound in _WINDOW_BOUNDS])
        self._sources.names = self._sources.names.joined(columns, {}, [])
        return list(self.window_bounds.values())

    def kind(self, node: Expression) -> str | None:
        if isinstance(node, AnalyticCall):
            return "window" if node.over else "aggregate"
        if not isinstance(node, FunctionCall):
            return None
        kind = function_kind(node.name, self._functions)
        return None if kind is None or kind is FunctionKind.SCALAR else kind.lower()

    def calls(self, expressions: Iterable[Expression], kind: str) -> dict[Expression, AnalyticCall]:
        return {
            node: node if isinstance(node, AnalyticCall) else AnalyticCall(node.name, node.arguments, node.distinct, position=node.position)
            for expression in expressions
            for node in walk(expression)
            if isinstance(node, FunctionCall | AnalyticCall) and self.kind(node) == kind
        }

    def bind_outputs(self, select: Select, type_of: Callable[[Expression], SqlType | None]) -> None:
        outputs: list[Output] = []
        numbers = count()
        for item in select.items:
            if isinstance(item, AllColumns):
                outputs += [Output(name, one, self._label(one)) for name, one in self._sources.names.expand(item)]
                self.starred.update(self._sources.names.aliases(item.source))
            elif isinstance(item, AllFields):
                base = self.bind(item.base)
                if not isinstance(struct := type_of(base), StructType):
                    raise SqlError(f"Expected STRUCT type, got: {struct}", base.position)
                outputs += [Output(field.name, Dereference(base, field.name, position=base.position)) for field in struct.fields]
            else:
                bound = self.bind(item.expression)
                if isinstance(one := item.expression, ColumnRef) and one.label and bound == ColumnRef("VALUE", one.name) and not item.alias:
                    # The alias of a function in FROM names its column.
                    item = replace(item, alias=one.name, label=one.label)
                name = item.alias or self._natural_name(bound) or self._natural_name(item.expression)
                outputs.append(Output(name or f"KSQL_COL_{next(numbers)}", bound, item.label if item.alias else self._label(bound)))
        if not outputs:
            raise SqlError("The query selects no column.", select.position)
        self.outputs = outputs

    def _label(self, bound: Expression) -> str | None:
        column = self._sources.names.column(bound)
        return None if column is None else column.label

    def _natural_name(self, node: Expression) -> str | None:
        if isinstance(node, FunctionCall):
            return node.name if self.kind(node) == "aggregate" else None
        return node.name if isinstance(node, ColumnRef | Dereference | AnalyticCall) else None

    def _outside(self, reference: ColumnRef) -> Expression | None:
        if self._outer is not None:
            with suppress(UnknownColumn):
                bound = replace(reference, source=f"(outer) {reference.source or ''}".strip())
                value = self._outer(reference)
                self.outer_values[bound] = OuterValue(value.type or STRING, value, source_type=value.source_type, labels=value.labels)
                return bound
        is_function = reference.source is None and reference.name in WITHOUT_PARENTHESES
        return FunctionCall(reference.name, (), position=reference.position) if is_function else None

    def _output_named(self, expression: Expression) -> Expression | None:
        if not isinstance(expression, ColumnRef) or expression.source is not None:
            return None
        names = matching(expression.name, (output.name for output in self.outputs))
        exact = {output.expression for output in self.outputs if (output.label or unfolded(output.name)) == expression.label}
        found = exact or {output.expression for output in self.outputs if output.name in names}
        if len(found) > 1:
            raise SqlError(
                f"Column '{expression.name}' is ambiguous.",
                expression.position,
                "Several selected columns have this name.",
                sqlstate=AMBIGUOUS_COLUMN,
            )
        return next(iter(found), None)


def ordinal(expression: Expression, column_count: int, clause: str) -> int | None:
    """Return the index of the selected column to which a number in GROUP BY or ORDER BY refers."""
    if not isinstance(expression, Literal) or type(expression.value) is not int:
        return None
    if not 1 <= expression.value <= column_count:
        raise SqlError(
            f"{clause} {expression.value} is out of range: the query selects columns 1 to {column_count}.",
            expression.position,
            sqlstate=INVALID_COLUMN_REFERENCE,
        )
    return expression.value - 1
