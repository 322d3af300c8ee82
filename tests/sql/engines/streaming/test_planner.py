"""What the server needs from the planner, and what assertion scripts cannot express."""

import json
from dataclasses import replace

import pytest

from odradek.sql.engines.streaming.queries import plan_push
from odradek.sql.engines.streaming.topology import build
from odradek.sql.errors import LimitExceeded, SqlError
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registry import MemoryRegistry
from odradek.sql.runtime.ddl.commands import plan_command
from odradek.sql.testing.engine import MemoryEngine


@pytest.fixture
def engine():
    engine = MemoryEngine()
    engine.run("""
        CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON', PARTITIONS=3);
        CREATE TABLE t (k STRING PRIMARY KEY, m INT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON', PARTITIONS=3);
    """)
    return engine


def planned(engine, text, **arguments):
    return plan_command(engine.parse(text), text, engine.catalog, arguments.pop("env", engine.environment), 7, **arguments)


def test_bad_records_are_logged_and_take_no_others_with_them(engine):
    engine.run("CREATE STREAM o AS SELECT k, 10 / n AS q FROM s;")
    for value, timestamp in ((b"{", 0), (b'{"n": 0}', 0), (b'{"n": 5}', -1), (b'{"n": 2}', 0)):
        engine.produce("s", b"a", value, timestamp)
    assert [json.loads(record.value) for record in engine.topics["O"].records] == [{"Q": None}, {"Q": 5}]
    assert [(failure.kind, failure.data) for failure in engine.failures] == [("deserialization", b"{"), ("record", None)]


def test_explain_shows_the_rows_of_each_step(engine):
    engine.run("CREATE TABLE o AS SELECT k, SUM(n) AS x FROM s WHERE n > 0 GROUP BY k HAVING SUM(n) > 1;")
    engine.run("INSERT INTO s VALUES ('a', 0), ('a', 1), ('a', 1);")
    text = engine.catalog.queries["CTAS_O_0"].plan.explain(engine.queries["CTAS_O_0"].runnable.counts())
    assert [(line.split()[2], int(line.split()[-1])) for line in text.splitlines()] == [
        ("SINK", 1), ("PROJECT", 1), ("FILTER", 1), ("AGGREGATE", 2), ("FILTER", 2), ("SOURCE", 3),
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("statement", "store", "rows"),
    [
        ("CREATE TABLE o AS SELECT k, SUM(n) + 1 FROM s GROUP BY k HAVING SUM(n) > 1", "Aggregate-Aggregate-Materialize", [None, ("b", 3)]),
        ("CREATE TABLE o AS SELECT m, k FROM t WHERE m > 1", "KsqlTopic-Reduce", [None, ("b", 2)]),
        ("CREATE TABLE o AS SELECT t.k, u.m FROM t JOIN (SELECT * FROM t) u ON t.k = u.k", "Project-Last", [("a", 1), ("b", 2)]),
        (
            "CREATE SOURCE TABLE o (k STRING PRIMARY KEY, m INT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON')",
            "KsqlTopic-Reduce",
            [("a", 1), ("b", 2)],
        ),
    ],
)
def test_a_table_is_read_from_its_store(engine, statement, store, rows):
    engine.run(f"{statement}; INSERT INTO s VALUES ('a', 1), ('b', 2); INSERT INTO t VALUES ('a', 1), ('b', 2);")
    query = engine.queries[engine.catalog.materializing("O").id]
    assert query.runnable.table.store == store
    assert [query.runnable.table.row(key, value) for key, value in query.driver.table(store).items()] == rows


def test_a_push_query_reports_deletions_with_their_keys(engine):
    rows, plan = [], plan_push(engine.parse("SELECT m, k FROM t EMIT CHANGES").query, engine.catalog, engine.environment)
    with build(plan, "push", {}, engine.environment, log=rows.append, on_row=lambda *row: rows.append(row)).app.test() as driver:
        driver.send_raw("t", b'{"m": 1}', key=b"a")
        driver.send_raw("t", None, key=b"a")
    assert rows == [((1, "a"), False), ((None, "a"), True)]


