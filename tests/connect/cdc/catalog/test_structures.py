"""The indexes, constraints and views in a source's catalog, with real databases."""

import json
from contextlib import closing

import pytest

from odradek.changes.catalog import IndexColumn, catalog_topic
from odradek.changes.source_config import SourceScope
from tests.connect.cdc.catalog.test_table_catalog import both, only_postgres
from tests.connect.cdc.catalog.test_table_catalog import registry as registry
from tests.connect.cdc.catalog.test_table_catalog import server as server
from tests.connect.cdc.catalog.test_table_catalog import servers as servers
from tests.connect.cdc.catalog.test_table_catalog import shop as shop
from tests.connect.cdc.catalog.test_table_catalog import worker as worker

pytestmark = [pytest.mark.timeout(240)]


def indexes(table):
    return {index.name: index for index in table.indexes if not index.is_primary}


def catalog_text(shop):
    return b"\n".join(record.key + (record.value or b"") for record in shop.records(catalog_topic(shop.name))).decode()


@both
def test_indexes_and_constraints_change_while_the_table_stays_ready(shop):
    shop.sql("CREATE TABLE p (id int PRIMARY KEY)", "CREATE TABLE t (id int PRIMARY KEY, a int NOT NULL, b varchar(9))")
    shop.sql("INSERT INTO p VALUES (1)", "INSERT INTO t VALUES (1, 1, 'x')", "CREATE INDEX old ON t (b)")
    shop.start()
    before = shop.settled()["t"]
    assert [index.columns[0].name for index in before.indexes if index.is_primary] == ["id"]
    assert list(indexes(before)) == ["old"]
    record_count = len(shop.records(catalog_topic(shop.name)))

    shop.sql("CREATE UNIQUE INDEX pair ON t (a, b DESC)", "DROP INDEX old" if shop.is_postgres else "DROP INDEX old ON t")
    shop.sql("ALTER TABLE t ADD CONSTRAINT parent FOREIGN KEY (a) REFERENCES p (id)")
    shop.sql("ALTER TABLE t ADD CONSTRAINT filled CHECK (b IS NOT NULL)")
    after = shop.settled()["t"]

    (pair,) = indexes(after).values()
    is_null_lowest = not shop.is_postgres
    assert pair.columns == (IndexColumn("a", False, is_null_lowest), IndexColumn("b", True, not is_null_lowest))
    assert (pair.name, pair.is_unique, pair.method, pair.is_partial) == ("pair", True, "btree", False)
    assert [(key.columns, key.references.table) for key in after.structure.constraints if key.references] == [(("a",), "p")]
    assert {column.name for column in after.structure.columns if column.is_required} == {"id", "a"}
    assert (after.ready_offsets, after.columns) == (before.ready_offsets, before.columns)
    later = [record.value for record in shop.records(catalog_topic(shop.name))[record_count:] if record.key.startswith(b"table ")]
    assert {json.loads(value)["status"] for value in later} == {"ready"}


@only_postgres
def test_special_indexes_and_views_are_described_and_a_lock_stalls_nothing(shop):
    shop.sql("""
        CREATE TABLE t (id int PRIMARY KEY, a text, b int[]); CREATE TABLE other (id int PRIMARY KEY);
        CREATE INDEX "x USING y" ON t (lower(a), id NULLS FIRST) WHERE id > 0; CREATE INDEX items ON t USING gin (b);
        CREATE INDEX prefix ON t (a COLLATE "POSIX" text_pattern_ops) INCLUDE (b);
        CREATE VIEW v AS SELECT a FROM t; CREATE VIEW w AS SELECT * FROM v""")
    shop.start()
    found = indexes(shop.settled()["t"])
    partial = found["x USING y"]
    assert (partial.is_partial, partial.has_expressions, partial.columns[1].nulls_first) == (True, True, True)
    assert partial.definition == "USING btree (lower(a), id NULLS FIRST) WHERE (id > 0)"
    assert found["items"].method == "gin"
    assert found["prefix"].columns == (IndexColumn("a", collation="POSIX", operator_class="text_pattern_ops"),)
    assert {name: view.tables for name, view in shop.catalog().views.items()} == dict.fromkeys(("public.v", "public.w"), ("public.t",))

    shop.sql("DROP VIEW w")
    with closing(shop.connect()) as migration:
        migration.execute("BEGIN; LOCK t")
        shop.sql("CREATE INDEX by_id ON other (id)")
        tables = shop.settled()
        assert (list(indexes(tables["other"])), indexes(tables["t"])) == (["by_id"], found)
        assert [bool(view.definition) for view in shop.catalog().views.values()] == [True]


@both
def test_nothing_reveals_an_excluded_column(shop):
    shop.sql(
        "CREATE TABLE users (id int PRIMARY KEY, name varchar(9), hidden varchar(9) DEFAULT 'hidden' UNIQUE, CHECK (hidden <> name))",
        "CREATE INDEX mixed ON users (name, hidden)",
        "CREATE INDEX plain ON users (name)",
        "CREATE TABLE logins (id int PRIMARY KEY, code varchar(9), FOREIGN KEY (code) REFERENCES users (hidden))",
    )
    if shop.is_postgres:
        shop.sql("""
            CREATE INDEX computed ON users (lower(hidden)); CREATE INDEX partial ON users (name) WHERE hidden > '';
            ALTER TABLE users ADD UNIQUE (name) INCLUDE (hidden), ADD EXCLUDE (lower(hidden) WITH =);
            COMMENT ON COLUMN users.hidden IS 'hidden'; CREATE TABLE unlisted (hidden int);
            CREATE VIEW selected AS SELECT hidden FROM users; CREATE VIEW nested AS SELECT hidden FROM selected;
            CREATE VIEW filtered AS SELECT id FROM users WHERE hidden = 'a'; CREATE VIEW whole AS SELECT to_json(users) FROM users;
            CREATE VIEW aliased AS SELECT x FROM users u (x); CREATE VIEW joined AS SELECT id, u.hidden FROM logins, unlisted u;
            CREATE VIEW outside AS SELECT hidden FROM unlisted; CREATE VIEW harmless AS SELECT name FROM users""")
    shop.start(tables=["users", "logins"], scope=SourceScope(excluded_columns=(("hidden",),)))
    tables = shop.settled()

    assert list(indexes(tables["users"])) == ["plain"]
    assert "hidden" not in catalog_text(shop)
    if shop.is_postgres:
        readable = {view.name: not view.problem for view in shop.catalog().views.values()}
        assert readable == {"harmless": True} | dict.fromkeys(("selected", "nested", "filtered", "whole", "aliased", "joined"), False)
