"""A BIGINT time has the unit of its schema, whatever its size, in ad hoc and persistent queries."""

import json
import re
import uuid

import pytest

from odradek.schema.parsed_schema import SchemaType
from odradek.serde import Schema
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.rows.source_rows import timestamp_converter
from odradek.sql.runtime.ddl.commands import plan_command
from odradek.sql.testing.engine import MemoryEngine
from tests.values.test_evolution import Topic, field, logical, record

# 1971-01-01. In microseconds, its size is also plausible for milliseconds.
MS = 365 * 86_400_000
DAY_MS = 86_400_000
UNITS = [(logical("timestamp-micros"), 10**3), ({"type": "long", "connect.name": "io.debezium.time.NanoTimestamp"}, 10**6)]
DECLARED = "(t BIGINT, n BIGINT, nested STRUCT<times ARRAY<BIGINT>>)"


def topic_with(kind, time):
    topic, nested = Topic(), record(field("times", {"type": "array", "items": kind}), name="Nested")
    topic.write(record(field("t", kind), field("n", "long"), field("nested", nested)), {"t": time, "n": MS, "nested": {"times": [time]}})
    return topic


def expectations(scale):
    return {
        "t": MS * scale + 1,
        "FROM_UNIXTIME(t)": MS,
        f"FROM_UNIXTIME(t / {scale})": MS,
        "FROM_UNIXTIME(COALESCE(t, 0))": MS,
        "FROM_UNIXTIME(CASE WHEN n = 0 THEN t ELSE n END)": MS,
        "FROM_UNIXTIME(COALESCE(NULLIF(t, t), n))": MS,
        f"FROM_UNIXTIME(REDUCE(ARRAY[1], t, (s, x) => s / {scale}))": MS,
        "EXTRACT(YEAR FROM nested->times[1])": 1971,
        "DATE_TRUNC('day', t + INTERVAL '1' DAY)": MS + DAY_MS,
        "FROM_UNIXTIME(t - INTERVAL '366' DAY)": -DAY_MS,
        "t + INTERVAL '1' MONTH": (MS + 31 * DAY_MS) * scale + 1,
        "DATE_DIFF('second', n, t)": 0,
        "TIMESTAMPTOSTRING(t, 'yyyy')": "1971",
        "t < UNIX_TIMESTAMP()": True,
        "t - 2 < UNIX_TIMESTAMP(FROM_UNIXTIME(n))": True,
        "t > UNIX_TIMESTAMP(FROM_UNIXTIME(n))": True,
        f"t <= ROWTIME + {MS + 1}": True,
        f"t BETWEEN UNIX_TIMESTAMP(FROM_UNIXTIME(n)) - 1 AND {MS * scale + 1}": True,
        f"t = UNIX_TIMESTAMP(FROM_UNIXTIME(n)) * {scale} + 1": True,
    }


@pytest.mark.parametrize(("kind", "scale"), UNITS)
def test_ad_hoc_query_takes_the_unit_from_the_schema(cluster, kind, scale):
    topic, expected, name = topic_with(kind, MS * scale + 1), expectations(scale), f"t{scale}"
    cluster.fill(name, topic.records)

    assert cluster.query(f"SELECT {', '.join(expected)} FROM {name}", formats=topic.formats) == [tuple(expected.values())]
    assert cluster.query(f"SELECT n FROM {name} WHERE t < UNIX_TIMESTAMP() - 3600000", formats=topic.formats) == [(MS,)]
    assert cluster.query(f"SELECT FROM_UNIXTIME(m) FROM (SELECT MAX(t) AS m FROM {name}) x", formats=topic.formats) == [(MS,)]


@pytest.mark.parametrize(("kind", "scale"), UNITS)
def test_range_frame_measures_its_interval_in_the_unit_of_the_sort_key(cluster, kind, scale):
    topic, second = Topic(), 1_000 * scale
    for elapsed in (0, second, 2 * second + 1):
        topic.write(record(field("t", kind)), {"t": MS * scale + elapsed})
    cluster.fill(f"framed{scale}", topic.records)

    query = f"SELECT COUNT(*) OVER (ORDER BY t RANGE INTERVAL '1' SECOND PRECEDING) FROM framed{scale} ORDER BY t"
    assert cluster.query(query, formats=topic.formats) == [(1,), (2,), (1,)]


