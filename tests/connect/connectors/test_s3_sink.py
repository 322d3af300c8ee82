"""Objects of the S3 sink: in a directory, where that is enough, and in a server with S3's API."""

from __future__ import annotations

import asyncio
import gzip
import io
import json
from collections.abc import Mapping
from decimal import Decimal
from pathlib import Path
from typing import Any

import fastavro
import pytest
from pyarrow import parquet

from odradek.base.identifiers import TopicPartition
from odradek.buckets.object_bucket import ObjectBucket
from odradek.connect.connectors.s3.settings import S3Settings
from odradek.connect.connectors.s3.sink import S3Sink
from odradek.connect.data.logical_types import decimal_schema
from odradek.connect.data.record import ConnectHeader, ConnectRecord
from odradek.connect.data.schema import INT32, INT64, STRING, map_of, struct_of
from odradek.connect.plugin.harness import SinkRun, try_sink
from odradek.connect.plugin.settings import settings_from
from tests.connect.scripted_http import Answer, ScriptedServer
from tests.connect.worker_server import WorkerServer
from tests.support.certificates import Authority
from tests.support.polling import wait_until
from tests.system.integration.remote_stores.test_s3_store import options as options

HOUR_MS = 3_600_000


def sink(directory: Path, records: list[ConnectRecord], **settings: str) -> SinkRun:
    config = {
        "s3.bucket.name": "bucket",
        "store.url": f"file://{directory}",
        "flush.size": "2",
        "storage.class": "io.confluent.connect.s3.storage.S3Storage",
    }
    return try_sink(S3Sink, config | {name.replace("_", "."): text for name, text in settings.items()}, records)


def objects(directory: Path) -> dict[str, bytes]:
    home = directory / "bucket"
    return {str(path.relative_to(home)): path.read_bytes() for path in sorted(home.rglob("*")) if path.is_file()}


def record(offset: int, value: Any = None, **more: Any) -> ConnectRecord:
    return ConnectRecord(
        "t", {"n": offset} if value is None else value, partition=0, offset=offset, **{"timestamp": offset * HOUR_MS, **more}
    )


def test_objects_are_named_by_their_first_offset_and_only_whole_ones_are_committed(tmp_path: Path) -> None:
    records = [record(offset) for offset in range(40, 45)]
    runs = [sink(tmp_path, records) for _ in range(2)]
    assert [run.committed for run in runs] == [{TopicPartition("t", 0): 44}] * 2
    assert objects(tmp_path) == {
        "topics/t/partition=0/t+0+0000000040.json": b'{"n":40}\n{"n":41}\n',
        "topics/t/partition=0/t+0+0000000042.json": b'{"n":42}\n{"n":43}\n',
    }


@pytest.mark.parametrize(
    ("settings", "folders"),
    [
        (
            {"partitioner_class": "io.confluent.connect.storage.partitioner.FieldPartitioner", "partition_field_name": "kind"},
            ["kind=%2E%2E", "kind=a%2Fb"],
        ),
        (
            {"partitioner_class": "HourlyPartitioner", "timestamp_extractor": "Record"},
            ["year=1970/month=01/day=01/hour=22", "year=1970/month=01/day=01/hour=23"],
        ),
        (
            {"partitioner_class": "DailyPartitioner", "timestamp_extractor": "Record", "timezone": "Europe/Berlin"},
            ["year=1970/month=01/day=01", "year=1970/month=01/day=02"],
        ),
    ],
)
def test_folders_follow_fields_and_times(tmp_path: Path, settings: dict[str, str], folders: list[str]) -> None:
    records = [record(22, {"kind": "a/b"}), record(23, {"kind": ".."})]
    assert sink(tmp_path, records, **settings).reported == []
    assert sorted(path.removeprefix("topics/t/").rpartition("/")[0] for path in objects(tmp_path)) == folders


def test_object_ends_when_its_time_or_its_schema_does(tmp_path: Path) -> None:
    schema = struct_of({"n": INT64})
    records = [record(0), record(1), record(5), record(6, value_schema=schema), record(7, value_schema=schema)]
    run = sink(tmp_path, records, flush_size="100", rotate_interval_ms=str(3 * HOUR_MS), timestamp_extractor="Record")
    assert [path[-7:] for path in objects(tmp_path)] == ["00.json", "05.json"]
    assert run.committed == {TopicPartition("t", 0): 6}


def test_formats_hold_the_same_rows(tmp_path: Path) -> None:
    schema = struct_of({"n": INT64, "name": STRING.as_optional()}, name="Row")
    rows = [{"n": 1, "name": "a"}, {"n": 2, "name": None}]
    records = [record(offset, row, value_schema=schema) for offset, row in enumerate(rows)]
    for name in ("JsonFormat", "AvroFormat", "ParquetFormat"):
        assert sink(tmp_path, records, format_class=f"io.confluent.connect.s3.format.x.{name}", s3_compression_type="gzip").reported == []
    as_avro, as_json, as_parquet = (content for _, content in sorted(objects(tmp_path).items()))
    assert list(fastavro.reader(io.BytesIO(as_avro))) == rows
    assert [json.loads(line) for line in gzip.decompress(as_json).splitlines()] == rows
    assert parquet.read_table(io.BytesIO(as_parquet)).to_pylist() == rows


