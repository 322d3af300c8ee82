"""Plans CREATE INDEX and DROP INDEX, for views and followed tables. Each server then builds the index from the rows that it stores."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import count
from typing import Final

from odradek.sql.engines.views.indexes import is_indexable
from odradek.sql.errors import LimitExceeded, NeedsOtherStatement, SqlError, nearest
from odradek.sql.language.binder.names import matching
from odradek.sql.language.catalog.catalog import Catalog, Index
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.dialect import KSQLDB, Dialect
from odradek.sql.language.syntax.sql_names import sql_relation
from odradek.sql.language.syntax.statements import CreateIndex, DropIndex
from odradek.sql.runtime.ddl.command import Command, command_id, shown_name

INDEXES_PER_VIEW_MAX: Final = 16


def create_index(statement: CreateIndex, catalog: Catalog, dialect: Dialect = KSQLDB) -> Command:
    followed = catalog.database_table(statement.view)
    if followed is None and (noun := catalog.noun(statement.view)) not in (None, "materialized view"):
        hint = "Create a materialized view that selects from it, and index that."
        message = f"Cannot index the {noun} {statement.view}: only a materialized view or a table of a source can have an index."
        raise SqlError(message, hint=hint)
    view = followed or catalog.source(statement.view, statement.position)
    noun = "table" if followed else "view"
    columns = tuple(dict.fromkeys(_column(name, view, noun) for name in statement.columns))
    unnamed = Index("", view.name, columns, statement.is_unique)
    index = replace(unnamed, name=statement.name or _default_name(unnamed, catalog))
    identifier = command_id("index", index.name, "create")
    if (existing := catalog.indexes.get(index.name)) is not None:
        message = f"The index {index.name} already exists."
        if existing != index and not statement.if_not_exists:
            raise NeedsOtherStatement(message, statement.position, "Drop it first, or choose another name.")
        return Command(catalog, identifier, message, message)
    if index.is_unique and not {one.name for one in view.schema.keys} <= set(columns):
        message = f"A {noun} cannot reject rows, so a unique index must include the key of {view.name}."
        raise SqlError(message, statement.position, f"Omit UNIQUE. DESCRIBE {sql_relation(view.name)} shows the key, if it has one.")
    if len(catalog.indexes_of(view.name)) >= INDEXES_PER_VIEW_MAX:
        raise LimitExceeded(f"A {noun} can have at most {INDEXES_PER_VIEW_MAX} indexes.", hint="SHOW INDEXES lists them.")
    indexes = {**catalog.indexes, index.name: index}
    message = f"Created index {shown_name(index.name, dialect)}"
    # A followed table's index is built when a read first needs it, so the statement does not wait.
    return Command(replace(catalog, indexes=indexes), identifier, message, indexed=None if followed else view.name)


def drop_index(statement: DropIndex, catalog: Catalog, dialect: Dialect) -> Command:
    name, identifier = statement.name, command_id("index", statement.name, "drop")
    if name not in catalog.indexes:
        message = f"The index {name} does not exist."
        if not statement.if_exists:
            raise SqlError(message, statement.position, nearest(name, catalog.indexes))
        return Command(catalog, identifier, message, message)
    others = {other: index for other, index in catalog.indexes.items() if other != name}
    return Command(replace(catalog, indexes=others), identifier, f"Dropped index {shown_name(name, dialect)}")


def _column(name: str, view: Source, noun: str) -> str:
    types = {one.name: one.type for one in view.visible_columns}
    if len(found := matching(name, types)) != 1:
        raise SqlError(f"The {noun} {view.name} has no column {name}.", hint=nearest(name, types))
    view.check_captured(found)
    if not is_indexable(types[found[0]]):
        hint = "Select a number, text or time from it in a view, and index that column."
        raise SqlError(f"Cannot index the column {name} of type {types[found[0]]}.", hint=hint)
    return found[0]


def default_index_name(relation: str, columns: Sequence[str]) -> str:
    return f"{relation.replace('.', '_')}_{'_'.join(columns)}_IDX".upper()


def _default_name(index: Index, catalog: Catalog) -> str:
    """PostgreSQL's name. An equal index keeps it, so that a file can be applied again."""
    names = (f"{default_index_name(index.view, index.columns)}{number or ''}" for number in count())
    return next(name for name in names if catalog.indexes.get(name) in (None, replace(index, name=name)))
