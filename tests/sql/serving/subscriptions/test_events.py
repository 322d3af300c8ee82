"""The HTTP route: its format, its guards and its limits."""

import json
import socket
from contextlib import ExitStack
from urllib.parse import urlsplit

import httpx
import pytest

from odradek.sql import SqlError, subscribe
from odradek.sql.serving.subscriptions import change_log, events, reader
from tests.sql.serving.subscriptions.support import Copy, event_table, metric, next_batch
from tests.support.polling import TIMEOUT_S, eventually, wait_until
from tests.support.sql_server import sql_server


@pytest.fixture
def http(server):
    with httpx.Client(base_url=server.url, trust_env=False, timeout=TIMEOUT_S) as client:
        yield client


def next_event(lines):
    """The fields of the next event that has data, as `EventSource` reads them."""
    fields = {}
    for line in lines:
        if not line and "data" in fields:
            return fields
        name, _, value = line.partition(": ")
        fields[name] = f"{fields.get('data', '')}{value}\n" if name == "data" else value
    return None


def test_last_event_id_takes_precedence_over_the_url(http, table, monkeypatch):
    monkeypatch.setattr(events, "KEEP_ALIVE_S", 0.01)
    table.commit({1: {"team": "a", "n": 1}})
    with http.stream("GET", f"/subscribe/{table.name}") as response:
        lines = response.iter_lines()
        columns, snapshot = next_event(lines), next_event(lines)
        assert ": keep-alive" in lines
    table.commit({1: None})
    with http.stream("GET", f"/subscribe/{table.name}?after=old", headers={"Last-Event-ID": snapshot["id"]}) as response:
        lines = response.iter_lines()
        _, resumed = next_event(lines), next_event(lines)

    assert (response.headers["content-type"], response.headers["cache-control"]) == ("text/event-stream", "no-store")
    types = [{"name": "id", "type": "INTEGER"}, {"name": "team", "type": "STRING"}, {"name": "n", "type": "INTEGER"}]
    assert (columns["event"], json.loads(columns["data"])) == ("columns", {"columns": types, "key": ["id"]})
    (insert,), row = json.loads(snapshot["data"])["changes"], {"id": 1, "team": "a", "n": 1}
    assert (snapshot["event"], insert) == ("snapshot", {"op": "insert", "id": insert["id"], "old": None, "new": row})
    delete = {"op": "delete", "id": insert["id"], "old": row, "new": None}
    assert (resumed["event"], json.loads(resumed["data"])) == ("changes", {"warnings": [], "changes": [delete]})


def test_only_listed_origins_and_known_parameters_are_accepted(http, table):
    def status(query="", **headers):
        with http.stream("GET", f"/subscribe/{table.name}{query}", headers=headers) as response:
            return response.status_code, response.headers.get("access-control-allow-origin")

    assert status(origin="http://app.example") == (200, "http://app.example")
    assert status(origin="http://other.example") == (403, None)
    assert status("?afer=1") == status("?allow_incomplete=1") == (400, None)


def test_subscribers_share_a_reader_that_ends_after_the_last_one(server, sql, table, monkeypatch):
    monkeypatch.setattr(reader, "LINGER_S", 0)
    eventually(lambda: metric(server.url, "subscription_readers"), 0)
    with ExitStack() as stack:
        subscriptions = [stack.enter_context(subscribe(server.url, table.name, allow_incomplete=number == 0)) for number in range(5)]
        assert all(next_batch(subscription).is_snapshot for subscription in subscriptions)
        assert (metric(server.url, "subscriptions"), metric(server.url, "subscription_readers")) == (5, 1)
        listed = [query for query in sql.execute("SHOW QUERIES").entity["queries"] if query["queryType"] == "PUSH"]
        assert [query["queryString"] for query in listed] == [f"SELECT * FROM {table.name} EMIT CHANGES;"] * 5
        sql.execute(f"TERMINATE {listed[0]['id']}")
        with pytest.raises(SqlError, match="was cancelled"):
            next_batch(subscriptions[0])
    eventually(lambda: (metric(server.url, "subscriptions"), metric(server.url, "subscription_readers")), (0, 0))


def test_limits_reject_a_subscription(broker, server, table, tmp_path):
    limits = {"ksql.max.subscriptions": 2, "ksql.max.push.queries": 1}
    with sql_server(broker.bootstrap, tmp_path, limits) as limited, event_table(broker.bootstrap, server.url) as other:
        with subscribe(limited.url, table.name) as first, subscribe(limited.url, table.name) as second:
            next_batch(first)
            with pytest.raises(SqlError, match="subscriptions to 1 other views"):
                next_batch(subscribe(limited.url, other.name))
            next_batch(second)
            with pytest.raises(SqlError, match="has 2 subscriptions"):
                next_batch(subscribe(limited.url, table.name))
        eventually(lambda: metric(limited.url, "subscriptions"), 0)
        assert next_batch(subscribe(limited.url, other.name)).is_snapshot


def test_stalled_subscriber_delays_no_other_and_gets_a_new_snapshot(server, table, monkeypatch):
    """The snapshot is larger than the sockets' buffers, and the history is pruned while the server waits in the middle of it."""

    def commit(n):
        table.commit({key: {"team": "x" * 50_000, "n": n} for key in range(200)})
        copy.follow_until(fast, [(key, "x" * 50_000, n) for key in range(200)])

    monkeypatch.setattr(change_log, "HISTORY_BYTES_MIN", 0)
    copy = Copy()
    with subscribe(server.url, table.name) as fast, socket.socket() as slow:
        commit(0)
        slow.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
        slow.settimeout(TIMEOUT_S)
        slow.connect(("127.0.0.1", urlsplit(server.url).port))
        slow.sendall(b"GET /subscribe/%s HTTP/1.0\r\n\r\n" % table.name.encode())
        wait_until(lambda: b"event: snapshot" in slow.recv(4_096, socket.MSG_PEEK))
        commit(1)
        commit(2)

        with slow.makefile() as response:
            lines = (line.rstrip("\n") for line in response)
            received = [next_event(lines) for _ in range(3)]
    assert [(event["event"], "id" in event) for event in received] == [("columns", False), ("discard", False), ("snapshot", True)]
    assert [change["new"]["n"] for change in json.loads(received[2]["data"])["changes"]] == [2] * 200
