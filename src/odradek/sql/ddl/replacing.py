"""The rules for replacing a materialized view. Its topic stays, so the new query must suit that topic's records and readers."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from odradek.sql.catalog.catalog import Catalog, PersistentQuery
from odradek.sql.catalog.model import Source
from odradek.sql.ddl.command import Command
from odradek.sql.ddl.view_inputs import read_steps
from odradek.sql.ddl.view_query import ViewQueryPlan, view_plan_of
from odradek.sql.dialect import Dialect
from odradek.sql.errors import SqlError
from odradek.sql.expressions.coercion import common_type
from odradek.sql.planner.environment import Environment, TopicHistory
from odradek.sql.planner.properties import WithClause
from odradek.sql.syntax.statements import DropSource
from odradek.sql.types.schema import Column
from odradek.sql.types.sql_types import BIGINT, INTEGER, is_number, units_per_ms
from odradek.sql.views.plan import ROW_ID

DBT_BACKUP: Final = "__DBT_BACKUP"
_NEW_VIEW_HINT: Final = "Create a view with another name, and swap the two with ALTER MATERIALIZED VIEW ... RENAME TO."


def inherited_sink(old: Source, new: Source, clause: WithClause, partitions: int, *, follows_input_types: bool) -> Source:
    """Give the new definition the topic and the formats of the old one. Raises SqlError if it does not fit them.

    A view whose input types have changed may change its own, because a cast to the old type could lose values.
    """
    key_format, value_format = old.key_format.name, old.value_format.name
    fixed = [("KEY_FORMAT", key_format), ("VALUE_FORMAT", value_format), ("FORMAT", key_format), ("FORMAT", value_format)]
    changed = [(name, value) for name, value in fixed if (clause.text(name) or value).upper() != value]
    changed += [("KAFKA_TOPIC", old.topic)] * (clause.text("KAFKA_TOPIC") not in (None, old.topic))
    for name, value in changed:
        raise clause.error(name, f"A replacement cannot change {name}, which is '{value}'.", _NEW_VIEW_HINT)
    if new.schema.keys != old.schema.keys and not (follows_input_types and _may_retype_key(old, new, partitions)):
        message = f"A replacement cannot change the key of {old.name} from {_key(old.schema.keys)} to {_key(new.schema.keys)}."
        raise SqlError(
            message, hint=f"The records in its topic have that key. {_NEW_VIEW_HINT} A renamed column can instead keep its name with AS."
        )
    for before in () if follows_input_types else old.visible_columns:
        if (after := new.schema.column(before.name)) is not None and not _is_compatible(before, after, value_format):
            message = f"A replacement cannot change the type of {before.name} from {before.type} to {after.type}."
            raise SqlError(message, hint=f"Cast it to {before.type}, or give the column another name.")
    assert old.view is not None
    info = new.view and replace(new.view, is_renamed=old.view.is_renamed)
    return replace(new, topic=old.topic, key_format=old.key_format, value_format=old.value_format, view=info)


def _may_retype_key(old: Source, new: Source, partitions: int) -> bool:
    """A key with other bytes is deleted and then written again. Readers see that order only within one partition."""
    if [column.name for column in old.schema.keys] != [column.name for column in new.schema.keys]:
        return False
    changes = {(before.type, after.type) for before, after in zip(old.schema.keys, new.schema.keys, strict=True) if before != after}
    keeps_bytes = old.key_format.name == "JSON" and changes == {(INTEGER, BIGINT)}
    return keeps_bytes or partitions == 1


def retyping_notices(replacement: ViewQueryPlan, catalog: Catalog) -> Iterator[str]:
    """Tell the user which columns follow the types of the view's inputs, and which views depend on them."""
    if not replacement.follows_input_types:
        return
    new = replacement.sink
    changes = []
    for before in catalog.source(new.name).visible_columns:
        after = new.schema.column(before.name)
        if after is not None and after.type != before.type:
            changes.append(f"{before.name} from {before.type} to {after.type}")
    if not changes:
        return
    yield f"The view follows the new types of its inputs, and changes {', '.join(changes)}. The readers of its topic must accept that."
    if catalog.readers(new.name):
        yield f"After REFRESH MATERIALIZED VIEW {new.name}, run CREATE OR REPLACE for the materialized views that read those columns."


def switched(catalog: Catalog, replacement: PersistentQuery) -> Catalog:
    """Return the catalog in which a replacement has become its view's query. The caller removes the old query."""
    sink = view_plan_of(replacement).sink
    catalog = replace(catalog, parents={**catalog.parents, sink.name: replacement.parents})
    return catalog.with_source(sink).with_query(replace(replacement, kind="VIEW"))


def _key(columns: Sequence[Column]) -> str:
    return "none" if columns[0].name == ROW_ID else f"({', '.join(f'{one.name} {one.type}' for one in columns)})"


def _is_compatible(old: Column, new: Column, value_format: str) -> bool:
    """A reader with the old Avro schema would fail on the whole record if a number were wider."""
    is_wider = is_number(new.type) and common_type(old.type, new.type) == new.type
    return new.type == old.type or (is_wider and value_format == "JSON")


