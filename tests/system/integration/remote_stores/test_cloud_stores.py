"""Google Cloud Storage and Azure Blob, as far as emulators on this machine speak like them: segments, nodes, exports and connectors.

Azurite is a large package of npm, so a whole run has its tests now and then. Servers and credentials are named in so many words everywhere:
what is not named, the library looks for in the network.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import closing
from io import BytesIO
from os import environ
from typing import NamedTuple

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.buckets.bucket_store import BucketStore
from odradek.cli.main import main
from odradek.cli.problems import ExitCode
from odradek.connect.connectors.s3.sink import S3Sink
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.harness import try_sink
from odradek.storage.tiered.store import StoreRefused
from tests.broker.tiering.test_node_with_store import TIERED, create_topic, now_ms
from tests.buckets.test_stores import SEGMENT, check_segments_come_and_go, files
from tests.support import azure_server
from tests.support.google_server import google_server
from tests.support.node_in_process import NodeInProcess
from tests.support.raw_produce import batch_of, produce

pytest.importorskip("obstore")
from odradek.buckets.object_bucket import ObjectBucket
from tests.support.polling import wait_until

SEGMENTS = 3
AZURE = pytest.param("azure", marks=pytest.mark.slow)


class Cloud(NamedTuple):
    """An emulator: how addresses in it begin, its options for a node, and the variables that say the same."""

    scheme: str
    options: Mapping[str, str]
    variables: Mapping[str, str]

    def bucket(self, path: str, **options: str) -> ObjectBucket:
        return ObjectBucket(f"{self.scheme}://{path}", {**self.options, **options})


@pytest.fixture(scope="module", params=["google", AZURE])
def cloud(request: pytest.FixtureRequest) -> Iterator[Cloud]:
    """It has one bucket, `archive`."""
    with pytest.MonkeyPatch.context() as patch:
        for name in [name for name in environ if name.startswith(("AZURE_", "GOOGLE_"))]:
            patch.delenv(name)
        if request.param == "google":
            with google_server() as options:
                yield Cloud("gs", options, {"GOOGLE_SERVICE_ACCOUNT_KEY": options["service_account_key"]})
            return
        if reason := azure_server.missing_reason():
            pytest.skip(f"there is no Azurite: {reason}")
        with azure_server.azure_server() as options:
            yield Cloud("az", options, {f"AZURE_STORAGE_{name.upper()}": value for name, value in options.items()})


# npm may have to bring the emulator.
@pytest.mark.timeout(600)
def test_segment_is_copied_to_a_cloud_and_read_and_deleted(cloud: Cloud) -> None:
    check_segments_come_and_go(cloud.bucket("archive/kafka"))


def test_bucket_that_is_gone_refuses_everything(cloud: Cloud) -> None:
    """A deletion too: who believed that segments are gone would never look for them again."""
    gone = cloud.bucket("gone/kafka")

    for call in (lambda: BucketStore(gone).copy(SEGMENT, files()), lambda: list(gone.objects()), lambda: gone.delete(["a", "b"])):
        with pytest.raises(StoreRefused, match="the bucket does not exist"):
            call()


@pytest.mark.parametrize("cloud", [AZURE], indirect=True)
def test_wrong_key_is_refused_by_name(cloud: Cloud) -> None:
    """The other emulator lets everybody in."""
    bucket = cloud.bucket("archive/kafka", account_key="AAAA")

    for call in (lambda: BucketStore(bucket).copy(SEGMENT, files()), lambda: list(bucket.objects()), lambda: bucket.delete(["a", "b"])):
        with pytest.raises(StoreRefused, match="rejected the credentials"):
            call()


def test_sink_writes_objects_to_a_cloud(cloud: Cloud, monkeypatch: pytest.MonkeyPatch) -> None:
    """The connector finds it by the variables with which a topic is exported."""
    for name, text in cloud.variables.items():
        monkeypatch.setenv(name, text)
    config = {"s3.bucket.name": "archive", "store.url": f"{cloud.scheme}://", "topics.dir": "sunk", "flush.size": "2"}
    records = [ConnectRecord("t", {"n": offset}, partition=0, offset=offset) for offset in range(3)]

    run = try_sink(S3Sink, config, records)

    bucket = cloud.bucket("archive/sunk")
    assert run.committed == {TopicPartition("t", 0): 2}
    assert {one.name: bytes(bucket.read(one.name, 0, one.size)) for one in bucket.objects()} == {
        "t/partition=0/t+0+0000000000.json": b'{"n":0}\n{"n":1}\n'
    }


def test_node_keeps_a_topic_in_a_cloud_which_is_checked_exported_and_deleted(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """What is not in the local log any more comes back from the store, also into a file there."""
    parquet = pytest.importorskip("pyarrow.parquet")
    for name, text in cloud.variables.items():
        monkeypatch.setenv(name, text)
    url = f"{cloud.scheme}://archive/kafka"
    options = {f"rsm.config.{name}": value for name, value in cloud.options.items()}
    bucket = cloud.bucket("archive/kafka")
    values = [bytes([65 + number]) * 150 for number in range(SEGMENTS + 1)]
    settings = {
        **TIERED,
        **options,
        "odradek.remote.store.url": url,
        "log.initial.task.delay.ms": "0",
        "log.retention.check.interval.ms": "100",
    }
    topic = {"remote.storage.enable": "true", "internal.segment.bytes": "300", "local.retention.bytes": "1"}

    with NodeInProcess(settings) as node, closing(node.client()) as client:
        bootstrap = ["-b", f"127.0.0.1:{node.port}"]
        assert create_topic(client, "orders", topic) == (ErrorCode.NONE, None)
        for value in values:
            assert produce(client, "orders", 0, batch_of([value], timestamp_ms=now_ms())).error_code == ErrorCode.NONE
        wait_until(lambda: not node.filesystem.exists(f"/data/orders-0/{SEGMENTS - 1:020}.log"))

        for target, more in (("table", []), ("table", ["--resume"]), ("orders.parquet", [])):
            command = ["topic", "export", "orders", "--to", f"{cloud.scheme}://archive/tables/{target}", *bootstrap, *more]
            assert main(command) == ExitCode.DONE, capsys.readouterr().err
        assert main(["topic", "export", "orders", "--to", f"{cloud.scheme}://gone/table", *bootstrap]) == ExitCode.REFUSED
        assert re.search(r"(NoSuchBucket|ContainerNotFound): The specified \w+ does not exist\.?$", capsys.readouterr().err.strip())
        checked = main(
            ["tier", "check", "--store", url, *bootstrap, *(word for pair in options.items() for word in ("--set", "=".join(pair)))]
        )
        assert (checked, "the store matches the remote log metadata: 15 objects" in capsys.readouterr().err) == (ExitCode.DONE, True)

        assert main(["topic", "delete", "orders", "--yes", *bootstrap]) == ExitCode.DONE
        wait_until(lambda: list(bucket.objects()) == [])

    tables = cloud.bucket("archive/tables")
    read = {name: parquet.read_table(BytesIO(tables.read(name, 0, size)))["value"].to_pylist() for name, size in tables.objects()}
    texts = [value.decode() for value in values]
    assert read == {f"table/orders-0-{0:020}.parquet": texts, "orders.parquet": texts}
