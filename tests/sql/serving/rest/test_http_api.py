"""ksqlDB's HTTP API, through independent clients."""

import base64
import json
import socket
import ssl
import time
from urllib.parse import quote, urlsplit

import h2.connection
import httpx
import pytest
from websockets.exceptions import InvalidStatus
from websockets.sync.client import connect as websocket

from odradek.base.errors import StartRefused
from odradek.client.blocking import Producer
from odradek.sql import SqlError, connect
from odradek.testing import Kafka
from odradek.web.access.settings import AccessSettings
from odradek.web.login import password_hash
from odradek.web.serving import TlsFiles
from tests.support.certificates import Authority
from tests.support.polling import TIMEOUT_S, eventually
from tests.support.sql_server import BROKER_SETTINGS, sql_server

SETUP = """
CREATE STREAM orders (customer STRING KEY, amount INT) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON', PARTITIONS=4);
CREATE TABLE totals AS SELECT customer, SUM(amount) AS total FROM orders GROUP BY customer;
INSERT INTO orders VALUES ('ada', 1), ('ada', 2);
"""
PULL = "SELECT * FROM totals WHERE customer = 'ada';"
PUSH = "SELECT * FROM orders WHERE customer = 'ada' EMIT CHANGES"


@pytest.fixture(scope="module")
def broker():
    with Kafka(BROKER_SETTINGS) as kafka:
        yield kafka


@pytest.fixture(scope="module")
def server(broker, tmp_path_factory):
    with sql_server(broker.bootstrap, tmp_path_factory.mktemp("state"), {"ksql.max.push.queries": 2}) as running:
        assert connect(running.url).execute(SETUP + PULL).fetchall() == [("ada", 3)]
        yield running


@pytest.fixture
def http(server):
    with httpx.Client(base_url=server.url, trust_env=False, timeout=TIMEOUT_S) as client:
        yield client
    eventually(lambda: len(server.engine.client_queries.push), 0)


@pytest.fixture
def http2(server):
    with httpx.Client(base_url=server.url, http1=False, http2=True, trust_env=False, timeout=TIMEOUT_S) as client:
        yield client


def test_query_returns_protobuf_rows(http):
    accept = {"Accept": "application/vnd.ksql.v1+protobuf"}
    header, row, *_ = http.post("/query-stream", json={"sql": PULL}, headers=accept).json()

    assert "optional int32 TOTAL = 2;" in header["header"]["protoSchema"]
    assert base64.b64decode(row["row"]["protobufBytes"]) == b"\x0a\x03ada\x10\x03"
    assert http.post("/query", json={"ksql": "SELECT 1 AS `a b`"}, headers=accept).status_code == 400


