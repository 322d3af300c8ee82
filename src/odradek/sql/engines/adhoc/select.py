"""Writes one bound SELECT as nested SELECTs, one for each clause in the order in which SQL evaluates them. DuckDB flattens those."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TypeAlias, TypeVar, final

from odradek.sql.engines.adhoc.aggregates import AggregateWriter
from odradek.sql.engines.adhoc.from_clause import FromWriter
from odradek.sql.engines.adhoc.program import Program, Sql, Translated
from odradek.sql.engines.adhoc.scalars import Scalars
from odradek.sql.engines.adhoc.text_times import distinct_rows
from odradek.sql.engines.adhoc.windows import window_call
from odradek.sql.engines.duck.storage import literal
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.ordered_text import compared_operands, unprobed_text
from odradek.sql.language.codegen.compiler import compile_predicate
from odradek.sql.language.syntax.expressions import Comparison, Literal, walk
from odradek.sql.language.syntax.time_windows import SESSION_LAST, SESSION_START
from odradek.sql.language.types.sql_types import BIGINT, STRING

_Key = TypeVar("_Key")
# Writes one condition of WHERE.
WriteCondition: TypeAlias = Callable[[tree.Scalar, Scalars], str]


@final
class SelectWriter:
    def __init__(
        self, select: tree.Select, program: Program, write_query: Callable[[tree.Query], Translated], write_condition: WriteCondition
    ) -> None:
        self._write_condition = write_condition
        self._select = select
        self._program = program
        self._scalars = Scalars(program, write_query, has_text_times=select.has_text_times)
        self._sources = FromWriter(select, program, write_query, self._scalars)
        self._session: tree.TimeWindow | None = None
        # The select list of each step, and the clauses that follow its FROM.
        self._steps: list[tuple[str, str]] = []

    def write(self) -> Translated:
        select, scalars = self._select, self._scalars
        if select.time_window is not None:
            self._add_time_window(select.time_window)
        self._where()
        self._sources.restrict(is_never_true=any(map(self._is_never_true, select.where)))
        if select.grouping is not None:
            self._group(select.grouping)
        self._filter(select.having, "HAVING")
        self._add_subqueries(select.window_calls)
        self._add({window.call.result: self._window_call(window) for window in select.window_calls})
        self._filter(select.qualify, "QUALIFY")
        self._add({call.result: scalars.table_function(call) for call in select.table_calls})
        values = self._project()
        self._remove_duplicates(values)

        outputs = [Sql(self._program.name(), sql_type) for sql_type in select.types]
        listed = ", ".join(f"{values[value].text} AS {output.text}" for value, output in zip(select.outputs, outputs, strict=True))
        sort_keys = [scalars.probed_sort_key(key, values[key.value]) for key in select.order_by]
        text = self._sources.text()
        for items, clauses in self._steps:
            text = f"(SELECT {items} FROM {text} {clauses})"
        return Translated(f"SELECT {listed} FROM {text} {final_clauses(select, sort_keys)}", outputs, select.columns)

    # Columns

    def _named(self, values: Mapping[_Key, Sql]) -> tuple[dict[_Key, Sql], str]:
        """Return a new name for each value, and the select list that defines the names."""
        named = {key: Sql(self._program.name(), value.type) for key, value in values.items()}
        items = (f"{value.text if value.type else literal(None, STRING)} AS {named[key].text}" for key, value in values.items())
        return named, ", ".join(items)

    def _extend(self, values: Mapping[_Key, Sql]) -> dict[_Key, Sql]:
        """Add columns to the rows, and return their names."""
        named, listed = self._named(values)
        if listed:
            self._steps.append((f"*, {listed}", ""))
        return named

    def _add(self, values: Mapping[tree.Input, Sql]) -> None:
        self._program.values.update(self._extend(values))

    def _comparable_columns(self, columns: dict[_Key, Sql]) -> dict[_Key, Sql]:
        """Return the columns by which to group. Values with several spellings need an added column."""
        scalars = self._scalars
        added = {key: Sql(scalars.comparable(column), STRING) for key, column in columns.items() if scalars.may_be_time(column)}
        return columns | self._extend(added)

    def _add_subqueries(self, calls: Iterable[tree.Call | tree.WindowCall]) -> None:
        """Compute the subqueries in the arguments of these calls first. DuckDB copies some arguments, and cannot copy a subquery."""
        inputs = (found for call in calls for scalar in call.scalars() for found in scalar.inputs.values())
        self._add({found: self._scalars.input(found) for found in inputs if isinstance(found, tree.Subquery)})

    # Filters

    def _filter(self, conditions: Sequence[tree.Scalar], clause: str) -> None:
        if conditions:
            self._steps.append(("*", f"WHERE {self._scalars.condition(conditions, clause)}"))

    def _where(self) -> None:
        """Filter the rows, and probe the text that the query compares by order."""
        select, scalars = self._select, self._scalars
        test = " AND ".join(self._write_condition(condition, scalars) for condition in select.where)
        probes = list(map(scalars.probe, select.ordered_text.in_where))
        on = [condition for item in select.sources for condition in item.conditions]
        for value in (*select.where, *on, *select.having, *select.qualify, *select.outputs):
            for operand in unprobed_text(value, self._program.functions):
                self._program.numeric_text.suspect_without_probe(operand)
        if self._program.has_joins:
            # The probes see only the rows that pass, and a comparison in the wrong order may reject them all.
            for condition in (*select.where, *on):
                for operand in compared_operands(condition.written, needs_literal=True):
                    self._program.numeric_text.suspect(operand)
        elif probes:
            # This shows the probes the rejected rows too, but DuckDB could not join on such a condition.
            test, probes = f"CASE WHEN {' AND '.join(probes)} THEN {test} END", []
        probes += map(scalars.probe, select.ordered_text.elsewhere)
        self._steps += [("*", f"WHERE {text}") for text in (test, " AND ".join(probes)) if text]

    def _is_never_true(self, condition: tree.Scalar) -> bool:
        """Recognize conditions such as `1 = 0`, with which tools request only the columns of a source."""
        is_constant = all(isinstance(node, Literal | Comparison) for node in walk(condition.written))
        return is_constant and not compile_predicate(condition.expression, condition.scope(self._program.functions))(())

    # Grouping

    def _add_time_window(self, window: tree.TimeWindow) -> None:
        start, end = self._program.name(), self._program.name()
        self._program.values.update({window.start: Sql(start, BIGINT), window.end: Sql(end, BIGINT)})
        if window.is_session:
            # Its bounds are computed after the grouping keys.
            self._session = window
            return
        definition, time = window.definition, self._scalars.value(window.time).text
        size, advance = definition.size.ms, (definition.advance or definition.size).ms
        first = f"greatest(0, {time} - {size - advance}) // {advance} * {advance}"
        starts = first if size == advance else f"unnest(generate_series({first}, {time}, {advance}))"
        self._steps += [(f"*, {starts} AS {start}", f"WHERE {time} >= 0"), (f"*, {start} + {size} AS {end}", "")]

    def _add_sessions(self, window: tree.TimeWindow, keys: Sequence[str]) -> None:
        """As in ksqlDB, a session lasts from its first record to its last one, and a longer gap than the window's size ends it."""
        time, gap = self._scalars.value(window.time).text, self._program.name()
        start, end = (self._program.values[bound].text for bound in (window.start, window.end))
        over = f"OVER ({'PARTITION BY ' * bool(keys)}{', '.join(keys)} ORDER BY {time})"
        self._steps += [
            (f"*, {time} - lag({time}) {over} AS {gap}", f"WHERE {time} >= 0"),
            (f"*, max(CASE WHEN {gap} IS NULL OR {gap} > {window.definition.size.ms} THEN {time} END) {over} AS {start}", ""),
            (f"*, max({time}) OVER (PARTITION BY {', '.join([*keys, start])}) AS {end}", ""),
        ]

    def _window_call(self, window: tree.WindowCall) -> Sql:
        """A bound of a session is the nearest time whose neighbour is more than the gap away, which takes two windows."""
        if window.call.name not in (SESSION_START, SESSION_LAST):
            return window_call(window, self._scalars)
        scalars, is_start = self._scalars, window.call.name == SESSION_START
        time, distance = scalars.value(window.order_by[0].value).text, self._program.name()
        keys = ", ".join(scalars.comparable(scalars.value(key)) for key in window.partition_by)
        over = f"OVER ({'PARTITION BY ' * bool(keys)}{keys} ORDER BY {time} {'ASC' if is_start else 'DESC'})"
        self._steps.append((f"*, abs({time} - lag({time}) {over}) AS {distance}", ""))
        bound = f"CASE WHEN {distance} IS NULL OR {distance} > {window.bounds[0].distance} THEN {time} END"
        return Sql(f"CASE WHEN {time} IS NOT NULL THEN {'max' if is_start else 'min'}({bound}) {over} END", window.call.result.type)

    def _group(self, grouping: tree.Grouping) -> None:
        scalars, values = self._scalars, self._program.values
        self._add({call.result: scalars.table_function(call) for call in grouping.table_calls})
        shown = {key: scalars.key(scalars.value(key.value)) for key in (*grouping.keys, *grouping.window_keys)}
        columns = {key for key, value in shown.items() if isinstance(key.value.as_input, tree.Field) and value.text.isidentifier()}
        shown |= self._extend({key: value for key, value in shown.items() if key not in columns})
        compared = self._comparable_columns(shown)
        if self._session is not None:
            self._add_sessions(self._session, [compared[key].text for key in grouping.keys])
        self._add_subqueries(call for call in grouping.calls if isinstance(call, tree.AggregateCall))
        results, listed_calls = self._named({call.result: self._aggregate(call, grouping, compared) for call in grouping.calls})

        listed_keys, _ = distinct_rows([key.text for key in shown.values()], [key.text for key in compared.values()])
        items = [listed_keys, listed_calls or f"count(*) AS {self._program.name()}"]
        items += [f"first({values[field].text}) AS {values[field].text}" for field in grouping.carried]
        sets = [[compared[key].text for key in (*keys, *grouping.window_keys)] for keys in grouping.sets or [grouping.keys]]
        listed_sets = ", ".join(f"({', '.join(keys)})" for keys in sets)
        self._steps.append((", ".join(filter(None, items)), f"GROUP BY GROUPING SETS ({listed_sets})" if sets != [[]] else ""))
        values.update(results.items())
        values.update({key.result: value for key, value in shown.items()})

    def _aggregate(self, call: tree.AggregateCall | tree.GroupingCall, grouping: tree.Grouping, keys: Mapping[tree.Computed, Sql]) -> Sql:
        if isinstance(call, tree.GroupingCall):
            return Sql(f"grouping({', '.join(keys[key].text for key in call.keys)})", call.result.type)
        writer = AggregateWriter(call, self._scalars, lambda: self._sources.input_order(call))
        is_reordered = self._program.has_joins or self._program.has_values_list or self._select.has_subqueries or self._session is not None
        is_reordered = is_reordered or any(item.order for item in self._select.sources)
        return writer.write(None if is_reordered or grouping.sets else list(keys.values()))

    # Results

    def _project(self) -> dict[tree.Scalar, Sql]:
        """Keep only the outputs and the keys of ORDER BY and DISTINCT ON, and return their names."""
        select = self._select
        values = {}
        for scalar in dict.fromkeys([*select.outputs, *(key.value for key in select.order_by), *select.distinct_on]):
            values[scalar] = self._scalars.value(scalar)
            if select.distinct or scalar in select.distinct_on:
                values[scalar] = self._scalars.key(values[scalar])
        named, listed = self._named(values)
        self._steps.append((listed, ""))
        return named

    def _remove_duplicates(self, values: dict[tree.Scalar, Sql]) -> None:
        select, scalars = self._select, self._scalars
        if select.distinct:
            compared = self._comparable_columns(values)
            self._steps.append(distinct_rows([value.text for value in values.values()], [key.text for key in compared.values()]))
        if select.distinct_on:
            window = "PARTITION BY " + ", ".join(scalars.comparable(values[key]) for key in select.distinct_on)
            if select.order_by:
                window += " ORDER BY " + ", ".join(scalars.sort_key(key, values[key.value]) for key in select.order_by)
            self._steps.append(("*", f"QUALIFY row_number() OVER ({window}) = 1"))


def final_clauses(query: tree.Query, sort_keys: Sequence[str]) -> str:
    """Write ORDER BY, LIMIT and OFFSET. Rows with equal keys keep their order, so that the pages of a result do not overlap."""
    text = f"ORDER BY {', '.join(sort_keys)}, row_number() OVER ()" if sort_keys else ""
    counts = (("LIMIT", query.limit), ("OFFSET", query.offset))
    return text + "".join(f" {word} {min(value, 1 << 61)}" for word, value in counts if value is not None)
