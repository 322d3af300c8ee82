"""The statements around a materialized view, without a broker."""

import re

import pytest

from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.testing.engine import MemoryEngine
from odradek.sql.testing.scripts import run_file
from tests.docs.code_blocks import code_blocks

REPLACE = "CREATE OR REPLACE MATERIALIZED VIEW"
SCRIPT = """
CREATE TABLE t (id INT PRIMARY KEY, g STRING) WITH (KAFKA_TOPIC='t', FORMAT='JSON');
CREATE MATERIALIZED VIEW v AS SELECT * FROM t;
CREATE OR REPLACE MATERIALIZED VIEW w (n, name) AS SELECT COUNT(*), g FROM v GROUP BY g WITH DATA;
"""


@pytest.fixture
def engine():
    engine = MemoryEngine()
    engine.run(SCRIPT)
    return engine


@pytest.mark.parametrize(
    ("statement", "message"),
    [
        ("CREATE VIEW v AS SELECT * FROM t", "A materialized view with the same name"),
        ("CREATE VIEW x AS SELECT missing FROM t", "cannot be resolved"),
        ("CREATE VIEW x AS SELECT 1; CREATE MATERIALIZED VIEW x AS SELECT * FROM t", "A view with the same name"),
        ("CREATE VIEW x AS SELECT 1; CREATE VIEW y AS SELECT * FROM x; CREATE OR REPLACE VIEW x AS SELECT * FROM y", "depend on itself"),
        ("CREATE VIEW x AS SELECT 1 a; CREATE VIEW y AS SELECT * FROM x; CREATE OR REPLACE VIEW x AS SELECT 1 b", "only gain columns"),
        (
            "CREATE VIEW x AS SELECT * FROM t; CREATE MATERIALIZED VIEW y AS SELECT * FROM x; CREATE OR REPLACE VIEW x AS SELECT * FROM v",
            "state of Y",
        ),
        ("CREATE VIEW x AS SELECT * FROM w; DROP MATERIALIZED VIEW w", "read from this source: [X]"),
        ("CREATE VIEW x AS SELECT * FROM t; CREATE TABLE y AS SELECT * FROM x", "X is a plain view"),
        ("ALTER TABLE t RENAME TO x", "only views can be renamed"),
        ("ALTER VIEW v RENAME TO x", "Use ALTER MATERIALIZED VIEW"),
        ("ALTER TABLE v RENAME TO t", "the table T already exists"),
        ("DROP VIEW w", "type is materialized view"),
        ("CREATE INDEX ON t (g)", "only a materialized view"),
        ("CREATE INDEX ON v (missing)", "no column MISSING"),
        ("CREATE INDEX ON v (LCASE(g))", "takes column names"),
        ("CREATE UNIQUE INDEX ON v (g)", "must include the key"),
        ("CREATE INDEX i ON v (g); CREATE INDEX i ON w (n)", "already exists"),
        ("DROP INDEX i", "does not exist"),
        ("CREATE MATERIALIZED VIEW x AS SELECT * FROM t EMIT CHANGES", "no EMIT CHANGES clause"),
        ("CREATE MATERIALIZED VIEW x AS SELECT * FROM t WITH NO DATA", "always filled"),
        ("CREATE MATERIALIZED VIEW x AS SELECT * FROM missing", "MISSING does not exist"),
        ("CREATE MATERIALIZED VIEW x AS SELECT ROWTIME FROM t", "reserved column name"),
        ("CREATE MATERIALIZED VIEW x WITH (KAFKA_TOPIC='t') AS SELECT * FROM v", "needs its own topic"),
        ("CREATE MATERIALIZED VIEW x WITH (FORMAT='PROTOBUF') AS SELECT * FROM t", "one of JSON, AVRO"),
        ("CREATE MATERIALIZED VIEW x WITH (RETENTION_MS=5) AS SELECT * FROM t", "Did you mean `RETENTION`"),
        ("CREATE MATERIALIZED VIEW w AS SELECT g FROM t", "Use CREATE OR REPLACE"),
        (f"{REPLACE} w WITH (KAFKA_TOPIC='W') AS SELECT g FROM t", "key of W from (NAME STRING) to none"),
        (f"{REPLACE} w WITH (KAFKA_TOPIC='W') AS SELECT g AS name, MIN(g) AS n FROM t GROUP BY g", "type of N from BIGINT to STRING"),
        (f"{REPLACE} x AS SELECT SUM(id) FROM v; {REPLACE} v AS SELECT g AS id, g FROM t", "view X cannot read the new column types of V"),
        (
            f"CREATE UNIQUE INDEX i ON w (name); {REPLACE} w AS SELECT g name, id, COUNT(*) n FROM t GROUP BY g, id",
            "index I lacks a column",
        ),
        (f"CREATE INDEX i ON w (n); {REPLACE} w AS SELECT g name, ARRAY[MIN(id)] n FROM t GROUP BY g", "index I cannot have the column N"),
        (f"CREATE STREAM x (g STRING) WITH (KAFKA_TOPIC='W', FORMAT='JSON'); {REPLACE} w AS SELECT g FROM t", "X would keep reading"),
        (f"{REPLACE} w AS SELECT g FROM t; {REPLACE} x WITH (KAFKA_TOPIC='W') AS SELECT * FROM t", "needs its own topic"),
        (f"{REPLACE} v AS SELECT id, g AS h FROM t", "materialized view W uses the column G of V"),
        (f"CREATE INDEX i ON w (n); {REPLACE} w AS SELECT g AS name, MIN(id) m FROM t GROUP BY g", "index I uses the column N"),
        (f"{REPLACE} v AS SELECT * FROM t WHERE g IN (SELECT name FROM w)", "depend on itself"),
        (f"{REPLACE} v AS SELECT * FROM v", "depend on itself"),
        (f"{REPLACE} v WITH (FORMAT='AVRO') AS SELECT * FROM t", "cannot change FORMAT"),
        (f"{REPLACE} v WITH (KAFKA_TOPIC='t') AS SELECT * FROM t", "needs its own topic"),
        (f"{REPLACE} v WITH (PARTITIONS=2) AS SELECT * FROM t", "topic has 1"),
        ("CREATE OR REPLACE TABLE v AS SELECT * FROM t", "A materialized view with the same name"),
        ("CREATE TABLE x WITH (KAFKA_TOPIC='V') AS SELECT * FROM t", "Only the materialized view V"),
        ("CREATE TABLE x AS SELECT COUNT(*) FROM t", "CREATE MATERIALIZED VIEW can keep"),
        ("CREATE TABLE x AS SELECT g, MAX(id) FROM t GROUP BY g", "CREATE MATERIALIZED VIEW can keep"),
        ("CREATE TABLE x AS SELECT * FROM v", "cannot read the materialized view V"),
        ("INSERT INTO v VALUES (1, 'a')", "read-only materialized view"),
        ("CREATE STREAM x (g STRING) WITH (KAFKA_TOPIC='V', FORMAT='JSON'); INSERT INTO x VALUES ('a')", "Only the materialized view V"),
        ("INSERT INTO v SELECT * FROM t", "V is a materialized view"),
        ("ALTER TABLE v ADD COLUMN c INT", "Cannot alter the materialized view"),
        ("DROP TABLE w", "type is materialized view"),
        ("DROP MATERIALIZED VIEW t", "type is table"),
        ("DROP TABLE t", "read from this source: [V]"),
        ("DROP MATERIALIZED VIEW v", "read from this source: [W]"),
    ],
)
def test_a_statement_is_rejected_with_its_reason(engine, statement, message):
    with pytest.raises(SqlError, match=re.escape(message)):
        engine.run(statement)


