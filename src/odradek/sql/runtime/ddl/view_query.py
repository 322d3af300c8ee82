"""A materialized view as a persistent query."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from odradek.sql.engines.streaming.environment import Environment, TopicHistory
from odradek.sql.engines.streaming.processing_log import ProcessingFailure
from odradek.sql.engines.views.plan import ReadStep, ViewPlan
from odradek.sql.engines.views.topology import RunnableView, build_view
from odradek.sql.language.catalog.catalog import PersistentQuery
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.plan import QueryPlan, Read
from odradek.sql.language.syntax.queries import TableBinding
from odradek.sql.language.syntax.statements import CreateView
from odradek.sql.language.types.schema import Column


@dataclass(frozen=True, kw_only=True)
class ViewQueryPlan(QueryPlan):
    """`partitions` divides its state, and so never changes."""

    view: ViewPlan
    sink: Source
    partitions: int
    # These two follow renames, unlike the names in `root`. The statement's names are pinned.
    statement: CreateView
    source_names: tuple[str, ...]
    # The ids that its tables' topics and the command topic had at its creation.
    topic_ids: Mapping[str, str] = field(default_factory=dict, compare=False)
    # Its topics at its creation, and whether it may replace a view although they have lost records.
    histories: Mapping[str, TopicHistory] = field(default_factory=dict, compare=False)
    is_forced: bool = False
    # Whether it replaces a view whose input types have changed, and may therefore change its own.
    follows_input_types: bool = False
    # Set if an earlier release has planned the view wrongly.
    plan_warning: str | None = field(default=None, compare=False)
    # What the tables of database sources have become since it was planned, by their names at that time.
    bindings: Mapping[str, TableBinding] = field(default_factory=dict, compare=False)
    # Whether it was created by release 0.5 or earlier, whose views are bound to names.
    follows_names: bool = field(default=False, compare=False)
    # Whether its readers have had `read_times` from their first record, which they lacked before release 0.8.
    notes_times: bool = field(default=False, compare=False)
    # Whether the database has renamed a label of an enum that it reads, and whether its statement may still have the former text.
    has_renamed_labels: bool = False
    has_unknown_labels: bool = False
    # The source in whose circuit it runs. Without one, it is a Streams application.
    database: str | None = None
    # The setting watermark.idle.partition.ms, if it was given and the view has watermarks.
    idle_partition_ms: str | None = field(default=None, compare=False)

    @cached_property
    def planned_inputs(self) -> dict[str, Source]:
        """The declared inputs as they were when it was planned, by their names in `sources`."""
        reads = (next(step for step in root.walk() if isinstance(step, Read)) for root in self.root.inputs)
        return {name: step.source for name, step in zip(self.sources, reads, strict=True)}

    def used_columns(self, name: str) -> list[Column]:
        """The columns that it reads from one of `planned_inputs`."""
        steps = [step for step in self.view.steps if isinstance(step, ReadStep) and step.source.is_declared and step.source.name == name]
        used = {column.name for step in steps for column in step.columns}
        return [column for column in self.planned_inputs[name].schema.columns if column.name in used]

    @property
    def sources(self) -> tuple[str, ...]:
        return self.source_names

    @property
    def topics(self) -> tuple[str, ...]:
        return tuple(self.view.topics)

    def explain(self, counts: Mapping[str, int] | None = None) -> str:
        return self.view.explain(counts)

    def build(
        self,
        application_id: str,
        settings: Mapping[str, Any],
        env: Environment,
        *,
        log: Callable[[ProcessingFailure], None],
        staging_topic: str | None = None,
    ) -> RunnableView:
        runnable = build_view(self.view, self.sink, self.partitions, application_id, settings, env, log=log, staging_topic=staging_topic)
        tables = [step.source for step in self.root.walk() if isinstance(step, Read)]
        runnable.app.topology().cataloged_topics.update(table.topic for table in tables if table.upstream is not None)
        return runnable


def view_plan_of(query: PersistentQuery) -> ViewQueryPlan:
    assert isinstance(query.plan, ViewQueryPlan)
    return query.plan
