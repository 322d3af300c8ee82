"""Plans RENAME. Only names change: a view or a plain table keeps its topic and its query id, and the views that read it follow it."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace

from odradek.sql.engines.views.plan import ReadStep, ViewPlan
from odradek.sql.engines.views.stored_plan import dump_plan, load_plan
from odradek.sql.errors import NeedsOtherStatement, NotFound, SqlError
from odradek.sql.language.catalog.catalog import Catalog, PersistentQuery
from odradek.sql.language.catalog.references import map_references, pinned
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.syntax.formatting import format_query, format_statement
from odradek.sql.language.syntax.queries import Query, SourceRef
from odradek.sql.language.syntax.statements import RenameView
from odradek.sql.language.types.sql_types import backquoted
from odradek.sql.runtime.ddl.command import Command, command_id, shown_name
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan


def rename_view(statement: RenameView, catalog: Catalog, dialect: Dialect) -> Command:
    old, new, identifier = statement.name, statement.new_name, command_id("view", statement.name, "alter")
    if (noun := catalog.noun(old)) is None:
        message = f"{old} does not exist."
        if not statement.if_exists:
            raise NotFound(old, message, statement.position, catalog.suggestion(old))
        return Command(catalog, identifier, message, message)
    if old in catalog.sources and catalog.sources[old].is_plain_table:
        noun = "table"
        for query in catalog.queries.values():
            if old in (query.sink, *query.sources) and not isinstance(query.plan, ViewQueryPlan):
                raise SqlError(f"Cannot rename the table {old}: the query {query.id} uses it.", hint="Terminate that query first.")
    elif noun not in ("view", "materialized view"):
        raise SqlError(f"Cannot rename the {noun} {old}: only views can be renamed.", hint="Declare its topic again under the new name.")
    if statement.noun not in (noun, "table"):
        raise NeedsOtherStatement(f"{old} is a {noun}.", statement.position, f"Use ALTER {noun.upper()}.")
    if taken := catalog.noun(new):
        raise SqlError(f"Cannot rename {old}: the {taken} {new} already exists.", statement.position)
    message = f"Renamed {noun} {shown_name(old, dialect)} to {shown_name(new, dialect)}"
    return Command(_Renaming(old, new).catalog(catalog), identifier, message, renamed=(old, new))


@dataclass(frozen=True)
class _Renaming:
    old: str
    new: str

    def catalog(self, catalog: Catalog) -> Catalog:
        queries = {query_id: self._persistent(query) for query_id, query in catalog.queries.items()}
        sources = {name: source for name, source in catalog.sources.items() if name != self.old}
        if (table := catalog.sources.get(self.old)) is not None and table.is_plain_table:
            statement = table.statement.replace(backquoted(self.old), backquoted(self.new), 1)
            sources[self.new] = replace(table, name=self.new, statement=statement)
        for query in queries.values():
            if query.kind == "VIEW" and isinstance(query.plan, ViewQueryPlan):
                former = catalog.sources[str(catalog.queries[query.id].sink)]
                sources[query.plan.sink.name] = replace(query.plan.sink, other_topics=former.other_topics)
        plain_views = {self._name(name): view for name, view in catalog.plain_views.items()}
        for name in plain_views.keys() & {self.new, *catalog.dependents(self.old)}:
            plain_views[name] = replace(plain_views[name], name=name, query=self._query(plain_views[name].query))
        parents = {self._name(name): self._names(read) for name, read in catalog.parents.items()}
        indexes = {name: replace(index, view=self._name(index.view)) for name, index in catalog.indexes.items()}
        for sink in catalog.sinks_of([self.old]):
            catalog = catalog.with_sink(replace(sink, relation=self.new))
        return replace(catalog, sources=sources, queries=queries, plain_views=plain_views, parents=parents, indexes=indexes)

    def _name(self, name: str) -> str:
        return self.new if name == self.old else name

    def _names(self, names: Iterable[str]) -> tuple[str, ...]:
        return tuple(map(self._name, names))

    def _query(self, query: Query) -> Query:
        def follow(reference: SourceRef) -> SourceRef:
            return pinned(reference, self.new) if reference.name == self.old and not reference.is_topic else reference

        return map_references(query, follow)

    def _steps(self, view: ViewPlan) -> ViewPlan:
        """EXPLAIN shows the names of the sources. Earlier catalogs share the steps, so this changes a copy."""
        if self.old not in view.sources:
            return view
        copy = load_plan(dump_plan(view))
        for step in copy.steps:
            if isinstance(step, ReadStep) and step.source.is_declared and step.source.name == self.old:
                step.source = replace(step.source, definition=replace(step.source.definition, name=self.new))
        return copy

    def _persistent(self, query: PersistentQuery) -> PersistentQuery:
        plan = query.plan
        if not isinstance(plan, ViewQueryPlan) or self.old not in (query.sink, *query.sources, *query.parents):
            return query
        statement = replace(plan.statement, name=self._name(plan.sink.name), query=self._query(plan.statement.query))
        text, info = format_statement(statement), plan.sink.view
        assert info is not None
        info = replace(info, definition=format_query(statement.query), is_renamed=info.is_renamed or query.sink == self.old)
        sink = replace(plan.sink, name=statement.name, statement=text, view=info)
        plan = replace(plan, view=self._steps(plan.view), sink=sink, statement=statement, source_names=self._names(plan.sources))
        return replace(query, statement=text, sources=plan.sources, sink=sink.name, plan=plan, parents=self._names(query.parents))
