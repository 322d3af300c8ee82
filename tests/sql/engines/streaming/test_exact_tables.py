"""A persistent query's table equals the batch result, and the queries of earlier releases keep their plans."""

import pytest

from odradek.sql.runtime.ddl.commands import plan_command
from odradek.sql.testing.engine import MemoryEngine
from tests.sql.engines.streaming.batch_comparison import differences


def test_final_tables_agree_with_duckdb():
    assert differences(range(12)) == []


@pytest.mark.parametrize(("facts", "key_format"), [(None, "JSON"), ({}, "DELIMITED")])
def test_replay_and_replacement_keep_the_format_of_the_state(facts, key_format):
    engine = MemoryEngine()
    engine.run("CREATE STREAM s (k STRING KEY, g STRING) WITH (KAFKA_TOPIC = 's', FORMAT = 'DELIMITED')")
    statement = engine.parse("CREATE OR REPLACE TABLE t AS SELECT g, COUNT(*) AS n FROM s GROUP BY g")

    first = plan_command(statement, statement.text, engine.catalog, engine.environment, 0, facts)
    replayed = plan_command(statement, statement.text, engine.catalog, engine.environment, 0, first.facts)
    replaced = plan_command(statement, statement.text, first.catalog, engine.environment, 1)

    assert [one.start.plan.root.shape.key_format.name for one in (first, replayed, replaced)] == [key_format] * 3


@pytest.mark.parametrize(("key_format", "expected"), [("JSON", b'{"K2":""}'), ("DELIMITED", b'{"K2":null}')])
def test_outer_join_with_delimited_keys_emits_an_unmatched_empty_key(key_format, expected):
    engine = MemoryEngine()
    engine.run(
        "CREATE STREAM a (k STRING KEY, n INT) WITH (KAFKA_TOPIC = 'a', KEY_FORMAT = 'DELIMITED', VALUE_FORMAT = 'JSON');"
        f"CREATE STREAM b (k STRING KEY, n INT) WITH (KAFKA_TOPIC = 'b', KEY_FORMAT = '{key_format}', VALUE_FORMAT = 'JSON');"
        "CREATE STREAM j AS SELECT b.k, AS_VALUE(b.k) k2 FROM a RIGHT JOIN b WITHIN 1 SECOND GRACE PERIOD 0 SECONDS ON a.k = b.k;"
    )
    engine.produce("b", b'""', b"{}", 0)
    for topic in "ab":
        engine.produce(topic, b'"later"', b"{}", 5000)

    assert expected in [one.value for one in engine.topics["J"].records]


@pytest.mark.parametrize("kind", ["INNER", "RIGHT"])
def test_within_is_relative_to_the_left_record(kind):
    engine = MemoryEngine()
    for name in "ab":
        engine.run(f"CREATE STREAM {name} (k STRING KEY, n INT) WITH (KAFKA_TOPIC = '{name}', VALUE_FORMAT = 'JSON')")
    engine.run(f"CREATE STREAM j AS SELECT b.k, a.n AS n FROM a {kind} JOIN b WITHIN (0 SECONDS, 5 SECONDS) ON a.k = b.k")
    engine.produce("a", b"x", b'{"n":1}', 0)
    engine.produce("b", b"x", b"{}", 3000)

    assert [one.value for one in engine.topics["J"].records] == [b'{"N":1}']


def test_full_join_holds_unmatched_rows_of_two_registry_formats():
    engine = MemoryEngine()
    engine.run(
        "CREATE STREAM a (k STRING KEY, n INT) WITH (KAFKA_TOPIC = 'a', VALUE_FORMAT = 'AVRO');"
        "CREATE STREAM b (k STRING KEY, n INT) WITH (KAFKA_TOPIC = 'b', VALUE_FORMAT = 'JSON_SR');"
        "CREATE STREAM j AS SELECT * FROM a FULL JOIN b WITHIN 1 SECOND GRACE PERIOD 0 SECONDS ON a.k = b.k;"
        "INSERT INTO a VALUES ('x', 1); INSERT INTO b VALUES ('y', 2), ('x', 3);"
    )

    assert [one.key for one in engine.topics["J"].records] == [b"x"]
