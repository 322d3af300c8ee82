"""Binds one SELECT, clause by clause, in the order in which SQL evaluates them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import final

from odradek.base.sql_labels import unfolded
from odradek.sql.errors import NotSupported, SqlError
from odradek.sql.language.binder import row_order, tree
from odradek.sql.language.binder.aggregates import bind_aggregate
from odradek.sql.language.binder.clause_inputs import ClauseInputs
from odradek.sql.language.binder.comparable import require_comparable
from odradek.sql.language.binder.conditions import conjuncts, is_volatile
from odradek.sql.language.binder.from_clause import FromClause
from odradek.sql.language.binder.names import unique_names
from odradek.sql.language.binder.ordered_text import text_operands
from odradek.sql.language.binder.references import Outer, References
from odradek.sql.language.binder.row_order import Need
from odradek.sql.language.binder.scalars import field_value, operand_of, require_repeatable, sort_key
from odradek.sql.language.binder.tree import Computed, Field, Scalar
from odradek.sql.language.binder.windows import bind_window_call, small_integer
from odradek.sql.language.database_types.columns import SourceDatabases
from odradek.sql.language.database_types.comparisons import DOCUMENTS, any_spelling
from odradek.sql.language.database_types.operands import unsupported
from odradek.sql.language.database_types.upgrades import DOCUMENT_ORDER, SUBQUERY_ORDER
from odradek.sql.language.expressions.checker import Checker
from odradek.sql.language.functions.registry import FunctionKind, Functions
from odradek.sql.language.syntax import queries as ast
from odradek.sql.language.syntax.expressions import Cast, ColumnRef, Expression, FunctionCall, Literal, children, walk
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import STRING
from odradek.sql.sqlstates import GROUPING_ERROR, INVALID_COLUMN_REFERENCE


@final
class SelectBinder:
    """Add the sources to `sources`, and then call `bind`."""

    def __init__(
        self,
        select: ast.Select,
        functions: Functions,
        outer: Outer,
        bind_subquery: Callable[[ast.Query, Outer], tree.Query],
        databases: SourceDatabases,
        *,
        is_three_valued: bool,
    ) -> None:
        self._select = select
        self._functions = functions
        self.sources = FromClause(functions, databases)
        self._references = References(functions, self.sources, outer, select)
        self.inputs = ClauseInputs(select, functions, self.sources, self._references, bind_subquery, is_three_valued=is_three_valued)

    def bind(self, need: Need = Need.NONE, *, is_outermost: bool = False) -> tree.Select:
        """`need` is the order that the reader of the rows uses. A subquery provides it in `order_columns`."""
        bound, position = self._clauses(need)
        bound = self._with_source_keys(bound)
        order, are_positions = bound.order_by, False
        if bound.grouping is None and row_order.inherits_order(self._select, self._functions):
            items = [*row_order.input_order(bound.sources), *([ast.OrderItem(position)] if position else [])]
            order = self.inputs.scalars("SELECT").plain.sort_keys(items)
            are_positions = row_order.have_positions(bound.sources) and (position is not None or not bound.table_calls)
            if is_outermost or bound.limit is not None or bound.offset:
                bound = replace(bound, order_by=order)
        return bound if is_outermost or not need else row_order.with_order_columns(bound, order, are_positions=are_positions)

    def _clauses(self, need: Need) -> tuple[tree.Select, Expression | None]:
        """Also return the call that numbers the rows of a table function, if the reader needs their order."""
        select, references = self._select, self._references
        sources = self.sources.bind_joins(references.bind, self.inputs.scalars("ON"))
        time_window = self._time_window()

        # The names of all clauses are resolved first, because a call in a late clause is computed by an earlier one.
        references.bind_outputs(select, lambda base: self.inputs.scalars("`->*`").value(base).type)
        where = [references.bind(condition) for condition in conjuncts(select.where)]
        keys = [self._group_key(key) for key in select.group_by]
        if select.grouping_sets and self._functions.dialect.is_standard:
            self._check_repeated_keys(keys)
        having = self._with_aliases(select.having)
        qualify = self._with_aliases(select.qualify)
        order_by = [references.order_item(item) for item in select.order_by]
        distinct_on = [references.order_key(key) for key in select.distinct_on]
        selected = [output.expression for output in references.outputs]
        results = [*selected, *(item.expression for item in order_by), *distinct_on]
        if select.distinct:
            _require_selected(results, selected)

        bound_where = self._conditions(where, "WHERE")
        ordered_text = self._ordered_text(bound_where, [*results, *qualify], sources)
        aggregates = references.calls([*results, *having, *qualify], "aggregate")
        grouping = self._grouping(keys, aggregates | self._determined_columns(keys, [*results, *having, *qualify]), sources)
        bound_having = self._conditions(having, "HAVING")
        input_order = [] if grouping else row_order.input_order(sources)
        window_calls = self._window_calls(references.calls([*results, *qualify], "window"), input_order)
        bound_qualify = self._conditions(qualify, "QUALIFY")
        table_nodes = self._unevaluated_table_calls(results, keys)
        position = None
        if need is Need.ANY and grouping is None and row_order.have_positions(sources):
            position = row_order.position_call(select, table_nodes, self._functions)
        table_calls = self._table_calls([*table_nodes, position] if position else table_nodes)
        if table_calls and distinct_on and order_by:
            self._check_distinct_on(results[len(selected) :])
        values = self._result_values(results, selected)
        outputs = [values[id(expression)] for expression in selected]
        for expression in selected if select.distinct else distinct_on:
            require_comparable(values[id(expression)].type)

        bound = tree.Select(
            columns=self._columns(outputs, keeps_keys=len(sources) == 1 and grouping is None),
            types=[output.type for output in outputs],
            source_types=[output.source_type for output in outputs],
            is_declared=self.sources.is_declared,
            has_text_times=not (self.sources.is_declared or self._functions.dialect.is_standard),
            sources=sources,
            time_window=time_window,
            where=bound_where,
            grouping=grouping,
            having=bound_having,
            window_calls=window_calls,
            qualify=bound_qualify,
            table_calls=table_calls,
            outputs=outputs,
            distinct=select.distinct,
            distinct_on=[values[id(key)] for key in distinct_on],
            order_by=[sort_key(item, values[id(item.expression)]) for item in order_by],
            limit=select.limit,
            offset=select.offset,
            position=select.position,
            starred=references.starred,
            read_whole=self.sources.read_whole | (references.starred if select.distinct else set()),
            has_subqueries=self.inputs.has_subqueries,
            ordered_text=ordered_text,
        )
        return bound, position

    def _with_source_keys(self, select: tree.Select) -> tree.Select:
        """Sort and compare by the keys of source types. Unlike DISTINCT, DISTINCT ON can use expressions that are not selected."""
        scalars = self.inputs.scalars("SELECT")

        def key_of(value: Scalar, derive: Callable[[Scalar], Scalar]) -> Scalar:
            key = derive(value) if _may_need_key(value) or value.type in DOCUMENTS else value
            if value.type in DOCUMENTS and key is not value:
                self.sources.databases.observe(DOCUMENT_ORDER, ())
            if value in select.outputs:
                require_repeatable(value, key, self._functions)
            return key

        order_by = [key._replace(value=key_of(key.value, scalars.sorted_by)) for key in select.order_by]
        compared = list(select.outputs if select.distinct else select.distinct_on)
        keys = [key_of(value, scalars.grouped_by) for value in compared]
        if keys == compared and order_by == select.order_by:
            return select
        if select.distinct:
            keys = [key for key in keys if not isinstance(key.written, Literal)] or keys
        return replace(select, order_by=order_by, distinct=False, distinct_on=keys)

    def _time_window(self) -> tree.TimeWindow | None:
        window = self._select.window
        if window is None:
            return None
        if window.kind == "SESSION":
            if self._select.grouping_sets:
                raise SqlError("A SESSION window cannot have grouping sets.", window.position, "Combine several queries with UNION ALL.")
        elif not 0 < (window.advance or window.size).ms <= window.size.ms:
            raise SqlError("A window's ADVANCE BY must be positive and at most its SIZE.", window.position)
        time = self._references.bind(self.sources.record_time(window.position))
        start, end = self._references.add_window_bounds()
        return tree.TimeWindow(window, self.inputs.scalars("WINDOW").value(time), start, end)

    def _group_key(self, written: Expression) -> Expression:
        """A selected constant is NULL in the grouping sets that omit it. Two casts distinguish it from equal constants elsewhere."""
        key = self._references.group_key(written)
        if not (self._select.grouping_sets and isinstance(key, Literal) and key.type is not None):
            return key
        constant = Cast(Cast(key, key.type), key.type, position=key.position)
        for index, output in enumerate(self._references.outputs):
            if output.expression is key:
                self._references.outputs[index] = output._replace(expression=constant)
        return constant

    def _check_repeated_keys(self, keys: Sequence[Expression]) -> None:
        """Equal expressions are one key here. In PostgreSQL, two selected columns are two keys, of which a set can omit one."""
        sets_by_expression: dict[Expression, list[bool]] = {}
        for output in self._references.outputs:
            is_in_set = [any(keys[index] is output.expression for index in members) for members in self._select.grouping_sets]
            if any(is_in_set) and sets_by_expression.setdefault(output.expression, is_in_set) != is_in_set:
                message = "Two columns with the same expression are not supported as keys of different grouping sets."
                raise NotSupported(message, output.expression.position, "Compute them in a subquery.")

    def _check_distinct_on(self, sort_keys: Sequence[Expression]) -> None:
        """PostgreSQL's planner can postpone table functions until after DISTINCT ON, if the sort needs none of them."""
        if self._functions.dialect.is_standard and not self._references.calls(sort_keys, "table"):
            message = "A table function in the select list is not supported with DISTINCT ON and ORDER BY."
            raise NotSupported(message, self._select.position, "Call the function in FROM, or in an outer query.")

    def _with_aliases(self, condition: Expression | None) -> list[Expression]:
        return [self._references.bind(part, with_aliases=True) for part in conjuncts(condition)]

    def _conditions(self, conditions: Sequence[Expression], clause: str) -> list[Scalar]:
        return self.inputs.scalars(clause).conditions(conditions, clause)

    def _ordered_text(self, where: Sequence[Scalar], others: Sequence[Expression], sources: Sequence[tree.FromItem]) -> tree.OrderedText:
        scalars = self.inputs.scalars("WHERE")
        on = [condition.written for item in sources for condition in item.conditions]
        elsewhere = [*text_operands(others, scalars), *text_operands(on, scalars.plain)]
        return tree.OrderedText(text_operands([condition.written for condition in where], scalars.plain), elsewhere)

    def _determined_columns(self, keys: Sequence[Expression], used: Sequence[Expression]) -> dict[Expression, ast.AnalyticCall]:
        """PostgreSQL lets a query that groups by the primary key of a table use its other columns. Any row of a group has their values."""
        if not keys or not self._functions.dialect.is_standard or self._select.grouping_sets:
            return {}
        calls: dict[Expression, ast.AnalyticCall] = {}
        pending = list(used)
        while pending:
            node = pending.pop()
            if node in keys or self._references.kind(node) == "aggregate":
                continue
            if isinstance(node, ColumnRef) and self.sources.is_determined(node, keys):
                calls[node] = ast.AnalyticCall("ANY_VALUE", (node,), position=node.position)
            pending += children(node)
        return calls

    def _grouping(
        self, keys: Sequence[Expression], calls: Mapping[Expression, ast.AnalyticCall], sources: Sequence[tree.FromItem]
    ) -> tree.Grouping | None:
        select, references = self._select, self._references
        if not (keys or calls or select.having or select.grouping_sets):
            if select.window is not None:
                raise SqlError("WINDOW needs GROUP BY or an aggregate function.", select.window.position)
            return None
        table_calls = self._table_calls(references.calls(keys, "table")) if self._functions.dialect.is_standard else []
        scalars = self.inputs.scalars("GROUP BY")
        values = {key: scalars.value(key) for key in keys}
        for name, field in references.window_bounds.items():
            values[name] = field_value(name, field)
        bound_keys: dict[Expression, Computed] = {}
        spellings: dict[Expression, tree.AggregateCall] = {}
        for node, value in values.items():
            require_comparable(value.type)
            key = value
            if _may_need_key(value) and not self.sources.is_whole_key(node):
                key = scalars.grouped_by(value, supports_labels=not select.grouping_sets)
            bound_keys[node] = Computed(
                Field(key.type or STRING, source_type=key.source_type, explicit_collation=key.explicit_collation, labels=key.labels), key
            )
            if key is not value:
                spellings[node] = self._any_spelling(value, key)
        bound_calls = {node: self._aggregate(call, bound_keys) for node, call in calls.items()}
        if sources and sources[0].order and any(row_order.is_unsorted_collection(call, self._functions) for call in calls.values()):
            self.sources.databases.observe(SUBQUERY_ORDER, ())

        carried = []
        if not select.grouping_sets:
            carried = [column for column in _columns_of(keys) if column not in bound_keys and column not in references.outer_values]
        # An untyped NULL is not read from its field, which has a type.
        results = {node: key.result for node, key in bound_keys.items() if key.value.type is not None}
        results |= {node: call.result for node, call in (spellings | bound_calls).items()}
        self.inputs.group(results, carried)
        return tree.Grouping(
            keys=[bound_keys[key] for key in keys],
            window_keys=[bound_keys[name] for name in references.window_bounds],
            sets=[[bound_keys[keys[index]] for index in indexes] for indexes in select.grouping_sets],
            calls=[*spellings.values(), *bound_calls.values()],
            carried=[self.sources.field(column) for column in carried],
            table_calls=table_calls,
        )

    def _any_spelling(self, value: Scalar, key: Scalar) -> tree.AggregateCall:
        """A group whose key has several spellings shows one of them."""
        if self._select.grouping_sets:
            raise unsupported(operand_of(value), "used in a grouping set")
        require_repeatable(value, key, self._functions)
        bound = bind_aggregate(any_spelling(operand_of(value)), self.inputs.scalars("GROUP BY", is_argument=True).plain)
        return replace(
            bound,
            result=Field(
                STRING, source_type=value.source_type, explicit_collation=value.explicit_collation, is_ranked=True, labels=value.labels
            ),
        )

    def _aggregate(self, call: ast.AnalyticCall, keys: Mapping[Expression, Computed]) -> tree.AggregateCall | tree.GroupingCall:
        if call.name == "GROUPING" and self._functions.kind(call.name) is None:
            is_plain = call == ast.AnalyticCall(call.name, call.arguments)
            if not (is_plain and call.arguments and all(argument in keys for argument in call.arguments)):
                raise SqlError("GROUPING accepts only expressions of GROUP BY.", call.position, sqlstate=GROUPING_ERROR)
            return tree.GroupingCall(call, Field(small_integer(self._functions)), [keys[argument] for argument in call.arguments])
        scalars = self.inputs.scalars("the arguments of an aggregate function", is_argument=True)
        lowered = scalars.lowered_call(call)
        bound = bind_aggregate(lowered.call, scalars.plain)
        if self.inputs.uses_only_outer_values(bound.scalars()):
            # In standard SQL, such a call aggregates the rows of the outer query.
            message = f"The aggregate function {call.name} uses only columns of an outer query."
            raise NotSupported(message, call.position, "Move the call to that query.")
        return replace(bound, result=lowered.result(bound.result.type))

    def _window_calls(self, calls: Mapping[Expression, ast.AnalyticCall], input_order: Sequence[ast.OrderItem]) -> list[tree.WindowCall]:
        scalars = self.inputs.scalars("the arguments of a window function", is_argument=True)
        bound: dict[Expression, tree.WindowCall] = {}
        for node, call in calls.items():
            lowered = scalars.lowered_call(call)
            ordered = row_order.with_input_order(lowered.call, input_order, self._functions)
            if ordered is not lowered.call:
                self.sources.databases.observe(SUBQUERY_ORDER, ())
            window = bind_window_call(ordered, scalars.plain)
            bound[node] = replace(window, call=replace(window.call, result=lowered.result(window.call.result.type)))
        self.inputs.add({node: window.call.result for node, window in bound.items()})
        return list(bound.values())

    def _unevaluated_table_calls(self, results: Sequence[Expression], keys: Sequence[Expression]) -> list[Expression]:
        """GROUP BY has already evaluated those within its keys."""
        evaluated = self._references.calls(keys, "table")
        return [call for call in self._references.calls(results, "table") if call not in evaluated]

    def _table_calls(self, calls: Iterable[Expression]) -> list[Computed]:
        scalars = self.inputs.scalars("the arguments of a table function")
        bound: dict[Expression, Computed] = {}
        for call in calls:
            assert isinstance(call, FunctionCall)
            lowered = scalars.lowered_call(call)
            value = scalars.plain.unchecked_call(lowered.call)
            assert isinstance(value.expression, FunctionCall)
            overload = Checker(value.scope(self._functions)).resolve_call(value.expression, FunctionKind.TABLE)
            if overload.type is None:
                raise SqlError(f"The argument of {call.name} is NULL and has no type.", call.position, "Cast it to an ARRAY type.")
            result = lowered.result(overload.type)
            bound[call] = Computed(result, replace(value, root=replace(value.root, type=result.type)))
        self.inputs.add({node: call.result for node, call in bound.items()})
        return list(bound.values())

    def _result_values(self, results: Sequence[Expression], selected: Sequence[Expression]) -> dict[int, Scalar]:
        """Bind the outputs and the keys of ORDER BY and DISTINCT ON, and return them by the id of their expression.

        Equal expressions share a scalar, except two columns that have RANDOM(), or differ as text does from varchar. A key that is an
        alias or a position has resolved to its column's own node.
        """
        scalars = self.inputs.scalars("SELECT")
        shared: dict[Expression, Scalar] = {}
        by_id: dict[int, Scalar] = {}
        for index, expression in enumerate(results):
            if expression not in shared:
                shared[expression] = scalars.value(expression)
            elif index < len(selected) and (is_volatile(expression, self._functions) or _casts_differ(expression, selected)):
                by_id[id(expression)] = scalars.value(expression)
            by_id.setdefault(id(expression), shared[expression])
        return by_id

    def _columns(self, values: Sequence[Scalar], *, keeps_keys: bool) -> tuple[Column, ...]:
        outputs = self._references.outputs
        columns = []
        for name, output, value in zip(unique_names(output.name for output in outputs), outputs, values, strict=True):
            origin = self.sources.names.column(output.expression)
            is_key = keeps_keys and origin is not None and origin.part == "key"
            label = None
            if self._functions.dialect.is_standard:
                label = output.label or unfolded(output.name)
            columns.append(Column(name, value.type or STRING, "key" if is_key else "value", label=label))
        return tuple(columns)


def _may_need_key(value: Scalar) -> bool:
    return value.source_type is not None or value.labels is not None


def _casts_differ(expression: Expression, selected: Sequence[Expression]) -> bool:
    """Equal expressions can still differ in whether a cast is to text or to varchar."""
    first = selected[selected.index(expression)]
    return any(
        isinstance(own, Cast) and own.is_text != getattr(other, "is_text", None)
        for own, other in zip(walk(expression), walk(first), strict=True)
    )


def _require_selected(results: Iterable[Expression], selected: Sequence[Expression]) -> None:
    for expression in results:
        if expression not in selected:
            raise SqlError(
                "With SELECT DISTINCT, an ORDER BY expression must be selected too.", expression.position, sqlstate=INVALID_COLUMN_REFERENCE
            )


def _columns_of(expressions: Iterable[Expression]) -> list[ColumnRef]:
    """Return the distinct columns, in the order of the text."""
    return list(dict.fromkeys(node for expression in expressions for node in walk(expression) if isinstance(node, ColumnRef)))
