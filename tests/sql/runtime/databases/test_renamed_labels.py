"""Which strings of a view's query follow the labels of an enum. As in PostgreSQL, those are the constants of its type."""

from dataclasses import replace

import pytest

from odradek.changes.catalog import TableIdentity
from odradek.changes.database_url import parse_url
from odradek.sql import SqlError
from odradek.sql.language.catalog.databases import ColumnDefinition, DatabaseSource, SourceChange, TableDefinition
from odradek.sql.runtime.ddl.database_tables import changed_catalog
from odradek.sql.runtime.ddl.enum_labels import with_renamed_labels
from odradek.sql.testing.engine import MemoryEngine


def declare(engine, first, second, *, has_note=True):
    """The enum of `status` gets these labels. That of `other` keeps those that both have at the start."""
    names = ("id", "status", "other", "note")[: 3 + has_note]
    labels = {"status": {first: "11", second: "12"}, "other": {"new": "21", "paid": "22"}}
    table = TableDefinition(
        schema="public",
        table="t",
        topic="shop.public.t",
        version=f"{first} {has_note}",
        columns=tuple(ColumnDefinition(name, name, "INTEGER" if name == "id" else "STRING", name == "id") for name in names),
        source_types={name: 'enum("{}","{}")'.format(*texts) for name, texts in labels.items()},
        identity=TableIdentity("1", {name: name for name in names}, labels),
    )
    change = with_renamed_labels(SourceChange(source="SHOP", changed=(table,)), engine.catalog, engine.environment)
    engine.catalog = changed_catalog(engine.catalog, change)


@pytest.fixture
def engine():
    engine = MemoryEngine()
    database = DatabaseSource("SHOP", "id", parse_url("postgresql://me@host/shop"), None, "shop", 30_000, 1, None, "")
    engine.catalog = replace(engine.catalog, databases={"SHOP": database})
    engine.run("SET 'ksql.dialect' = 'standard'")
    declare(engine, "new", "paid")
    return engine


@pytest.mark.parametrize(
    "query",
    [
        "SELECT 'new' AS a FROM shop.t WHERE status = '@' AND other = 'new' AND note = 'new' AND status::text = 'new'",
        "SELECT id FROM shop.t WHERE '@' <> status OR status IN ('@', NULL) OR status BETWEEN '@' AND '@' OR status > '@'",
        "SELECT id FROM shop.t WHERE status IS DISTINCT FROM '@' OR status <> ALL ('{@}') OR (id, status) = (1, '@')",
        "SELECT coalesce(status, '@') a, nullif(status, '@') b, greatest(status, '@') c, ARRAY[status, '@'] d FROM shop.t",
        "SELECT CASE status WHEN '@' THEN 'new' END a, CASE WHEN id = 1 THEN status ELSE '@' END b FROM shop.t",
        "SELECT status = '@' AS a, count(*) FILTER (WHERE status = '@') FROM shop.t GROUP BY status = '@' ORDER BY status = '@'",
        "WITH s AS (SELECT max(status) AS top FROM shop.t) SELECT 1 AS a FROM s WHERE top = '@'",
        "SELECT status FROM shop.t UNION SELECT '@'",
        "SELECT id FROM shop.t WHERE '@' IN (SELECT status FROM shop.t)",
        "SELECT lag(status, 1, '@') OVER (ORDER BY id) AS a FROM shop.t",
        "SELECT id FROM shop.t WHERE '@' = ANY (ARRAY[status])",
        "SELECT id FROM base WHERE status = '@' AND other = 'new'",
    ],
)
def test_only_the_constants_of_the_enum_follow_a_swap_of_its_labels(engine, query):
    engine.run(f"CREATE VIEW base AS SELECT * FROM shop.t; CREATE VIEW old AS {query.replace('@', 'new')}")
    declare(engine, "paid", "new")
    engine.run(f"CREATE VIEW expected AS {query.replace('@', 'paid')}")

    assert engine.catalog.plain_views["OLD"].definition == engine.catalog.plain_views["EXPECTED"].definition


def test_view_whose_constants_cannot_be_found_fails_until_it_is_replaced(engine):
    engine.run("CREATE VIEW old AS SELECT note FROM shop.t WHERE status = 'new'")
    declare(engine, "new", "paid", has_note=False)
    declare(engine, "paid", "new")

    with pytest.raises(SqlError, match="its query may have the former text"):
        engine.run("CREATE VIEW reader AS SELECT * FROM old")
    engine.run("CREATE OR REPLACE VIEW old AS SELECT note FROM shop.t WHERE status = 'paid'; CREATE VIEW reader AS SELECT * FROM old")
