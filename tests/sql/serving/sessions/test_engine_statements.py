"""Statements through the library, with an embedded engine and with a server."""

import datetime
import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from decimal import Decimal

import pytest

from odradek.base.errors import StartRefused
from odradek.client import ClientError
from odradek.client.blocking import Producer
from odradek.sql import SqlError, Tombstone, connect
from odradek.sql.runtime.running.runner import build_query
from odradek.streams.settings import StreamsSettings
from odradek.testing import Kafka
from odradek.testing.asking import ask
from tests.support.polling import eventually
from tests.support.sql_server import BROKER_SETTINGS, FAST, sql_server

ORDERS = "CREATE STREAM orders (customer STRING KEY, amount DOUBLE) WITH (KAFKA_TOPIC='{}', VALUE_FORMAT='JSON');"
TOTALS = "CREATE TABLE totals AS SELECT customer, SUM(amount) AS total FROM orders GROUP BY customer;"


@pytest.fixture(params=["embedded", "server"])
def opened(request, broker, service, tmp_path):
    @contextmanager
    def open_connection():
        if request.param == "embedded":
            with connect(bootstrap=broker.bootstrap, settings={**service, **FAST, "state.dir": str(tmp_path)}) as sql:
                yield sql
        else:
            with sql_server(broker.bootstrap, tmp_path, service) as server, connect(server.url) as sql:
                yield sql

    return open_connection


@pytest.fixture
def sql(broker, service, tmp_path):
    with sql_server(broker.bootstrap, tmp_path, service) as server, connect(server.url) as connection:
        yield connection


def rows(sql, text):
    return sorted(sql.execute(text))


@pytest.mark.parametrize("dialect", ["standard", "ksqldb"])
def test_statements_report_names_as_their_dialect_shows_them(broker, service, sql, dialect):
    sql.execute(ORDERS.format(broker.create_topic(f"named-in-{dialect}").name))
    sql.execute(f"SET 'ksql.dialect' = '{dialect}'")
    topic = f"{service['ksql.output.topic.name.prefix']}UNITS"
    create = "CREATE MATERIALIZED VIEW units AS SELECT customer, COUNT(*) AS sold FROM orders GROUP BY customer"
    steps = [
        (create, "Created materialized view units", "Created materialized view UNITS"),
        (create, "Materialized view `units` is unchanged.", "Materialized view `UNITS` is unchanged."),
        ("REFRESH MATERIALIZED VIEW units", "The view units has caught up.", "The view UNITS has caught up."),
        ("CREATE INDEX by_sold ON units (sold)", "Created index by_sold", "Created index BY_SOLD"),
        ("DROP INDEX by_sold", "Dropped index by_sold", "Dropped index BY_SOLD"),
        ('CREATE VIEW "Best" AS SELECT customer FROM units', "Created view Best", "Created view Best"),
        ('ALTER VIEW "Best" RENAME TO top', "Renamed view Best to top", "Renamed view Best to TOP"),
        ("DROP VIEW top", "Dropped view top", "View `TOP` was dropped."),
        ("DROP MATERIALIZED VIEW units", "Dropped materialized view units", f"Source `UNITS` (topic: {topic}) was dropped."),
    ]

    for statement, in_standard, in_ksqldb in steps:
        assert sql.execute(statement).message == (in_standard if dialect == "standard" else in_ksqldb)


def test_drop_of_another_kind_names_the_right_statement(broker, sql):
    sql.execute(ORDERS.format(broker.create_topic("dropped-as-table").name))

    with pytest.raises(SqlError, match="Use DROP STREAM"):
        sql.execute("DROP TABLE orders")


def names_in_cluster(broker):
    async def read(admin):
        return [*(await admin.describe_topics(None)).topics, *(group.group_id for group in await admin.list_groups())]

    return ask([broker.bootstrap], read)


def test_a_table_survives_a_restart_and_counts_each_record_once(broker, opened):
    with opened() as sql:
        sql.execute(ORDERS.format(broker.create_topic(partitions=3)) + TOTALS)
        sql.execute("INSERT INTO orders VALUES ('ada', 10), ('bob', 1), ('ada', 2.5)")
        assert rows(sql, "SELECT * FROM totals WHERE customer = 'ada'") == [("ada", 12.5)]
    with opened() as sql:
        sql.execute("INSERT INTO orders VALUES ('ada', 1)")
        assert rows(sql, "SELECT * FROM totals") == [("ada", 13.5), ("bob", 1.0)]
        assert rows(sql, "SELECT total * 2 FROM totals WHERE customer IN ('bob', 'eve', 'bob')") == [(2.0,)]
        assert rows(sql, "SELECT customer FROM totals WHERE customer = 'ada' AND total < 0") == []
        assert rows(sql, "SELECT amount FROM orders WHERE customer = 'ada'") == [(1.0,), (2.5,), (10.0,)]


