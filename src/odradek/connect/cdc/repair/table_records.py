"""The catalog records of the tables that no catalog topic describes. They have only a table's status, and the types of its columns."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from msgspec.structs import replace

from odradek.changes.catalog import CatalogTable, TableStatus
from odradek.changes.source_state import migration_reason, missing_table_reason
from odradek.connect.cdc.repair.state import CHANGED, Phase, TableState


def repaired_tables(
    states: Mapping[str, TableState], described: Mapping[str, CatalogTable], redacted: Callable[[str], str]
) -> dict[str, CatalogTable]:
    """Those of a source with `topic.repair`, by name."""
    captured = {state.topic for state in states.values() if state.phase != Phase.MISSING}
    tables = {}
    for name, state in states.items():
        table = described.get(name) or _record(name, state.topic)
        if state.phase == Phase.MISSING:
            table = replace(table, status=TableStatus.DROPPED)
        elif state.is_pending and state.problem:
            table = replace(table, status=TableStatus.BLOCKED, problem=redacted(state.problem), is_retried=True)
        elif state.is_pending:
            table = replace(table, status=TableStatus.REPAIRING, filling=tuple(state.filling))
        # Another table may have taken over the topic of a dropped one.
        if state.topic and not (state.phase == Phase.MISSING and state.topic in captured):
            tables[name] = table
    return tables


def unrepaired_tables(connector: str, states: Mapping[str, TableState], marks: Mapping[str, tuple[str, str]]) -> dict[str, CatalogTable]:
    """Those of any other source that has something to report. `marks` has the topic and the mark of each table that has drifted."""
    tables = {name: replace(_record(name, state.topic), is_retried=state.is_pending) for name, state in states.items() if state.topic}
    for name, table in tables.items():
        if states[name].has_skipped_truncate:
            tables[name] = replace(table, problem=f"the connector {connector} has skipped a TRUNCATE")
    for name, (topic, mark) in marks.items():
        problem = migration_reason(connector) if mark == CHANGED else missing_table_reason(connector)
        tables[name] = replace(tables.get(name) or _record(name, topic), topic=topic, problem=problem)
    return tables


def _record(name: str, topic: str) -> CatalogTable:
    schema, _, table = name.partition(".")
    return CatalogTable(schema, table, topic, TableStatus.READY)
