"""Keeps the retention of one view from changing the rows of another (`engines.views.expiry`).

The first view's topic lacks its expired windows and its late records, so no plan of the second view could be right.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import Final, final

from odradek.sql.engines.views.expiry import Expiry, find_expiries
from odradek.sql.engines.views.plan import ViewPlan
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.syntax.statements import CreateView
from odradek.sql.language.types.sql_types import BIGINT
from odradek.sql.runtime.ddl.command import shown_name
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan

_OWN_WARNING: Final = (
    "the view's rows may be wrong: an earlier release has planned it, and its retention changes the rows that stay. "
    "Run its statement again with CREATE OR REPLACE."
)


@final
class _Views:
    """The catalog's views and their pending replacements. `planned` has new plans by topic, which replace those."""

    def __init__(self, catalog: Catalog, planned: Mapping[str, ViewPlan] | None = None) -> None:
        self._catalog = catalog
        self._planned = planned or {}
        self._expiries: dict[str, Sequence[Expiry]] = {}

    @cached_property
    def plans(self) -> list[ViewQueryPlan]:
        return [query.plan for query in self._catalog.queries.values() if isinstance(query.plan, ViewQueryPlan)]

    def harmful(self, view: ViewPlan) -> Sequence[Expiry]:
        return find_expiries(view.steps, self.expiries_of).harmful

    def expiries_of(self, topic: str) -> Sequence[Expiry]:
        if topic not in self._expiries:
            # This ends the search in a replacement that reads itself, which is rejected later.
            self._expiries[topic] = ()
            views = [self._planned[topic]] if topic in self._planned else [plan.view for plan in self.plans if plan.sink.topic == topic]
            self._expiries[topic] = [expiry for view in views for expiry in find_expiries(view.steps, self.expiries_of).of_result]
        return self._expiries[topic]


def check_expiry(statement: CreateView, view: ViewPlan, catalog: Catalog, dialect: Dialect) -> None:
    """Raises SqlError if a source's retention would change rows of the new plan, or its own those of a view that reads it."""
    before = _Views(catalog)
    for expiry in before.harmful(view):
        if expiry.source is not None:
            source = shown_name(expiry.source, dialect)
            message = f"The RETENTION of {source} deletes old rows, which would change the rows of this view that depend on them."
            raise SqlError(message, statement.position, _rewrites(source, expiry, dialect))
    replaced = catalog.sources.get(statement.name)
    if replaced is None:
        return
    after = _Views(catalog, {replaced.topic: view})
    if not after.expiries_of(replaced.topic):
        return
    for plan in before.plans:
        if plan.sink.name != statement.name and after.harmful(plan.view) and not before.harmful(plan.view):
            reader = shown_name(plan.sink.name, dialect)
            message = f"This view's old rows would expire, which would change the rows of {reader} that depend on them."
            raise SqlError(message, statement.position, f"Omit the RETENTION, or first let {reader} read the stream instead of this view.")


def expiry_warning(view: ViewPlan, catalog: Catalog, dialect: Dialect) -> str | None:
    """For a stored plan that `check_expiry` or the planner would not accept now."""
    harmful = _Views(catalog).harmful(view)
    for expiry in harmful:
        if expiry.source is not None:
            source = shown_name(expiry.source, dialect)
            return f"the view's rows may be wrong: the retention of {source} changes them. {_rewrites(source, expiry, dialect)}"
    return _OWN_WARNING if harmful else None


def _rewrites(source: str, expiry: Expiry, dialect: Dialect) -> str:
    """The hint omits the source's query, which a user who may only read that view must not see."""
    time = shown_name(min((column.name for column in expiry.times), default="TIME"), dialect)
    bound = "UNIX_TIMESTAMP() - 3600000" if expiry.retention.time.type == BIGINT else "NOW() - INTERVAL '1 hour'"
    return (
        f"Read the stream instead: write the query of {source} without its RETENTION as a subquery, as in FROM (SELECT ...) AS {source}. "
        f"For a moving period within the retention, filter {source} by its time, as in WHERE {time} > {bound}."
    )
