"""Interactive queries and metrics of instances that run against a node."""

import asyncio
import hashlib
import json
import socket
import ssl
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlencode

import pytest

from odradek.base.errors import SettingError, StartRefused
from odradek.cli.main import main
from odradek.client.producer.core.partitioner import partition_of_key
from odradek.net.http_client import HttpClient
from odradek.streams import Materialized, Streams, Windowed, hours, session, tumbling
from odradek.streams.query import InvalidQuery, LocalStore, StoreUnavailable, UnknownStore, model, server
from odradek.streams.runtime.status import State
from tests.streams.runtime.harness import in_loop, roles
from tests.support.odradek_node import free_port
from tests.support.polling import until

WORDS = [f"w{number:02}" for number in range(20)]


@dataclass
class Account:
    owner: str


class Http:
    """A client for the query server on a free port."""

    def __init__(self, tls=None, headers=None):
        self.port = free_port()
        self.tls, self.headers = tls, headers or {}
        self.settings = {"query.listener": self.port}

    async def get(self, path, headers=None, **parameters):
        client = HttpClient("127.0.0.1", self.port, is_tls=self.tls is not None, timeout_s=30, tls=self.tls)
        target, headers = f"{path}?{urlencode(parameters)}", self.headers if headers is None else headers
        response = await asyncio.to_thread(client.request, "GET", target, None, headers)
        return response.status, response.body.decode() if path == "/metrics" else json.loads(response.body)

    async def rows(self, store, **parameters):
        """All pages as tuples of key, times and value, or None while the store is unavailable."""
        found = []
        while True:
            status, page = await self.get(f"/stores/{store}", **parameters)
            if status == 503:
                return None
            assert status == 200, page
            found += [tuple(entry.values())[:-1] for entry in page["entries"]]
            if page["cursor"] is None:
                return found
            parameters["cursor"] = page["cursor"]

    async def has(self, store, expected, **parameters):
        async def matches():
            return await self.rows(store, **parameters) == expected

        await until(matches)


def table(kafka, settings):
    app = kafka.app(settings)
    app.table(kafka.source, "rows", value=str)
    return app


async def each_runs_one_task(*instances):
    async def is_balanced():
        return all([list((await roles(one)).values()).count("running") == 1 and one.state is State.RUNNING for one in instances])

    await until(is_balanced)


