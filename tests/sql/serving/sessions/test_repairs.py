"""A client sees why a result is incomplete, and the remedy in the message works."""

import re

import httpx
import psycopg
import pytest
from confluent_kafka import Producer

from odradek.cli.main import main
from odradek.sql import SqlError, connect
from tests.support.polling import eventually, wait_until
from tests.support.sql_server import sql_server


@pytest.fixture
def sql(broker, service, tmp_path):
    settings = service | {"metadata.max.age.ms": 300, "ksql.query.pull.catch.up.ms": 60_000}
    with sql_server(broker.bootstrap, tmp_path, settings) as server, connect(server.url) as connection:
        yield connection


def read(sql, text):
    result = sql.execute(text)
    return sorted(result), " ".join(result.warnings)


def create(sql, text):
    return sql.execute(text).entity["commandStatus"]["queryId"]


def error_of(sql, query_id, words):
    def errors():
        return [one["errorMessage"] for one in sql.execute(f"EXPLAIN {query_id}").entity["queryDescription"]["queryErrors"]]

    return wait_until(errors, words, accept=lambda found: found and words in found[-1])[-1]


def test_overflow_is_shown_downstream_and_repaired_with_its_readers(broker, sql):
    sql.execute(f"CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='{broker.create_topic()}', VALUE_FORMAT='JSON')")
    totals, copy = "CREATE OR REPLACE TABLE t AS SELECT k, SUM({}) v FROM s GROUP BY k", "CREATE OR REPLACE TABLE u AS SELECT * FROM t"
    sql.execute(totals.format("n"))
    reader = create(sql, copy)
    sql.execute("INSERT INTO s VALUES ('a', 900000000), ('a', 900000000), ('a', 900000000), ('b', 2)")
    for text in ("SELECT * FROM t WHERE k IN ('a', 'b')", "SELECT * FROM u", "SELECT * FROM u ORDER BY k"):
        rows, warnings = read(sql, text)
        assert (rows, "2700000000 is out of range" in warnings) == ([("a", None), ("b", 2)], True)

    with pytest.raises(SqlError, match="narrower"):
        sql.execute(totals.format("CAST(n AS BIGINT)"))
    sql.execute(f"PAUSE {reader}; {totals.format('CAST(n AS BIGINT)')};")
    with pytest.raises(SqlError, match="narrower"):
        sql.execute(f"RESUME {reader}")
    sql.execute(f"{copy}; RESUME {reader};")
    eventually(lambda: read(sql, "SELECT * FROM u"), ([("a", 2_700_000_000), ("b", 2)], ""))

    narrowed = "SELECT CAST(v AS INT) FROM t WHERE k = 'a'"
    assert "out of range" in read(sql, narrowed)[1]
    sql.execute("SET 'ksql.arithmetic' = 'ksqldb'")
    assert read(sql, narrowed) == ([(-1_594_967_296,)], "")


def test_every_client_gets_the_warnings_also_after_a_restart(broker, service, tmp_path):
    # After a restart, the examples come from the processing log.
    service |= {"ksql.logging.processing.rows.include": "true"}
    with sql_server(broker.bootstrap, tmp_path, service) as server, connect(server.url) as sql:
        sql.execute(f"CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='{broker.create_topic()}', VALUE_FORMAT='JSON')")
        sql.execute("CREATE STREAM o AS SELECT * FROM s WHERE n * n > 0; INSERT INTO s VALUES ('1', 100000), ('9', 1), ('10', 1);")
        wait_until(lambda: len(read(sql, "SELECT * FROM o")[0]) == 2)

    text, expected, notices = "SELECT MAX(k) FROM o;", r"out of range: 10000000000.*CAST\(K AS DOUBLE\)", []
    with sql_server(broker.bootstrap, tmp_path, service, postgres_port=0) as server, connect(server.url) as sql:
        wait_until(lambda: read(sql, text)[1], accept=lambda warnings: re.search(expected, warnings))
        response = httpx.post(f"{server.url}/query", json={"ksql": text}, timeout=60)
        assert re.search(expected, response.headers["x-odradek-warning"] + response.json()[-1].get("finalMessage", ""))
        with psycopg.connect(host="127.0.0.1", port=server.postgres_port) as connection:
            connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
            connection.execute(text)
        assert re.search(expected, " ".join(notices))


