"""Plans CREATE MATERIALIZED VIEW: finds its sources, and starts its query or its replacement. `engines.views` plans the query."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from typing import Any, Final

from odradek.sql.engines.streaming.environment import FOLLOWS_INPUT_TYPES, HAS_STANDARD_ENCODING, VIEW_PLAN, Facts, TopicInfo
from odradek.sql.engines.streaming.properties import VIEW_PROPERTIES, WithClause
from odradek.sql.engines.streaming.queries import plan_source_table
from odradek.sql.engines.views.collations import require_collations
from odradek.sql.engines.views.plan import ViewPlan
from odradek.sql.engines.views.planning import plan_view, released_plan_fault
from odradek.sql.engines.views.stored_plan import dump_plan, load_plan
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog, PersistentQuery
from odradek.sql.language.catalog.plan import Shape, Step
from odradek.sql.language.catalog.references import spelled_out, with_former_columns
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.formats.spec import PRECISIONS
from odradek.sql.language.syntax.formatting import quoted_if_needed
from odradek.sql.language.syntax.queries import Query
from odradek.sql.language.syntax.statements import CreateView
from odradek.sql.language.types.sql_types import backquoted
from odradek.sql.runtime.ddl.command import Command, NewTopic, command_id, id_part, shown_name
from odradek.sql.runtime.ddl.deleted_records import DeletedRecords
from odradek.sql.runtime.ddl.final_views import check_no_sinks_repeat, topic_retention_ms
from odradek.sql.runtime.ddl.replacing import check_input, retyping_notices, switched
from odradek.sql.runtime.ddl.source_collations import superseded_collations
from odradek.sql.runtime.ddl.topics import topic_to_create
from odradek.sql.runtime.ddl.view_bindings import inherited_bindings
from odradek.sql.runtime.ddl.view_circuits import circuit_database
from odradek.sql.runtime.ddl.view_consistency import with_consistency
from odradek.sql.runtime.ddl.view_expiry import check_expiry, expiry_warning
from odradek.sql.runtime.ddl.view_inputs import has_other_input_types, has_wider_topic_column, read_steps, retyped_columns
from odradek.sql.runtime.ddl.view_migrations import input_changes, is_outdated
from odradek.sql.runtime.ddl.view_precisions import declared_precisions
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan, view_plan_of
from odradek.sql.runtime.ddl.view_sinks import new_view_sink, placed, replacing_sink, with_topic_of
from odradek.sql.runtime.ddl.view_sources import ViewSources

# Marks the stored plans since release 0.5, whose binder knows the source types.
_HAS_TYPED_BINDER: Final = "has_typed_binder"
# Marks those whose view is bound to the identities of tables and columns.
_BINDS_IDENTITIES: Final = "binds_identities"
# Marks those whose readers have noted the times of all their records.
_NOTES_TIMES: Final = "notes_times"
_REPLAN: Final = "Run its statement again with CREATE OR REPLACE."


@dataclass(frozen=True, eq=False)
class _Maintain(Step):
    """Stands for all steps of a view. Its inputs read the declared sources."""

    reads: tuple[Step, ...]

    @property
    def inputs(self) -> tuple[Step, ...]:
        return self.reads


def create_view(statement: CreateView, text: str, catalog: Catalog, facts: Facts, number: int) -> Command:
    name, identifier = statement.name, command_id("table", statement.name, "create")
    if (existing := catalog.sources.get(name)) is not None:
        message = f"Cannot add materialized view {backquoted(name)}: A {existing.noun} with the same name already exists."
        if statement.if_not_exists:
            return Command(catalog, identifier, message, message)
        if existing.view and statement.or_replace:
            return _replace_view(statement, text, catalog, facts, number)
        if existing.view and _is_same(statement, catalog.materializing(name), catalog, facts):
            return _unchanged(name, catalog, facts.dialect)
        raise SqlError(message, statement.position, "Use CREATE OR REPLACE to change it." if existing.view else None)
    query, topic = _view_query(statement, text, catalog, facts, number)
    plan = view_plan_of(query)
    catalog, message = catalog.with_source(plan.sink, query.parents), f"Created materialized view {shown_name(name, facts.dialect)}"
    return Command(catalog, identifier, message, create_topic=topic, start=query, created=plan.sink, notices=plan.view.notices)


def _replace_view(statement: CreateView, text: str, catalog: Catalog, facts: Facts, number: int) -> Command:
    """Start a replacement, in place of a pending one. The catalog keeps the old view until the engine switches."""
    name, identifier, pending = statement.name, command_id("table", statement.name, "create"), catalog.replacement(statement.name)
    shown = shown_name(name, facts.dialect)
    # A replay must not depend on this release's comparison.
    is_new = VIEW_PLAN in facts.recorded
    if facts.replanned is not None:
        return _replan_view(statement, catalog, facts, number)
    if not is_new and _is_current(statement, pending or catalog.materializing(name), catalog, facts):
        return _unchanged(name, catalog, facts.dialect)
    stop = () if pending is None else (pending.id,)
    catalog = catalog if pending is None else catalog.without_query(pending.id)
    if not is_new and (facts.is_replay or _is_current(statement, catalog.materializing(name), catalog, facts)):
        return Command(catalog, identifier, f"Cancelled the replacement of materialized view {shown}", stop=stop)
    query, topic = _view_query(statement, text, catalog, facts, number)
    plan = view_plan_of(query)
    catalog = with_topic_of(plan.sink, catalog.sources[name].topic, topic, catalog, facts)
    if not facts.is_replay:
        catalog.check_acyclic(name, query.parents)
        check_no_sinks_repeat(name, catalog)
        check_input(query, catalog, plan.histories, DeletedRecords(facts.view_health, facts.functions))
    refresh = f"REFRESH MATERIALIZED VIEW {quoted_if_needed(name)}"
    message = f"Replacing materialized view {shown}. {refresh} waits for the switch; TERMINATE {query.id} cancels it."
    start = replace(query, kind="REPLACEMENT")
    # The old query is hidden from a user who may only read the view.
    previous = {one for old in catalog.writers(name) for one in view_plan_of(old).statement.properties}
    omitted = [one for one in ("CONSISTENCY", "RETENTION") if one in previous and one not in statement.properties]
    omitted = [name for name in omitted if name != "CONSISTENCY" or not (plan.view.transactions or plan.database)]
    notices = (*plan.view.notices, *(f"The view loses its {one}, because this statement does not set it." for one in omitted))
    notices += tuple(retyping_notices(plan, catalog))
    return Command(catalog, identifier, message, create_topic=topic, start=start, stop=stop, created=plan.sink, notices=notices)


def _replan_view(statement: CreateView, catalog: Catalog, facts: Facts, number: int) -> Command:
    """Like `_replace_view`, for the stored statement of a view or of its pending replacement. Its names keep their meaning."""
    name, pending = statement.name, catalog.replacement(statement.name)
    previous = pending or catalog.materializing(name)
    if previous is None or previous.id != facts.replanned:
        return _unchanged(name, catalog, facts.dialect)
    query, topic = _view_query(statement, previous.statement, catalog, facts, number)
    plan = view_plan_of(query)
    catalog = with_topic_of(plan.sink, view_plan_of(previous).sink.topic, topic, catalog, facts)
    if [column.name for column in plan.columns] != [column.name for column in previous.plan.columns]:
        raise SqlError("Its query has other columns now.")
    if pending is not None:
        catalog = catalog.without_query(pending.id)
    if not facts.is_replay:
        check_input(query, catalog, plan.histories, DeletedRecords(facts.view_health, facts.functions))
    stop = () if pending is None else (pending.id,)
    identifier, message = command_id("table", name, "create"), f"Planning the materialized view {name} again."
    return Command(catalog, identifier, message, create_topic=topic, start=replace(query, kind="REPLACEMENT"), stop=stop, created=plan.sink)


def _is_current(statement: CreateView, query: PersistentQuery | None, catalog: Catalog, facts: Facts) -> bool:
    if query is None or not _is_same(statement, query, catalog, facts):
        return False
    return replanning_reason(query, catalog, facts) is None and not facts.view_health(query.id).is_wrong


def replanning_reason(query: PersistentQuery, catalog: Catalog, facts: Facts) -> str | None:
    """Name what gives an unchanged statement another plan now. For `apply`, only this is drift: a rebuild does not correct bad records."""
    if (
        _is_outdated(query, catalog)
        or any(input_changes(query, catalog))
        or any(retyped_columns(query, catalog))
        or has_wider_topic_column(query, facts)
    ):
        return "input types"
    inputs = view_plan_of(query).planned_inputs.items()
    if any(name in catalog.sources and catalog.sources[name].watermark != planned.watermark for name, planned in inputs):
        return "watermarks"
    return None if view_plan_of(query).plan_warning is None else "plan"


def _is_outdated(query: PersistentQuery, catalog: Catalog) -> bool:
    return is_outdated(query, catalog) or bool(superseded_collations(query, catalog))


def _is_same(statement: CreateView, query: PersistentQuery | None, catalog: Catalog, facts: Facts) -> bool:
    """Spacing and the case of keywords do not count, but the dialect, the time zone and what each name means do."""
    if query is None or Dialect.of(query.settings) != facts.dialect:
        return False
    if _is_outdated(query, catalog):
        return False
    plan = view_plan_of(query)
    # A session without the setting does not undo it.
    if plan.view.has_watermarks and facts.idle_partition_ms() not in (None, plan.idle_partition_ms):
        return False
    known = plan.statement
    if known.is_final != statement.is_final:
        return False
    return known.properties == statement.properties and spelled_out(known.query) == ViewSources(catalog, facts).pin(statement.query)


def _unchanged(name: str, catalog: Catalog, dialect: Dialect) -> Command:
    message = f"Materialized view {backquoted(shown_name(name, dialect))} is unchanged."
    if (query := catalog.materializing(name)) is not None:
        for pending in filter(None, map(catalog.replacement, query.sources)):
            if any(retyped_columns(query, switched(catalog, pending))):
                message += f" It follows the new types of {pending.sink} when the replacement of that view has finished."
    return Command(catalog, "", message, message)


def _view_query(statement: CreateView, text: str, catalog: Catalog, facts: Facts, number: int) -> tuple[PersistentQuery, NewTopic | None]:
    """Return the query that maintains the view, and its topic if that does not exist."""
    clause, name = WithClause(statement.properties, VIEW_PROPERTIES), statement.name
    if VIEW_PLAN not in facts.recorded:
        facts.recorded[VIEW_PLAN] = _new_plan(statement, clause, catalog, facts)
    view = load_plan(facts.recorded[VIEW_PLAN])
    if source_types := facts.recorded[VIEW_PLAN].get("source_types"):
        view = replace(view, columns=tuple(replace(column, source_type=source_types.get(column.name)) for column in view.columns))
    sources = [catalog.source(one) for one in facts.recorded[VIEW_PLAN]["sources"]]
    named = ViewSources(catalog, facts)
    pinned = replace(statement, query=named.pin(statement.query), or_replace=False, if_not_exists=False)
    if facts.replanned is not None:
        pinned = replace(pinned, query=statement.query)
    # An earlier release could drop a source that only an unused CTE names.
    parents = tuple(sorted(named.names & {*catalog.plain_views, *(one.name for one in sources)}))
    if name in catalog.sources:
        sink = replacing_sink(statement, view, clause, text, catalog, facts, number)
    else:
        sink = placed(new_view_sink(statement, view, clause, text, facts), view, clause, catalog, number)
    former_layout = facts.topic(catalog.sources[name].topic) if name in catalog.sources else None
    layout = (
        facts.topic(sink.topic)
        or former_layout
        or TopicInfo(1, max((facts.existing_topic(one).replicas for one in view.topics), default=-1))
    )
    topic = topic_to_create(sink, clause, facts, layout, topic_retention_ms(view))
    if view.transactions and (topic or layout).partitions > 1:
        hint = (
            "To change PARTITIONS, also set KAFKA_TOPIC to a new topic." if name in catalog.sources else "Its sources can have any number."
        )
        raise SqlError("A view with CONSISTENCY = 'TRANSACTION' must have one partition.", hint=hint)
    # The rows of several tasks are not in order.
    sink = replace(sink, watermark=view.watermark if (topic or layout).partitions == 1 else None)
    shape = Shape(sink.schema.values, sink.schema.keys, sink.key_format, None, True)
    root = _Maintain("View", shape, tuple(plan_source_table(one).root for one in sources))
    topic_ids = facts.topic_ids([one.topic for one in sources if one.kind == "TABLE"])
    plan = ViewQueryPlan(
        root,
        view.columns,
        view=view,
        sink=sink,
        partitions=(topic or layout).partitions,
        topic_ids=topic_ids,
        histories=facts.topic_histories(view.topics),
        is_forced=clause.choice("FORCE", ("TRUE", "FALSE")) == "TRUE" and _may_force(catalog, facts),
        follows_input_types=FOLLOWS_INPUT_TYPES in facts.recorded,
        plan_warning=_plan_warning(pinned, catalog, facts) or expiry_warning(view, catalog, facts.dialect),
        follows_names=_BINDS_IDENTITIES not in facts.recorded[VIEW_PLAN],
        notes_times=_NOTES_TIMES in facts.recorded[VIEW_PLAN],
        statement=pinned,
        source_names=tuple(one.name for one in sources),
        database=circuit_database(view, catalog),
        idle_partition_ms=facts.idle_partition_ms() if view.has_watermarks else None,
    )
    if facts.replanned is not None:
        plan = replace(plan, bindings=inherited_bindings(view_plan_of(catalog.queries[facts.replanned]), sources))
    return PersistentQuery(f"VIEW_{id_part(name)}_{number}", "VIEW", text, plan.sources, name, plan, parents=parents), topic


def _may_force(catalog: Catalog, facts: Facts) -> bool:
    """FORCE accepts the losses up to its own switch, and no later ones."""
    if facts.replanned is None:
        return True
    previous = catalog.queries[facts.replanned]
    return previous.kind == "REPLACEMENT" and view_plan_of(previous).is_forced


def _plan_warning(statement: CreateView, catalog: Catalog, facts: Facts) -> str | None:
    if _HAS_TYPED_BINDER in facts.recorded[VIEW_PLAN]:
        return None
    sources = ViewSources(catalog, facts)
    with suppress(SqlError):
        if fault := released_plan_fault(sources.expand(statement.query), sources.find, facts.functions):
            return f"the view's rows may be wrong: an earlier release has planned it, and {fault}. {_REPLAN}"
    return None


def _new_plan(statement: CreateView, clause: WithClause, catalog: Catalog, facts: Facts) -> dict[str, Any]:
    """Return the stored plan, with the names of the declared sources. A replay does not call this."""
    replaced = catalog.materializing(statement.name)
    sources = ViewSources(catalog, facts, replaced)
    kept_key = [one.name for one in old.schema.keys] if (old := catalog.sources.get(statement.name)) else []
    query = sources.expand(statement.query if facts.replanned is None else with_former_columns(statement.query, catalog))
    retention_ms, may_have_state = clause.duration_ms("RETENTION"), facts.view_may_have_state
    is_new = facts.replanned is None and not facts.is_replay
    view = plan_view(
        query,
        sources.find,
        facts.functions,
        retention_ms=retention_ms,
        is_final=statement.is_final,
        kept_key=kept_key,
        keeps_first_rules=may_have_state,
        rejects_differences=is_new and facts.dialect.is_standard,
    )
    require_collations(view)
    if not may_have_state and facts.replanned is None:
        check_expiry(statement, view, catalog, facts.dialect)
    if facts.replanned is not None or (replaced is not None and _has_new_input_types(replaced, view, catalog)):
        facts.recorded[FOLLOWS_INPUT_TYPES] = True
    reads = read_steps(view)
    for step in reads:
        step.source.definition.check_captured([column.name for column in step.columns])
    previous = None if facts.replanned is None else view_plan_of(catalog.queries[facts.replanned])
    if previous is None or previous.view.transactions or (previous.database and not circuit_database(view, catalog)):
        view = with_consistency(view, old, clause, catalog, facts)
    stored = dump_plan(view) | {"sources": list(sources.declared), _HAS_TYPED_BINDER: True}
    if facts.replanned is None or not view_plan_of(catalog.queries[facts.replanned]).follows_names:
        stored[_BINDS_IDENTITIES] = True
    if not may_have_state and not facts.is_replay:
        stored[_NOTES_TIMES] = True
    if source_types := {column.name: column.source_type for column in view.columns if column.source_type}:
        stored["source_types"] = source_types
    if facts.dialect.is_standard and old is None and not may_have_state and "ENCODING" not in clause:
        stored[HAS_STANDARD_ENCODING] = True
    stored[PRECISIONS] = declared_precisions(sources.pin(statement.query) if facts.replanned is None else statement.query, view, catalog)
    return stored


def _has_new_input_types(replaced: PersistentQuery, view: ViewPlan, catalog: Catalog) -> bool:
    return has_other_input_types(view_plan_of(replaced).view, view) or any(retyped_columns(replaced, catalog))


@contextmanager
def suggesting_view(query: Query, catalog: Catalog, facts: Facts) -> Iterator[None]:
    """If the block rejects a streaming query that a view supports, add that to the error's hint."""
    try:
        yield
    except SqlError as error:
        with suppress(SqlError):
            if query.emit != "FINAL" and not facts.is_replay:
                plan_view(replace(query, emit=None), ViewSources(catalog, facts).find, facts.functions)
                error.hint = " ".join(filter(None, [error.hint, "CREATE MATERIALIZED VIEW can keep this query's result up to date."]))
        raise
