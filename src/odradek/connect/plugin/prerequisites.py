"""The result of checking a database before a source is created."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Final, NamedTuple

from odradek.base.java.regex import UNICODE_WORDS, compile_pattern
from odradek.changes.source_config import pattern_name
from odradek.connect.data.database_table import Table
from odradek.connect.plugin.errors import ConnectError

CONNECTION_REMEDY: Final = "Check the host, port, database, user and password, and that the Connect worker can reach the host"
_NAMED_TABLES_MAX: Final = 3


class Obstacle(NamedTuple):
    """Both texts omit their final full stop, because a remedy often ends with a statement."""

    problem: str
    remedy: str
    # Whether it would end if the source omitted some tables.
    concerns_tables: bool = False

    def __str__(self) -> str:
        return f"{self.problem}. {self.remedy}"

    def of_table(self, table: Table) -> Obstacle:
        return self._replace(problem=f"{table} cannot be read, because {self.problem}", concerns_tables=True)


class UnmetPrerequisite(ConnectError):
    """An error with its own remedy, which a check shows in place of its advice about the connection."""

    def __init__(self, obstacle: Obstacle) -> None:
        super().__init__(str(obstacle))
        self.obstacle = obstacle


class Prerequisites(NamedTuple):
    """A source cannot work while it has `problems`. With `warnings`, it works for the other tables, or at a cost."""

    problems: Sequence[Obstacle]
    warnings: Sequence[Obstacle] = ()
    tables: Sequence[Table] = ()
    # What a working source changes for the application and its DBA.
    effects: Sequence[Obstacle] = ()


def grouped(denials: Sequence[tuple[Table, Obstacle]]) -> list[Obstacle]:
    """One obstacle for all tables with the same problem. Its remedy has each table's statement on a line."""
    by_problem: dict[str, list[tuple[Table, Obstacle]]] = defaultdict(list)
    for table, denial in denials:
        by_problem[denial.problem].append((table, denial))
    return [_merged(group) for group in by_problem.values()]


def _merged(group: Sequence[tuple[Table, Obstacle]]) -> Obstacle:
    first_table, first = group[0]
    if len(group) == 1:
        return first.of_table(first_table)
    names = ", ".join(str(table) for table, _ in group[:_NAMED_TABLES_MAX])
    if len(group) > _NAMED_TABLES_MAX:
        names += f" and {len(group) - _NAMED_TABLES_MAX} more table{'s' if len(group) > _NAMED_TABLES_MAX + 1 else ''}"
    problem = " ".join({"it": "them", "its": "their"}.get(word, word) for word in first.problem.split(" "))
    _, *other_remedies = dict.fromkeys(denial.remedy for _, denial in group)
    lines = [first.remedy, *(remedy.removeprefix("Run ") for remedy in other_remedies)]
    return Obstacle(f"{names} cannot be read, because {problem}", "\n".join(lines), concerns_tables=True)


def missing_tables(patterns: Sequence[str], tables: Sequence[Table]) -> list[Obstacle]:
    """One for each pattern of `table.include.list` that matches no table."""
    return [
        Obstacle(
            f"the table {pattern_name(pattern)} does not exist, or the user cannot see it",
            "Correct its name and case, create it first, or omit it. A view cannot be captured, so list its tables",
        )
        for pattern in unmatched(patterns, [str(table) for table in tables])
    ]


def unmatched(patterns: Sequence[str], names: Sequence[str]) -> list[str]:
    return [pattern for pattern in patterns if not any(map(compile_pattern(pattern.strip(), UNICODE_WORDS + "is").fullmatch, names))]