def test_queries_keep_their_state_when_the_source_grows(broker, sql, capfd):
    topic, prices = broker.create_topic(partitions=2), broker.create_topic(partitions=2, settings={"retention.ms": -1})

    def send(target):
        producer = Producer({"bootstrap.servers": broker.bootstrap})
        for number in range(30):
            producer.produce(target, '{"n": 1}', f"k{number}")
        assert producer.flush(60) == 0

    sql.execute(f"CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON', PARTITIONER='crc32')")
    sql.execute(f"CREATE TABLE p (k STRING PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='{prices}', VALUE_FORMAT='JSON', PARTITIONER='crc32')")
    send(prices)
    send(topic)
    statement = "CREATE OR REPLACE TABLE by_key AS SELECT s.k k, SUM(p.n) c FROM s JOIN p ON s.k = p.k GROUP BY s.k"
    by_key = create(sql, statement)
    sql.execute("CREATE TABLE by_value WITH (KEY_FORMAT='JSON') AS SELECT n, COUNT(*) c FROM s GROUP BY n")
    assert [read(sql, f"SELECT c FROM {name}")[0] for name in ("by_key", "by_value")] == [[(1,)] * 30, [(30,)]]

    assert main(["topic", "grow", topic, "3", "--yes", "-b", broker.bootstrap]) == 0
    assert re.findall(r"`REPARTITION (\w+);`", "".join(capfd.readouterr())) == [by_key]
    repair = error_of(sql, by_key, "gained partitions").rpartition("run: ")[2]
    send(topic)
    sql.execute(f"{repair} {statement};")
    eventually(lambda: read(sql, "SELECT c FROM by_key"), ([(2,)] * 30, ""))
    eventually(lambda: read(sql, "SELECT c FROM by_value"), ([(60,)], ""))


def test_value_that_outgrows_a_record_names_its_key_and_the_remedy(broker, sql):
    sql.execute(f"CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='{broker.create_topic()}', VALUE_FORMAT='JSON')")
    statement = "CREATE OR REPLACE TABLE t AS SELECT k, ARRAY_LENGTH(COLLECT_LIST(LPAD('', n, 'x'))) c FROM s GROUP BY k"
    query_id = create(sql, statement)
    sql.execute("INSERT INTO s VALUES ('big', 600000), ('big', 600000)")
    command = re.search(r"`odradek (.*?)`", error_of(sql, query_id, "big"))[1].replace("BYTES", "3000000")
    assert main([*command.split(), "--yes", "-b", broker.bootstrap]) == 0
    sql.execute(f"SET 'max.request.size' = '3000000'; {statement};")
    eventually(lambda: read(sql, "SELECT c FROM t"), ([(2,)], ""))


def test_repeated_headers_and_numeric_keys_of_java(broker, sql):
    topic, producer = broker.create_topic(), Producer({"bootstrap.servers": broker.bootstrap})
    producer.produce(topic, '{"n": 1}', (4711).to_bytes(8), headers=[("via", b"leeds"), ("via", b"york")])
    assert producer.flush(60) == 0
    columns = "k BIGINT KEY, n INT, h ARRAY<STRUCT<key STRING, value BYTES>> HEADERS"
    sql.execute(f"CREATE STREAM s ({columns}) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON')")
    for text in ("SELECT h FROM s WHERE k = 4711", f"SELECT ROWHEADERS FROM `{topic}` WHERE ROWKEY = 4711"):
        assert [one["VALUE"] for (headers,) in sql.execute(text) for one in headers] == [b"leeds", b"york"]
    assert "key: 4711" in list(sql.execute(f"PRINT `{topic}` FROM BEGINNING LIMIT 1"))[-1][0]


def test_a_format_or_protocol_that_loses_nulls_or_deletions_warns(broker, service, tmp_path):
    topic, notices = broker.create_topic(), []
    with sql_server(broker.bootstrap, tmp_path, service | {"statestore.cache.max.bytes": 0}, postgres_port=0) as server:
        with psycopg.connect(host="127.0.0.1", port=server.postgres_port, autocommit=True) as connection:
            connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
            connection.execute(f"CREATE TABLE t (k STRING PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON')")
            connection.execute("CREATE TABLE u WITH (VALUE_FORMAT='PROTOBUF_NOSR') AS SELECT * FROM t")
            connection.execute("INSERT INTO t VALUES ('a', 1), ('a', 0)")
            connection.execute("SELECT * FROM t WHERE n > 0 EMIT CHANGES LIMIT 2")
        assert re.search("Protobuf writes NULL.*Rows were deleted", " ".join(notices))


def test_standard_push_query_fails_at_a_deletion_that_its_protocol_cannot_show(broker, service, tmp_path):
    topic, query = broker.create_topic(), "SELECT * FROM t WHERE n > 0 EMIT CHANGES LIMIT 3"
    settings = service | {"statestore.cache.max.bytes": 0, "ksql.dialect": "standard"}
    with (
        sql_server(broker.bootstrap, tmp_path, settings, postgres_port=0) as server,
        psycopg.connect(host="127.0.0.1", port=server.postgres_port, autocommit=True) as connection,
    ):
        connection.execute(f"CREATE TABLE t (k text PRIMARY KEY, n int) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON')")
        connection.execute("INSERT INTO t VALUES ('never shown', 0), ('a', 1), ('a', 0), ('b', 2)")
        assert connection.execute(query.replace("LIMIT 3", "LIMIT 1")).fetchall() == [("a", 1)]

        with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match=r"Rows were deleted.*materialized view"):
            connection.execute(query)
        response = httpx.post(f"{server.url}/query-stream", json={"sql": f"{query};"}, timeout=60)
        assert "would be wrong or incomplete" in response.text

        connection.execute("SET ksql.query.allow.incomplete = true")
        assert connection.execute(query).fetchall() == [("a", 1), ("b", 2)]


