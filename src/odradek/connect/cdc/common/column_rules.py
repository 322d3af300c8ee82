"""Checks a new source's excluded columns and text columns against its tables, so that a typo cannot publish a secret. It does no I/O."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from odradek.changes.source_config import missing_column_problem
from odradek.connect.cdc.common.exclusion_guard import REMEDY, TableVersion
from odradek.connect.cdc.common.selection import Selection
from odradek.connect.cdc.common.settings import CdcSettings
from odradek.connect.data.database_table import Table
from odradek.connect.plugin.prerequisites import Obstacle, unmatched


class TableColumns(NamedTuple):
    table: Table
    names: Collection[str]
    key: Collection[str]


def column_rule_problems(
    settings: CdcSettings, selection: Selection, tables: Sequence[TableColumns], missing_remedy: str = "Correct its name, or omit it"
) -> list[Obstacle]:
    existing = [f"{table}.{name}" for table, names, _ in tables for name in names]
    problems = [
        Obstacle(missing_column_problem(pattern), missing_remedy)
        for pattern in unmatched([*settings.column_exclude_list, *settings.column_publish_list, *settings.column_text_list], existing)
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


def generated_column_warnings(versions: Iterable[TableVersion]) -> list[Obstacle]:
    return [
        Obstacle(f"the generated column {version.name}.{name} is computed from an excluded one, so its table is blocked", REMEDY)
        for version in versions
        for name, inputs in version.inputs.items()
        if name not in (*version.excluded, *version.approved) and not set(inputs).isdisjoint(version.excluded)
    ]