def test_recorded_facts_replay_a_command_without_the_registry_the_topics_or_the_settings(engine):
    engine.run("CREATE STREAM a WITH (VALUE_FORMAT='AVRO') AS SELECT * FROM s; SET 'ksql.persistence.default.format.value'='AVRO';")
    text = "CREATE STREAM b WITH (KAFKA_TOPIC='A');"
    first = planned(engine, text)
    empty = replace(engine.environment, formats=Formats(MemoryRegistry()), topic=lambda name: None, settings={})
    assert str(first.created.schema) == "`N` INTEGER"
    assert planned(engine, text, env=empty, facts=json.loads(json.dumps(first.facts))).created == first.created


def test_a_sink_topic_inherits_its_partitions_and_keeps_windows_for_their_retention(engine):
    command = planned(engine, "CREATE TABLE o AS SELECT k, COUNT(*) FROM s WINDOW TUMBLING (SIZE 1 DAY, RETENTION 10 DAYS) GROUP BY k;")
    assert command.create_topic == ("O", 3, 1, {"cleanup.policy": "compact,delete", "retention.ms": "864000000"})
    assert command.start.id == "CTAS_O_7"
    assert "O" not in engine.catalog.sources


def test_internal_topics_have_the_names_of_ksqldb(engine):
    engine.run("CREATE OR REPLACE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON', PARTITIONER='murmur2');")
    engine.run("CREATE STREAM r (id STRING) WITH (KAFKA_TOPIC='r', VALUE_FORMAT='JSON', PARTITIONS=3);")
    engine.run("CREATE STREAM o AS SELECT * FROM s JOIN r WITHIN 1 SECOND ON k = id;")
    topology = engine.queries["CSAS_O_0"].runnable.app.topology()
    assert [*topology.internal_topics, *topology.stores] == [
        "Join-right-repartition", "KSTREAM-JOINTHIS-0000000012-store", "KSTREAM-JOINOTHER-0000000013-store",
    ]  # fmt: skip


def test_ctes_cannot_expand_without_bound(engine):
    ctes = ", ".join(f"c{n + 1} AS (SELECT a.k AS k, a.m AS m FROM c{n} a JOIN c{n} b ON a.k = b.k)" for n in range(30))
    with pytest.raises(LimitExceeded):
        planned(engine, f"CREATE TABLE o AS WITH c0 AS (SELECT * FROM t), {ctes} SELECT * FROM c30;")


def test_a_foreign_key_join_has_the_partitions_of_its_left_table(engine):
    for name, count in (("u", 5), ("five", 5), ("three", 3)):
        engine.run(f"CREATE TABLE {name} (id STRING PRIMARY KEY, z INT) WITH (KAFKA_TOPIC='{name}', FORMAT='JSON', PARTITIONS={count});")
    text = "CREATE TABLE o AS SELECT t.k, v.z FROM t JOIN u ON CAST(m AS STRING) = u.id JOIN {} v ON t.k = v.id;"
    with pytest.raises(SqlError, match="number of partitions don't match"):
        planned(engine, text.format("five"))
    assert planned(engine, text.format("three")).create_topic.partitions == 3


@pytest.mark.parametrize(
    "query",
    [
        "SELECT k, n, STRUCT(windowStart := 7)->* FROM s",
        "SELECT k, STRUCT(rowtime := 7)->* FROM s",
        "SELECT * FROM (SELECT k, ROWTIME, n FROM s)",
        "SELECT k, ROWTIME AS x FROM (SELECT k, STRUCT(rowtime := 7)->* FROM s)",
        "SELECT k, ROWTIME AS x FROM (SELECT s.k AS k, t.ROWTIME AS ROWTIME FROM s JOIN t ON s.k = t.k)",
    ],
)
def test_a_column_with_a_reserved_name_is_neither_dropped_nor_replaced(engine, query):
    with pytest.raises(SqlError, match="Reserved column name in select"):
        planned(engine, f"CREATE STREAM o AS {query};")