def test_every_type_reaches_python_and_arrow(broker, opened):
    columns = "k INT KEY, d DECIMAL(4, 2), b BYTES, t TIMESTAMP, day DATE, at_time TIME, m MAP<STRING, INT>, s STRUCT<a ARRAY<DATE>>"
    values = "1, 1.50, TO_BYTES('hi', 'utf8'), '2020-01-02T03:04:05.006', '2020-01-02', '01:02:03', MAP('x' := 1), STRUCT(a := ARRAY[CAST('2020-01-02' AS DATE)])"  # noqa: E501
    day, time = datetime.date(2020, 1, 2), datetime.datetime(2020, 1, 2, 3, 4, 5, 6000)
    with opened() as sql:
        sql.execute(f"CREATE STREAM s ({columns}) WITH (KAFKA_TOPIC='{broker.create_topic()}', VALUE_FORMAT='JSON')")
        sql.execute(f"INSERT INTO s VALUES ({values})")
        assert rows(sql, "SELECT * FROM s") == [(1, Decimal("1.50"), b"hi", time, day, datetime.time(1, 2, 3), {"x": 1}, {"A": [day]})]
        assert sql.execute("SELECT d, t, m, s FROM s").to_arrow().to_pylist() == [
            {"D": Decimal("1.50"), "T": time, "M": [("x", 1)], "S": {"A": [day]}}
        ]


def test_query_runs_exactly_once_unless_another_guarantee_was_chosen(broker, opened):
    with opened() as sql:
        sql.execute(ORDERS.format(broker.create_topic()))
        assert sql.execute(TOTALS).warnings == []
        sql.execute("SET 'processing.guarantee' = 'at_least_once'; CREATE STREAM copied AS SELECT * FROM orders")
        queries = sql.execute("SHOW QUERIES EXTENDED").entity["queryDescriptions"]

    guarantees = {query["sinks"][0]: query["overriddenProperties"]["processing.guarantee"] for query in queries}
    assert guarantees == {"TOTALS": "exactly_once_v2", "COPIED": "at_least_once"}


def test_latest_means_the_time_of_the_statement_even_if_the_query_first_runs_later(broker, opened):
    orders = broker.create_topic()
    orders.send('{"amount": 100}', key="ada")
    with opened() as sql:
        created = sql.execute("SET 'auto.offset.reset' = 'latest';" + ORDERS.format(orders) + TOTALS)
    assert created.warnings == []
    orders.send('{"amount": 1}', key="ada")
    with opened() as sql:
        assert rows(sql, "SELECT * FROM totals") == [("ada", 1.0)]


def test_a_key_is_found_in_a_partition_that_java_would_not_choose(broker, sql):
    orders = broker.create_topic(partitions=4)
    for number in range(8):
        orders.send('{"amount": 1}', key=f"k{number}", partition=0)
    sql.execute(ORDERS.format(orders) + TOTALS)
    assert [len(rows(sql, f"SELECT * FROM totals WHERE customer = 'k{number}'")) for number in range(8)] == [1] * 8


def test_a_windowed_table_is_read_by_key_and_window(broker, sql):
    sql.execute(ORDERS.format(broker.create_topic()))
    sql.execute("CREATE TABLE w AS SELECT customer, COUNT(*) AS n FROM orders WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY customer")
    sql.execute("INSERT INTO orders (ROWTIME, customer, amount) VALUES (100, 'a', 1), (200, 'a', 1), (1500, 'a', 1), (1600, 'b', 1)")
    assert rows(sql, "SELECT * FROM w WHERE customer = 'a'") == [("a", 0, 1000, 2), ("a", 1000, 2000, 1)]
    assert rows(sql, "SELECT n, ROWTIME FROM w WHERE customer = 'a' AND 1000 <= WINDOWSTART") == [(1, 1500)]
    assert rows(sql, "SELECT customer FROM w WHERE WINDOWEND > '1970-01-01T00:00:01'") == [("a",), ("b",)]


