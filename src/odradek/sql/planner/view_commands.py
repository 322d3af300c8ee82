"""Plans CREATE MATERIALIZED VIEW: finds its sources, and defines its table and its topic. `sql.views` plans the query itself."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from typing import Any

from odradek.sql.adhoc.names import matching
from odradek.sql.adhoc.sources import UnknownSource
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
from odradek.sql.planner.source_rows import query_columns
from odradek.sql.planner.topics import topic_to_create
from odradek.sql.syntax.formatting import format_query
from odradek.sql.syntax.queries import Query, SourceRef
from odradek.sql.syntax.statements import CreateView
from odradek.sql.types.schema import Column
from odradek.sql.types.sql_types import backquoted
from odradek.sql.views.plan import ViewPlan
from odradek.sql.views.planning import plan_view
from odradek.sql.views.sources import ViewSource, declared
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
    # The ids that its tables' topics and the command topic had at its creation.
    topic_ids: Mapping[str, str] = field(default_factory=dict, compare=False)

    @property
    def topics(self) -> tuple[str, ...]:
        return tuple(self.view.topics)

    def explain(self, counts: Mapping[str, int] | None = None) -> str:
        return self.view.explain(counts)

    def build(
        self, application_id: str, settings: Mapping[str, Any], env: Environment, *, log: Callable[[ProcessingFailure], None]
    ) -> RunnableView:
        return build_view(self.view, self.sink, self.partitions, application_id, settings, env, log=log)


class _Sources:
    """Resolves names in the same order as an ad hoc query, and collects the declared sources that it has found."""

    def __init__(self, catalog: Catalog, facts: Facts) -> None:
        self.declared: dict[str, Source] = {}
        self._catalog, self._facts = catalog, facts

    def find(self, reference: SourceRef) -> ViewSource:
        name, written, known = reference.name, reference.written or reference.name, self._catalog.sources
        if reference.schema is not None:
            name = written = f"{reference.schema}.{written}"
        stream = None if name in known else self._facts.inferred_stream(written)
        if stream is not None and not self._catalog.is_view_topic(stream.topic, name):
            check_column_names(stream.schema.columns, PSEUDO_NAMES)
            found = declared(stream, hidden=PSEUDO_NAMES | {"ROWHEADERS"})
            return replace(found, is_declared=False)
        if len(names := matching(name, known)) != 1:
            raise UnknownSource(f"{name} does not exist.", reference.position, self._catalog.suggestion(name))
        source = self.declared[names[0]] = known[names[0]]
        row_id = [one for one in source.schema.keys if one not in source.visible_columns]
        return declared(source, (*query_columns(source), *row_id), PSEUDO_NAMES | {one.name for one in row_id})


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
    sink = _sink(statement, view, clause, text, facts)
    if sink.topic in view.topics or any(one.topic == sink.topic for one in catalog.sources.values()):
        raise SqlError(f"A view needs its own topic, but {sink.topic} is in use.", hint="Choose another name, or set KAFKA_TOPIC.")
    layout = facts.topic(sink.topic) or TopicInfo(1, max((facts.existing_topic(one).replicas for one in view.topics), default=-1))
    topic = topic_to_create(sink, clause, facts, layout)
    shape = Shape(sink.schema.values, sink.schema.keys, sink.key_format, None, True)
    root = _Maintain("View", shape, tuple(plan_source_table(one).root for one in sources))
    topic_ids = facts.topic_ids([one.topic for one in sources if one.kind == "TABLE"])
    plan = ViewQueryPlan(root, view.columns, view=view, sink=sink, partitions=(topic or layout).partitions, topic_ids=topic_ids)
    return Command(
        catalog.with_source(sink, plan.sources),
        identifier,
        f"Created materialized view {name}",
        create_topic=topic,
        start=PersistentQuery(f"VIEW_{id_part(name)}_{number}", "VIEW", text, plan.sources, name, plan),
        created=sink,
        notices=tuple(view.notices),
    )


def _new_plan(statement: CreateView, clause: WithClause, catalog: Catalog, facts: Facts) -> dict[str, Any]:
    """Return the stored plan, with the names of the declared sources. A replay does not call this."""
    sources = _Sources(catalog, facts)
    view = plan_view(statement.query, sources.find, facts.functions, retention_ms=clause.duration_ms("RETENTION"))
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
                plan_view(replace(query, emit=None), _Sources(catalog, facts).find, facts.functions)
                error.hint = " ".join(filter(None, [error.hint, "CREATE MATERIALIZED VIEW can keep this query's result up to date."]))
        raise
