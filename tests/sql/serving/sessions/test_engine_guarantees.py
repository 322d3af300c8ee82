"""The engine neither loses a result silently nor reveals a secret."""

import asyncio
import json
import ssl
import zlib
from types import SimpleNamespace

import httpx
import pytest

from odradek.sql import SqlError, connect
from odradek.sql.json_values import decode, value_from_json
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.types.sql_types import DATE, DOUBLE, INTEGER, TIME, ArrayType, DecimalType, Field, MapType, StructType
from odradek.sql.runtime.running import peers
from odradek.sql.runtime.server.settings import SqlSettings
from odradek.sql.serving.reads import tables
from odradek.sql.shell.prompt import _history
from odradek.streams.assignment.task_id import HostInfo
from odradek.streams.query.model import StoreUnavailable
from tests.support.polling import eventually
from tests.support.sql_server import sql_server

FUNCTIONS = """
from odradek.sql import scalar_function

@scalar_function
def twice(value: int) -> int:
    return 2 * value
"""


@pytest.fixture
def server(broker, service, tmp_path):
    with sql_server(broker.bootstrap, tmp_path, service) as running:
        yield running


def states(sql):
    return [query["state"] for query in sql.execute("SHOW QUERIES").entity["queries"]]


@pytest.mark.parametrize("cause", ["rejected", "unserializable"])
@pytest.mark.parametrize("is_lenient", [False, True])
def test_a_result_that_cannot_be_written_stops_its_query_by_default(broker, server, cause, is_lenient):
    source, sink = broker.create_topic(), broker.create_topic(settings={"max.message.bytes": 500})
    # Protobuf has no NULL elements.
    source.send(json.dumps({"text": "x" * 1_000} if cause == "rejected" else {"tags": [None]}))
    source.send('{"text": "y"}')
    # A transaction cannot commit without a record that the broker has rejected.
    lenient = {"ksql.fail.on.production.error": False} | ({"processing.guarantee": "at_least_once"} if cause == "rejected" else {})
    with connect(server.url, settings=lenient if is_lenient else {}) as sql:
        sql.execute(f"CREATE STREAM s (text STRING, tags ARRAY<INT>) WITH (KAFKA_TOPIC='{source}', VALUE_FORMAT='JSON')")
        sql.execute(f"CREATE STREAM copy WITH (KAFKA_TOPIC='{sink}', VALUE_FORMAT='PROTOBUF_NOSR') AS SELECT * FROM s")
        if is_lenient:
            assert [record.value for record in sink.records(at_least=1, timeout_s=40)] == [b"\n\x01y"]
            return
        eventually(lambda: states(sql), ["ERROR"])
        (summary,) = sql.execute("DESCRIBE copy EXTENDED").entity["sourceDescription"]["queryOffsetSummaries"]
        assert summary["topicSummaries"][0]["offsets"][0]["consumerOffset"] == 0


def test_a_pull_query_that_is_stopped_fails_instead_of_looking_complete(broker, service, tmp_path):
    topic = broker.create_topic()
    topic.send('{"n": 1}')
    with connect(bootstrap=broker.bootstrap, settings={**service, "state.dir": str(tmp_path)}) as sql:
        sql.execute(f"CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON')")
        for query in ("SELECT * FROM s", "SELECT * FROM s ORDER BY n", "SELECT * FROM s EMIT CHANGES"):
            result = sql.execute(query)
            sql.backend._engine.services.activity.stop_all()
            with pytest.raises(SqlError, match="server is shutting down") as stopped:
                result.fetchall()
            assert stopped.value.sqlstate == "57P01"


def test_a_replaced_query_keeps_its_state_and_its_variables_and_functions_after_a_restart(broker, service, tmp_path):
    (tmp_path / "functions").mkdir()
    (tmp_path / "functions/mine.py").write_text(FUNCTIONS)
    settings = {**service, "ksql.extension.dir": str(tmp_path / "functions")}
    totals = "CREATE OR REPLACE TABLE t AS SELECT k, SUM(twice(n)) AS total FROM s WHERE k <> '${skipped}' GROUP BY k"
    with sql_server(broker.bootstrap, tmp_path / "first", settings) as server, connect(server.url) as sql:
        sql.execute(f"CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='{broker.create_topic()}', VALUE_FORMAT='JSON')")
        sql.execute(f"DEFINE skipped = 'b'; {totals}; INSERT INTO s VALUES ('a', 1), ('b', 1)")
        assert sql.execute("SELECT * FROM t").fetchall() == [("a", 2)]
        sql.execute(f"DEFINE skipped = 'c'; {totals}")
    with sql_server(broker.bootstrap, tmp_path / "second", settings) as server, connect(server.url) as sql:
        sql.execute("INSERT INTO s VALUES ('a', 2), ('b', 2), ('c', 2)")
        assert sorted(sql.execute("SELECT * FROM t")) == [("a", 6), ("b", 4)]