def test_a_view_is_not_suggested_for_a_query_that_it_rejects_too(engine):
    with pytest.raises(SqlError) as raised:
        engine.run("CREATE TABLE x AS SELECT SUM(RANDOM()) FROM t")

    assert "VIEW" not in str(raised.value)


def test_an_unchanged_file_changes_nothing(engine):
    before = engine.catalog

    engine.run(SCRIPT + "CREATE MATERIALIZED VIEW IF NOT EXISTS v AS SELECT 1; DROP MATERIALIZED VIEW IF EXISTS x;")

    assert engine.catalog is before


def test_a_view_over_a_view_without_a_key_keeps_duplicates(engine):
    engine.run("""
        CREATE MATERIALIZED VIEW x AS SELECT g FROM t;
        CREATE MATERIALIZED VIEW y AS SELECT * FROM x;
        INSERT INTO t VALUES (1, 'a'), (2, 'a'), (3, 'a'), (1, 'b');
    """)

    assert sorted(engine.rows("Y")) == [("a",), ("a",), ("b",)]


def test_a_view_keeps_its_columns_when_its_source_gains_one(engine):
    engine.run("ALTER TABLE t ADD COLUMN c INT; INSERT INTO t VALUES (1, NULL, 7);")

    assert (engine.rows("V"), engine.rows("W")) == ([(1, None)], [(1, None)])


