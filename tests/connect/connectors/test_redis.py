"""The connectors for Redis, with Redis itself."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

import pytest

from odradek.connect.connectors.redis.commands import Layout, commands_of
from odradek.connect.connectors.redis.keys_source import RedisKeysSource
from odradek.connect.connectors.redis.server import CACHE_CLASS
from odradek.connect.connectors.redis.sink import RedisSink, RedisSinkSettings
from odradek.connect.connectors.redis.stream_source import RedisStreamSource
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.harness import SinkRun, SourceRun, try_sink, try_source
from odradek.connect.plugin.settings import settings_from
from tests.connect.sinks.resumed import write_resumed
from tests.support.odradek_node import free_port
from tests.support.redis_server import RedisServer, missing_reason

pytestmark = [pytest.mark.skipif(missing_reason() is not None, reason=str(missing_reason()))]


@pytest.fixture(scope="module")
def server() -> Iterator[RedisServer]:
    with RedisServer("--notify-keyspace-events", "KEA") as server:
        yield server


@pytest.fixture
def redis(server: RedisServer) -> Iterator[Any]:
    from redis import Redis

    with Redis.from_url(server.url, decode_responses=True) as client:
        client.flushall()
        yield client


def record(key: Any, value: Any, offset: int = 0, topic: str = "t") -> ConnectRecord:
    return ConnectRecord(topic, value, key, partition=0, offset=offset)


def write(server: RedisServer, records: list[ConnectRecord], **settings: str) -> SinkRun:
    return try_sink(RedisSink, {"redis.uri": server.url, **{name.replace("_", "."): text for name, text in settings.items()}}, records)


def test_strings_are_replaced_and_deleted(server: RedisServer, redis: Any) -> None:
    moment = datetime(2024, 1, 2, tzinfo=UTC)
    given = [("a", "1"), ("b", b"x"), ("a", "2"), ("c", {"n": 1}), ("d", moment), (7, "seven"), ("b", None)]
    write(server, [record(key, value) for key, value in given], redis_command="SET", redis_key_ttl="100")
    found = {key: redis.get(key) for key in redis.keys("*")}
    assert found == {"t:a": "2", "t:c": '{"n":1}', "t:d": "2024-01-02T00:00:00.000Z", "t:7": "seven"}
    assert 0 < redis.ttl("t:a") <= 100


def test_hashes_follow_their_records_and_what_does_not_fit_is_reported(server: RedisServer, redis: Any) -> None:
    redis.set("t:text", "no hash")
    records = [
        record("a", {"n": 1, "ok": True, "old": "x"}), record("a", {"n": 2, "old": None}), record("b", {"n": 1}), record("b", None),
        record("c", "no fields"), record(None, {"n": 1}), record("text", {"n": 1}),
    ]  # fmt: skip
    run = write(server, records, redis_type="hash")
    assert (redis.hgetall("t:a"), redis.exists("t:b")) == ({"n": "2", "ok": "true"}, 0)
    assert [(one.key, type(error).__name__) for one, error in run.reported] == [
        ("c", "DataError"),
        (None, "DataError"),
        ("text", "ConnectError"),
    ]


def test_collections_have_the_keys_of_records_as_members(server: RedisServer, redis: Any) -> None:
    for command in ("SADD", "RPUSH", "ZADD"):
        write(server, [record("a", 1.5), record("b", 2), record("a", None)], redis_command=command, redis_key=f"x-${{topic}}-{command}")
    found = (redis.smembers("x-t-SADD"), redis.lrange("x-t-RPUSH", 0, -1), redis.zrange("x-t-ZADD", 0, -1, withscores=True))
    assert found == ({"b"}, ["b"], [("b", 2.0)])


def test_configurations_of_the_older_connector_keep_keys_and_use_database_one(server: RedisServer, redis: Any) -> None:
    config = {"connector.class": CACHE_CLASS, "redis.hosts": f"127.0.0.1:{server.port}"}
    try_sink(RedisSink, config, [record(b"a", b"1")])
    assert redis.keys() == []
    redis.select(1)
    assert redis.get("a") == "1"


def test_entries_of_a_stream_count_once_when_a_batch_comes_again(server: RedisServer, redis: Any) -> None:
    records = [record(None, {"n": number}, number) for number in range(5)]
    write_resumed(RedisSink, {"redis.uri": server.url}, records[:3])
    write_resumed(RedisSink, {"redis.uri": server.url}, records)
    assert [fields["n"] for _, fields in redis.xrange("t")] == ["0", "1", "2", "3", "4"]


def test_a_server_that_is_away_or_lacks_replicas_is_asked_again(server: RedisServer, redis: Any) -> None:
    with pytest.raises(RetriableError, match="0 of 1 Redis replicas"):
        write(server, [record("a", "1")], redis_command="SET", redis_wait_replicas="1", redis_wait_timeout="1")
    redis.config_set("requirepass", "secret")
    try:
        with pytest.raises(ConnectError, match=r"[Aa]uthentication required"):
            write(server, [record("a", "1")])
        write(server, [record("a", "1")], redis_command="SET", redis_password="secret", redis_username="default")
    finally:
        redis.config_set("requirepass", "")


def test_a_cluster_takes_keys_of_all_slots() -> None:
    from redis import Redis

    options = "--cluster-enabled", "yes", "--cluster-port", str(free_port())
    with RedisServer(*options) as server, Redis.from_url(server.url, decode_responses=True) as client:
        client.execute_command("CLUSTER", "ADDSLOTSRANGE", "0", "16383")
        while "cluster_state:ok" not in str(client.execute_command("CLUSTER", "INFO")):
            time.sleep(0.05)
        write(server, [record(str(number), "x") for number in range(20)], redis_command="SET", redis_cluster="true")
        assert client.dbsize() == 20


def test_a_cluster_is_not_asked_for_replicas() -> None:
    settings = settings_from(RedisSinkSettings, {"redis.cluster": "true", "redis.wait.replicas": "1", "redis.charset": "utf-12"})
    assert asyncio.run(RedisSink.validate(settings)).keys() == {"redis.wait.replicas", "redis.charset"}


def test_documents_and_samples_are_sent_as_redis_has_them() -> None:
    """These need modules that Debian's Redis does not have."""
    made = [
        commands_of(record(7, {"n": 1.5}), Layout(command="JSONSET")),
        commands_of(record(7, 1.5), Layout(command="TSADD", keyspace="x")),
    ]
    assert made == [[("JSON.SET", b"t:7", "$", '{"n":1.5}')], [("TS.ADD", b"x", 7, 1.5)]]