def check_used_columns(catalog: Catalog) -> None:
    """Raises SqlError if a pending replacement lacks a column that is in use. A reader can also be newer than the replacement."""
    for plan in (view_plan_of(query) for query in catalog.queries.values() if query.kind == "REPLACEMENT"):
        new = plan.sink
        for user, used in _used_columns(new, catalog):
            kept = new.schema.column(used.name)
            if kept is not None and (plan.follows_input_types or kept == catalog.source(new.name).schema.column(used.name) != used):
                # The readers follow the new type with their own replacements.
                continue
            if kept is None or (kept.type, units_per_ms(kept.type)) != (used.type, units_per_ms(used.type)):
                change = "removes it" if kept is None else f"changes it from {used.type} to {kept.type}"
                message = f"The {user} uses the column {used.name} of {new.name}, but the replacement of {new.name} {change}."
                raise SqlError(message, hint=f"Keep the column and its type, or first change or drop the {user}.")


def _used_columns(view: Source, catalog: Catalog) -> Iterator[tuple[str, Column]]:
    columns = {one.name: one for one in catalog.source(view.name).visible_columns}
    for index in catalog.indexes_of(view.name):
        yield from ((f"index {index.name}", columns[name]) for name in index.columns)
    for name in catalog.plain_views.keys() & catalog.dependents(view.name):
        yield from ((f"view {name}", column) for column in columns.values())
    for query in catalog.readers(view.name):
        for step in read_steps(view_plan_of(query).view):
            if step.source.topic == view.topic:
                names = {one.name for one in step.columns}
                if view.value_format.uses_registry:
                    # Its schema may also have a column that an earlier replacement removed, and that this one adds again.
                    names.update(one.name for one in view.visible_columns)
                yield from ((f"materialized view {query.sink}", one) for one in step.source.definition.visible_columns if one.name in names)


def check_input(query: PersistentQuery, catalog: Catalog, current: Mapping[str, TopicHistory]) -> None:
    """Raises SqlError if the view, or a view that feeds it, has read records that its replacement cannot read any more."""
    plan = view_plan_of(query)
    for earlier in () if plan.is_forced else _feeding_plans(plan.sink.name, catalog):
        for step in read_steps(earlier.view):
            topic = step.source.topic
            if topic in current and (
                loss := describe_loss(earlier.histories.get(topic), current[topic], is_table=step.source.key is not None)
            ):
                message = f"Replacing {plan.sink.name} could lose results: the topic {topic} {loss}."
                raise SqlError(message, hint="To compute the view from the remaining records, add WITH (FORCE = TRUE) before AS.")


def check_rebuildable(statement: DropSource, before: Catalog, command: Command, environment: Environment) -> None:
    """Raises SqlError if a DROP would delete, as a side effect, a materialized view whose results could not be computed again.

    Tools create such a view again without a word. dbt also drops each model's previous version, which it has renamed.
    """
    is_dbt_backup = statement.name.upper().endswith(DBT_BACKUP)
    if not (is_dbt_backup or Dialect.of(environment.settings).is_standard):
        return
    for query in (before.queries[query_id] for query_id in command.stop):
        if query.kind != "VIEW" or (query.sink == statement.name and not is_dbt_backup):
            continue
        plan = view_plan_of(query)
        steps = [step for step in read_steps(plan.view) if step.source.topic not in command.delete_topics]
        current = environment.topic_histories({step.source.topic for step in steps})
        for step in steps:
            topic = step.source.topic
            if topic in current and (
                loss := describe_loss(plan.histories.get(topic), current[topic], is_table=step.source.key is not None)
            ):
                view = plan.sink.name
                if query.sink == statement.name:
                    view = view[: -len(DBT_BACKUP)]
                raise SqlError(
                    f"Dropping {statement.name} would lose results of the materialized view {view}: the topic {topic} {loss}. "
                    "A new view would count only the records that retention has not deleted.",
                    hint=f"To accept that, run DROP MATERIALIZED VIEW {view} first. To keep the view in dbt, make the models that it "
                    "reads ephemeral, and run it without --full-refresh.",
                )


def describe_loss(before: TopicHistory | None, now: TopicHistory, *, is_table: bool, reader: str = "view") -> str | None:
    """A view of an earlier release has no `before`, and may have read every offset."""
    if before is not None and before.id != now.id:
        return f"was recreated after the {reader} had started"
    if (deleted := now.deleted_offsets - (before.deleted_offsets if before else 0)) > 0:
        return f"no longer has {deleted:,} of the offsets that the {reader} has read"
    return f"is compacted, but the {reader} has read each of its records as a row" if now.is_compacted and not is_table else None


def _feeding_plans(view: str, catalog: Catalog) -> Iterator[ViewQueryPlan]:
    names = [view]
    for name in names:
        if (query := catalog.materializing(name)) is not None and isinstance(query.plan, ViewQueryPlan):
            yield query.plan
            names += [one for one in query.sources if one not in names]
