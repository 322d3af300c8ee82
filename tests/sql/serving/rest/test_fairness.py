"""One client's costly query or broken connection does not affect the server."""

import socket
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from urllib.parse import urlsplit

import h2.connection
import h2.events
import httpx
import pytest

from odradek.sql import connect
from odradek.sql.language.functions import limits
from odradek.sql.serving.rest import serving
from odradek.sql.serving.sessions import session
from odradek.testing import Kafka
from odradek.web.connection_limits import ConnectionLimits
from odradek.web.serving import TlsFiles
from tests.support.certificates import Authority
from tests.support.polling import TIMEOUT_S
from tests.support.sql_server import BROKER_SETTINGS, sql_server

LOOKUP = "SELECT n FROM v WHERE k = 'a'"
LAMBDA = "SELECT TRANSFORM(ARRAY[n], x => x + 1) AS a FROM"


@pytest.fixture(scope="module")
def broker():
    with Kafka(BROKER_SETTINGS) as kafka:
        yield kafka


@pytest.fixture(scope="module")
def server(broker, tmp_path_factory):
    with sql_server(broker.bootstrap, tmp_path_factory.mktemp("state")) as running, connect(running.url) as sql:
        sql.execute(
            "CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON', PARTITIONS=1);"
            "INSERT INTO s VALUES ('a', 1);"
            "CREATE MATERIALIZED VIEW v AS SELECT k, SUM(n) AS n FROM s GROUP BY k; REFRESH MATERIALIZED VIEW v;"
        )
        yield running


@pytest.mark.parametrize(
    ("text", "module", "function"),
    [
        *((f"{LAMBDA} {rest} LIMIT 1", limits, "spend") for rest in ("s", "s EMIT CHANGES", "v", "v WHERE k = 'a'", "v EMIT CHANGES")),
        pytest.param(f"{LAMBDA} v WHERE n IN {tuple(range(1_000))}", session, "parse_statement", id="long list"),
    ],
)
def test_a_lookup_is_answered_while_another_query_is_busy(server, monkeypatch, text, module, function):
    is_busy, may_finish, original = threading.Event(), threading.Event(), getattr(module, function)

    def busy(*arguments, **options):
        if not is_busy.is_set():
            is_busy.set()
            may_finish.wait()
        return original(*arguments, **options)

    def first_row(query):
        return httpx.post(f"{server.url}/query", json={"ksql": query}, trust_env=False, timeout=TIMEOUT_S).json()[1]["row"]["columns"]

    monkeypatch.setattr(module, function, busy)
    with ThreadPoolExecutor() as pool:
        costly = pool.submit(first_row, text)
        try:
            assert is_busy.wait(TIMEOUT_S)
            assert first_row(LOOKUP) == [1]
        finally:
            may_finish.set()
        assert costly.result()[0] == [2]


def test_an_http2_connection_survives_a_body_that_follows_its_rejection(server):
    address, client = urlsplit(server.url), h2.connection.H2Connection()
    client.initiate_connection()
    with socket.create_connection((address.hostname, address.port), timeout=TIMEOUT_S) as connection:
        for stream_id in (1, 3, 5):
            client.send_headers(stream_id, [(":method", "POST"), (":scheme", "http"), (":authority", "page.invalid"), (":path", "/ksql")])
            connection.sendall(client.data_to_send())
            events = []
            while not any(isinstance(one, h2.events.StreamEnded) for one in events):
                data = connection.recv(1 << 16)
                assert data, "the server has closed the connection"
                events += client.receive_data(data)
            client.send_data(stream_id, b"{}", end_stream=True)


def test_tls_connections_are_limited_and_a_broken_one_logs_no_error(broker, tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(serving, "HostSettings", partial(serving.HostSettings, connections=ConnectionLimits(1, 600)))
    authority = Authority()
    trust = ssl.create_default_context(cafile=authority.write(tmp_path / "ca.pem"))
    tls = TlsFiles(certificate=authority.issue().write(tmp_path / "node.pem"))
    with sql_server(broker.bootstrap, tmp_path / "state", {"ksql.service.id": "tls_"}, tls=tls) as server:

        def connected():
            return trust.wrap_socket(
                socket.create_connection(("127.0.0.1", urlsplit(server.url).port), TIMEOUT_S), server_hostname="127.0.0.1"
            )

        with connected() as first:
            first.sendall(b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n")
            assert first.recv(12) == b"HTTP/1.1 200"
            with connected() as second:
                assert second.recv(12) == b"HTTP/1.1 503"
            socket.socket.sendall(first, b"this is not a TLS record")
            with suppress(OSError):
                while first.recv(1 << 16):
                    pass

    assert [one.message for one in caplog.records if one.name == "asyncio"] == []