def test_properties_hide_the_settings_of_functions_and_passwords_in_urls():
    given = {"ksql.functions.geocode.api.key": "hunter2", "ksql.schema.registry.url": "http://me:a@hunter2@one:1,http://me:hunter2@two:2"}
    visible = SqlSettings(given).visible()
    assert "hunter2" not in str(visible)
    assert visible["ksql.schema.registry.url"] == "http://[hidden]@one:1,http://[hidden]@two:2"


def test_an_error_does_not_repeat_the_properties_of_a_connector(server):
    with httpx.Client(base_url=server.url, trust_env=False, timeout=40) as http:
        for path in ("/ksql", "/query"):
            for rest in (");", " oops);", "); SHOW oops;", " oops); SHOW STREAMS;"):
                response = http.post(path, json={"ksql": f"/* x */ create source connector c WITH ('password' = 'hunter2'{rest}"})
                assert response.status_code == 400
                assert "hunter2" not in response.text


def test_the_offset_reset_policy_is_matched_without_case():
    assert not SqlSettings({}).with_overrides({"ksql.streams.auto.offset.reset": "Earliest"}).starts_at_latest


@pytest.mark.parametrize(
    ("sql_type", "valid", "expected", "invalid"),
    [
        (DecimalType(4, 2), "1.5", "Decimal('1.50')", ["123.0", "1.555", "true", '"NaN"', "1e999999"]),
        (ArrayType(DecimalType(2, 0)), "[7, null]", "[Decimal('7'), None]", ["[100]"]),
        (DOUBLE, "1", "1.0", ["true"]),
        (TIME, '"00:00:01"', "1000", ["86400000", "-1"]),
        (DATE, '"1970-01-02"', "1", ["99999999999"]),
        (MapType(INTEGER, INTEGER), '{"1": 2}', "{1: 2}", ['{"x": 2}']),
        (StructType((Field("A", INTEGER),)), '{"a": 1}', "{'A': 1}", ['{"b": 1}']),
    ],
)
def test_a_streamed_insert_must_fit_its_column(sql_type, valid, expected, invalid):
    convert = value_from_json(sql_type)
    assert repr(convert(decode(valid))) == expected
    for text in invalid:
        with pytest.raises((ValueError, TypeError, ArithmeticError)):
            convert(decode(text))


@pytest.mark.parametrize(
    ("host", "has_tls", "has_ca", "is_sent"),
    [
        ("127.0.0.1", False, False, True),
        ("peer.invalid", True, True, True),
        ("peer.invalid", False, True, False),
        ("peer.invalid", True, False, False),
    ],
)
def test_the_peer_key_goes_only_to_loopback_or_a_verified_server(monkeypatch, host, has_tls, has_ca, is_sent):
    sent = []

    async def exchanged(url, method, target, body, headers, **_):
        sent.append(headers[peers.KEY_HEADER])
        raise ConnectionRefusedError

    monkeypatch.setattr(peers, "exchanged", exchanged)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT) if has_tls else None
    keys = SimpleNamespace(published_s={HostInfo(host, 8088): 0.0}, key_for=lambda _: "t")
    sender = peers.Peers(endpoint=HostInfo("127.0.0.1", 1), keys=keys, tls=tls, has_ca=has_ca)
    with pytest.raises(StoreUnavailable, match="did not answer" if is_sent else "--tls-ca"):
        asyncio.run(sender.post(HostInfo(host, 8088), "statuses", {}, dict))
    assert sent == ["t"] * is_sent


@pytest.mark.parametrize(
    "statement",
    [
        "CREATE SINK\nCONNECTOR c WITH ('headers' = 'X-Api-Key: hunter2');",
        "SET 'ksql.schema.registry.basic.auth.user.info' = 'ada:hunter2';",
        "SET 'ksql.connect.url' = 'http://ada:hunter2@localhost';",
        "define pw = 'hunter2';",
    ],
)
def test_the_history_file_omits_credentials_with_any_name(tmp_path, statement):
    history = _history(tmp_path / "history")
    history.store_string(statement)
    history.store_string("SHOW CONNECTORS;")
    assert list(history.load_history_strings()) == ["SHOW CONNECTORS;"]