@pytest.mark.parametrize(
    "source",
    [
        "s LEFT JOIN t ON s.k = t.k",
        "s LEFT JOIN t ON LCASE(s.k) = t.k",
        "(SELECT * FROM s WHERE n = 1) t RIGHT JOIN (SELECT k, n AS x FROM s WHERE n = 2) u WITHIN 1 SECOND ON t.k = u.k",
    ],
)
def test_an_outer_join_in_a_subquery_has_nulls_in_unmatched_rows(engine, source):
    value = "x" if "RIGHT" in source else "n"
    engine.run(f"CREATE STREAM o AS SELECT v FROM (SELECT t.k AS tk, {value} AS v FROM {source}) WHERE tk IS NULL;")
    engine.run("INSERT INTO t VALUES ('a', 1); INSERT INTO s VALUES ('a', 1), ('b', 2);")
    assert [json.loads(record.value) for record in engine.topics["O"].records] == [{"V": 2}]


def test_a_declared_windowed_table_expires_only_with_a_retention(engine):
    text = "CREATE TABLE w (k INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='w', FORMAT='JSON', PARTITIONS=1, WINDOW_TYPE='SESSION'{});"
    assert planned(engine, text.format("")).create_topic[3] == {"cleanup.policy": "compact"}
    assert planned(engine, text.format(", RETENTION_MS=5")).create_topic[3] == {"cleanup.policy": "compact,delete", "retention.ms": "5"}


def test_ctes_need_distinct_names(engine):
    with pytest.raises(SqlError, match="Two CTEs have the name `C`"):
        planned(engine, "CREATE STREAM o AS WITH c AS (SELECT * FROM s), c AS (SELECT * FROM s) SELECT * FROM c;")


@pytest.mark.parametrize(
    ("sql_type", "value"),
    [
        ("STRUCT<a INT, b INT>", "STRUCT({} := 1)"),
        ("ARRAY<STRUCT<a INT, b INT>>", "ARRAY[STRUCT(b := 1), STRUCT({} := 1)]"),
        ("MAP<STRING, STRUCT<s STRUCT<a BIGINT>>>", "MAP('k' := STRUCT(s := STRUCT({} := 1)))"),
    ],
)
def test_insert_values_rejects_a_struct_field_that_the_column_lacks(engine, sql_type, value):
    engine.run(f"CREATE STREAM o (v {sql_type}) WITH (KAFKA_TOPIC='o', VALUE_FORMAT='JSON');")
    with pytest.raises(SqlError, match="Field `X` does not exist in column `V`"):
        engine.run(f"INSERT INTO o VALUES ({value.format('x')});")
    engine.run(f"INSERT INTO o VALUES ({value.format('a')}), (NULL);")
    assert len(engine.topics["o"].records) == 2


def test_a_replaced_query_cannot_read_its_stored_rows_with_other_types(engine):
    engine.run("""
        CREATE TABLE u (k STRING PRIMARY KEY, m DECIMAL(4, 2)) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON');
        CREATE TABLE o AS SELECT k, CAST(m AS STRING) AS x FROM u;
    """)
    with pytest.raises(SqlError, match="columns are changed"):
        engine.run("CREATE OR REPLACE TABLE o AS SELECT k, CAST(m AS STRING) AS x FROM t;")
    engine.run("ALTER TABLE u ADD COLUMN n INT; CREATE OR REPLACE TABLE o AS SELECT k, CAST(m AS STRING) AS x, n FROM u;")


@pytest.mark.parametrize("key_format", ["KAFKA", "DELIMITED", "PROTOBUF", "PROTOBUF_NOSR"])
def test_a_null_join_expression_is_kept_and_matches_nothing(engine, key_format):
    engine.run(f"""
        CREATE TABLE u (k INT PRIMARY KEY, m INT) WITH (KAFKA_TOPIC='u', KEY_FORMAT='{key_format}', VALUE_FORMAT='JSON', PARTITIONS=3);
        CREATE STREAM o AS SELECT n, m FROM s LEFT JOIN u ON s.n = u.k;
        INSERT INTO u VALUES (0, 7);
        INSERT INTO s VALUES ('a', 0), ('a', NULL);
    """)
    assert [json.loads(record.value) for record in engine.topics["O"].records] == [{"M": 7}, {"M": None}]


def test_a_stream_can_be_partitioned_by_a_pseudo_column(engine):
    assert planned(engine, "CREATE STREAM o AS SELECT * FROM s PARTITION BY ROWTIME;").create_topic.name == "O"
