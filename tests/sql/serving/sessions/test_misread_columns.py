"""Columns whose type hides their meaning: numbers as text, and microseconds as BIGINT."""

import pytest

from odradek.sql import connect
from tests.support.polling import eventually
from tests.support.sql_server import sql_server


@pytest.fixture
def sql(broker, service, tmp_path):
    with sql_server(broker.bootstrap, tmp_path, service) as server, connect(server.url) as connection:
        yield connection


def test_persistent_and_push_queries_warn_of_numeric_text(broker, sql):
    topic = broker.create_topic(partitions=1)
    sql.execute(f"CREATE STREAM sales (id INT KEY, a STRING, b STRING) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON')")
    sql.execute("INSERT INTO sales VALUES (1, '9', '7'), (2, NULL, '7b'), (3, '100', '10')")
    query = "SELECT id, MAX(a) x, TOPK(a, 2) y, MIN(b) z FROM sales GROUP BY id EMIT CHANGES"
    result = sql.execute(f"{query} LIMIT 3")
    assert len(list(result)) == 3
    (warning,) = result.warnings
    assert warning.startswith("A is text that holds only numbers")

    result = sql.execute("SELECT id FROM sales WHERE a > '20' EMIT CHANGES LIMIT 1")
    assert (list(result), result.warnings) == ([(1,)], [warning])

    query_id = sql.execute(f"CREATE TABLE extremes AS {query}").entity["commandStatus"]["queryId"]
    eventually(lambda: sql.execute("DESCRIBE extremes").warnings, [f"{query_id}: {warning}"])
    pull = "SELECT GREATEST(x, '25') FROM extremes WHERE id = 3"
    eventually(lambda: list(sql.execute(pull)), [("25",)])
    list(result := sql.execute(pull))
    assert any(one.startswith("X is text") for one in result.warnings)


@pytest.mark.parametrize("factor", [1_000, 1_000_000])
def test_timestamp_column_in_a_finer_unit_gives_milliseconds(broker, sql, factor):
    topic, ms = broker.create_topic(partitions=1), 1_700_000_000_123
    sql.execute(f"CREATE STREAM events (t BIGINT) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON', TIMESTAMP='t')")
    sql.execute(f"INSERT INTO events VALUES ({ms * factor})")
    for ending in ("", "EMIT CHANGES LIMIT 1"):
        result = sql.execute(f"SELECT ROWTIME, t, FROM_UNIXTIME(t) FROM events {ending}")
        assert list(result) == [(ms, ms * factor, None)]
        assert f"Divide it by {factor} " in result.warnings[0]
