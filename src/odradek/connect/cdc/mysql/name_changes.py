"""Finds the tables and columns that a statement in the binlog renames or drops. It does no I/O."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from odradek.connect.cdc.common.renames import ColumnChanges, NameChange, TableChange
from odradek.connect.cdc.mysql.ddl_tokens import DDL_VERB, leading_table, name_of, readings, unqualified, without_settings
from odradek.connect.cdc.mysql.statements import split_clauses


def name_changes(sql: str, database: str) -> list[NameChange]:
    """If the meaning of a statement depends on the session's sql_mode, the columns that it may rename count as dropped."""
    if not DDL_VERB.search(sql):
        return []
    first, *others = (list(_changes(without_settings(tokens), database.lower())) for tokens in readings(sql))
    if all(other == first for other in others):
        return first
    return [_as_dropped(change) for reading in (first, *others) for change in reading]


def _as_dropped(change: NameChange) -> NameChange:
    if isinstance(change, TableChange):
        return TableChange(change.table, None)
    return ColumnChanges(change.table, (), (*change.dropped, *(name for pair in change.renamed for name in pair)))


def _changes(tokens: list[str], database: str) -> Iterator[NameChange]:
    match tokens:
        case ["alter", "table", *rest] | ["alter", "online", "table", *rest]:
            yield from _alterations(rest, database)
        case ["rename", "table" | "tables", *rest]:
            for clause in split_clauses(rest):
                old, target = leading_table(clause, database)
                yield TableChange(old, leading_table(target[1:], database)[0])
        case ["drop", "table" | "tables", *rest]:
            for clause in split_clauses(rest):
                yield TableChange(leading_table(clause, database)[0], None)


def _alterations(tokens: Sequence[str], database: str) -> Iterator[NameChange]:
    table, rest = leading_table(tokens, database)
    renamed, dropped, new_name = [], [], table
    for clause in split_clauses(rest):
        match clause:
            case ["rename", "column", old, "to", new, *_]:
                renamed.append((name_of(old), name_of(new)))
            case ["rename", "index" | "key", *_]:
                pass
            case ["rename", "to" | "as", *other] | ["rename", *other]:
                new_name = leading_table(other, database)[0]
            case ["change", "column", *words] | ["change", *words] if len(names := unqualified(words)) > 1:
                renamed.append((name_of(names[0]), name_of(names[1])))
            case ["drop", "column", name, *_] | ["drop", name] | ["drop", name, "restrict" | "cascade"]:
                dropped.append(name_of(name))
    renamed = [(old, new) for old, new in renamed if old != new]
    if renamed or dropped:
        yield ColumnChanges(table, tuple(renamed), tuple(dropped))
    if new_name != table:
        yield TableChange(table, new_name)