@in_loop
async def test_any_instance_answers_for_all_partitions_over_tls_with_authentication(kafka, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert main(["certificate", "create", "server", "--host", "127.0.0.1"]) == 0
    users = {
        "tokens": [{"username": "ci", "sha256": hashlib.sha256(b"token").hexdigest()}],
        "permissions": [{"username": "ci", "operation": "Read", "resource": ".*"}],
    }
    (tmp_path / "users.json").write_text(json.dumps(users))
    ca = next(tmp_path.rglob("certificate.pem"))
    secured = {
        "query.users.file": "users.json",
        "query.ssl.certificate.location": next(tmp_path.rglob("server.pem")),
        "query.ssl.ca.location": ca,
    }
    one, two = (Http(ssl.create_default_context(cafile=ca), {"Authorization": "Bearer token"}) for _ in range(2))
    await kafka.create(2)
    await kafka.write(WORDS, keys=WORDS)
    async with table(kafka, one.settings | secured).start() as first, table(kafka, two.settings | secured).start() as second:
        await each_runs_one_task(first, second)
        for http in (one, two):
            await http.has("rows", [(word, word) for word in WORDS], limit=3)
            assert [await http.rows("rows", key=word) for word in (*WORDS[:5], "x")] == [*([(word, word)] for word in WORDS[:5]), []]
        assert await one.rows("rows", from_key="w03", to_key="w05") == [(word, word) for word in WORDS[3:6]]
        assert await one.rows("rows", prefix="w1") == [(word, word) for word in WORDS[10:]]
        assert {row["active"] for row in (await one.get("/stores/rows/partitions"))[1]} == {f"127.0.0.1:{at.port}" for at in (one, two)}
        assert [(await one.get(path, {}))[0] for path in ("/stores/rows", "/stores", "/metrics", "/status", "/local")] == [401] * 5

        local = [key async for key, _ in LocalStore(first, "rows").range()]
        assert len({partition_of_key(key.encode(), 2) for key in local}) == 1
        with pytest.raises(StoreUnavailable, match=f"it is on the instance at 127.0.0.1:{two.port}"):
            await LocalStore(first, "rows").get(min(set(WORDS) - set(local)))


@in_loop
async def test_an_unreachable_owner_is_an_error_unless_a_standby_may_answer(kafka):
    http, closed = Http(), Http()
    standby = {"num.standby.replicas": 1}
    await kafka.create(2)
    await kafka.write(WORDS, keys=WORDS)
    unreachable = table(kafka, standby | {"application.server": f"127.0.0.1:{closed.port}"})
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", closed.port))
        async with table(kafka, http.settings | standby).start() as first, unreachable.start() as second:
            await each_runs_one_task(first, second)
            await http.has("rows", [(word, word) for word in WORDS], stale="true")
            status, error = await http.get("/stores/rows")
            assert (status, f"the instance at 127.0.0.1:{closed.port} did not answer" in error["message"]) == (503, True)


@in_loop
async def test_windows_sessions_versions_and_metrics(kafka, monkeypatch):
    http = Http()
    app = kafka.app(http.settings)
    events = app.stream(kafka.source, value=str)
    events.group_by_key().windowed_by(tumbling(1_000, grace=hours(1))).count("windows")
    events.group_by_key().windowed_by(session(1_000, grace=hours(1))).count("sessions")
    events.to_table(Materialized("versions", history=hours(1)))
    await kafka.create(2)
    keys, times = ["a", "a", "ab", "a", None, "b"], [100, 900, 1_200, 2_000_000, 2_000_000, 5]
    await kafka.write(list("123456"), keys=keys, timestamps_ms=times)
    async with app.start() as instance:
        await instance.wait_until_running()
        early, late = ("a", 0, 1_000, 2), ("a", 2_000_000, 2_001_000, 1)
        await http.has("windows", [early, ("ab", 1_000, 2_000, 1), ("b", 0, 1_000, 1), late], limit=1)
        assert await http.rows("windows", key="a", limit=1) == [early, late]
        assert await http.rows("windows", key="a", from_time=1) == [late]
        monkeypatch.setattr(model, "SCANNED_MAX", 1)
        assert await http.rows("windows", to_key="ab", from_time=1, to_time=1_000) == [("ab", 1_000, 2_000, 1)]
        assert await http.rows("sessions", key="a", from_time=500, to_time=600) == [("a", 100, 900, 2)]
        assert await http.rows("versions") == [("a", "4"), ("ab", "3"), ("b", "6")]
        assert await http.rows("versions", key="a", from_time=900) == [("a", 900, 2_000_000, "2"), ("a", 2_000_000, None, "4")]
        assert await LocalStore(instance, "windows").fetch("a", 0, 0) == [(Windowed("a", 0, 1_000), 2)]
        assert [await LocalStore(instance, "versions").get("a", as_of=time) for time in (0, 100, None)] == [None, "1", "4"]
        with pytest.raises(InvalidQuery, match="use fetch"):
            await LocalStore(instance, "windows").get("a")

        # The record without a key can be in the other partition, which no query above has waited for.
        await until(kafka.committed, accept=lambda offsets: sum(one.offset for one in offsets.values()) == 6)
        lines = (await http.get("/metrics"))[1].splitlines()
        assert {'odradek_streams_records_consumed_total{worker="1"} 6', 'odradek_streams_state{state="RUNNING"} 1'} <= set(lines)
        assert any(line.startswith("odradek_streams_records_dropped_total{") and 'reason="null-key"} 1' in line for line in lines)
        assert any(line.startswith("odradek_streams_lag{") for line in lines)
        assert (await http.get("/status"))[1]["state"] == "RUNNING"


@in_loop
async def test_typed_keys_global_stores_and_invalid_queries(kafka):
    http = Http()
    app = kafka.app(http.settings)
    app.table(kafka.source, "accounts", key=int, value=Account, partitioner="unchecked")
    app.global_table(kafka.sink, "rates", value=str)
    await kafka.create(2)
    key = (12345678).to_bytes(8)
    await kafka.write(['{"owner": "ada"}'], keys=[key], partitions=[1 - partition_of_key(key, 2)])
    await kafka.write(["1.1"], kafka.sink, keys=["eur"])
    async with app.start() as instance:
        await instance.wait_until_running()
        await http.has("accounts", [(12345678, {"owner": "ada"})], key=12345678, partition="all")
        assert await http.rows("accounts", key=12345678) == []
        assert await http.rows("rates", key="ZXVy", raw="true") == [("ZXVy", "MS4x")]
        assert await LocalStore(instance, "accounts").get(12345678, partition=1 - partition_of_key(key, 2)) == Account("ada")
        for bad in ({"key": "abcdefgh"}, {"limit": 0}, {"limit": 10_001}, {"from_time": 1}, {"cursor": "!"}, {"partition": 2}, {"kye": 1}):
            assert (await http.get("/stores/accounts", **bad))[0] == 400, bad
        assert (await http.get("/stores/missing"))[0] == 404
        assert (await http.get("/stores/rates", {"Host": "shop.example"}))[0] == 403
        with pytest.raises(UnknownStore, match="the stores are accounts, rates"):
            LocalStore(instance, "missing")
    with pytest.raises(StoreUnavailable, match="NOT_RUNNING"):
        await LocalStore(instance, "rates").get("eur")


@in_loop
async def test_a_public_listener_without_users_serves_no_state(kafka, monkeypatch):
    monkeypatch.setattr(server, "is_loopback", lambda host: False)
    http = Http()
    await kafka.create()
    async with table(kafka, http.settings).start() as instance:
        await instance.wait_until_running()
        paths = ("/status", "/metrics", "/stores", "/stores/rows", "/stores/rows/partitions", "/local")
        assert [(await http.get(path))[0] for path in paths] == [200, 200, 403, 403, 403, 403]


@in_loop
async def test_a_port_in_use_ends_the_instance(kafka):
    await kafka.create()
    with socket.create_server(("127.0.0.1", 0)) as taken:
        instance = table(kafka, {"query.listener": taken.getsockname()[1]}).start()
        with pytest.raises(StartRefused, match="cannot listen"):
            async with instance:
                await instance.wait_until_running()
    assert instance.state is State.ERROR


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"query.listener": "0.0.0.0:8090"}, "application.server must have"),
        ({"query.listener": "https://localhost:8090"}, "must be a port or host:port"),
        ({"query.users.file": "users.json"}, "needs query.listener"),
        ({"query.listener": 8090, "query.users.file": ""}, "must not be empty"),
        ({"query.listener": 8090, "query.ssl.key.location": "key.pem"}, "needs query.ssl.certificate.location"),
    ],
)
def test_incomplete_server_settings_are_rejected(settings, message):
    with pytest.raises(SettingError, match=message):
        Streams("shop", {"bootstrap.servers": "127.0.0.1:9092", **settings}).start()