def test_delete_topic_keeps_a_topic_that_a_new_source_uses(broker, server, monkeypatch):
    create = f"CREATE STREAM {{}} (n INT) WITH (KAFKA_TOPIC='{broker.create_topic()}', VALUE_FORMAT='JSON')"

    async def cleaned_up(timeout_s):
        monkeypatch.undo()
        for text in (create.format("second"), "INSERT INTO second VALUES (1)"):
            await server.engine.session().execute(parse_statement(text))

    with connect(server.url) as sql:
        sql.execute(create.format("first"))
        monkeypatch.setattr(server.engine.queries, "cleaned_up", cleaned_up)
        with pytest.raises(SqlError, match=r"other data sources \(SECOND\)"):
            sql.execute("DROP STREAM first DELETE TOPIC")
        assert sql.execute("SELECT * FROM second").fetchall() == [(1,)]


def test_a_scan_fails_if_its_table_is_replaced(broker, service, tmp_path, monkeypatch):
    monkeypatch.setattr(tables, "_PAGE_ENTRIES", 1)
    settings = {**service, "state.dir": str(tmp_path), "auto.offset.reset": "earliest", "ksql.query.pull.catch.up.ms": "30000"}
    with sql_server(broker.bootstrap, tmp_path, settings) as server, connect(server.url) as sql:
        sql.execute(f"CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='{broker.create_topic()}', VALUE_FORMAT='JSON')")
        sql.execute("CREATE TABLE t AS SELECT k, SUM(n) AS n FROM s GROUP BY k; INSERT INTO s VALUES ('a', 1), ('b', 1), ('c', 1)")
        assert len(sql.execute("SELECT * FROM t").fetchall()) == 3

        async def scan():
            session = server.engine.session()
            async with await session.execute(parse_statement("SELECT * FROM t")) as rows:
                await anext(rows)
                for text in ("DROP TABLE t", "CREATE TABLE t AS SELECT k, MAX(-n) AS other FROM s GROUP BY k"):
                    await session.execute(parse_statement(text))
                return [batch async for batch in rows]

        with pytest.raises(SqlError, match="replaced during the query"):
            asyncio.run_coroutine_threadsafe(scan(), server.engine.services.loop).result(60)


def test_a_headless_server_processes_the_first_records_that_arrive_while_it_is_down(broker, service, tmp_path):
    topic, path = broker.create_topic(), tmp_path / "queries.sql"
    path.write_text(f"CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON'); CREATE STREAM c AS SELECT * FROM s;")
    settings = {**service, "ksql.queries.file": str(path), "auto.offset.reset": "latest"}
    with sql_server(broker.bootstrap, tmp_path / "state", settings):
        pass
    topic.send('{"n": 1}')
    with sql_server(broker.bootstrap, tmp_path / "state", settings) as server:

        async def first_row():
            session = server.engine.session()
            session.properties = {"auto.offset.reset": "earliest"}
            async with asyncio.timeout(20), await session.execute(parse_statement("SELECT * FROM c EMIT CHANGES LIMIT 1")) as rows:
                return [row async for batch in rows for row in batch]

        assert asyncio.run_coroutine_threadsafe(first_row(), server.engine.services.loop).result(60) == [(1,)]


def test_a_backlog_is_joined_with_a_crc32_table_and_counted_in_full(broker, server):
    users, views = broker.create_topic(partitions=3), broker.create_topic(partitions=3)
    for number, user in enumerate("abcdef"):
        users.send('{"city": "rome"}', key=user, partition=zlib.crc32(user.encode()) % 3, timestamp_ms=1)
        views.send(json.dumps({"who": user}), partition=number // 2, timestamp_ms=1_000 + number % 2 * 60_000)
    with connect(server.url, settings={"auto.offset.reset": "earliest"}) as sql:
        sql.execute(f"""
            CREATE TABLE users (id STRING PRIMARY KEY, city STRING) WITH (KAFKA_TOPIC='{users}', VALUE_FORMAT='JSON', PARTITIONER='crc32');
            CREATE STREAM views (who STRING) WITH (KAFKA_TOPIC='{views}', VALUE_FORMAT='JSON');
            CREATE TABLE counts AS SELECT city, COUNT(*) AS n FROM views JOIN users ON who = id
                WINDOW TUMBLING (SIZE 1 SECOND, RETENTION 1 HOUR, GRACE PERIOD 0 SECONDS) GROUP BY city;
        """)
        eventually(lambda: sql.execute("SELECT n FROM counts").fetchall(), [(3,), (3,)])