def test_keys_that_move_before_the_query_sees_new_partitions_are_counted_once(broker, sql):
    topic, keys = broker.create_topic(partitions=2), [f"k{number}" for number in range(10, 40)]

    def send():
        producer = Producer({"bootstrap.servers": broker.bootstrap, "partitioner": "murmur2"})
        for key in keys:
            producer.produce(topic, '{"n": 1}', key)
        assert producer.flush(60) == 0

    sql.execute(f"CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON')")
    query_id = create(sql, "CREATE TABLE t AS SELECT k, COUNT(*) c FROM s GROUP BY k")
    send()
    assert read(sql, "SELECT * FROM t") == ([(key, 1) for key in keys], "")
    assert main(["topic", "grow", topic, "5", "--yes", "-b", broker.bootstrap]) == 0
    send()
    sql.execute(error_of(sql, query_id, "gained partitions").rpartition("run: ")[2])
    eventually(lambda: read(sql, "SELECT * FROM t"), ([(key, 2) for key in keys], ""))


@pytest.mark.parametrize("is_standard", [True, False])
def test_new_standard_query_keeps_null_in_protobuf(sql, broker, is_standard):
    topic = broker.create_topic()
    definition = "CREATE OR REPLACE STREAM copied WITH (VALUE_FORMAT='PROTOBUF_NOSR') AS SELECT id, n FROM s"
    sql.execute(f"CREATE STREAM s (id INT, n INT) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON')")
    sql.execute(f"SET 'ksql.dialect' = '{'standard' if is_standard else 'ksqldb'}'")
    created = sql.execute(definition)
    replaced = sql.execute(f"{definition} WHERE id > 0")
    sql.execute("INSERT INTO s VALUES (1, NULL), (2, 0)")

    eventually(lambda: read(sql, "SELECT id, n FROM copied ORDER BY id")[0], [(1, None if is_standard else 0), (2, 0)])
    assert ("Protobuf writes NULL" in " ".join([*created.warnings, *replaced.warnings])) != is_standard


def test_standard_insert_rejects_a_null_that_protobuf_would_lose(sql, broker):
    columns = "(id INT, n INT, tags ARRAY<INT>, inner_part STRUCT<a INT>)"
    sql.execute(f"CREATE STREAM plain {columns} WITH (KAFKA_TOPIC='{broker.create_topic()}', VALUE_FORMAT='PROTOBUF_NOSR')")
    sql.execute(
        f"CREATE STREAM nullable {columns} WITH (KAFKA_TOPIC='{broker.create_topic()}', VALUE_FORMAT='PROTOBUF_NOSR', "
        "VALUE_PROTOBUF_NULLABLE_REPRESENTATION='OPTIONAL')"
    )
    sql.execute("INSERT INTO plain (id, n) VALUES (1, NULL)")
    sql.execute("SET 'ksql.dialect' = 'standard'")

    for target, value in [("plain (n)", "NULL"), ("plain (inner_part)", "STRUCT(a := NULL::int)"), ("nullable (tags)", "NULL")]:
        with pytest.raises(SqlError, match="cannot store NULL"):
            sql.execute(f"INSERT INTO {target} VALUES ({value})")
    sql.execute("INSERT INTO plain (id, inner_part) VALUES (2, NULL)")
    sql.execute("INSERT INTO nullable (id, n) VALUES (3, NULL)")

    assert read(sql, "SELECT id, n, inner_part FROM plain")[0] == [(1, 0, None), (2, 0, None)]
    assert read(sql, "SELECT id, n FROM nullable")[0] == [(3, None)]


def test_standard_insert_query_fails_at_a_null_that_protobuf_would_lose(sql, broker):
    sql.execute(f"CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='{broker.create_topic()}', VALUE_FORMAT='JSON')")
    sql.execute(f"CREATE STREAM plain (n INT) WITH (KAFKA_TOPIC='{broker.create_topic()}', VALUE_FORMAT='PROTOBUF_NOSR')")
    sql.execute("SET 'ksql.dialect' = 'standard'")
    query_id = create(sql, "INSERT INTO plain SELECT n FROM s EMIT CHANGES")
    sql.execute("INSERT INTO s VALUES (NULL)")

    assert "COALESCE" in error_of(sql, query_id, "cannot store NULL")


def test_standard_query_fails_at_a_null_array_that_protobuf_would_make_empty(sql, broker):
    sql.execute(f"CREATE STREAM s (tags ARRAY<INT>) WITH (KAFKA_TOPIC='{broker.create_topic()}', VALUE_FORMAT='JSON')")
    sql.execute("SET 'ksql.dialect' = 'standard'")
    query_id = create(sql, "CREATE STREAM tagged WITH (VALUE_FORMAT='PROTOBUF_NOSR') AS SELECT * FROM s EMIT CHANGES")
    sql.execute("INSERT INTO s VALUES (NULL)")

    assert "COALESCE" in error_of(sql, query_id, "cannot store NULL")
