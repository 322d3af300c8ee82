"""Plans one SELECT whose FROM clause is resolved: join, WHERE, PARTITION BY, table functions, GROUP BY and the projection."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from odradek.sql.engines.streaming import projection
from odradek.sql.engines.streaming.environment import Facts
from odradek.sql.engines.streaming.grouping import computed_names, plan_grouping, substituted
from odradek.sql.engines.streaming.joins import JoinPlanner
from odradek.sql.engines.streaming.keys import WINDOWED_REPARTITION, internal_key_format
from odradek.sql.engines.streaming.projection import Selected
from odradek.sql.errors import NotSupported, SqlError
from odradek.sql.language.analysis.calls import calls_of, reject_window_bounds, table_calls
from odradek.sql.language.analysis.join_conditions import join_condition
from odradek.sql.language.analysis.names import NameGenerator, located
from odradek.sql.language.analysis.resolution import FromClause
from odradek.sql.language.analysis.scopes import required_type, scope_of
from odradek.sql.language.catalog.model import ROWTIME, WINDOW_NAMES
from odradek.sql.language.catalog.plan import Explode, Filter, Project, Read, Rekey
from odradek.sql.language.codegen.compiler import compile_predicate
from odradek.sql.language.codegen.table_functions import compile_table_functions
from odradek.sql.language.functions.registry import FunctionKind
from odradek.sql.language.syntax.expressions import ColumnRef, Expression, Literal
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.syntax.queries import AllColumns, Join, Select, SelectExpression
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import INTEGER, backquoted

# An aggregate without GROUP BY has one group, with this key.
_SINGLE_GROUP: Final = Literal(1, INTEGER)


class SelectPlanner:
    """Plans the steps up to the projection. The caller then chooses the projection for a sink, a client or an enclosing query."""

    def __init__(self, select: Select, clause: FromClause, joins: Sequence[Join], scope: str, facts: Facts, is_persistent: bool) -> None:
        self._select, self._clause, self._scope, self._facts, self._functions = select, clause, scope, facts, facts.functions
        conditions = [join_condition(join, clause, number) for number, join in enumerate(joins, 1)]
        bounds = set(WINDOW_NAMES if select.window else ())
        synthetic = {clause.name_generator().numbered("ROWKEY")} if joins and not select.group_by else set()
        self._items = projection.named_items(select.items, clause, bounds | synthetic, is_persistent)
        where = None if select.where is None else clause.qualified(select.where, "WHERE", bounds)
        group_by = _distinct([clause.qualified(each, "GROUP BY", bounds) for each in select.group_by], "GROUP BY")
        self._partition_by = _distinct([clause.qualified(each, "PARTITION BY") for each in select.partition_by], "PARTITION BY")
        having = None if select.having is None else clause.internal(clause.qualified(select.having, "HAVING", bounds))
        expressions = [item.expression for item in self._items if isinstance(item, SelectExpression)]
        self._ungrouped_calls = () if group_by else calls_of(FunctionKind.AGGREGATE, expressions, self._functions)
        self._group_by = (_SINGLE_GROUP,) if self._ungrouped_calls else tuple(map(clause.internal, group_by))
        self._check_clauses(expressions)

        self._joins = JoinPlanner(clause, conditions, self._is_selected, scope, facts, group_by) if joins else None
        self._step = clause.inputs[0].step if self._joins is None else self._joins.plan()
        if where is not None:
            self._filter(clause.internal(where))
        self._is_repartitioned = False
        key_names = self._repartition() if self._partition_by else {}
        selected = list(projection.expanded(self._items, clause, self._step.shape, self._star, self._functions))
        results = self._explode([ColumnRef(key_names[each]) if each in key_names else each for _, each in selected])
        if self._group_by:
            is_final = select.emit == "FINAL"
            self._step, results = plan_grouping(self._step, results, self._group_by, having, select.window, is_final, scope, facts)
        self._selected = [Selected(name, result) for (name, _), result in zip(selected, results, strict=True)]

    def _check_clauses(self, expressions: Sequence[Expression]) -> None:
        select, inputs = self._select, self._clause.inputs
        if table_calls(expressions, self._functions):
            if self._group_by:
                raise SqlError("Table functions cannot be used with aggregations.", hint="Put the table function in a subquery.")
            if inputs[0].step.shape.is_table:
                raise NotSupported("Table source is not supported with table functions")
        bare = [each.alias for each in inputs if isinstance(each.step, Read) and each.step.source.value_format.name == "KAFKA"]
        if bare and (self._clause.is_join or select.group_by):
            raise SqlError(
                f"Source(s) {', '.join(bare)} are using the 'KAFKA' value format. "
                f"This format does not yet support {'JOIN' if self._clause.is_join else 'GROUP BY'}.",
                hint="Read the source in a subquery.",
            )
        if select.window is not None and not self._group_by:
            raise SqlError(f"{located(select.window.position)}WINDOW clause requires a GROUP BY clause.", select.window.position)
        if select.having is not None and not self._group_by:
            raise SqlError("HAVING clause requires a GROUP BY clause.", select.having.position)
        if select.emit == "FINAL" and select.window is None:
            raise SqlError("EMIT FINAL is only supported for windowed aggregations.")

    def _is_selected(self, column: ColumnRef) -> bool:
        return any(
            item.source in (None, column.source)
            if isinstance(item, AllColumns)
            else isinstance(item, SelectExpression) and item.expression == column
            for item in self._items
        )

    def _filter(self, predicate: Expression) -> None:
        shape = self._step.shape
        compile_predicate(predicate, scope_of(shape.columns, self._functions))
        if self._select.window is not None:
            reject_window_bounds([predicate])
        self._step = Filter(f"{self._scope}WhereFilter", shape, self._step, predicate, "WHERE")

    def _repartition(self) -> dict[Expression, str]:
        """Plan PARTITION BY, and return the names of the key columns by expression."""
        shape, expressions = self._step.shape, tuple(map(self._clause.internal, self._partition_by))
        self._is_repartitioned = True
        if Literal(None, None) in expressions:
            if len(expressions) > 1:
                raise SqlError("Cannot PARTITION BY multiple columns including NULL", expressions[0].position)
            expressions = ()
        if shape.is_keyed_by(expressions):
            return {}
        if shape.is_table:
            raise SqlError(
                "Cannot repartition a TABLE source.", self._partition_by[0].position, "Use GROUP BY to give a table another key."
            )
        if shape.window is not None:
            raise NotSupported(WINDOWED_REPARTITION, self._partition_by[0].position)
        generator, scope = NameGenerator(column.name for column in shape.columns), scope_of(shape.columns, self._functions)
        names = {each: each.name if isinstance(each, ColumnRef) else generator.name_for(each) for each in expressions}
        keys = tuple(Column(name, required_type(each, scope), "key") for each, name in names.items())
        added = tuple(Column(key.name, key.type) for key in keys if shape.column(key.name) is None)
        key_format = internal_key_format(shape.key_format, keys, self._facts, is_computed=bool(self._scope)) if keys else shape.key_format
        rekeyed = replace(shape, columns=shape.columns + added, keys=keys, key_format=key_format)
        self._step = Rekey(f"{self._scope}PartitionBy", rekeyed, self._step, expressions, False)
        return names

    def _star(self, item: AllColumns) -> Sequence[str]:
        inputs = self._clause.inputs if item.source is None else [self._clause.by_alias[item.source]]
        names = [each.prefix + name for each in inputs for name in each.star]
        if self._joins is not None and self._joins.synthetic_key is not None and item.source is None:
            names.insert(0, self._joins.synthetic_key)
        if not self._is_repartitioned or (self._clause.is_join and item.source is not None):
            return names
        return projection.star_names(self._step.shape)

    def _explode(self, expressions: list[Expression]) -> list[Expression]:
        if not (calls := table_calls(expressions, self._functions)):
            return expressions
        shape = self._step.shape
        types = compile_table_functions(calls, scope_of(shape.columns, self._functions)).types
        names = computed_names(calls, {column.name for column in shape.columns})
        added = tuple(Column(names[call], sql_type) for call, sql_type in zip(calls, types, strict=True))
        self._step = Explode(f"{self._scope}FlatMap", replace(shape, columns=shape.columns + added), self._step, calls)
        return [substituted(expression, names) for expression in expressions]

    def _project(self, key_names: Sequence[str], values: Sequence[Selected]) -> Project:
        step_id = f"{self._scope}{'Aggregate-' if self._group_by else ''}Project"
        return projection.project(step_id, self._step, key_names, values, self._functions)

    def _values(self) -> list[Selected]:
        """The selected columns that are neither in the key nor its window bounds."""
        keys = {ColumnRef(key.name) for key in self._step.shape.keys}
        return [each for each in self._selected if each.expression not in keys and each.name not in WINDOW_NAMES]

    def for_client(self) -> Project:
        return self._project([key.name for key in self._step.shape.keys], self._selected)

    def for_sink(self, sink: str) -> Project:
        # PARTITION BY ROWTIME makes a key with that name.
        projection.reject_reserved(self._selected, {*WINDOW_NAMES, *(key.name for key in self._step.shape.keys)})
        keys, aliases = self._step.shape.keys, projection.key_aliases(self._step.shape, self._selected)
        result = self._project([names[0] if names else key.name for key, names in zip(keys, aliases, strict=True)], self._values())
        for key, names in zip(keys, aliases, strict=True):
            if len(names) > 1:
                raise projection.repeated_key_error(key, names, bool(self._group_by))
        if not result.shape.columns:
            raise SqlError("The projection contains no value columns.")
        if missing := [key.name for key, names in zip(keys, aliases, strict=True) if not names]:
            raise self._missing_key_error(sink, missing)
        projection.check_distinct_names(result, bool(self._group_by))
        return result

    def for_subquery(self) -> tuple[Project, tuple[str, ...]]:
        """Return the result, and the names of the selected columns. A table keeps its key even if the query does not select it."""
        shape, names = self._step.shape, tuple(name for name, _ in self._selected)
        aliases = projection.key_aliases(shape, self._selected)
        key_names = [found[0] if found else f"KSQL_KEY_{index}" for index, found in enumerate(aliases)]
        if not shape.is_table and not all(aliases):
            key_names = []
        # `Derived` adds these columns again.
        implied = {*key_names, *(WINDOW_NAMES if key_names else ()), *(() if shape.is_table else (ROWTIME.name,))}
        values = [each for each in self._selected if each.name not in implied]
        projection.reject_reserved(self._selected, implied)
        if repeated := next((name for name in names if names.count(name) > 1), None):
            raise SqlError(f"The subquery has two columns named {backquoted(repeated)}.", hint="Rename one of them with AS.")
        return self._project(key_names, values), names

    def _missing_key_error(self, sink: str, missing: Sequence[str]) -> SqlError:
        if self._ungrouped_calls:
            calls = [
                self._clause.internal(call if call.arguments else replace(call, arguments=(ColumnRef("ROWTIME"),)))
                for call in self._ungrouped_calls
            ]
            return SqlError(
                f"CREATE TABLE AS SELECT statement does not support aggregate function [{', '.join(map(format_expression, calls))}] "
                "without a GROUP BY clause."
            )
        if self._group_by:
            return projection.missing_key_error(sink, "grouping expression", missing)
        if self._is_repartitioned:
            return projection.missing_key_error(sink, "partitioning expression", [format_expression(each) for each in self._partition_by])
        if self._joins is None:
            return projection.missing_key_error(sink, "key column", [key.name for key in self._step.shape.keys])
        if self._joins.is_foreign_key:
            left, word = self._clause.inputs[0], "columns" if len(missing) > 1 else "column"
            return SqlError(
                f"Primary key {word} missing in projection. For foreign-key table-table joins, the projection must include all primary "
                f"key columns from the left input table ({backquoted(left.alias)}). "
                f"Missing {word}: {', '.join(backquoted(name.removeprefix(left.prefix)) for name in missing)}."
            )
        candidates = [format_expression(each) for each in self._joins.key_candidates]
        return projection.missing_key_error(sink, "join expression", candidates or missing, needs_all=False, is_synthetic=not candidates)


def _distinct(expressions: list[Expression], clause: str) -> list[Expression]:
    seen: set[Expression] = set()
    for expression in expressions:
        if expression in seen:
            raise SqlError(f"Duplicate {clause} expression: {format_expression(expression)}", expression.position)
        seen.add(expression)
    return expressions
