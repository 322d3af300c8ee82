"""Connectors keep their data when a server lacks a feature, rejects all writes, or lists entries in an unexpected way."""

import json

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.connect.connectors.http_source import HttpSource
from odradek.connect.connectors.s3.sink import S3Sink
from odradek.connect.connectors.s3.source import S3Source
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.harness import try_sink, try_source
from tests.connect.connectors.test_connector_faults import objects_in, record, source_config, write_with_reporter
from tests.connect.connectors.test_connector_faults import redis as redis
from tests.connect.connectors.test_connector_faults import redis_url as redis_url
from tests.connect.scripted_http import Answer, ScriptedServer

PART_BYTES = 5 << 20
STORED = Answer(200, b"", {"ETag": '"1"', "Last-Modified": "Mon, 01 Jan 2024 00:00:00 GMT"})


def bucket_at(server):
    return {
        "store.url": server.url,
        "s3.bucket.name": "b",
        "aws.access.key.id": "a",
        "aws.secret.access.key": "b",
        "s3.part.retries": "0",
        "format.class": "JsonFormat",
    }


def scheduled_sink(server):
    return bucket_at(server) | {"flush.size": "1", "rotate.schedule.interval.ms": "999999", "s3.part.size": str(PART_BYTES)}


def multipart_store(head):
    def answer(asked):
        if asked.method == "POST":
            return Answer(200, b'<Result><UploadId>1</UploadId><ETag>"1"</ETag></Result>')
        return head if asked.method == "HEAD" else STORED

    return ScriptedServer(answer)


# A user who may only write objects gets status 403.
@pytest.mark.parametrize("status", [404, 403])
def test_s3_uploads_a_large_object_in_parts_with_scheduled_rotation(status):
    with multipart_store(Answer(status)) as server:
        run = try_sink(S3Sink, scheduled_sink(server), [record(0, "x" * PART_BYTES)])
    assert sorted(len(one.body) for one in server.asked if one.method == "PUT") == [3, PART_BYTES]
    assert run.committed == {TopicPartition("t", 0): 1}


def test_s3_keeps_an_earlier_object_when_the_new_one_is_large(tmp_path):
    config = {"store.url": f"file://{tmp_path}", "s3.bucket.name": "b", "format.class": "JsonFormat", "flush.size": "1"}
    for value in ("", "x" * PART_BYTES):
        try_sink(S3Sink, config | {"s3.part.size": str(PART_BYTES)}, [record(0, [value])])
    assert [path.stat().st_size for path in sorted(tmp_path.rglob("*.json"))] == [5, PART_BYTES + 5]


@pytest.mark.parametrize("rejection", [Answer(501), Answer(400, b"<Error><Code>NotImplemented</Code></Error>")])
def test_s3_falls_back_if_the_store_has_no_conditional_writes(rejection):
    answers = {"HEAD": Answer(404), "PUT": STORED}
    with ScriptedServer(lambda asked: rejection if "if-none-match" in asked.headers else answers[asked.method]) as server:
        try_sink(S3Sink, scheduled_sink(server), [record(0), record(1)])
    assert [one.method for one in server.asked] == ["PUT", "HEAD", "PUT", "HEAD", "PUT"]


def test_a_stored_s3_sink_with_another_credentials_provider_keeps_running():
    with ScriptedServer(lambda _: STORED) as server:
        provider = {"s3.credentials.provider.class": "com.amazonaws.auth.EnvironmentVariableCredentialsProvider"}
        assert try_sink(S3Sink, scheduled_sink(server) | provider, [record(0)]).committed == {TopicPartition("t", 0): 1}


@pytest.mark.parametrize(
    ("settings", "folder"),
    [
        ({"topics.dir": "topics/"}, "partition=0"),
        ({"partitioner.class": "TimeBasedPartitioner", "timestamp.extractor": "Record", "path.format": "/YYYY/"}, "1970"),
        ({"partitioner.class": "FieldPartitioner", "partition.field.name": "k"}, "k=%0A%09%2F%25"),
    ],
)
def test_s3_builds_a_path_that_the_store_accepts(tmp_path, settings, folder):
    config = {"store.url": f"file://{tmp_path}", "s3.bucket.name": "b", "flush.size": "1"}
    try_sink(S3Sink, config | settings, [record(0, {"k": "\n\t/%"})])
    assert [*objects_in(tmp_path)] == [f"t/{folder}/t+0+0000000000.json"]


def test_the_s3_source_skips_folder_markers():
    def answer(asked):
        if "list-type" not in asked.path:
            return STORED._replace(content=b"1\n") if asked.path.endswith(".json") else Answer(404)
        entry = "<Contents><Key>{}</Key><Size>{}</Size><LastModified>2024-01-01T00:00:00Z</LastModified></Contents>"
        entries = entry.format("topics/day/", 0) + entry.format("topics/day/a.json", 2)
        return Answer(200, f"<ListBucketResult>{entries}</ListBucketResult>".encode())

    with ScriptedServer(answer) as server:
        run = try_source(S3Source, bucket_at(server) | {"mode": "GENERIC", "topic.regex.list": "t:.*"}, count=1)
    assert [one.value for one in run.records] == [1]


async def skip(record, error):
    pytest.fail(f"the record was reported as an errant record: {error}")


@pytest.mark.parametrize("is_transactional", ["true", "false"])
def test_redis_retries_while_the_server_rejects_all_writes(redis, redis_url, is_transactional):
    redis.config_set("min-replicas-to-write", 1)
    try:
        with pytest.raises(RetriableError, match="NOREPLICAS"):
            write_with_reporter({"redis.uri": redis_url, "redis.multiexec": is_transactional}, [record(0)], skip)
    finally:
        redis.config_set("min-replicas-to-write", 0)


def test_redis_does_not_skip_records_if_the_user_may_not_write(redis, redis_url):
    redis.execute_command("ACL SETUSER reader on >secret ~* +@all -xadd")
    with pytest.raises(ConnectError, match="permissions"):
        write_with_reporter({"redis.uri": redis_url, "redis.username": "reader", "redis.password": "secret"}, [record(0)], skip)


def test_redis_does_not_skip_records_if_the_server_lacks_the_command(redis, redis_url):
    if redis.execute_command("MODULE LIST"):
        pytest.skip("this server may have the time series module")
    with pytest.raises(ConnectError, match="unknown command"):
        write_with_reporter({"redis.uri": redis_url, "redis.command": "TSADD"}, [record(0, 1.5, key=1)], skip)


def test_the_http_source_keeps_a_new_record_that_is_listed_before_the_offset_with_the_same_timestamp():
    pointer = "key=/id,timestamp=/at"
    items = [{"id": "a", "at": 4}, {"id": "c", "at": 5}]
    with ScriptedServer(lambda _: Answer(200, items)) as server:
        first = try_source(HttpSource, source_config(server, pointer), count=2)
        items[1:] = [{"id": "b", "at": 5}, items[1], {"id": "d", "at": 6}]
        second = try_source(HttpSource, source_config(server, pointer), count=1, offsets=json.loads(json.dumps(first.next_offsets)))
    assert [one.value["id"] for one in second.records] == ["b", "d"]
