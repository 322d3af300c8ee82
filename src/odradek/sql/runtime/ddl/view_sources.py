"""Finds what the query of a plain or materialized view reads. Names resolve in the same order as in an ad hoc query."""

from __future__ import annotations

from dataclasses import replace

from odradek.sql.engines.adhoc.sources import UnknownSource
from odradek.sql.engines.streaming.environment import Facts
from odradek.sql.engines.views.sources import ViewSource, declared, with_wide_decimals
from odradek.sql.errors import NotSupported
from odradek.sql.language.binder.names import matching
from odradek.sql.language.catalog.catalog import Catalog, PersistentQuery
from odradek.sql.language.catalog.model import PSEUDO_NAMES, Source
from odradek.sql.language.catalog.references import SHARED_SCHEMA, expand_views, map_references, pinned, plain_view_name, star_columns
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.rows.source_rows import query_columns
from odradek.sql.language.syntax.queries import Query, SourceRef
from odradek.sql.runtime.ddl.declarations import check_column_names
from odradek.sql.runtime.ddl.view_inputs import with_earlier_columns
from odradek.sql.runtime.ddl.view_query import view_plan_of


class ViewSources:
    """`declared` collects the sources that `find` has returned. `names` and `topics` collect what `pin` has seen."""

    def __init__(self, catalog: Catalog, facts: Facts, replaced: PersistentQuery | None = None) -> None:
        """With `replaced`, an undeclared topic also fits the records that this view has read or skipped."""
        self.declared: dict[str, Source] = {}
        self.names: set[str] = set()
        self.topics: set[str] = set()
        self._catalog, self._facts = catalog, facts
        self._replaced = replaced

    def expand(self, query: Query) -> Query:
        return expand_views(query, self._catalog, self._facts.dialect, self._is_topic)

    def pin(self, query: Query) -> Query:
        """Fix what each name means. An unknown name stays, and is an error if the query uses it."""
        return map_references(query, self._pinned)

    def find(self, reference: SourceRef) -> ViewSource:
        source, is_declared = self._resolve(reference)
        if not is_declared:
            source = self._fitting_known_records(source)
            check_column_names(source.schema.columns, PSEUDO_NAMES)
            topic = declared(source, hidden=PSEUDO_NAMES | {"ROWHEADERS"})
            return replace(topic, is_declared=False, checks_numbers=self._facts.dialect.is_standard)
        self.declared[source.name] = source
        source = with_wide_decimals(source)
        row_id = [one for one in source.schema.keys if one not in source.visible_columns]
        found = declared(source, (*query_columns(source), *row_id), PSEUDO_NAMES | {one.name for one in row_id})
        layout = None if source.watermark is None else self._facts.topic(source.topic)
        return found if layout is None else replace(found, partition_count=layout.partitions)

    def _fitting_known_records(self, stream: Source) -> Source:
        if self._replaced is None or Dialect.of(self._replaced.settings) != self._facts.dialect:
            return stream
        skipped = self._facts.view_health(self._replaced.id).unreadable_offsets
        return with_earlier_columns(self._facts.resampled(stream, skipped), view_plan_of(self._replaced).view)

    def _is_topic(self, name: str) -> bool:
        return self._facts.inferred_stream(name) is not None

    def _pinned(self, reference: SourceRef) -> SourceRef:
        if (name := plain_view_name(reference, self._catalog, self._is_topic)) is None:
            try:
                source, is_declared = self._resolve(reference)
            except UnknownSource:
                return reference
            self.topics.add(source.topic)
            if not is_declared:
                return pinned(reference, source.topic, is_topic=True)
            name = source.name
        self.names.add(name)
        return replace(pinned(reference, name), columns=star_columns(name, self._catalog))

    def _resolve(self, reference: SourceRef) -> tuple[Source, bool]:
        """Return the source, and whether it is declared."""
        name, written = reference.name, reference.written or reference.name
        if reference.schema == SHARED_SCHEMA:
            message = f"Only a SELECT without EMIT can read the view {name}, because it runs with its owner's permissions."
            raise NotSupported(message, reference.position, "Its owner can share a materialized view instead.")
        known = {} if reference.is_topic else self._catalog.sources
        if reference.schema and reference.full_name in known:
            return known[reference.full_name], True
        if reference.schema:
            name = written = f"{reference.schema}.{written}"
        stream = None if name in known else self._facts.inferred_stream(written)
        if stream is not None and not self._catalog.is_view_topic(stream.topic, name):
            return stream, False
        if len(names := matching(name, known)) != 1:
            raise UnknownSource(name, f"{name} does not exist.", reference.position, self._catalog.suggestion(name))
        return known[names[0]], True
