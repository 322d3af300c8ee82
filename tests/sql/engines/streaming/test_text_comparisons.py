"""A streaming query that compares numbers as text warns, and keeps its released result."""

import json

import pytest

from odradek.sql.testing.engine import MemoryEngine


@pytest.mark.parametrize(
    ("condition", "values", "passed", "warns"),
    [
        ("a > '20'", ["9", "100"], 1, True),
        ("'20' >= a", [None, "100"], 1, True),
        ("a BETWEEN '5' AND '200'", ["9"], 0, True),
        ("TRIM(a) NOT BETWEEN '10' AND '20'", ["150"], 0, True),
        ("a < b", ["100"], 1, True),
        ("ARRAY_LENGTH(FILTER(ARRAY[a], x => x <= '20')) = 1", ["100"], 1, True),
        ("a > '20'", ["7b", "9"], 2, False),
        ("a > '20'", ["09"], 0, False),
        ("a > '20'", [None] * 1_001, 0, False),
        ("a < 'm'", ["9", "100"], 2, False),
        ("a <> '20'", ["9", "100"], 2, False),
        ("CAST(a AS DOUBLE) > 20", ["9", "100"], 1, False),
    ],
)
def test_comparison_warns_only_when_it_orders_numbers(condition, values, passed, warns):
    engine = MemoryEngine()
    engine.run("CREATE STREAM s (a STRING, b STRING) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON')")
    engine.run(f"CREATE STREAM kept AS SELECT * FROM s WHERE {condition}")
    for value in values:
        engine.produce("s", None, json.dumps({"a": value, "b": "25"}).encode(), 0)

    assert len(engine.topics["KEPT"].records) == passed
    assert {one.is_warning and "Write CAST(" in one.message for one in engine.failures} == ({True} if warns else set())
