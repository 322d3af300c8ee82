"""CREATE OR REPLACE repairs an overflow with the state intact, and an unchanged file changes nothing."""

import pytest

from odradek.sql.errors import SqlError
from odradek.sql.runtime.ddl.replacement_rules import added_column_notices
from odradek.sql.testing.engine import MemoryEngine
from odradek.streams import StreamsError


def engine_with(column_type="INT", value_format="JSON", kind="STREAM"):
    engine, key = MemoryEngine(), "PRIMARY KEY" if kind == "TABLE" else "KEY"
    engine.run(f"CREATE {kind} s (k STRING {key}, g STRING, n {column_type}) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='{value_format}')")
    return engine


def table(engine):
    """Return the first value of each row in the topic, once the query has written its rows again."""
    driver, sink = engine.queries["CTAS_T_0"].driver, engine.catalog.sources["T"]
    for _ in range(3):
        driver.advance(1)
    read = engine.formats.reader(sink.value_format, sink.schema.values, "T", False)
    latest = {one.key: one.value for one in (*engine.topics["T"].records, *driver.read_raw("T"))}
    return [read(value)[0] for value in latest.values() if value is not None]


@pytest.mark.parametrize(
    ("column_type", "value_format", "value", "call", "wider", "window", "expected"),
    [
        ("INT", "AVRO", 900_000_000, "SUM({})", "BIGINT", "", 2_700_000_000),
        ("INT", "JSON_SR", 1499, "MAX({} * 2000000)", "BIGINT", "WINDOW TUMBLING (SIZE 1 HOUR)", 2_998_000_000),
        ("BIGINT", "JSON", 2**63 - 1, "SUM({})", "DECIMAL(38, 0)", "WINDOW SESSION (1 HOUR)", 3 * (2**63 - 1)),
        ("DECIMAL(4, 2)", "AVRO", "40.50", "SUM({})", "DECIMAL(23, 2)", "", 121.5),
        ("ARRAY<INT>", "JSON", "ARRAY[900000000, 1]", "SUM_LIST({})", "ARRAY<BIGINT>", "", 2_700_000_003),
    ],
)
def test_overflow_gives_null_until_a_cast_restores_the_value(column_type, value_format, value, call, wider, window, expected):
    engine, statement = (
        engine_with(column_type, value_format),
        f"CREATE OR REPLACE TABLE t AS SELECT g, {call} v FROM s {window} GROUP BY g",
    )
    engine.run(statement.format("n"))
    engine.run(f"INSERT INTO s VALUES ('k', 'a', {value});" * 3)
    assert table(engine) == [None]
    assert str(expected) in engine.failures[-1].message

    engine.run(statement.format(f"CAST(n AS {wider})"))
    assert table(engine) == [expected]


def test_overflow_stops_a_query_that_would_store_the_null():
    engine = engine_with()
    engine.run("CREATE TABLE t AS SELECT c, SUM(v) v FROM (SELECT g, COUNT(*) c, SUM(n) v FROM s GROUP BY g) GROUP BY c")
    with pytest.raises(StreamsError, match="4000000000 is out of range"):
        engine.run("INSERT INTO s VALUES ('k', 'a', 2000000000);" * 2)


@pytest.mark.parametrize("kind", ["STREAM", "TABLE"])
@pytest.mark.parametrize("call", ["SUM(CAST(n AS DECIMAL(20, 0)) / 2)", "SUM(CAST(n AS DOUBLE) / 2)", "SUM(CAST(n AS BIGINT) / 3)"])
def test_a_cast_that_changes_the_meaning_of_the_state_is_rejected(kind, call):
    engine, statement = engine_with(kind=kind), "CREATE OR REPLACE TABLE t AS SELECT g, CAST({} AS STRING) v FROM s GROUP BY g"
    engine.run(statement.format("SUM(n / 2)"))
    with pytest.raises(SqlError, match=r"not upgradeable|not yet supported"):
        engine.run(statement.format(call))


def test_replaced_table_writes_all_its_rows_again():
    engine = engine_with(kind="TABLE")
    engine.run("CREATE TABLE t AS SELECT k, n FROM s WHERE n < 600")
    for n in range(1200):
        engine.produce("s", b"%d" % n, b'{"n":%d}' % n, 0)
    engine.run("CREATE OR REPLACE TABLE t AS SELECT k, -n AS n FROM s WHERE n > 100")
    assert sorted(table(engine)) == list(range(-1199, -100))


@pytest.mark.parametrize("create", ["CREATE", "CREATE OR REPLACE"])
def test_unchanged_file_can_be_applied_twice(create):
    script = f"""
        CREATE TYPE tags AS ARRAY<STRING>;
        {create} STREAM a (k STRING KEY, t tags) WITH (KAFKA_TOPIC='a', VALUE_FORMAT='AVRO');
        ALTER STREAM a ADD COLUMN n INT;
        CREATE SOURCE TABLE b (k STRING PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='b', VALUE_FORMAT='JSON');
        {create} TABLE hourly AS SELECT k, COUNT(*) n FROM a WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY k;
        {create} TABLE regrouped AS SELECT n, COUNT(*) c FROM b GROUP BY n;
        {create} STREAM joined AS SELECT a.k k, EXPLODE(t) tag FROM a JOIN b ON a.k = b.k;
        INSERT INTO joined SELECT k, 'none' tag FROM a;
    """
    engine = MemoryEngine()
    engine.run(script)
    queries = set(engine.queries)
    engine.run(script.replace("SELECT", "select -- a comment\r\n"))
    assert set(engine.queries) == queries
    with pytest.raises(SqlError, match=r"already exists|not yet supported"):
        engine.run(script.replace("1 HOUR", "1 HOUR, GRACE PERIOD 1 SECOND"))


def test_column_that_the_stored_rows_lack_is_reported():
    engine, statement = engine_with(kind="TABLE"), "CREATE OR REPLACE TABLE t AS SELECT * FROM s;"
    engine.run(statement)
    (old,) = engine.catalog.writers("T")
    engine.run(f"ALTER TABLE s ADD COLUMN note STRING; {statement}")
    (new,) = engine.catalog.writers("T")
    (notice,) = added_column_notices(old.plan, new.plan)
    assert "have NULL in NOTE" in notice
    assert list(added_column_notices(new.plan, new.plan)) == []