def test_objects_are_in_a_bucket_of_a_server(options: Mapping[str, str]) -> None:
    """By the API of S3, and not on a disk."""
    settings = {
        "s3.bucket.name": "archive", "s3.region": options["region"], "store.url": options["endpoint"], "flush.size": "2",
        "aws.access.key.id": options["access_key_id"], "aws.secret.access.key": options["secret_access_key"],
    }  # fmt: skip
    run = try_sink(S3Sink, settings, [record(offset) for offset in range(3)])
    bucket = ObjectBucket("s3://archive", options)
    assert run.committed == {TopicPartition("t", 0): 2}
    assert [(one.name, bytes(bucket.read(one.name, 0, one.size))) for one in bucket.objects()] == [
        ("topics/t/partition=0/t+0+0000000000.json", b'{"n":0}\n{"n":1}\n')
    ]


def test_bucket_of_another_cloud_is_named_in_one_place() -> None:
    settings = settings_from(S3Settings, {"s3.bucket.name": "archive", "flush.size": "2", "store.url": "gs://archive"})

    assert asyncio.run(S3Sink.validate(settings)) == {"store.url": "put the bucket in s3.bucket.name, and set store.url to just gs://"}


def test_parquet_files_have_the_schema_of_their_records(tmp_path: Path) -> None:
    schema = struct_of({"id": INT32, "note": STRING.as_optional(), "price": decimal_schema(2), "labels": map_of(STRING, STRING)})
    rows = [
        {"id": 1, "note": None, "price": Decimal("1.50"), "labels": {}},
        {"id": 2, "note": "late", "price": Decimal("12345.67"), "labels": {"a": "b"}},
    ]
    sink(tmp_path, [record(n, row, value_schema=schema) for n, row in enumerate(rows)], format_class="ParquetFormat", flush_size="1")

    first, second = (parquet.read_table(io.BytesIO(content)) for content in objects(tmp_path).values())
    assert first.schema == second.schema
    assert [str(one) for one in first.schema.types[:3]] == ["int32", "string", "decimal128(38, 2)"]
    assert second.to_pylist() == [{**rows[1], "labels": [("a", "b")]}]


def test_keys_and_headers_are_stored_alongside_the_values(tmp_path: Path) -> None:
    records = [record(0, key="a", headers=[ConnectHeader("n", 1)]), record(1), record(2, key="c")]
    run = sink(tmp_path, records, store_kafka_keys="true", store_kafka_headers="true", headers_format_class="JsonFormat")

    found = {path.rpartition("+0000000000")[2]: content for path, content in objects(tmp_path).items()}
    assert [one.offset for one, _ in run.reported] == [1]
    assert list(fastavro.reader(io.BytesIO(found.pop(".keys.avro")))) == ["a", "c"]
    assert found == {".json": b'{"n":0}\n{"n":2}\n', ".headers.json": b'[{"key":"n","value":"1"}]\n[]\n'}


def test_objects_are_encrypted_with_the_kms_key_over_tls_with_a_private_ca(tmp_path: Path) -> None:
    authority = Authority()
    certificate = authority.issue().write(tmp_path / "server.pem")
    with ScriptedServer(lambda asked: Answer(200, b"", {"ETag": '"1"'}), certificate=certificate) as server:
        config = {
            "s3.bucket.name": "archive", "store.url": server.url, "flush.size": "1", "aws.access.key.id": "a", "aws.secret.access.key": "b",
            "s3.sse.kms.key.id": "my-key", "tls.ca.file": authority.write(tmp_path / "ca.pem"),
        }  # fmt: skip
        try_sink(S3Sink, config, [record(0)])

    headers = server.asked[0].headers
    assert (headers["x-amz-server-side-encryption"], headers["x-amz-server-side-encryption-aws-kms-key-id"]) == ("aws:kms", "my-key")
    assert asyncio.run(S3Sink.validate(settings_from(S3Settings, {**config, "store.url": "gs://"}))).keys() == {"s3.ssea.name", "tls.mode"}


def test_scheduled_rotation_does_not_wait_for_the_offset_flush(broker, tmp_path: Path) -> None:
    (tmp_path / "in.txt").write_text("line\n")
    archive = {
        "connector.class": "s3-sink", "topics": "rotated", "store.url": f"file://{tmp_path}", "s3.bucket.name": "bucket",
        "flush.size": "1000", "rotate.schedule.interval.ms": "200", "value.converter": "StringConverter",
    }  # fmt: skip
    with WorkerServer(broker.bootstrap, {"offset.flush.interval.ms": "600000"}) as worker:
        worker("PUT /connectors/in/config", {"connector.class": "file-source", "file": str(tmp_path / "in.txt"), "topic": "rotated"})
        wait_until(lambda: worker("GET /connectors/in/topics")[1]["in"]["topics"])
        worker("PUT /connectors/archive/config", archive)
        assert wait_until(lambda: list(tmp_path.glob("bucket/**/*.json")))
