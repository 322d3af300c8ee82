"""Writes a tree of nodes as a DuckDB query. A node that DuckDB cannot compute exactly becomes an input, which Python computes first.

A view counts the rows for which an expression fails, so DuckDB must not skip any row for which Python would evaluate that expression.
The rows are therefore stored in a temporary table after each expression that can fail, before anything can filter them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from typing import final

from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.engines.maintenance.bulk.aggregates import can_group_by, result_of
from odradek.sql.engines.maintenance.bulk.statements import Rows, Statements, Value, key_text
from odradek.sql.engines.maintenance.nodes.base import Node
from odradek.sql.engines.maintenance.nodes.clock import Clock
from odradek.sql.engines.maintenance.nodes.groups import Groups
from odradek.sql.engines.maintenance.nodes.inner_join import InnerJoin
from odradek.sql.engines.maintenance.nodes.outer_join import OuterJoin
from odradek.sql.engines.maintenance.nodes.row_wise import Stages, Union
from odradek.sql.engines.maintenance.nodes.table import Table
from odradek.sql.engines.views.plan import AggregateStep, Stage
from odradek.sql.engines.views.relations import SingleValue, Variable
from odradek.sql.errors import SqlError
from odradek.sql.language.binder.conditions import all_of
from odradek.sql.language.syntax.expressions import Expression
from odradek.sql.language.types.sql_types import BIGINT, BOOLEAN, DOUBLE, DecimalType, SqlType


class NeedsPython(Exception):
    def __init__(self, node: Node) -> None:
        super().__init__()
        self.node = node


def may_translate(node: Node) -> bool:
    """Whether DuckDB may be able to compute a node from its inputs. The translation can still raise NeedsPython."""
    if not all(source.fits_columns for source in node.inputs):
        return False
    match node:
        case Stages():
            return all(stage.kind != "repeat" for stage in node.stages)
        case InnerJoin():
            return can_group_by(equality.left for equality in node.equalities)
        case OuterJoin():
            return can_group_by(node.step.inputs[0].keys)
        case Groups(step=AggregateStep(calls=calls) as step):
            has_native_calls = all(call.function in ("COUNT", "FIRST", "SUM", "PARTIAL_SUM", "SUM_OF_COUNTS") for call in calls)
            return not node.is_stored and has_native_calls and can_group_by(step.inputs[0].keys)
    return isinstance(node, Table | Clock | Union)


@final
class Translation:
    """`in_python` has the nodes that must not be translated. `computed` returns the rows of a node that is not."""

    def __init__(self, statements: Statements, in_python: Set[Node], computed: Callable[[Node], Iterable[ColumnBatch]]) -> None:
        self.statements = statements
        self.translated: list[Node] = []
        # The aggregates with a sum that can overflow, which fails the job.
        self.overflowing: list[Node] = []
        self._in_python = in_python
        self._computed = computed

    def rows(self, node: Node) -> Rows:
        """Raises NeedsPython."""
        types = [column.type for column in node.columns]
        if isinstance(node, Table):
            relation, names = node.relation, node.column_names
            return self.statements.input(types, lambda positions: relation.batches([names[position] for position in positions]))
        if node in self._in_python or not may_translate(node):
            batches = self._computed(node)
            return self.statements.input(types, lambda positions: _picked(batches, positions))
        self.translated.append(node)
        inputs = [self.rows(source) for source in node.inputs]
        match node:
            case Stages():
                return self._stages(node, inputs[0], node.stages)
            case Clock() if node.step.is_filter:
                return self._stages(node, inputs[0], [Stage("filter", node.test)])
            case Clock():
                return self._stages(node, inputs[0], [Stage("compute", node.test, node.columns[-1])])
            case Union():
                return self._union(node, inputs)
            case InnerJoin():
                return self._inner_join(node, list(map(self._with_known_size, inputs)))
            case OuterJoin():
                return self._outer_join(node, *map(self._with_known_size, inputs))
        assert isinstance(node, Groups)
        return self._aggregate(node, inputs[0])

    def condition(self, node: Node, condition: Expression, values: Mapping[Variable, Value]) -> str | None:
        """Return None if the condition can fail."""
        call_count = self.statements.call_count
        text = self._expression(node, condition, values, BOOLEAN).text
        return text if self.statements.call_count == call_count else None

    def _expression(self, node: Node, expression: Expression, values: Mapping[Variable, Value], planned: SqlType) -> Value:
        try:
            return self.statements.expression(node, expression, values, planned)
        except SqlError as error:
            # A rewritten expression can exceed a limit of the compiler.
            raise NeedsPython(node) from error

    def _stages(self, node: Node, rows: Rows, stages: Sequence[Stage]) -> Rows:
        statements = self.statements
        values = dict(zip(node.inputs[0].columns, rows.values, strict=True))
        checked_calls = statements.call_count
        for _, expression, target in stages:
            if target is not None and isinstance(expression, Variable):
                values[target] = _retyped(values[expression], expression, target)
            elif isinstance(expression, SingleValue) and target is not None:
                count, value = (values[argument] for argument in expression.arguments if isinstance(argument, Variable))
                rows = self._with_checked_count(node, rows, count)
                values[target] = value
            elif target is not None:
                value = self._expression(node, expression, values, target.type)
                values[target] = Value(statements.program.name(), value.type)
                rows = rows._replace(text=f"(SELECT *, {value.text} AS {values[target].text} FROM {rows.text})")
            else:
                if statements.call_count > checked_calls:
                    rows, checked_calls = statements.materialized(rows), statements.call_count
                rows = rows._replace(text=f"(FROM {rows.text} WHERE {self._expression(node, expression, values, BOOLEAN).text})")
        if statements.call_count > checked_calls:
            rows = statements.materialized(rows)
        return statements.select([values[column] for column in node.columns], rows.text, is_streamed=rows.is_streamed)

    def _with_checked_count(self, node: Node, rows: Rows, count: Value) -> Rows:
        """A scalar subquery fails if it has several rows."""
        failed, program = self.statements.failed, self.statements.program

        def fail(table: Sequence[object]) -> list[None]:
            failed.add(node)
            return [None] * len(table)

        check = f"CASE WHEN {count.text} > 1 THEN {program.call(fail, [], BOOLEAN, is_volatile=True).text} END"
        return rows._replace(text=f"(SELECT *, {check} AS {program.name()} FROM {rows.text})")

    def _with_known_size(self, rows: Rows) -> Rows:
        """DuckDB orders joins by the sizes of their inputs."""
        return self.statements.materialized(rows) if rows.is_streamed else rows

    def _with_one_type(self, values: Sequence[Value], planned: SqlType) -> list[Value]:
        decimals = [value.type for value in values if isinstance(value.type, DecimalType) and storage_of(value.type).is_plain]
        if len(decimals) < len(values) or len({sql_type.scale for sql_type in decimals}) > 1:
            return [self.statements.converted(value, planned) for value in values]
        widest = max(decimals, key=lambda sql_type: sql_type.precision)
        return [Value(f"CAST({value.text} AS {storage_of(widest).name})", widest) for value in values]

    def _union(self, node: Union, parts: Sequence[Rows]) -> Rows:
        columns = [self._with_one_type([part.values[index] for part in parts], column.type) for index, column in enumerate(node.columns)]
        selects = [
            self.statements.select([column[number] for column in columns], part.text, is_streamed=part.is_streamed)
            for number, part in enumerate(parts)
        ]
        text = f"({' UNION ALL '.join(select.text for select in selects)})"
        return Rows(text, selects[0].values, any(part.is_streamed for part in parts))

    def _equality(self, node: Node, operator: str, values: Sequence[Value], planned: SqlType) -> str:
        left, right = self._with_one_type(values, planned)
        text = f"{key_text(left)} {operator} {key_text(right)}"
        if planned == DOUBLE and not node.work.matches_nan:
            text += f" AND NOT coalesce(isnan({left.text}), false)"
        return text

    def _inner_join(self, node: InnerJoin, inputs: Sequence[Rows]) -> Rows:
        values = {column: inputs[place.input].values[place.position] for column, place in node.places.items()}
        tests = [self._equality(node, operator, [values[left], values[right]], left.type) for left, operator, right in node.equalities]
        source, where = ", ".join(rows.text for rows in inputs), f"WHERE {' AND '.join(tests) or 'true'}"
        return self.statements.select([values[column] for column in node.columns], source, where, is_streamed=False)

    def _outer_join(self, node: OuterJoin, left: Rows, right: Rows) -> Rows:
        step = node.step
        tests = [
            self._equality(node, step.comparisons[index], [left.values[index], right.values[index]], key.type)
            for index, key in enumerate(step.inputs[0].keys)
        ]
        if step.conditions:
            values = dict(zip([*node.inputs[0].columns, *node.inputs[1].columns], [*left.values, *right.values], strict=True))
            if (test := self.condition(node, all_of(step.conditions), values)) is None:
                raise NeedsPython(node)
            tests.append(test)
        on = " AND ".join(tests) or "true"
        if step.join_kind == "MARK":
            mark = Value(f"EXISTS (FROM {right.text} WHERE {on})", BOOLEAN)
            return self.statements.select([*left.values, mark], left.text, is_streamed=False)
        joined = f"{left.text} {step.join_kind} JOIN {right.text} ON {on}"
        return self.statements.select([*left.values, *right.values], joined, is_streamed=False)

    def _aggregate(self, node: Groups, rows: Rows) -> Rows:
        step = node.step
        assert isinstance(step, AggregateStep)
        keys = [Value(key_text(value), value.type) for value in rows.values[: len(node.keys)]]
        values = dict(zip(step.inputs[0].columns, rows.values, strict=True))
        results = []
        for call, column in zip(step.calls, step.columns[len(keys) :], strict=True):
            if (result := result_of(call, [values[argument] for argument in call.arguments], column.type)) is None:
                raise NeedsPython(node)
            results.append(result)
        group_by = f"GROUP BY {', '.join(key.text for key in keys)}"
        rows = self.statements.select([*keys, *results], rows.text, group_by, is_streamed=rows.is_streamed)
        if any("SUM" in call.function and result.type == BIGINT for call, result in zip(step.calls, results, strict=True)):
            self.overflowing.append(node)
            return self.statements.materialized(rows)
        return rows


def _retyped(value: Value, source: Variable, target: Variable) -> Value:
    """Another name for a column can have a wider type with the same values, such as BIGINT for INTEGER."""
    is_same_storage = value.type == source.type and storage_of(source.type) == storage_of(target.type)
    return Value(value.text, target.type) if is_same_storage else value


def _picked(batches: Iterable[ColumnBatch], positions: Sequence[int]) -> Iterable[ColumnBatch]:
    return (ColumnBatch(batch.row_count, [batch.arrays[position] for position in positions]) for batch in batches)
