"""Compares the inputs that a materialized view was planned with to those of the catalog, and decides whether the view can follow them."""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum, auto
from typing import Final, NamedTuple

from odradek.changes.source_types import (
    UNKNOWN_ORDER,
    description_id,
    order_name,
    parse_source_type,
    split_database_collation,
    without_descriptions,
)
from odradek.sql.engines.views.sources import with_wide_decimals
from odradek.sql.language.catalog.bindings import reuse_cause
from odradek.sql.language.catalog.catalog import Catalog, PersistentQuery
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.syntax.queries import BoundColumn, TableBinding
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import BIGINT, INTEGER, DecimalType, SqlType
from odradek.sql.runtime.ddl.source_collations import superseded_collations
from odradek.sql.runtime.ddl.view_circuits import circuit_database, view_database
from odradek.sql.runtime.ddl.view_precisions import outgrown_columns
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan

UNKNOWN_LABELS: Final = "a label of an enum was renamed, and its query may have the former text"


class Effect(Enum):
    # The plan stays right, because it reports each value that it cannot read. A new plan can read them all.
    WIDENED = auto()
    # The plan is wrong, and a new plan of the same query is right.
    CHANGED = auto()
    # The plan is wrong, and the view's owner has to replace it.
    SUPERSEDED = auto()
    # Like SUPERSEDED, and the query cannot be planned with the same meaning.
    LOST = auto()


class InputChange(NamedTuple):
    effect: Effect
    cause: str
    # False if the input is another materialized view.
    is_migration: bool = True


def outdated_columns(query: PersistentQuery, catalog: Catalog) -> list[str]:
    """Describe each migration of a database that makes a view's plan wrong, or only those that it cannot follow."""
    changes = [change for change in input_changes(query, catalog) if change.is_migration and change.effect is not Effect.WIDENED]
    losses = [change for change in changes if change.effect is Effect.LOST]
    return [change.cause for change in losses or changes]


def unreadable_view_columns(query: PersistentQuery, catalog: Catalog) -> list[str]:
    """Describe each replacement of another view that makes a view's plan wrong."""
    return [change.cause for change in input_changes(query, catalog) if not change.is_migration and change.effect is not Effect.WIDENED]


def is_outdated(query: PersistentQuery, catalog: Catalog) -> bool:
    return any(change.effect is not Effect.WIDENED for change in input_changes(query, catalog))


def replan_cause(query: PersistentQuery, catalog: Catalog) -> str | None:
    """Why a server should plan the view again, if it should."""
    causes = [change.cause for change in input_changes(query, catalog) if change.effect in (Effect.WIDENED, Effect.CHANGED)]
    return causes[0] if causes and not has_lost_input(query, catalog) else None


def current_tables(query: PersistentQuery, catalog: Catalog) -> Iterator[tuple[Source | None, frozenset[str]]]:
    """Each table of a database source that a view is bound to, with the current names of the columns that the view reads."""
    assert isinstance(query.plan, ViewQueryPlan), "it maintains a view"
    for name, planned in query.plan.planned_inputs.items():
        if planned.upstream is not None:
            binding = query.plan.bindings.get(name)
            used = frozenset(_bound(column, binding).current for column in query.plan.used_columns(name))
            yield catalog.sources.get(name if binding is None else binding.table), used


def has_lost_input(query: PersistentQuery, catalog: Catalog) -> bool:
    """Whether a table or a column that a view is bound to is gone or unusable."""
    if any(change.effect is Effect.LOST for change in input_changes(query, catalog)):
        return True
    return any(table is None or table.upstream is None or table.upstream.problem for table, _ in current_tables(query, catalog))


def input_changes(query: PersistentQuery, catalog: Catalog) -> Iterator[InputChange]:
    plan = query.plan
    if not isinstance(plan, ViewQueryPlan):
        return
    for collation in filter(description_id, superseded_collations(query, catalog)):
        yield InputChange(Effect.SUPERSEDED, f"the order of the collation {order_name(collation)} has changed in the database")
    if plan.has_unknown_labels:
        yield InputChange(Effect.LOST, UNKNOWN_LABELS)
    elif plan.has_renamed_labels:
        yield InputChange(Effect.CHANGED, "a label of an enum was renamed")
    for name, planned in plan.planned_inputs.items():
        binding = plan.bindings.get(name)
        current = catalog.sources.get(name if binding is None else binding.table)
        if binding is not None and binding.table != name:
            yield InputChange(Effect.CHANGED, f"the table {name} was renamed to {binding.table}")
        if binding is not None and binding.reused_name is not None:
            yield InputChange(Effect.LOST, reuse_cause(binding))
        if current is not None and planned.upstream is not None and current.upstream is not None:
            yield from _table_changes(planned, current, plan.used_columns(name), binding)
        elif current is not None and current.view is not None:
            yield from _view_changes(planned, current, plan.used_columns(name))
            if plan.database not in (None, view_database(name, catalog)):
                yield InputChange(Effect.CHANGED, f"{name} no longer reads only the source {plan.database}", is_migration=False)
    for column in outgrown_columns(plan, catalog):
        yield InputChange(Effect.WIDENED, f"the column {column.standard_name} needs more digits than its Avro schema declares")
    if plan.database is None and _may_join_circuit(plan, catalog):
        yield InputChange(Effect.WIDENED, "all of its inputs belong to one source now", is_migration=False)


