"""Segments in servers with S3's API, which run on this machine; those that are not installed are skipped."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import closing
from io import BytesIO
from os import environ
from pathlib import Path

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.buckets.bucket_store import BucketStore
from odradek.cli.main import main
from odradek.cli.problems import ExitCode
from odradek.storage.tiered.store import StoreRefused
from tests.buckets.test_stores import BATCHES, SEGMENT, check_segments_come_and_go, files
from tests.support.cluster_work import ClusterWork
from tests.support.node_in_process import NodeInProcess
from tests.support.raw_produce import batch_of, produce
from tests.support.s3_server import installed_servers, s3_server

pytest.importorskip("obstore")
pytest.importorskip("pyiceberg")
from odradek.buckets.object_bucket import ObjectBucket
from odradek.tables.catalog import catalog_properties
from odradek.tables.data_files import write_rows
from odradek.tables.iceberg_table import IcebergTable
from odradek.tables.log_position import LogPosition
from tests.tables.test_iceberg_table import ids, rows
from tests.tables.test_table_recovery import clean


@pytest.fixture(scope="module", params=["versitygw", "moto_server"])
def options(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Mapping[str, str]]:
    """How the server is reached. It has one bucket, `archive`."""
    if request.param not in installed_servers():
        pytest.skip(f"{request.param} is not installed")
    with s3_server(request.param, tmp_path_factory.mktemp("objects")) as server, pytest.MonkeyPatch.context() as patch:
        for name in [name for name in environ if name.startswith("AWS_")]:
            patch.delenv(name)
        yield server.address


def name_server(options: Mapping[str, str], monkeypatch: pytest.MonkeyPatch) -> None:
    """Say by the variables of AWS how the server is reached."""
    monkeypatch.setenv("AWS_ENDPOINT_URL", options["endpoint"])
    monkeypatch.setenv("AWS_REGION", options["region"])
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", options["access_key_id"])
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", options["secret_access_key"])
    # moto_server does not know the checksums that newer clients send behind a part.
    monkeypatch.setenv("AWS_REQUEST_CHECKSUM_CALCULATION", "when_required")


def test_segment_is_copied_to_s3_and_read_and_deleted(options: Mapping[str, str]) -> None:
    check_segments_come_and_go(ObjectBucket("s3://archive/kafka", options))


def test_range_of_an_object_is_streamed(options: Mapping[str, str]) -> None:
    bucket = ObjectBucket("s3://archive/kafka", options)
    bucket.put("a", iter([BATCHES]), len(BATCHES))
    assert b"".join(bucket.stream("a", 2, 12)) == BATCHES[2:12]
    bucket.delete(["a"])


def test_bucket_that_is_gone_takes_no_segments(options: Mapping[str, str]) -> None:
    with pytest.raises(StoreRefused, match="the bucket does not exist"):
        BucketStore(ObjectBucket("s3://gone", options)).copy(SEGMENT, files())


def test_option_that_the_store_does_not_know_is_named(options: Mapping[str, str]) -> None:
    with pytest.raises(StoreRefused, match="'endpiont' is not valid"):
        ObjectBucket("s3://archive", {**options, "endpiont": "x"})


def test_exported_topic_is_continued_in_s3(
    options: Mapping[str, str], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    parquet = pytest.importorskip("pyarrow.parquet")
    name_server(options, monkeypatch)
    with NodeInProcess() as node, closing(ClusterWork("127.0.0.1", node.port)) as work:
        work.create_topic("orders", 1)
        for values, more in (([b"a", b"b"], []), ([b"c"], ["--resume"])):
            assert produce(work.client, "orders", 0, batch_of(values, timestamp_ms=1_700_000_000_000)).error_code == ErrorCode.NONE
            command = ["topic", "export", "orders", "--to", "s3://archive/orders", "-b", f"127.0.0.1:{node.port}", *more]
            assert main(command) == ExitCode.DONE, capsys.readouterr().err

    bucket = ObjectBucket("s3://archive", options)
    files = sorted((found.name, found.size) for found in bucket.objects() if found.name.endswith(".parquet"))
    read = [parquet.read_table(BytesIO(bucket.read(name, 0, size)))["value"].to_pylist() for name, size in files]
    assert read == [["a", "b"], ["c"]]


@pytest.mark.slow
def test_iceberg_table_lies_in_s3(options: Mapping[str, str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """`odradek.iceberg.warehouse=s3://...`, with the catalog in a database."""
    name_server(options, monkeypatch)

    def opened() -> IcebergTable:
        return IcebergTable(
            catalog_properties("s3://archive/lake", f"sqlite:///{tmp_path}/catalog.db", environ), "kafka", "orders", "first"
        )

    table = opened()
    table.append(rows(b'{"id": 1}', b'{"id": 2}'), {}, {0: LogPosition(2)})
    table.append(rows(b'{"id": 3}'), {0: LogPosition(2)}, {0: LogPosition(3)})
    write_rows(table.table, rows(b'{"id": 4}'))
    clean(table)

    again = opened()
    assert (again.positions(), ids(again)) == ({0: LogPosition(3)}, [1, 2, 3])
    files = [found.name for found in ObjectBucket("s3://archive/lake", options).objects() if found.name.endswith(".parquet")]
    assert [name.rpartition("/")[0] for name in files] == ["kafka/orders/data"] * 2