@pytest.mark.parametrize("columns", ["", DECLARED])
@pytest.mark.parametrize(("kind", "scale"), UNITS)
def test_unit_reaches_rowtime_and_derived_streams(kind, scale, columns):
    topic, expected = topic_with(kind, MS * scale + 1), expectations(scale)
    engine = MemoryEngine(registry=topic.formats.registry)
    engine.run(f"""CREATE STREAM s {columns} WITH (KAFKA_TOPIC='t', VALUE_FORMAT='AVRO', TIMESTAMP='t');
        CREATE STREAM copied AS SELECT * FROM s;
        CREATE STREAM times WITH (VALUE_FORMAT='JSON') AS SELECT {", ".join(expected)} FROM copied""")
    engine.produce("t", None, topic.records[0], 0)

    (result,) = engine.topics["TIMES"].records
    assert (result.timestamp_ms, list(json.loads(result.value).values()), engine.failures) == (MS, list(expected.values()), [])


@pytest.mark.parametrize(
    "template",
    [
        "ROWTIME - {t}",
        "{t} - (ROWTIME + 5)",
        "COALESCE({t}, ROWTIME)",
        "GREATEST(n, {t}, UNIX_TIMESTAMP())",
        "CASE WHEN n = 0 THEN {t} ELSE ROWTIME END",
        "ROWTIME IN (1, {t})",
    ],
)
def test_times_of_different_units_are_not_combined(cluster, template):
    topic, name = topic_with(logical("timestamp-micros"), MS * 1_000), f"mixed_{uuid.uuid4().hex}"
    cluster.fill(name, topic.records)
    engine = MemoryEngine(registry=topic.formats.registry)
    engine.run("CREATE STREAM s WITH (KAFKA_TOPIC='t', VALUE_FORMAT='AVRO')")

    for run in (
        lambda item: cluster.query(f"SELECT {item} AS x FROM {name}", formats=topic.formats),
        lambda item: engine.run(f"CREATE STREAM derived WITH (VALUE_FORMAT='JSON') AS SELECT {item} AS x FROM s"),
    ):
        with pytest.raises(SqlError, match=r"(?i)counts milliseconds, but \S*t`? counts microseconds") as caught:
            run(template.format(t="t"))
        run(template.format(t=re.search(r": (.*) has milliseconds", caught.value.hint)[1]))


def test_days_in_an_int_are_not_read_as_milliseconds(cluster):
    topic = Topic()
    topic.write(record(field("d", {"type": "int", "connect.name": "io.debezium.time.Date"})), {"d": 20_000})
    items = "DATE_TRUNC('month', d), EXTRACT(YEAR FROM d), EXTRACT(YEAR FROM FROM_DAYS(d)), EXTRACT(SECOND FROM d)"
    cluster.fill("days", topic.records)
    engine = MemoryEngine(registry=topic.formats.registry)
    engine.run(f"""CREATE STREAM s WITH (KAFKA_TOPIC='t', VALUE_FORMAT='AVRO');
        CREATE STREAM dates WITH (VALUE_FORMAT='JSON') AS SELECT {items} FROM s""")
    engine.produce("t", None, topic.records[0], 0)

    assert cluster.query(f"SELECT {items} FROM days", formats=topic.formats) == [(None, None, 2024, 20)]
    assert list(json.loads(engine.topics["DATES"].records[0].value).values()) == [None, None, 2024, 20]
    assert ["FROM_DAYS(x) for days" in str(one) for one in engine.failures] == [True, True]


def test_replay_has_the_unit_without_the_registry():
    engine = MemoryEngine(registry=topic_with(logical("timestamp-micros"), 0).formats.registry)
    statement = engine.parse("CREATE STREAM s WITH (KAFKA_TOPIC='t', VALUE_FORMAT='AVRO', TIMESTAMP='t', PARTITIONS=1)")
    facts = json.loads(json.dumps(plan_command(statement, "", Catalog(), engine.environment, 0).facts))

    assert timestamp_converter(plan_command(statement, "", Catalog(), MemoryEngine().environment, 0, facts).created)(5_000) == 5


def test_time_column_converts_the_unit_of_each_json_schema():
    topic = Topic("JSON_SR")
    for title, scale in (("io.debezium.time.MicroTimestamp", 10**3), ("io.debezium.time.NanoTimestamp", 10**6), ("other", 1)):
        item = {"oneOf": [{"type": "null"}, {"type": "integer", "title": title, "connect.type": "int64"}]}
        schema = Schema(json.dumps({"type": "object", "properties": {"a": {"type": "array", "items": item}}}), SchemaType.JSON)
        topic.records.append(b"\0" + topic.formats.registry.register("t-value", schema).to_bytes(4) + b'{"a": [%d, null]}' % (MS * scale))

    assert topic.read("A", "ARRAY<TIMESTAMP>") == [[MS, None]] * 3
