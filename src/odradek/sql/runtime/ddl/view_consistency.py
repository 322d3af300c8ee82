"""Decides whether a new view shows whole transactions, and tells its creator if it does not."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

from odradek.sql.engines.streaming.environment import Facts
from odradek.sql.engines.streaming.properties import WithClause
from odradek.sql.engines.views.plan import ViewPlan
from odradek.sql.engines.views.transactions.discovery import with_transaction_log
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import Source
from odradek.sql.runtime.ddl.view_circuits import circuit_database
from odradek.sql.runtime.ddl.view_inputs import read_steps

_PARTIAL: Final = "The view is eventually consistent, so it can show part of a database transaction"


def with_consistency(view: ViewPlan, old: Source | None, clause: WithClause, catalog: Catalog, facts: Facts) -> ViewPlan:
    """`old` is the view to replace. Raises SqlError."""
    inputs = [step.source.definition for step in read_steps(view)]
    existing = None if old is None else facts.topic(old.topic)
    partitions = clause.integer("PARTITIONS", 1) or (existing.partitions if existing else 1)
    stated = clause.choice("CONSISTENCY", ("EVENTUAL", "TRANSACTION"))
    is_in_circuit = circuit_database(view, catalog) is not None
    if is_in_circuit:
        view = replace(view, notices=(*view.notices, *_circuit_notices(stated, clause)))
    if (stated or _default_consistency(inputs, partitions)) == "TRANSACTION":
        # A circuit follows its source's transaction topic itself.
        return view if is_in_circuit else with_transaction_log(view, clause.text("TRANSACTION_TOPIC"), facts)
    if "TRANSACTION_TOPIC" in clause:
        raise clause.error("TRANSACTION_TOPIC", "TRANSACTION_TOPIC applies only with CONSISTENCY = 'TRANSACTION'.")
    if is_in_circuit or not _has_database_changes(view.topics, catalog):
        return view
    return replace(view, notices=(*view.notices, f"{_PARTIAL}: {_reason(inputs, partitions, is_stated=stated is not None)}"))


def _circuit_notices(stated: str | None, clause: WithClause) -> list[str]:
    if stated == "EVENTUAL":
        return ["A view of one source always shows whole transactions, although this one has CONSISTENCY = 'EVENTUAL'."]
    if "TRANSACTION_TOPIC" in clause:
        return ["TRANSACTION_TOPIC has no effect on a view of one source, which follows that source's transaction topic."]
    return []


def _default_consistency(inputs: Sequence[Source], partitions: int) -> str:
    """A view of one database source shows whole transactions, unless it has several partitions."""
    databases = {source.database for source in inputs}
    if len(databases) != 1 or None in databases or partitions > 1:
        return "EVENTUAL"
    return "TRANSACTION"


def _has_database_changes(topics: Iterable[str], catalog: Catalog) -> bool:
    """Whether one of these topics has the changes of a database, or results that queries have computed from them."""
    captured = {source.topic for source in catalog.sources.values() if source.value_format.is_debezium}
    unvisited, visited = list(topics), set(topics)
    while unvisited:
        topic = unvisited.pop()
        if topic in captured:
            return True
        sinks = [source.name for source in catalog.sources.values() if source.topic == topic]
        read = {name for sink in sinks for query in catalog.writers(sink) for name in query.plan.topics}
        unvisited += read - visited
        visited |= read
    return False


def _reason(inputs: Sequence[Source], partitions: int, *, is_stated: bool) -> str:
    for source in inputs:
        if source.view is not None:
            return (
                f"it reads the materialized view {source.name}, whose changes it applies independently. "
                "For whole transactions, read the database's tables, directly or through plain views or CTEs."
            )
    for source in inputs:
        if not source.value_format.is_debezium:
            return f"it reads {source.name}, which is not a table of a database."
    if len({source.database for source in inputs}) > 1:
        return "it reads the tables of several sources."
    if is_stated:
        return "it has CONSISTENCY = 'EVENTUAL'."
    if partitions > 1:
        return "it has several partitions."
    return "its tables were declared by hand. For whole transactions, add WITH (CONSISTENCY = 'TRANSACTION') before AS."
