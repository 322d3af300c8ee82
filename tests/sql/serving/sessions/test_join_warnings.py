"""A client learns why a join misses records, without access to the server's log."""

import pytest
from confluent_kafka import Producer

from odradek.sql import connect
from tests.support.polling import eventually
from tests.support.sql_server import sql_server

JOIN = "SELECT o.id, p.n FROM orders o LEFT JOIN prices p ON o.id = p.id"


@pytest.fixture
def sql(broker, service, tmp_path):
    with sql_server(broker.bootstrap, tmp_path, service) as server, connect(server.url) as connection:
        yield connection


def create_sources(broker, sql, partitioner, order_times, table_properties=", PRELOAD = false"):
    """The prices have the timestamp 2. Both sources declare murmur2, so a join does not repartition them."""
    producer = Producer({"bootstrap.servers": broker.bootstrap, "partitioner": partitioner})
    for source, times in (("STREAM orders (id STRING", order_times), ("TABLE prices (id STRING PRIMARY", [2])):
        topic = broker.create_topic(partitions=3, settings={"retention.ms": -1})
        for timestamp in times:
            for number in range(30):
                producer.produce(topic, '{"n": 1}', key=f"k{number}", timestamp=timestamp)
        assert producer.flush(60) == 0
        sql.execute(
            f"CREATE {source} KEY, n INT) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON', PARTITIONER='murmur2'"
            f"{table_properties * ('TABLE' in source)})"
        )


@pytest.mark.parametrize(
    ("partitioner", "order_time", "advice", "count"),
    [("murmur2", 1, "PRELOAD", 2), ("consistent", 3, "", 0), ("murmur2", 3, "", 0)],
)
def test_descriptions_of_a_persistent_query_have_each_warning_once(broker, sql, partitioner, order_time, advice, count):
    create_sources(broker, sql, partitioner, [order_time])
    query_id = sql.execute(f"CREATE STREAM priced AS {JOIN}").entity["commandStatus"]["queryId"]

    def described():
        return sql.execute(f"EXPLAIN {query_id}").entity["queryDescription"]

    eventually(lambda: (described()["recordCounts"] or {}).get("processed"), 60)
    warnings = described()["queryWarnings"]
    assert [advice in one and ".py" not in one for one in warnings] == [True] * count
    for statement in (f"EXPLAIN {query_id}", "SHOW QUERIES", "SHOW QUERIES EXTENDED", "DESCRIBE priced"):
        assert sql.execute(statement).warnings == [f"{query_id}: {one}" for one in warnings]

    sql.execute("SET 'ksql.dialect' = 'standard'")
    assert [price for _, price in sql.execute("SELECT * FROM priced")] == [None if advice else 1] * 30


def test_push_query_warns_if_the_stream_is_older_than_the_table(broker, sql):
    create_sources(broker, sql, "murmur2", [1, 3])
    result = sql.execute(f"{JOIN} EMIT CHANGES LIMIT 60")

    assert [price for _, price in result] == [None] * 30 + [1] * 30
    assert ["PRELOAD" in one for one in result.warnings] == [True, True]
    assert "the stream starts before" in result.warnings[0]


def test_preloaded_table_joins_with_older_records(broker, sql):
    create_sources(broker, sql, "murmur2", [1], ", PRELOAD = true")
    sql.execute(f"CREATE STREAM priced AS {JOIN}")
    for query in (JOIN, "SELECT * FROM priced"):
        result = sql.execute(f"{query} EMIT CHANGES LIMIT 30")
        assert ([price for _, price in result], result.warnings) == ([1] * 30, [])


def test_outdated_response_of_a_foreign_key_join_causes_no_warning(broker, sql):
    for name in ("orders", "prices"):
        topic = broker.create_topic(partitions=1, settings={"retention.ms": -1})
        sql.execute(f"CREATE TABLE {name} (id INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON')")
    sql.execute("INSERT INTO orders VALUES (1, 1), (1, 2), (1, 3)")
    sql.execute("SET 'statestore.cache.max.bytes' = '0'")
    sql.execute("CREATE TABLE priced AS SELECT o.id, o.n FROM orders o LEFT JOIN prices p ON o.n = p.id")

    eventually(lambda: list(sql.execute("SELECT * FROM priced")), [(1, 3)])
    assert sql.execute("DESCRIBE priced").warnings == []


def test_push_query_warns_before_a_repartitioned_stream_misses(broker, sql):
    create_sources(broker, sql, "murmur2", [1])
    result = sql.execute("SELECT o.id, p.n FROM orders o LEFT JOIN prices p ON LCASE(o.id) = p.id EMIT CHANGES LIMIT 1")

    assert [price for _, price in result] == [None]
    assert "the stream starts before" in result.warnings[0]