def test_disconnect_stops_a_query_whose_columns_are_not_final(server, broker):
    broker.create_topic("numbers")
    with Producer(broker.bootstrap) as producer:
        producer.send_many("numbers", [b'{"n": %d}' % n for n in range(3000)])
    body = json.dumps({"ksql": "SELECT MAX(a.n * b.n * c.n * d.n) FROM numbers a, numbers b, numbers c, numbers d"}).encode()
    running = server.engine.client_queries.open.queues["ksql.query.adhoc.max.concurrent"]

    with socket.create_connection(("127.0.0.1", urlsplit(server.url).port)) as client:
        client.sendall(b"POST /query HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
        eventually(lambda: running.running_count, 1)
    eventually(lambda: running.running_count, 0)


def test_query_returns_the_array_of_ksqldb(http):
    header, *rest = http.post("/query", json={"ksql": PULL}).json()
    assert (header["header"]["schema"], rest) == ("`CUSTOMER` STRING KEY, `TOTAL` INTEGER", [{"row": {"columns": ["ada", 3]}}])
    header, *rest = http.post("/query", json={"ksql": f"{PUSH} LIMIT 1;"}).json()
    assert header["header"]["schema"] == "`CUSTOMER` STRING, `AMOUNT` INTEGER"
    assert rest == [{"row": {"columns": ["ada", 1]}}, {"finalMessage": "Limit Reached"}]
    assert http.post("/query", json={"ksql": "SELECT total FROM totals WHERE total = 3;"}).json()[1:] == [{"row": {"columns": [3]}}]


def test_query_stream_has_lines_or_an_array_over_http2(http2):
    response = http2.post("/query-stream", json={"sql": PULL})
    header, row = map(json.loads, response.text.splitlines())
    assert (response.http_version, header["columnTypes"], row) == ("HTTP/2", ["STRING", "INTEGER"], ["ada", 3])
    array = http2.post("/query-stream", json={"sql": f"{PUSH} LIMIT 2;"}, headers={"Accept": "application/json"}).json()
    assert array[1:] == [["ada", 1], ["ada", 2]]


def test_push_queries_are_limited_and_end_with_close_query_or_a_disconnect(http):
    def push():
        return http.stream("POST", "/query-stream", json={"sql": PUSH})

    with push() as first, push():
        lines = first.iter_lines()
        query_id = json.loads(next(lines))["queryId"]
        assert http.post("/query-stream", json={"sql": PUSH}).json()["error_code"] == 40003
        assert http.post("/close-query", json={"queryId": query_id}).status_code == 200
        list(lines)
    assert http.post("/close-query", json={"queryId": query_id}).status_code == 400


def test_inserts_stream_acknowledges_each_row_up_to_the_first_invalid_one(http, http2):
    body = '{"target": "orders"}\n{"customer": "eve", "amount": 5}\n{"customer": "eve", "amount": "x"}\n{"customer": "eve", "amount": 7}\n'
    acks = [json.loads(line) for line in http2.post("/inserts-stream", content=body).text.splitlines()]
    assert [(ack["status"], ack["seq"]) for ack in acks] == [("ok", 0), ("error", 1)]
    assert http.post("/query", json={"ksql": "SELECT amount FROM orders WHERE customer = 'eve';"}).json()[1:-1] == [
        {"row": {"columns": [5]}}
    ]
    assert http.post("/inserts-stream", content=body).json()["error_code"] == 40004


def test_a_websocket_gets_the_schema_the_rows_and_done(server):
    url = server.url.replace("http", "ws") + "/ws/query?request=" + quote(json.dumps({"ksql": f"{PUSH} LIMIT 1;"}))
    with websocket(url, proxy=None) as connection:
        schema, *rest = map(json.loads, connection)
    assert ([field["name"] for field in schema], rest) == (["CUSTOMER", "AMOUNT"], [{"row": {"columns": ["ada", 1]}}, {"error": "done"}])
    with pytest.raises(InvalidStatus):
        websocket(url, origin="http://page.invalid", proxy=None)


def test_a_script_with_a_mistake_changes_nothing(http):
    script = "CREATE STREAM a (x INT) WITH (KAFKA_TOPIC='a', VALUE_FORMAT='JSON', PARTITIONS=1); CREATE STREAM b AS SELECT {} FROM a;"
    failed = http.post("/ksql", json={"ksql": script.format("y")}).json()
    assert (failed["@type"], failed["error_code"], failed["entities"]) == ("statement_error", 40001, [])
    created = http.post("/ksql", json={"ksql": script.format("x")}).json()
    assert [one["commandId"] for one in created] == ["stream/`A`/create", "stream/`B`/create"]
    assert created[1]["commandStatus"]["queryId"] == f"CSAS_B_{created[1]['commandSequenceNumber']}"
    assert http.get("/status/stream/`A`/create").json()["status"] == "SUCCESS"


def test_the_small_routes_and_their_errors(http):
    assert http.get("/", follow_redirects=True).json()["KsqlServerInfo"]["ksqlServiceId"] == "default_"
    assert http.get("/healthcheck").json()["isHealthy"]
    assert http.get("/v1/metadata/id").json()["scope"]["clusters"]["ksql-cluster"] == "default_"
    assert [one["hostAlive"] for one in http.get("/clusterStatus").json()["clusterStatus"].values()] == [True]
    assert http.get("/is_valid_property/auto.offset.reset").json() is True
    failures = [
        http.get("/nothing"),
        http.get("/ksql"),
        http.post("/ksql", content="{"),
        http.post("/ksql", json={"ksql": PULL}),
        http.post("/ksql", json={"ksql": "ASSERT NOT EXISTS TOPIC orders TIMEOUT 1 MILLISECOND;"}),
        http.post("/ksql", json={"ksql": "SHOW STREAMS;", "streamsProperties": {"bootstrap.servers": "127.0.0.1:1"}}),
        http.get("/info", headers={"Host": "page.invalid"}),
        http.post("/ksql", json={"ksql": "SHOW STREAMS;"}, headers={"Origin": "http://page.invalid"}),
    ]
    assert [one.json()["error_code"] for one in failures] == [40400, 40500, 40000, 40002, 41700, 40000, 40300, 40300]


def test_an_http2_client_that_does_not_read_stops_its_query(broker, server):
    count = 20_000
    connect(server.url).execute("CREATE STREAM big (v STRING) WITH (KAFKA_TOPIC='big', VALUE_FORMAT='KAFKA', PARTITIONS=1)")
    with Producer(broker.bootstrap) as producer:
        producer.send_many("big", ["x" * 200] * count)
    address, client = urlsplit(server.url), h2.connection.H2Connection()
    client.initiate_connection()
    client.send_headers(1, [(":method", "POST"), (":scheme", "http"), (":authority", address.netloc), (":path", "/query-stream")])
    client.send_data(1, b'{"sql": "SELECT * FROM big EMIT CHANGES;"}', end_stream=True)
    with socket.create_connection((address.hostname, address.port), timeout=20) as connection:
        connection.sendall(client.data_to_send())
        while client.remote_flow_control_window(1):
            client.receive_data(connection.recv(1 << 16))
        time.sleep(1)
        (push,) = server.engine.client_queries.push.values()
        assert max(push.query.counts().values()) < count / 4
    eventually(lambda: len(server.engine.client_queries.push), 0)


def test_secured_servers_authenticate_users_and_each_other(broker, tmp_path):
    def user(name):
        return {"username": name, "algorithm": "sha256", "salt": "s", "password_hash": password_hash("secret", "s", "sha256")}

    permissions = [{"username": name, "operation": operation, "resource": ".*"} for name, operation in (("w", "Write"), ("r", "Read"))]
    (tmp_path / "users.json").write_text(json.dumps({"users": [user("w"), user("r")], "permissions": permissions}))
    authority = Authority()
    ca, tls = authority.write(tmp_path / "ca.pem"), TlsFiles(certificate=authority.issue().write(tmp_path / "node.pem"))
    settings = {"ksql.service.id": "secured_", "ksql.output.topic.name.prefix": "secured_"}

    def start(name):
        return sql_server(
            broker.bootstrap, tmp_path / name, settings, access=AccessSettings(users=tmp_path / "users.json"), tls=tls, tls_ca=ca
        )

    with start("one") as one, start("two") as two:
        writer, reader = (connect(server.url, user=(name, "secret"), tls_ca=ca) for server, name in ((one, "w"), (two, "r")))
        writer.execute(SETUP.replace("'orders'", "'secured'"))
        eventually(lambda: writer.execute("SHOW QUERIES").entity["queries"][0]["statusCount"], {"RUNNING": 2})
        for sql in (writer, reader):
            eventually(lambda sql=sql: sql.execute("SELECT * FROM totals").fetchall(), [("ada", 3)])
        with pytest.raises(SqlError, match="Write permission"):
            reader.execute("INSERT INTO orders VALUES ('ada', 1)")
        with pytest.raises(SqlError, match="Unauthorized"):
            connect(one.url, user=("w", "wrong"), tls_ca=ca).execute("SHOW STREAMS")
        with httpx.Client(verify=ssl.create_default_context(cafile=ca), base_url=one.url, trust_env=False, http2=True) as client:
            assert [client.get("/healthcheck").status_code, client.post("/internal/statuses", json={}).status_code] == [200, 403]


def test_a_server_with_kafka_credentials_needs_users(broker, tmp_path):
    settings = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "u", "sasl.password": "p"}
    with pytest.raises(StartRefused, match="--users"), sql_server(broker.bootstrap, tmp_path, settings):
        pass


def test_terminating_the_cluster_deletes_its_command_topic_and_the_listed_sinks(broker, tmp_path):
    with sql_server(broker.bootstrap, tmp_path, {"ksql.service.id": "ending_", "ksql.output.topic.name.prefix": "ending_"}) as server:
        connect(server.url).execute(SETUP.replace("'orders'", "'ending_orders'"))
        response = httpx.post(f"{server.url}/ksql/terminate", json={"deleteTopicList": ["ending_.*"]}, trust_env=False, timeout=TIMEOUT_S)
        assert response.status_code == 200
        assert httpx.post(f"{server.url}/ksql", json={"ksql": "SHOW STREAMS;"}, trust_env=False).json()["error_code"] == 50304
    with connect(bootstrap=broker.bootstrap) as sql:
        left = [name for name, *_ in sql.execute("SHOW ALL TOPICS") if "ending_" in name]
    assert left == ["ending_ksql_processing_log", "ending_orders"]