def _may_join_circuit(plan: ViewQueryPlan, catalog: Catalog) -> bool:
    """The names in its steps are those of its creation, so this is only tested while they are current."""
    has_names = all(name == planned.name for name, planned in plan.planned_inputs.items())
    return has_names and bool(catalog.databases) and circuit_database(plan.view, catalog) is not None


def _bound(column: Column, binding: TableBinding | None) -> BoundColumn:
    known = () if binding is None else binding.columns
    return next((bound for bound in known if bound.name == column.name), BoundColumn(column.name, column.label, column.name))


def _table_changes(planned: Source, current: Source, used: list[Column], binding: TableBinding | None) -> Iterator[InputChange]:
    assert planned.upstream is not None, "it is a table of a source"
    assert current.upstream is not None, "it is a table of a source"
    if planned.upstream.children != current.upstream.children:
        yield InputChange(Effect.SUPERSEDED, f"other tables inherit from {current.name} now")
    if {key.name for key in planned.schema.keys} != {key.name for key in current.schema.keys}:
        yield InputChange(Effect.CHANGED, f"the primary key of {current.name} has changed")
    wide_planned, wide_current = with_wide_decimals(planned).schema, with_wide_decimals(current).schema
    for old in used:
        bound, subject = _bound(old, binding), f"the column {old.standard_name} of {planned.name}"
        new = current.schema.column(bound.current)
        if new is None and old.part == "key" and old not in planned.visible_columns:
            # It is the hidden key of a table that has a primary key now.
            continue
        default = current.value_format.missing_values.get(bound.current)
        if new is None:
            yield InputChange(Effect.LOST, f"{subject} was dropped{'' if bound.id else ' or renamed'}")
        elif bound.is_dropped:
            yield InputChange(Effect.LOST, f"{subject} was dropped, and another column has its name now")
        elif new.name in dict(current.upstream.missing_columns):
            yield InputChange(Effect.LOST, f"{subject} is no longer captured")
        elif new.name != old.name:
            yield InputChange(Effect.CHANGED, f"{subject} was renamed to {new.standard_name}")
        elif default not in (None, planned.value_format.missing_values.get(old.name)):
            yield InputChange(Effect.LOST, f"{subject} was added again with a default")
        elif not _is_same_or_wider(old.type, new.type):
            yield InputChange(Effect.CHANGED, f"{subject} has changed from {old.type} to {new.type}")
        elif change := _source_type_change(subject, old, new):
            yield change
        elif _type_of(wide_planned.column(old.name)) != _type_of(wide_current.column(new.name)):
            yield InputChange(Effect.WIDENED, f"{subject} has changed from {old.type} to {new.type}")


def _type_of(column: Column | None) -> SqlType | None:
    return None if column is None else column.type


def _view_changes(planned: Source, current: Source, used: list[Column]) -> Iterator[InputChange]:
    if planned.topic != current.topic:
        yield InputChange(Effect.CHANGED, f"{current.name} has moved to the topic {current.topic}", is_migration=False)
    # A reader with the old Avro schema fails on the whole record.
    for old in planned.schema.columns if current.subjects else used:
        new, subject = current.schema.column(old.name), f"the column {old.standard_name} of {current.name}"
        if new is not None and old.type != new.type:
            is_wider_integer = (old.type, new.type) == (INTEGER, BIGINT) and not current.subjects
            effect = Effect.WIDENED if is_wider_integer else Effect.CHANGED
            yield InputChange(effect, f"{subject} has changed from {old.type} to {new.type}", is_migration=False)
        # A view of release 0.4 has no source types.
        elif new is not None and old in used and old.source_type is not None and (change := _source_type_change(subject, old, new)):
            yield change._replace(is_migration=False)


def _is_same_or_wider(old: SqlType, new: SqlType) -> bool:
    """A view reports the values that do not fit its type, so it can continue with another range of the same numbers."""
    if isinstance(old, DecimalType) and isinstance(new, DecimalType):
        return old.scale == new.scale
    return old == new or {old, new} == {INTEGER, BIGINT}


def _source_type_change(subject: str, old: Column, new: Column) -> InputChange | None:
    """A new label of an enum changes nothing for the existing ones. The order of a set depends on the positions of its members."""
    old_text, new_text = split_database_collation(old.source_type)[0], split_database_collation(new.source_type)[0]
    changed = InputChange(Effect.CHANGED, f"{subject} has changed to the type {without_descriptions(new_text or str(new.type).lower())}")
    if old_text is None or new_text is None:
        return None if old_text == new_text else changed
    before, after = parse_source_type(without_descriptions(old_text)), parse_source_type(without_descriptions(new_text))
    if after.collation == f"{UNKNOWN_ORDER}/{before.collation}":
        # Release 0.4 did not mark it.
        after = after._replace(collation=before.collation)
    kept = after.labels[: len(before.labels)] if before.name == "mysql set" else [label for label in after.labels if label in before.labels]
    if before != after._replace(labels=tuple(kept)):
        return changed
    return None if before == after else InputChange(Effect.WIDENED, f"{subject} has a new label")