def test_a_paused_query_answers_pull_queries_and_continues_after_resume(broker, sql):
    sql.execute(ORDERS.format(broker.create_topic()) + TOTALS + "INSERT INTO orders VALUES ('ada', 1);")
    assert rows(sql, "SELECT * FROM totals") == [("ada", 1.0)]
    sql.execute("PAUSE ALL; INSERT INTO orders VALUES ('ada', 1);")
    sql.execute("SELECT * FROM orders EMIT CHANGES LIMIT 2").fetchall()
    assert rows(sql, "SELECT * FROM totals") == [("ada", 1.0)]
    assert [row[2] for row in sql.execute("SHOW QUERIES")] == ["PAUSED"]
    sql.execute("RESUME ALL")
    assert rows(sql, "SELECT * FROM totals") == [("ada", 2.0)]


def test_drop_removes_the_group_the_internal_topics_the_state_and_the_topic(broker, sql, service, tmp_path):
    sql.execute(ORDERS.format(broker.create_topic()))
    sql.execute("CREATE TABLE by_amount AS SELECT amount, COUNT(*) AS n FROM orders GROUP BY amount; INSERT INTO orders VALUES ('a', 1);")
    assert rows(sql, "SELECT * FROM by_amount WHERE amount = 1") == [(1.0, 1)]

    def left():
        return [name for name in names_in_cluster(broker) if service["ksql.service.id"] in name and "BY_AMOUNT" in name]

    assert len(left()) == 5
    sql.execute("DROP TABLE by_amount DELETE TOPIC")
    eventually(left, [])
    assert list(tmp_path.iterdir()) == []


def test_a_push_query_aggregates_across_partitions_and_reports_deletions(broker, sql):
    sql.execute(ORDERS.format(broker.create_topic(partitions=3)))
    sql.execute("SET 'auto.offset.reset' = 'latest'; SET 'cache.max.bytes.buffering' = '0'; INSERT INTO orders VALUES ('old', 1);")
    result = iter(sql.execute("SELECT amount, COUNT(*) AS n FROM orders GROUP BY amount HAVING COUNT(*) < 3 EMIT CHANGES LIMIT 3"))
    sql.execute("INSERT INTO orders VALUES ('a', 1), ('b', 1), ('c', 1)")
    found = list(result)
    assert found == [(1.0, 1), (1.0, 2), (1.0, None)]
    assert [type(row) is Tombstone for row in found] == [False, False, True]


def test_a_bad_record_goes_to_the_processing_log_and_print_shows_it(broker, sql):
    # The broker's first retention check, 30 s after its start, would delete the record from 1970.
    orders = broker.create_topic(settings={"retention.ms": -1})
    orders.send("not JSON", key="ada", timestamp_ms=1_000)
    orders.send('{"amount": 1}', key="ada")
    sql.execute(ORDERS.format(orders) + TOTALS)
    assert rows(sql, "SELECT * FROM totals") == [("ada", 1.0)]
    logged = (
        "SELECT message->type, message->deserializationError->`topic`, message->deserializationError->recordB64 FROM KSQL_PROCESSING_LOG"
    )
    eventually(lambda: rows(sql, logged), [(0, orders, None)])
    assert sql.execute(f"PRINT `{orders}` FROM BEGINNING LIMIT 1").fetchall()[-1] == (
        "rowtime: 1970/01/01 00:00:01.000 Z, key: ada, value: not JSON, partition: 0",
    )


def test_each_listing_has_its_entity(broker, sql):
    orders = broker.create_topic()
    query_id = sql.execute("DEFINE t = '" + orders + "'; CREATE TYPE pair AS STRUCT<a INT>;" + ORDERS.format("${t}") + TOTALS).entity
    query_id = query_id["commandStatus"]["queryId"]
    expected = {
        "SHOW STREAMS": "ORDERS",
        "SHOW TABLES EXTENDED": "TOTAL",
        "SHOW TOPICS EXTENDED": orders,
        "SHOW ALL TOPICS": "_command_topic",
        "SHOW QUERIES EXTENDED": query_id,
        "SHOW TYPES": "STRUCT<A INTEGER>",
        "SHOW FUNCTIONS": "UCASE",
        "SHOW VARIABLES": orders,
        "SHOW PROPERTIES": "ksql.streams.auto.offset.reset",
        "DESCRIBE orders EXTENDED": query_id,
        "DESCRIBE STREAMS": "STRING (key)",
        "DESCRIBE FUNCTION ucase": "UCASE(",
        f"EXPLAIN {query_id}": "RUNNING",
        "EXPLAIN SELECT * FROM orders EMIT CHANGES": "AMOUNT DOUBLE",
        "EXPLAIN CREATE STREAM copy AS SELECT * FROM orders": "AMOUNT DOUBLE",
    }
    assert [text for text, part in expected.items() if part not in str(sql.execute(text).fetchall())] == []
    assert "_command_topic" not in str(sql.execute("SHOW TOPICS").fetchall())
    assert sql.execute(f"ASSERT TOPIC `{orders}` WITH (PARTITIONS = 1)").entity["exists"]