@pytest.mark.parametrize("name", ["JSON", "AVRO", "JSON_SR"])
def test_each_format_keeps_a_null_group_and_the_new_keywords_are_not_reserved(engine, name):
    engine.run(f"""
        INSERT INTO t VALUES (1, NULL), (2, '');
        CREATE MATERIALIZED VIEW view WITH (FORMAT='{name}') AS SELECT SUM(id) materialized, g refresh FROM t views GROUP BY g;
    """)

    assert set(engine.rows("VIEW")) == {(1, None), (2, "")}


def test_the_examples_of_the_page_pass_and_other_rows_fail(tmp_path):
    script = "".join(code_blocks("views.md", "sql") + code_blocks("reference/views.md", "sql"))
    path = tmp_path / "views.sql"
    changed = script.replace("'DE', 750", "'DE', 751")
    path.write_text(f"{script}--@test: other\n{changed}--@test: none\n{script}ASSERT NO ROWS by_country;")

    as_printed, other, none = (outcome.failure for outcome in run_file(path))

    assert as_printed is None
    assert "missing: COUNTRY='DE', CENTS=751\n  extra: COUNTRY='DE', CENTS=750" in other
    assert none.count("extra") == 2


def test_dependents_and_indexes_follow_a_rename_and_the_name_is_free_again(engine):
    engine.run("""
        CREATE VIEW p AS WITH old AS (SELECT 1 AS one) SELECT v.g FROM v, old;
        CREATE INDEX i ON v (g);
        ALTER MATERIALIZED VIEW v RENAME TO old;
        CREATE MATERIALIZED VIEW v AS SELECT * FROM t WHERE id > 1;
        CREATE MATERIALIZED VIEW x AS WITH old AS (SELECT 'hidden' AS g) SELECT * FROM p;
        INSERT INTO t VALUES (1, 'a');
    """)

    assert [engine.rows(name) for name in ("OLD", "V", "W", "X")] == [[(1, "a")], [], [(1, "a")], [("a",)]]
    assert (engine.catalog.dependents("OLD"), engine.catalog.indexes["I"].view) == (["P", "W"], "OLD")
    assert "FROM OLD AS V" in engine.catalog.sources["W"].statement
    assert "OLD from topic V" in engine.catalog.materializing("W").plan.explain()


def test_cascade_drops_all_dependents_and_only_the_topics_of_views(engine):
    engine.run("""
        CREATE VIEW p AS SELECT * FROM w;
        CREATE MATERIALIZED VIEW x AS SELECT * FROM p;
        CREATE INDEX ON x (n);
        CREATE TABLE c AS SELECT * FROM t;
        DROP TABLE t CASCADE;
    """)

    assert (engine.catalog, engine.queries, engine.topics.keys() & set("tVWXC")) == (Catalog(), {}, {"t", "C"})