def test_a_page_ends_at_the_byte_limit():
    entries = [model.Entry(bytes([number]), 0, b"", bytes(model.PAGE_BYTES_MAX // 2)) for number in range(3)]
    page = model.first_page([0], [[(entry.position, entry) for entry in entries]], 100)
    assert (len(page.entries), page.cursor) == (2, b"\1")


@in_loop
async def test_the_python_example_of_the_manual(kafka):
    page = (Path(__file__).resolve().parents[3] / "docs" / "reference" / "streams-operations.md").read_text(encoding="utf-8")
    names = {}
    exec(page.partition("```python\n")[2].partition("```")[0], names)
    await kafka.create()
    await kafka.write(["kafka wrote kafka"])
    async with kafka.word_count(store="word-counts").start():
        await kafka.counts(3)
    assert await names["read_counts"](kafka.word_count(store="word-counts")) == (2, ["kafka", "wrote"])


@in_loop
async def test_a_streams_group_is_queried_and_reset(kafka):
    http = Http()
    settings = http.settings | {"group.protocol": "streams"}
    await kafka.create(2)
    await kafka.write(["a b a"])
    reset = ["streams", "reset", kafka.name, "-b", kafka.bootstrap, "--yes"]
    async with kafka.word_count(settings).start() as instance:
        await instance.wait_until_running()
        await http.has("counts", [("a", 2), ("b", 1)])
        assert await asyncio.to_thread(main, reset) == 1
    assert await asyncio.to_thread(main, reset) == 0
    assert {one.offset for one in (await kafka.committed()).values()} == {0}
    async with kafka.word_count(settings).start() as instance:
        await instance.wait_until_running()
        await http.has("counts", [("a", 2), ("b", 1)])
