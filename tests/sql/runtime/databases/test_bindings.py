"""A binding through the commands of a migration. Each state has tables as NAME=ID, with columns as NAME=ID after a colon."""

from itertools import pairwise

import pytest

from odradek.changes.catalog import TableIdentity
from odradek.changes.database_url import parse_url
from odradek.sql.language.catalog.bindings import Migration, new_binding
from odradek.sql.language.catalog.databases import ColumnDefinition, DatabaseSource, TableDefinition
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import INTEGER


def definition(text):
    table, columns = text.split(":")
    name, _, table_id = table.partition("=")
    ids = dict(column.partition("=")[::2] for column in columns.split(","))
    described = tuple(ColumnDefinition(column, column, "INTEGER") for column in ids)
    identity = TableIdentity(table_id, ids) if table_id else None
    return TableDefinition(schema="db", table=name, topic=name, version="", columns=described, identity=identity)


def followed(kind, states):
    url = parse_url(f"{kind}://me@host/db{'?schema=db' * (kind == 'postgresql')}")
    tables = [{table.collection: table for table in map(definition, state.split())} for state in states]
    sources = [DatabaseSource("S", "id", url, None, "s", 30_000, 1, None, "", tables=own) for own in tables]
    binding = new_binding("S.T", [Column("A", INTEGER), Column("B", INTEGER)])
    for before, after in pairwise(sources):
        binding = Migration(before, after).followed(binding)
    columns = "".join("-" if column.is_dropped else column.current for column in binding.columns)
    return f"{binding.table[2:]}:{columns}{'?' * bool(binding.reused_name)}".lower()


@pytest.mark.parametrize(
    ("states", "in_postgres", "in_mysql"),
    [
        (["t=1:a=1,b=2", "t=1:b=1,a=2"], "t:ba", "t:ba"),
        (["t=1:a=1,b=2", "t=1:a=1,b=3"], "t:a-", "t:a-"),
        (["t=1:a=1,b=2", "t=1:a=1", "t=1:a=1,x=2"], "t:ax", "t:ax"),
        (["t:a,b", "t:a", "t:a,b", "t=1:a=1,b=3", "t=1:a=1,x=3"], "t:ax", "t:ax"),
        (["t=1:a=1,b=2", "", "u=1:a=1,x=2"], "u:ax", "u:ax"),
        (["t=1:a=1,b=2 u=2:c=1", "t=2:c=1 u=2:c=1", "t=2:c=1 u=1:a=1,b=2"], "u:ab", "t:--"),
        (["t=1:a=1,b=2", "t=1:a=1,b=2 u=1:a=1,b=2", "t=2:a=1,b=2 u=1:a=1,b=2"], "u:ab", "t:ab"),
        (["t=1:a=1,b=2", "u=1:a=1,b=2", "t=2:a=1,b=2 u=1:a=1,b=2"], "u:ab", "u:ab?"),
        (["t=1:a=1,b=2", "u=1:a=1,b=2", "t=1:a=1,b=2"], "t:ab", "t:ab"),
        (["t=1:a=1,b=3", "t=2:b=1,a=2", "t=2:b=1,x=2"], "t:xb", "t:xb"),
    ],
)
def test_binding_follows_ids_and_otherwise_names(states, in_postgres, in_mysql):
    assert (followed("postgresql", states), followed("mysql", states)) == (in_postgres, in_mysql)