def test_mistakes_are_rejected_with_their_reason(broker, sql, service):
    commands = f"_confluent-ksql-{service['ksql.service.id']}_command_topic"
    sql.execute(ORDERS.format(broker.create_topic()) + TOTALS)
    sql.execute(f"CREATE STREAM c (statement STRING) WITH (KAFKA_TOPIC='{commands}', VALUE_FORMAT='JSON')")
    expected = {
        "SET 'bootstrap.servers' = '127.0.0.1:1'": "cannot be overridden",
        "SET 'ksql.streams.state.dir' = 'x'": "cannot be overridden",
        "SET 'auto.ofset.reset' = 'earliest'": "Did you mean auto.offset.reset",
        "SET 'commit.interval.ms' = 'soon'": "Invalid",
        "INSERT INTO c VALUES ('x')": "read-only topic",
        "DROP STREAM c DELETE TOPIC": "read-only topic",
        "TERMINATE nothing": "Unknown queryId",
        "SELECT totl FROM totals": "Did you mean `TOTAL`",
        "SELECT * FROM totals WHERE customer = NULL": "can not be NULL",
        "ASSERT TOPIC missing TIMEOUT 1 MILLISECOND": "does not exist",
        "ASSERT SCHEMA ID 1": "Schema Registry is not configured",
    }
    for text, part in expected.items():
        with pytest.raises(SqlError, match=part):
            sql.execute(text).fetchall()


def test_of_concurrent_conflicting_statements_on_two_servers_one_wins(broker, service, tmp_path):
    orders = broker.create_topic()

    def create(job):
        url, number = job
        text = ORDERS.replace("orders", f"s{number}").replace("(", f"(port{url.rpartition(':')[2]} INT, ", 1)
        try:
            return connect(url).execute(text.format(orders)).message
        except SqlError as error:
            return "exists" if "already exists" in str(error) else str(error)

    with sql_server(broker.bootstrap, tmp_path, service) as one, sql_server(broker.bootstrap, tmp_path, service) as two:
        with ThreadPoolExecutor(4) as pool:
            outcomes = list(pool.map(create, [(server.url, number) for number in range(5) for server in (one, two)]))
        assert [sorted(outcomes[index : index + 2]) for index in range(0, 10, 2)] == [["Stream created", "exists"]] * 5


def test_replay_does_not_need_the_topics_that_planning_read(broker, service, tmp_path):
    orders = broker.create_topic()
    with sql_server(broker.bootstrap, tmp_path, service) as server:
        before = connect(server.url).execute(ORDERS.format(orders) + TOTALS + "DESCRIBE TABLES").fetchall()
    ask([broker.bootstrap], lambda admin: admin.delete_topics([orders]))
    with sql_server(broker.bootstrap, tmp_path, {"ksql.service.id": service["ksql.service.id"]}) as server:
        assert connect(server.url).execute("DESCRIBE TABLES").fetchall() == before
        assert connect(server.url).execute("SHOW TABLES").fetchall()[0][1] == service["ksql.service.id"] + "TOTALS"


def test_a_server_does_not_start_on_a_command_topic_of_ksqldb(broker, service, tmp_path):
    topic = broker.create_topic(f"_confluent-ksql-{service['ksql.service.id']}_command_topic", settings={"retention.ms": -1})
    topic.send(json.dumps({"statement": "CREATE STREAM s;", "version": 18}))
    with pytest.raises(StartRefused, match="choose another"), sql_server(broker.bootstrap, tmp_path, service):
        pass


def test_an_embedded_engine_leaves_a_running_query_to_the_server(broker, service, sql, tmp_path):
    sql.execute(ORDERS.format(broker.create_topic(partitions=2)) + TOTALS + "INSERT INTO orders VALUES ('ada', 1);")
    assert rows(sql, "SELECT * FROM totals") == [("ada", 1.0)]
    with connect(bootstrap=broker.bootstrap, settings={**service, "state.dir": str(tmp_path / "own")}, run_all_queries=True) as local:
        local.execute("INSERT INTO orders VALUES ('ada', 1)")
        assert rows(local, "SELECT * FROM totals WHERE customer = 'ada'") == [("ada", 2.0)]
        assert rows(local, "SELECT COUNT(*) FROM orders") == [(2,)]
    assert not (tmp_path / "own").exists()


