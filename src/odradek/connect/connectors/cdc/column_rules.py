"""Checks a new source's excluded columns and text columns against its tables, so that a typo cannot publish a secret. It does no I/O."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple

from odradek.changes.source_config import pattern_name
from odradek.connect.connectors.cdc.prerequisites import Obstacle, unmatched
from odradek.connect.connectors.cdc.selection import Selection, Table
from odradek.connect.connectors.cdc.settings import CdcSettings


class TableColumns(NamedTuple):
    table: Table
    names: Collection[str]
    key: Collection[str]


def column_rule_problems(settings: CdcSettings, selection: Selection, tables: Sequence[TableColumns]) -> list[Obstacle]:
    existing = [f"{table}.{name}" for table, names, _ in tables for name in names]
    problems = [
        Obstacle(f"no followed table has the column {pattern_name(pattern)}", "Correct its name, or omit it")
        for pattern in unmatched([*settings.column_exclude_list, *settings.column_text_list], existing)
    ]
    for table, _, key in tables:
        if problem := selection.key_exposure([table], key):
            problems.append(Obstacle(problem, "Omit the table instead"))
    return problems


def column_rule_warnings(selection: Selection, tables: Sequence[TableColumns]) -> list[Obstacle]:
    """An audit table or a child table often has a copy of the column."""
    columns = [(table, name, selection.has_column([table], name)) for table, names, _ in tables for name in names]
    excluded = {name for _, name, is_published in columns if not is_published}
    return [
        Obstacle(f"{name} is not excluded from {table}", "To exclude it from all tables, also later ones, name it without a table")
        for table, name, is_published in columns
        if is_published and name in excluded
    ]


def generated_column_warnings(selection: Selection, table: Table, names: Collection[str], generated: Collection[str]) -> list[Obstacle]:
    """A generated column can repeat the value of an excluded one."""
    excluded = [name for name in names if not selection.has_column([table], name)]
    return [
        Obstacle(f"the generated column {table}.{name} is published", f"Exclude it too if it is computed from {', '.join(excluded)}")
        for name in generated
        if excluded and name not in excluded
    ]
