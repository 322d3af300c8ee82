"""What CREATE OR REPLACE may change: filters, projected expressions, wider numbers, and new value columns at the end.

Anything else would change the meaning of the records and the state that already exist.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.plan import Aggregate, Derived, Explode, Filter, Join, Project, QueryPlan, Read, Rekey, Step, Write
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import Expression
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import backquoted, nested_types
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan
from odradek.sql.runtime.ddl.widening import holds, keeps_aggregates, only_widens


def check_source_upgrade(old: Source, new: Source) -> None:
    def problem(name: str, before: object, after: object) -> str:
        return f"DataSource '{backquoted(old.name)}' has {name} = {before} which is not upgradeable to {after}"

    compared = [("type", f"K{old.kind}", f"K{new.kind}"), ("topic", _topic(old), _topic(new)), ("timestampColumn", _time(old), _time(new))]
    problems = [problem(*each) for each in compared if each[1] != each[2]]
    if keys := _changed(old.schema.keys, new.schema.keys) or _changed(new.schema.keys, old.schema.keys):
        reason = f"Key columns must be identical. The following key columns are changed, missing or reordered: [{keys}]"
        problems.append(f"{problem('schema', old.schema, new.schema)}. ({reason})")
    elif values := _changed(_widened_values(old, new), new.schema.values) or _changed(old.schema.headers, new.schema.headers):
        problems.append(
            f"{problem('schema', old.schema, new.schema)}. (The following columns are changed, missing or reordered: [{values}])"
        )
    was_required = {column.name for column in old.schema.values if column.is_required}
    if required := [column.name for column in new.schema.values if column.is_required and column.name not in was_required]:
        problems.append(f"The existing rows may have NULL in {', '.join(required)}, so NOT NULL cannot be added")
    if problems:
        raise SqlError("Cannot upgrade data source: " + "\n\tAND ".join(problems))


def _widened_values(old: Source, new: Source) -> list[Column]:
    """Return the old value columns, with the new type where a query has widened one and the existing records stay readable."""
    values, format_name = list(old.schema.values), new.value_format.name
    for index, (before, after) in enumerate(zip(values, new.schema.values, strict=False)):
        is_encoded_alike = len({any(one.base == "DECIMAL" for one in nested_types(column.type)) for column in (before, after)}) == 1
        is_readable = format_name in ("JSON", "JSON_SR", "DELIMITED") or (is_encoded_alike and format_name != "KAFKA")
        if new.is_derived and is_readable and holds(after.type, before.type):
            values[index] = replace(before, type=after.type)
    return values


def outgrown_sources(plan: QueryPlan, sources: Mapping[str, Source]) -> list[str]:
    """Return the sources that were widened after a query was planned. It could not read their larger values."""
    if isinstance(plan, ViewQueryPlan):
        # Its steps keep the names that its inputs had before a rename.
        planned = list(plan.planned_inputs.items())
    else:
        planned = [(step.source.name, step.source) for step in plan.root.walk() if isinstance(step, Read)]
    # The tables of a database source change regardless of their readers.
    declared = [(name, source) for name, source in planned if not source.view and not source.upstream]
    return [name for name, source in declared if _changed(source.schema.values, sources[name].schema.values)]


def _changed(old: Sequence[Column], new: Sequence[Column]) -> str:
    return ", ".join(str(column) for index, column in enumerate(old) if index >= len(new) or new[index] != column)


def _topic(source: Source) -> str:
    formats = ", ".join(
        f"{spec.name}{sorted(spec.properties.items()) or ''}{' unwrapped' if spec.unwrap else ''}"
        for spec in (source.key_format, source.value_format)
    )
    return f"{source.topic} ({formats}{'' if source.window is None else f', {source.window}'})"


def _time(source: Source) -> str:
    return "none" if source.timestamp is None else f"{source.timestamp.column} {source.timestamp.format or ''}".strip()


def check_plan_upgrade(old: QueryPlan, new: QueryPlan, functions: Functions) -> None:
    if only_widens(old, new, functions):
        return
    for before, after in zip(_fixed_steps(old.root), _fixed_steps(new.root), strict=False):
        kind = _kind(before)
        if isinstance(before, Join | Explode) or (isinstance(before, Aggregate) and kind != "StreamAggregate"):
            raise SqlError(f"Upgrades not yet supported for {kind}", hint="Create the query under a new name.")
        if isinstance(before, Aggregate) and isinstance(after, Aggregate) and keeps_aggregates(before, after, functions):
            after = replace(after, calls=before.calls, shape=before.shape) if before.shape.keys == after.shape.keys else after
        for (name, first), (_, second) in zip(_properties(before), _properties(after), strict=False):
            if first != second:
                raise SqlError(
                    f"Query is not upgradeable. Plan step of type {kind} must have matching {name}. Values differ: {first} vs. {second}"
                )
        if isinstance(before, Read) and isinstance(after, Read) and before.shape.is_table:
            # Another table over the same topic would read the stored rows with its own column types.
            check_source_upgrade(before.source, after.source)


def added_column_notices(old: QueryPlan, new: QueryPlan) -> Iterator[str]:
    """A query stores a table's rows with the columns that were declared when it read them."""
    for before, after in zip(_fixed_steps(old.root), _fixed_steps(new.root), strict=False):
        if not (isinstance(before, Read) and isinstance(after, Read) and before.shape.is_table):
            continue
        if added := after.source.schema.values[len(before.source.schema.values) :]:
            yield (
                f"The rows of {after.source.name} that this query has stored have NULL in {', '.join(column.name for column in added)}, "
                "even if the topic has values. To read those values, drop the query's table and create it again."
            )


def _fixed_steps(root: Step) -> Iterator[Step]:
    return (step for step in root.walk() if not isinstance(step, Filter | Project | Write))


def _kind(step: Step) -> str:
    """Return ksqlDB's name for a step."""

    def side(each: Step) -> str:
        return "Table" if each.shape.is_table else "Stream"

    if isinstance(step, Join):
        return f"{'ForeignKey' if step.foreign_key else ''}{side(step.left)}{side(step.right)}Join"
    if isinstance(step, Aggregate):
        return f"{side(step.input)}{'Windowed' if step.window else ''}Aggregate"
    return side(step) + {Read: "Source", Rekey: "SelectKey", Explode: "FlatMap", Derived: "Subquery"}[type(step)]


def _properties(step: Step) -> Iterator[tuple[str, object]]:
    yield "class", _kind(step)
    if isinstance(step, Read):
        yield "topicName", step.source.topic
        yield "formats", _topic(step.source)
        yield "timestampColumn", _time(step.source)
    elif isinstance(step, Rekey):
        yield "key expression", _texts(step.expressions)
    elif isinstance(step, Aggregate):
        yield "aggregate functions", _texts(step.calls)
        yield "groupByExpressions", _texts(step.group_by)
        yield "aggregate types", ", ".join(str(column.type) for column in step.shape.columns)
    yield "name", step.id


def _texts(expressions: Sequence[Expression]) -> str:
    return f"[{', '.join(map(format_expression, expressions))}]"
