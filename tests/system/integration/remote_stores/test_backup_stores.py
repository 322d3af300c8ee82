"""The backup service and both kinds of restore work with S3, Google Cloud Storage and Azure Blob Storage, as emulated on this machine."""

import random
from os import environ

import pytest

from odradek.cli.main import main
from odradek.cli.problems import ExitCode
from odradek.client import TopicPartition
from odradek.client.blocking import Consumer, Producer
from odradek.testing import Kafka
from tests.backup.commands import back_up, store_arguments
from tests.support import azure_server
from tests.support.google_server import google_server
from tests.support.odradek_node import OdradekNode
from tests.support.polling import wait_until
from tests.support.s3_server import s3_server

pytest.importorskip("obstore")

# More than an entry holds, so that there are data objects too.
VALUES = [random.Random(number).randbytes(900_000) for number in range(10)]


@pytest.fixture(params=["s3", "gs", pytest.param("az", marks=pytest.mark.slow)])
def store(request, tmp_path_factory, monkeypatch):
    """The URL and the store options."""
    for name in [name for name in environ if name.startswith(("AWS_", "AZURE_", "GOOGLE_"))]:
        monkeypatch.delenv(name)
    url = f"{request.param}://archive/backups"
    if request.param == "s3":
        with s3_server("moto_server", tmp_path_factory.mktemp("objects")) as server:
            yield url, server.address
    elif request.param == "gs":
        with google_server() as options:
            yield url, options
    else:
        if reason := azure_server.missing_reason():
            pytest.skip(f"there is no Azurite: {reason}")
        with azure_server.azure_server() as options:
            yield url, options


def check_values(bootstrap, topic):
    values = []
    with Consumer(bootstrap, {"auto.offset.reset": "earliest"}) as consumer:
        consumer.assign([TopicPartition(topic, 0)])

        def has_all():
            values.extend(record.value for record in consumer.get_many(len(VALUES), timeout_s=1))
            return len(values) >= len(VALUES)

        wait_until(has_all)
    assert values == VALUES


# npm may have to install the emulator.
@pytest.mark.timeout(600)
def test_topic_and_cluster_are_restored_from_a_store(store, tmp_path):
    url, options = store
    restore = ["backup", "restore", url, *store_arguments(options)]
    with Kafka() as kafka:
        with Producer(kafka.bootstrap) as producer:
            for value in VALUES:
                producer.send("orders", value, partition=0)
        back_up(kafka.bootstrap, url, options)

        assert main([*restore, "--topic", "orders", "--as", "old", "-b", kafka.bootstrap]) == ExitCode.DONE
        check_values(kafka.bootstrap, "old")

    node = OdradekNode(tmp_path)
    assert main([*restore, "--data", str(node.data_directory), "--rehearse"]) == ExitCode.DONE
    node.start()
    try:
        check_values(node.bootstrap, "orders")
    finally:
        node.stop()
