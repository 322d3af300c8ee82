"""Defines the table of a materialized view, and decides its topic and its formats."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace

from odradek.sql.engines.streaming.environment import FOLLOWS_INPUT_TYPES, HAS_STANDARD_ENCODING, MOVES_VIEW, VIEW_PLAN, Facts
from odradek.sql.engines.streaming.properties import WithClause, part_name
from odradek.sql.engines.views.event_time.steps import final_retention_ms
from odradek.sql.engines.views.plan import ViewPlan
from odradek.sql.errors import NeedsOtherStatement, SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import PSEUDO_NAMES, Source, ViewInfo
from odradek.sql.language.formats.codecs import QUOTES_DOCUMENTS
from odradek.sql.language.formats.spec import ENCODING, PRECISIONS, FormatSpec
from odradek.sql.language.formats.view_encoding import PORTABLE_PRECISION
from odradek.sql.language.syntax.formatting import format_query
from odradek.sql.language.syntax.statements import CreateView
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import is_standard_only
from odradek.sql.runtime.ddl.command import NewTopic
from odradek.sql.runtime.ddl.declarations import check_column_names
from odradek.sql.runtime.ddl.replacing import inherited_sink, states_standard_encoding, topic_conflict
from odradek.sql.runtime.ddl.view_query import view_plan_of


def new_view_sink(statement: CreateView, view: ViewPlan, clause: WithClause, text: str, facts: Facts, old: Source | None = None) -> Source:
    """`old` has the default formats."""
    is_standard = states_standard_encoding(clause)
    if is_standard is None:
        is_standard = HAS_STANDARD_ENCODING in facts.recorded[VIEW_PLAN] if old is None else old.value_format.has_standard_encoding
    precisions: dict[str, int] | None = facts.recorded[VIEW_PLAN].get(PRECISIONS)

    def spec(columns: Sequence[Column], is_key: bool) -> FormatSpec:
        """These formats keep NULL. A key is always a record, because its only column can be NULL too."""
        name = clause.choice("FORMAT" if "FORMAT" in clause else f"{part_name(is_key)}_FORMAT", ("JSON", "AVRO", "JSON_SR"))
        if name is None and old is not None:
            name = (old.key_format if is_key else old.value_format).name
        name = name or "JSON"
        properties = clause.format_properties(name, is_key, statement.name)
        if name == "JSON" and (is_standard or any(is_standard_only(one.type) for one in columns)):
            properties[QUOTES_DOCUMENTS] = "true"
        if is_standard:
            properties[ENCODING] = "standard"
        if name == "AVRO" and precisions is not None:
            # A key contains the id of its schema, so that schema must outlast a migration that raises a precision.
            least = PORTABLE_PRECISION if is_key else 1
            properties[PRECISIONS] = json.dumps({column: max(precision, least) for column, precision in precisions.items()})
        found = FormatSpec(name, properties)
        facts.formats.validate(found, columns, is_key)
        return found

    check_column_names(view.schema.columns, PSEUDO_NAMES)
    topic = clause.text("KAFKA_TOPIC") or (facts.setting("ksql.output.topic.name.prefix") or "") + statement.name
    sink = Source(statement.name, "TABLE", view.schema, topic, spec(view.schema.keys, True), spec(view.columns, False), statement=text)
    has_expiring_rows = final_retention_ms(view.steps) is not None
    info = ViewInfo(format_query(statement.query), view.columns, is_final=statement.is_final, has_expiring_rows=has_expiring_rows)
    return replace(sink, is_read_only=True, is_derived=True, view=info)


def placed(sink: Source, view: ViewPlan, clause: WithClause, catalog: Catalog, number: int) -> Source:
    """Decide the topic of a new view. A renamed view keeps its topics, so the next view with its former name needs another."""
    renamed = [source for source in catalog.sources.values() if source.view and source.view.is_renamed]
    if "KAFKA_TOPIC" not in clause and any(sink.topic in (source.topic, *source.other_topics) for source in renamed):
        sink = replace(sink, topic=f"{sink.topic}_{number}")
    _check_topic_unused(sink, view, catalog)
    return sink


def _check_topic_unused(sink: Source, view: ViewPlan, catalog: Catalog) -> None:
    others = [source for source in catalog.sources.values() if source.name != sink.name and not source.is_detached]
    if sink.topic in view.topics or any(sink.topic in (source.topic, *source.other_topics) for source in others):
        raise SqlError(f"A view needs its own topic, but {sink.topic} is in use.", hint="Choose another name, or set KAFKA_TOPIC.")


def replacing_sink(
    statement: CreateView, view: ViewPlan, clause: WithClause, text: str, catalog: Catalog, facts: Facts, number: int
) -> Source:
    """A replacement keeps the view's topic if it can. Its consumers cannot follow a move, so a migration never causes one."""
    current = old = catalog.sources[statement.name]
    may_move = True
    if facts.replanned is not None:
        previous = view_plan_of(catalog.queries[facts.replanned])
        old = previous.sink
        inputs = previous.planned_inputs.items()
        may_move = any(
            planned.view and name in catalog.sources and catalog.sources[name].topic != planned.topic for name, planned in inputs
        )
    new, topic, stated = new_view_sink(statement, view, clause, text, facts, old), facts.topic(old.topic), clause.text("KAFKA_TOPIC")
    conflict = topic_conflict(old, new, topic.partitions if topic else 1, follows_input_types=FOLLOWS_INPUT_TYPES in facts.recorded)
    if any(source.view and source.view.is_final for source in (current, new)):
        conflict = conflict or "the rows of EMIT ON WINDOW CLOSE"
    if current.topic in view.topics:
        raise SqlError(f"The view {new.name} cannot read its own topic, because it would depend on itself.")
    if conflict is not None and (stated == old.topic or not may_move):
        hint = "Set KAFKA_TOPIC to a new topic or omit it, and the view moves there."
        raise SqlError(f"A replacement cannot change {conflict} in the topic {old.topic}.", hint=hint)
    if conflict is None and stated in (None, old.topic):
        new = inherited_sink(old, new, clause)
    else:
        new = replace(new, topic=stated or f"{new.topic}_{number}")
        _check_topic_unused(new, view, catalog)
        followers = {new.name, *(query.sink for query in catalog.readers(new.name))}
        if others := [name for name in catalog.users_of(old.topic) if name not in followers]:
            message = f"The view {new.name} cannot leave the topic {old.topic}, which {', '.join(others)} would keep reading."
            raise NeedsOtherStatement(message, hint="Drop that, or let it read the view by its name.")
    assert current.view is not None, "it is a materialized view"
    return replace(new, view=new.view and replace(new.view, is_renamed=current.view.is_renamed))


def with_topic_of(sink: Source, former_topic: str, missing: NewTopic | None, catalog: Catalog, facts: Facts) -> Catalog:
    """Reserve the topic to which a replacement moves its view."""
    if sink.topic != former_topic:
        facts.recorded[MOVES_VIEW] = True
        view = catalog.sources[sink.name]
        return catalog.with_source(replace(view, other_topics=view.other_topics | {sink.topic}))
    if missing is not None:
        raise NeedsOtherStatement(f"The view's topic {missing.name} was deleted.", hint="Drop the view and create it again.")
    return catalog
