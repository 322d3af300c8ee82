"""Lets views follow the labels of an enum. In PostgreSQL, a constant in a view means a label, whatever its text is later.

Only the binder knows which strings are such constants. So the server that writes a source's command finds them, and a replay only applies
their new texts. To tell two enums with equal labels apart, that server binds the queries with a *marker* as the last label of each enum.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import UTC
from functools import partial
from typing import Any, Final, final

import msgspec

from odradek.changes.source_types import parse_source_type, split_database_collation, with_database_collation
from odradek.sql.engines.streaming.environment import Environment, Facts
from odradek.sql.engines.views.planning import result_columns
from odradek.sql.engines.views.sources import ViewSource
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog, PersistentQuery
from odradek.sql.language.catalog.databases import SourceChange, TableDefinition
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.references import with_former_columns
from odradek.sql.language.functions.standard import text_forms
from odradek.sql.language.syntax.expressions import Literal
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.syntax.queries import Query, SourceRef
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.language.types.sql_types import STRING, ArrayType
from odradek.sql.runtime.ddl.time_literals import observed_texts, with_texts
from odradek.sql.runtime.ddl.view_bindings import with_stored_query
from odradek.sql.runtime.ddl.view_inputs import read_steps
from odradek.sql.runtime.ddl.view_migrations import UNKNOWN_LABELS
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan, view_plan_of
from odradek.sql.runtime.ddl.view_sources import ViewSources

# No label has this character.
_MARKER_START: Final = "\0"


def with_renamed_labels(change: SourceChange, catalog: Catalog, environment: Environment) -> SourceChange:
    """Add what a command means for the views that use a renamed label. This can block on the registry."""
    probe = _Probe(change, catalog, environment)
    if not probe.renamed:
        return change
    fed = {name for table in catalog.tables_of(change.source) for name in catalog.downstream(table.name)}
    of_views: dict[str, dict[str, str] | None] = {}
    of_queries: dict[str, dict[str, str] | None] = {}
    for name in sorted(fed & catalog.plain_views.keys()):
        view = catalog.plain_views[name]
        if (texts := probe.new_texts(view.query, view.dialect.settings)) != {}:
            of_views[name] = texts
    for query in catalog.queries.values():
        if query.sink in fed and isinstance(query.plan, ViewQueryPlan) and probe.reads_renamed_label(query):
            of_queries[query.id] = probe.new_texts(query.plan.statement.query, query.settings)
    return msgspec.structs.replace(change, relabeled_views=of_views, relabeled_queries=of_queries)


@final
class _Probe:
    """`renamed` has the new texts of each enum's labels, by its marker and their former texts."""

    def __init__(self, change: SourceChange, catalog: Catalog, environment: Environment) -> None:
        self._catalog, self._environment = catalog, replace(environment, infer_stream=self._planned_stream)
        self._database = catalog.databases[change.source]
        # A label's id is unique in its database, so this also covers a table that the same command renames.
        current = {label_id: text for table in change.changed for ids in _label_ids(table).values() for text, label_id in ids.items()}
        self.renamed: dict[str, dict[str, str]] = {}
        self._texts: dict[str, Iterable[str]] = {}
        for table in self._database.tables.values():
            for ids in _label_ids(table).values():
                self._texts[_marker(ids)] = ids
                texts = {text: current[label_id] for text, label_id in ids.items() if current.get(label_id, text) != text}
                # Another command may have declared the first of the enum's tables, and has then changed the constants.
                if texts and not self._is_known(ids, current):
                    self.renamed[_marker(ids)] = texts
        self._markers: dict[str, dict[str, str]] = {}

    def _is_known(self, ids: Mapping[str, str], current: Mapping[str, str]) -> bool:
        wanted = {current.get(label_id, text): label_id for text, label_id in ids.items()}
        tables = self._database.tables.values()
        return any(wanted.items() <= known.items() for table in tables for known in _label_ids(table).values())

    def _planned_stream(self, topic: str) -> Source | None:
        """An undeclared topic, as a view reads it."""
        plans = (query.plan.view for query in self._catalog.queries.values() if isinstance(query.plan, ViewQueryPlan))
        sources = (step.source for plan in plans for step in read_steps(plan))
        return next((source.definition for source in sources if not source.is_declared and source.topic == topic), None)

    def reads_renamed_label(self, query: PersistentQuery) -> bool:
        plan = view_plan_of(query)
        for name in plan.planned_inputs:
            binding = plan.bindings.get(name)
            current_names = {} if binding is None else {column.name: column.current for column in binding.columns}
            try:
                markers = self._markers_of(name if binding is None else binding.table)
            except SqlError:
                return True
            if any(markers.get(current_names.get(column.name, column.name)) in self.renamed for column in plan.used_columns(name)):
                return True
        return False

    def new_texts(self, query: Query, settings: Mapping[str, Any]) -> dict[str, str] | None:
        """The texts of the constants that have a renamed label, for `with_texts`. None if the query may have one, but cannot be bound."""
        strings = [node.value for node in nodes_of(query) if isinstance(node, Literal) and isinstance(node.value, str)]
        if not any(text in renamed or _renamed_array(text, renamed) != text for renamed in self.renamed.values() for text in strings):
            return {}
        try:
            observed = observed_texts(query, partial(self._columns, settings=settings), lambda text: bool(text.labels))
        except SqlError:
            return None
        texts = {}
        for key, text in observed.items():
            if (renamed := self.renamed.get(text.labels[-1])) is None:
                continue
            new_text = _renamed_array(text, renamed) if text.is_label_array else renamed.get(text, text)
            if new_text != text:
                texts[key] = new_text
        return texts

    def _columns(self, query: Query, settings: Mapping[str, Any]) -> tuple[Column, ...]:
        """Raises SqlError."""
        facts = Facts(replace(self._environment, settings=settings))
        sources = ViewSources(self._catalog, facts)

        def find(reference: SourceRef) -> ViewSource:
            source = sources.find(reference)
            markers = self._markers_of(source.name) if source.is_declared else {}
            return replace(source, columns=[self._marked(column, markers.get(column.name)) for column in source.columns])

        return result_columns(sources.expand(with_former_columns(query, self._catalog)), find, facts.functions)

    def _marked(self, column: Column, marker: str | None) -> Column:
        """A view that has yet to follow an earlier rename lacks some of the table's labels."""
        if marker is None or not _labels(column):
            return column
        labels = dict.fromkeys((*_labels(column), *self._texts.get(marker, ()), marker))
        return replace(_with_labels(column, tuple(labels)), has_all_labels=False)

    def _markers_of(self, name: str) -> dict[str, str]:
        """By column, for a table or a materialized view. Raises SqlError."""
        if name not in self._markers:
            source, query = self._catalog.sources.get(name), self._catalog.materializing(name)
            markers = {}
            if source is not None and source.upstream is not None and source.database == self._database.name:
                table = self._database.tables.get(source.upstream.collection)
                markers = {field.upper(): _marker(ids) for field, ids in _label_ids(table).items()}
            elif query is not None and isinstance(query.plan, ViewQueryPlan) and any(map(_labels, query.plan.columns)):
                columns = self._columns(query.plan.statement.query, query.settings)
                markers = {column.name: labels[-1] for column in columns if (labels := _labels(column))}
                markers = {column: marker for column, marker in markers.items() if marker.startswith(_MARKER_START)}
            self._markers[name] = markers
        return self._markers[name]


