"""Plans CREATE MATERIALIZED VIEW: finds its sources, and defines its table and its topic. `sql.views` plans the query itself."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from typing import Any

from odradek.sql.catalog.catalog import Catalog, PersistentQuery
from odradek.sql.catalog.model import PSEUDO_NAMES, Source, ViewInfo
from odradek.sql.catalog.plan import QueryPlan, Shape, Step
from odradek.sql.errors import SqlError
from odradek.sql.formats.spec import FormatSpec
from odradek.sql.planner.command import Command, command_id, id_part
from odradek.sql.planner.declarations import check_column_names
from odradek.sql.planner.environment import VIEW_PLAN, Environment, Facts, TopicInfo
from odradek.sql.planner.processing_log import ProcessingFailure
from odradek.sql.planner.properties import VIEW_PROPERTIES, WithClause, part_name
from odradek.sql.planner.queries import plan_source_table
from odradek.sql.planner.topics import topic_to_create
from odradek.sql.planner.view_sources import ViewSources
from odradek.sql.syntax.formatting import format_query
from odradek.sql.syntax.queries import Query
from odradek.sql.syntax.statements import CreateView
from odradek.sql.types.schema import Column
from odradek.sql.types.sql_types import backquoted
from odradek.sql.views.plan import ViewPlan
from odradek.sql.views.planning import plan_view
from odradek.sql.views.stored_plan import dump_plan, load_plan
from odradek.sql.views.topology import RunnableView, build_view


@dataclass(frozen=True, eq=False)
class _Maintain(Step):
    """Stands for all steps of a view. Its inputs read the declared sources."""

    reads: tuple[Step, ...]

    @property
    def inputs(self) -> tuple[Step, ...]:
        return self.reads


@dataclass(frozen=True, kw_only=True)
class ViewQueryPlan(QueryPlan):
    """A view as a persistent query. `partitions` divides its state, and so never changes."""

    view: ViewPlan
    sink: Source
    partitions: int
    # These two follow renames, unlike the names in `view`. The statement's names are pinned.
    statement: CreateView
    source_names: tuple[str, ...]
    # The ids that its tables' topics and the command topic had at its creation.
    topic_ids: Mapping[str, str] = field(default_factory=dict, compare=False)

    @property
    def sources(self) -> tuple[str, ...]:
        return self.source_names

    @property
    def topics(self) -> tuple[str, ...]:
        return tuple(self.view.topics)

    def explain(self, counts: Mapping[str, int] | None = None) -> str:
        return self.view.explain(counts)

    def build(
        self, application_id: str, settings: Mapping[str, Any], env: Environment, *, log: Callable[[ProcessingFailure], None]
    ) -> RunnableView:
        return build_view(self.view, self.sink, self.partitions, application_id, settings, env, log=log)


def create_view(statement: CreateView, text: str, catalog: Catalog, facts: Facts, number: int) -> Command:
    clause, name = WithClause(statement.properties, VIEW_PROPERTIES), statement.name
    identifier = command_id("table", name, "create")
    if (existing := catalog.sources.get(name)) is not None:
        message = f"Cannot add materialized view {backquoted(name)}: A {existing.noun} with the same name already exists."
        if statement.if_not_exists:
            return Command(catalog, identifier, message, message)
        hint = f"Its state belongs to its query, so it cannot be replaced. Run DROP MATERIALIZED VIEW {name} first, or use a new name."
        raise SqlError(message, statement.position, hint if existing.view else None)
    if VIEW_PLAN not in facts.recorded:
        facts.recorded[VIEW_PLAN] = _new_plan(statement, clause, catalog, facts)
    view = load_plan(facts.recorded[VIEW_PLAN])
    sources = [catalog.source(one) for one in facts.recorded[VIEW_PLAN]["sources"]]
    named = ViewSources(catalog, facts)
    pinned = replace(statement, query=named.pin(statement.query), or_replace=False, if_not_exists=False)
    # An earlier release could drop a source that only an unused CTE names.
    parents = tuple(sorted(named.names & {*catalog.plain_views, *(one.name for one in sources)}))
    sink = _sink(statement, view, clause, text, facts)
    if "KAFKA_TOPIC" not in clause and any(
        one.topic == sink.topic and one.view and one.view.is_renamed for one in catalog.sources.values()
    ):
        sink = replace(sink, topic=f"{sink.topic}_{number}")
    if sink.topic in view.topics or any(one.topic == sink.topic for one in catalog.sources.values()):
        raise SqlError(f"A view needs its own topic, but {sink.topic} is in use.", hint="Choose another name, or set KAFKA_TOPIC.")
    layout = facts.topic(sink.topic) or TopicInfo(1, max((facts.existing_topic(one).replicas for one in view.topics), default=-1))
    topic = topic_to_create(sink, clause, facts, layout)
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
        statement=pinned,
        source_names=tuple(one.name for one in sources),
    )
    return Command(
        catalog.with_source(sink, parents),
        identifier,
        f"Created materialized view {name}",
        create_topic=topic,
        start=PersistentQuery(f"VIEW_{id_part(name)}_{number}", "VIEW", text, plan.sources, name, plan, parents=parents),
        created=sink,
        notices=tuple(view.notices),
    )


def _new_plan(statement: CreateView, clause: WithClause, catalog: Catalog, facts: Facts) -> dict[str, Any]:
    """Return the stored plan, with the names of the declared sources. A replay does not call this."""
    sources = ViewSources(catalog, facts)
    view = plan_view(sources.expand(statement.query), sources.find, facts.functions, retention_ms=clause.duration_ms("RETENTION"))
    return dump_plan(view) | {"sources": list(sources.declared)}


def _sink(statement: CreateView, view: ViewPlan, clause: WithClause, text: str, facts: Facts) -> Source:
    def spec(columns: Sequence[Column], is_key: bool) -> FormatSpec:
        """These formats keep NULL. A key is always a record, because its only column can be NULL too."""
        name = clause.choice("FORMAT" if "FORMAT" in clause else f"{part_name(is_key)}_FORMAT", ("JSON", "AVRO", "JSON_SR")) or "JSON"
        found = FormatSpec(name, clause.format_properties(name, is_key, statement.name))
        facts.formats.validate(found, columns, is_key)
        return found

    check_column_names(view.schema.columns, PSEUDO_NAMES)
    topic = clause.text("KAFKA_TOPIC") or (facts.setting("ksql.output.topic.name.prefix") or "") + statement.name
    sink = Source(statement.name, "TABLE", view.schema, topic, spec(view.schema.keys, True), spec(view.columns, False), statement=text)
    return replace(sink, is_read_only=True, is_derived=True, view=ViewInfo(format_query(statement.query), view.columns))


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