def test_a_headless_server_runs_its_file_and_accepts_no_statements(broker, service, tmp_path):
    orders = broker.create_topic()
    orders.send('{"amount": 1}', key="ada")
    (tmp_path / "queries.sql").write_text(ORDERS.format(orders) + TOTALS)
    with sql_server(broker.bootstrap, tmp_path, {**service, "ksql.queries.file": str(tmp_path / "queries.sql")}) as server:
        assert broker.topic(service["ksql.service.id"] + "TOTALS").records(at_least=1)[0].json() == {"TOTAL": 1.0}
        with pytest.raises(SqlError, match="headless"):
            connect(server.url).execute("SHOW STREAMS")
    assert not any(name.endswith(f"{service['ksql.service.id']}_command_topic") for name in names_in_cluster(broker))


def test_pull_settings_limit_scans_and_limits(sql, service):
    sql.execute(f"CREATE STREAM s (k INT KEY, n INT) WITH (KAFKA_TOPIC='{service['ksql.service.id']}s', FORMAT='JSON', PARTITIONS=2)")
    sql.execute("CREATE TABLE t AS SELECT k, SUM(n) AS n FROM s GROUP BY k; INSERT INTO s VALUES (-1, 1), (2, 2), (10, 3)")
    sql.execute("SET 'ksql.query.pull.table.scan.enabled' = 'false'; SET 'ksql.query.pull.limit.clause.enabled' = 'false'")

    eventually(lambda: rows(sql, "SELECT n FROM t WHERE k > 2 OR k < 0"), [(1,), (3,)])
    with pytest.raises(SqlError, match="missing key column"):
        sql.execute("SELECT n FROM t WHERE k > 2 OR n = 1")
    with pytest.raises(SqlError, match="LIMIT clause in pull queries is currently disabled"):
        sql.execute("SELECT n FROM t WHERE k = 2 LIMIT 1")


def test_table_with_a_header_column(broker, service, tmp_path):
    broker.create_topic("traced").send('{"n": 7}', key="a", headers=[("trace", b"x")])

    with connect(bootstrap=broker.bootstrap, settings={**service, **FAST, "state.dir": str(tmp_path)}) as sql:
        sql.execute(
            "CREATE SOURCE TABLE t (k STRING PRIMARY KEY, h BYTES HEADER('trace'), n INT) WITH (KAFKA_TOPIC='traced', VALUE_FORMAT='JSON')"
        )

        assert str(sql.execute("SELECT * FROM t WHERE k = 'a'").columns[1]) == "`H` BYTES HEADER('trace')"
        assert rows(sql, "SELECT SUM(n) FROM t") == [(7,)]


def test_producer_of_a_query_does_not_create_a_missing_topic(broker, service, tmp_path):
    broker.create_topic("kept")
    with sql_server(broker.bootstrap, tmp_path, service) as server, connect(server.url) as sql:
        sql.execute("SET 'processing.guarantee' = 'at_least_once';" + ORDERS.format("kept") + TOTALS)
        (deployment,) = server.engine.services.state.deployments.values()
        given = StreamsSettings("stalled", build_query(server.engine.services, deployment).app.settings).producer("stalled", "")

    with (
        pytest.raises(ClientError),
        Producer(broker.bootstrap, given | {"max.block.ms": 1000, "request.timeout.ms": 1000, "delivery.timeout.ms": 1500}) as producer,
    ):
        producer.send("dropped", b"late").result()
    assert "dropped" not in names_in_cluster(broker)


def test_server_warns_if_it_cannot_read_a_retention(tmp_path, caplog):
    with Kafka(BROKER_SETTINGS) as kafka:
        commands = kafka.create_topic("_confluent-ksql-default__command_topic")
        kafka.faults.fail("DescribeConfigs", "TOPIC_AUTHORIZATION_FAILED")
        with sql_server(kafka.bootstrap, tmp_path) as server, connect(server.url) as connection:
            connection.execute(ORDERS.format(kafka.create_topic("orders")))
    topics = [one.topic for one in caplog.records if one.getMessage() == "a topic's retention cannot be read"]
    assert (topics.count(commands), topics.count("orders")) == (1, 1)