def test_a_stream_is_read_across_restarts(server: RedisServer, redis: Any) -> None:
    for number in range(5):
        redis.xadd("orders", {"n": number}, id=f"{number + 1}-0")
    config = {
        "redis.uri": server.url,
        "redis.stream.name": "orders",
        "topic": "from-${stream}",
        "batch.size": "2",
        "redis.stream.block": "1",
    }
    first = try_source(RedisStreamSource, config, count=2)
    second = try_source(RedisStreamSource, config, count=3, offsets=first.next_offsets)
    told = [(one.topic, one.key, one.value["body"]) for one in first.records + second.records]
    assert told == [("from-orders", f"{number + 1}-0", {"n": str(number)}) for number in range(5)]


def test_keys_come_as_they_are_and_when_they_change(server: RedisServer, redis: Any) -> None:
    redis.set("k:s", "1")
    redis.hset("k:h", mapping={"a": "1"})
    redis.zadd("k:z", {"m": 1.5, "n": 1.5})
    redis.set("other", "1")
    config = {"redis.uri": server.url, "redis.keys.pattern": "k:*"}

    async def run() -> list[dict[str, object]]:
        source = RedisKeysSource(settings_from(RedisKeysSource.settings_class, config), SourceRun(config))
        told: list[dict[str, object]] = []
        await source.open()
        try:
            for change in (lambda: None, lambda: redis.rpush("k:l", "x", "y"), lambda: redis.delete("k:s")):
                change()
                while not (records := await source.poll()):
                    pass
                told.append({one.key: one.value[one.value["type"]] if one.value["type"] != "none" else None for one in records})
        finally:
            await source.close()
        return told

    assert asyncio.run(run()) == [{"k:s": "1", "k:h": {"a": "1"}, "k:z": {"m": 1.5, "n": 1.5}}, {"k:l": ["x", "y"]}, {"k:s": None}]


@pytest.mark.parametrize("mode", ["LIVE", "LIVEONLY"])
@pytest.mark.parametrize("command", ["FLUSHDB", "FLUSHALL", "SWAPDB 0 1"])
def test_keys_that_are_removed_without_a_notification_are_deleted(
    server: RedisServer, redis: Any, monkeypatch: pytest.MonkeyPatch, mode: str, command: str
) -> None:
    monkeypatch.setattr("odradek.connect.connectors.redis.keys_source._FLUSH_CHECK_S", 0, raising=False)
    monkeypatch.setattr("odradek.connect.connectors.redis.keys_source._WAIT_S", 0.01)
    config = {"redis.uri": server.url, "mode": mode}
    topic: list[Any] = []

    async def read_published(name: str, on_value: Any) -> None:
        for value in topic:
            on_value(value)

    async def poll_until(source: RedisKeysSource, expected: dict[str, str | None]) -> None:
        async with asyncio.timeout(20):
            while {value["key"]: value["string"] for value in topic} != expected:
                topic.extend(one.value for one in await source.poll())

    async def run() -> None:
        source = RedisKeysSource(settings_from(RedisKeysSource.settings_class, config), SourceRun(config))
        source.read_published = read_published
        await source.open()
        try:
            await source.poll()
            redis.mset({"gone": "1", "back": "1"})
            await poll_until(source, {"gone": "1", "back": "1"})
            redis.execute_command(command)
            redis.set("back", "2")
            await poll_until(source, {"gone": None, "back": "2"})
        finally:
            await source.close()

    asyncio.run(run())


def test_a_restricted_user_gets_keys_and_a_warning_of_missed_flushes(server: RedisServer, redis: Any) -> None:
    redis.execute_command("ACL SETUSER reader on >secret ~* &* +@all -@dangerous")
    redis.set("a", "1")
    config = {"redis.uri": server.url, "redis.username": "reader", "redis.password": "secret"}

    async def run() -> None:
        source = RedisKeysSource(settings_from(RedisKeysSource.settings_class, config), SourceRun(config))
        await source.open()
        try:
            assert [one.key for one in await source.poll()] == ["a"]
            assert "+info" in (source.notice or "")
        finally:
            await source.close()

    asyncio.run(run())
