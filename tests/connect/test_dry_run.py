"""A dry run changes nothing in the registry, the cluster or the source."""

import asyncio

import pytest

from odradek.client.blocking import Admin, Producer
from odradek.connect.connectors.sample_data import SampleSource
from odradek.connect.dry_run import try_sink_config, try_source_config
from odradek.serde import RegistryClient
from odradek.serde.registered_schema import Schema
from odradek.testing import Kafka
from tests.connect.worker_server import WorkerServer
from tests.registry.registry_server import RegistryServer
from tests.support.shared_broker import NO_RETENTION


@pytest.fixture(scope="module")
def kafka():
    with Kafka(NO_RETENTION) as kafka:
        yield kafka


@pytest.fixture(scope="module")
def url(kafka):
    with RegistryServer(kafka.bootstrap) as server:
        yield server.url


def try_sample(url, converter, topic):
    config = {"kafka.topic": topic, "max.interval": "0", "value.converter": converter, "value.converter.schema.registry.url": url}
    return asyncio.run(try_source_config(SampleSource, {}, config, 1))[0]


@pytest.mark.parametrize("converter", ["Avro", "Protobuf", "JsonSchema"])
def test_source_registers_no_schema(url, converter):
    with RegistryClient(url) as registry:
        before = registry.ask("GET", "/subjects")

        trial = try_sample(url, converter, converter)

        assert trial.error is None
        assert registry.ask("GET", "/subjects") == before
        assert trial.outgoing.value.startswith(bytes(5))


def test_source_reports_an_incompatible_schema(url):
    with RegistryClient(url) as registry:
        registry.register("taken-value", Schema('"string"'))

    assert "incompatible" in str(try_sample(url, "Avro", "taken").error)


def test_sink_commits_no_offsets_despite_overrides(kafka):
    with Producer(kafka.bootstrap) as producer:
        producer.send("orders", b"1")
    config = {"name": "out", "connector.class": "FileStreamSink", "topics": "orders"}
    config |= {"consumer.override.group.id": "real", "consumer.override.enable.auto.commit": "true"}

    assert len(asyncio.run(try_sink_config({"bootstrap.servers": kafka.bootstrap}, config, 1))) == 1

    with Admin(kafka.bootstrap) as admin:
        assert not admin.committed_offsets(["real"]).done.get("real")


def test_file_source_does_not_consume_the_standard_input_of_the_worker(kafka):
    with WorkerServer(kafka.bootstrap, {}) as worker:
        status, body = worker("POST /connector-plugins/FileStreamSourceConnector/config/try", {"name": "in", "topic": "lines"})

    assert status == 400
    assert "standard input" in body["message"]


def test_short_file_does_not_time_out(kafka, tmp_path):
    (path := tmp_path / "lines").write_text("a\nb\n")
    with WorkerServer(kafka.bootstrap, {}) as worker:
        status, rows = worker("POST /connector-plugins/file-source/config/try", {"name": "in", "topic": "lines", "file": str(path)})

    assert (status, len(rows)) == (200, 2)