def _label_ids(table: TableDefinition | None) -> Mapping[str, Mapping[str, str]]:
    return {} if table is None or table.identity is None else table.identity.labels


def _marker(ids: Mapping[str, str]) -> str:
    """Labels cannot be dropped, so the oldest one identifies its enum."""
    return _MARKER_START + min(ids.values(), key=lambda label_id: (len(label_id), label_id))


def _renamed_array(text: str, renamed: Mapping[str, str]) -> str:
    with suppress(ValueError):
        labels = text_forms.parser(ArrayType(STRING), UTC)(text)
        if not renamed.keys().isdisjoint(labels):
            return text_forms.formatter(ArrayType(STRING), UTC)([renamed.get(label, label) for label in labels])
    return text


def _labels(column: Column) -> tuple[str, ...]:
    source_type, _ = split_database_collation(column.source_type)
    return () if source_type is None else parse_source_type(source_type).labels


def _with_labels(column: Column, labels: tuple[str, ...]) -> Column:
    source_type, collation = split_database_collation(column.source_type)
    kind = parse_source_type(source_type or "")._replace(labels=labels)
    return replace(column, source_type=with_database_collation(str(kind), collation))


def with_new_texts(catalog: Catalog, change: SourceChange) -> Catalog:
    """Apply what `with_renamed_labels` has found."""
    for name, texts in change.relabeled_views.items():
        view = catalog.plain_views[name]
        view = (
            replace(view, problem=view.problem or UNKNOWN_LABELS) if texts is None else replace(view, query=with_texts(view.query, texts))
        )
        catalog = replace(catalog, plain_views={**catalog.plain_views, name: view})
    for query_id, texts in change.relabeled_queries.items():
        query = catalog.queries[query_id]
        plan = replace(view_plan_of(query), has_renamed_labels=True)
        if texts is None:
            plan = replace(plan, has_unknown_labels=True)
        catalog = with_stored_query(catalog, replace(query, plan=plan), partial(with_texts, texts=texts or {}))
    return catalog


def with_added_labels(before: Catalog, after: Catalog, database: str) -> Catalog:
    """Give the columns of views the new labels of their tables, because a view returns such a label before it is planned again."""
    for table in after.tables_of(database):
        old = before.sources.get(table.name)
        if old is None or old is table:
            continue
        grown = {}
        for column in old.schema.columns:
            new = table.schema.column(column.name)
            former_labels, labels = _labels(column), () if new is None else _labels(new)
            if former_labels and former_labels != labels and tuple(label for label in labels if label in former_labels) == former_labels:
                grown[former_labels] = labels
        for name in after.downstream(table.name, with_replacements=False) if grown else ():
            if name in after.sources:
                after = after.with_source(_with_grown_labels(after.sources[name], grown))
    return after


def _with_grown_labels(source: Source, grown: Mapping[tuple[str, ...], tuple[str, ...]]) -> Source:
    def updated(columns: Iterable[Column]) -> tuple[Column, ...]:
        return tuple(_with_labels(column, grown[_labels(column)]) if _labels(column) in grown else column for column in columns)

    if source.view is None or grown.keys().isdisjoint(map(_labels, source.view.columns)):
        return source
    return replace(source, schema=Schema(updated(source.schema.columns)), view=replace(source.view, columns=updated(source.view.columns)))