@pytest.mark.parametrize(("name", "wide"), [("JSON", 5_000_000_000), ("AVRO", 5)])
def test_a_dependent_continues_when_a_replacement_changes_other_columns(engine, name, wide):
    engine.run(f"""
        INSERT INTO t VALUES (1, 'a'), (2, 'b');
        CREATE MATERIALIZED VIEW x WITH (FORMAT='{name}') AS SELECT id, 0 AS gone, g, 1 AS wide FROM t;
        CREATE MATERIALIZED VIEW y AS SELECT g FROM x;
        {REPLACE} x AS SELECT 'new' AS added, id, {wide} AS wide, UCASE(g) AS g FROM t WHERE id > 1;
        CREATE MATERIALIZED VIEW z AS SELECT * FROM x;
    """)

    assert (engine.rows("Y"), engine.rows("Z"), engine.failures) == ([("B",)], [("new", 2, wide, "B")], [])


@pytest.mark.parametrize("old", ["SELECT id + 0 AS id, g, 1 AS n FROM t", "SELECT id + 0 AS id, g, 1 AS n FROM t GROUP BY 1, 2"])
def test_a_replacement_keeps_the_key_although_it_has_a_shorter_one(engine, old):
    engine.run(f"""
        INSERT INTO t VALUES (1, 'a');
        CREATE MATERIALIZED VIEW x AS {old};
        {REPLACE} x AS SELECT id, g, 1 AS n FROM t;
    """)
    assert len(engine.topics["X"].records) == 1

    engine.run("INSERT INTO t VALUES (1, 'b')")
    assert engine.rows("X") == [(1, "b", 1)]


@pytest.mark.parametrize("name", ["JSON", "AVRO"])
@pytest.mark.parametrize(
    ("query", "rows"),
    [
        ("SELECT g, id % 2 AS odd, COUNT(*) AS n FROM t GROUP BY g, id % 2", [("a", 0, 1), ("a", 1, 2)]),
        ("SELECT g, CAST(COUNT(*) AS STRING) AS n FROM t GROUP BY g", [("a", "3")]),
    ],
)
def test_a_replacement_with_another_key_or_type_moves_the_view_and_its_readers_follow(engine, name, query, rows):
    engine.run(f"""
        INSERT INTO t VALUES (1, 'a'), (2, 'a');
        CREATE MATERIALIZED VIEW x WITH (FORMAT='{name}') AS SELECT g, COUNT(*) AS n FROM t GROUP BY g;
        CREATE MATERIALIZED VIEW y AS SELECT * FROM x;
        CREATE MATERIALIZED VIEW z AS SELECT MAX(n) AS n FROM y;
        CREATE INDEX ON x (n);
        {REPLACE} x AS {query};
        INSERT INTO t VALUES (3, 'a');
    """)
    moved = engine.catalog.sources["X"]

    assert (sorted(engine.rows("X")), engine.rows("Z"), engine.failures) == (rows, [(rows[-1][-1],)], [])
    assert sorted(engine.rows("Y")) == [(row[0], row[-1]) for row in rows]
    assert (moved.other_topics, moved.value_format.name) == ({"X"}, name)
    engine.run("ALTER MATERIALIZED VIEW x RENAME TO renamed; DROP MATERIALIZED VIEW renamed CASCADE")
    assert engine.topics.keys().isdisjoint({"X", moved.topic})


def test_a_plain_view_keeps_its_columns_when_its_sources_gain_some(engine):
    engine.run(f"""
        CREATE VIEW p (a, b, c, d) AS SELECT * FROM v, t;
        ALTER TABLE t ADD COLUMN added INT;
        {REPLACE} v AS SELECT added, id, g FROM t;
        CREATE MATERIALIZED VIEW x AS SELECT * FROM p;
        INSERT INTO t VALUES (1, 'a', 7);
    """)

    assert engine.rows("X") == [(1, "a", 1, "a")]
