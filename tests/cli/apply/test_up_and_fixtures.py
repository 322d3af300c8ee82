"""`odradek up --apply` and `kafka.apply`."""

import subprocess
import sys
from contextlib import contextmanager

import httpx
import pytest
from confluent_kafka.admin import AdminClient

from odradek.base.errors import Misuse
from tests.cli.apply.harness import command, write
from tests.support.polling import eventually

TOPICS = "variables: {replicas: 1}\ntopics: {orders: {partitions: 2, replicas: '${replicas}'}}"
ACLS = "acls: [{principal: 'User:a', topic: orders, operations: Read}]"
FEED = {
    "connector.class": "sample-source",
    "kafka.topic": "orders",
    "iterations": 5,
    "max.interval": 0,
    "value.converter": "io.confluent.connect.avro.AvroConverter",
}
PLATFORM = {
    "topics.yaml": TOPICS,
    "acls.yaml": ACLS,
    # A node without authentication skips it.
    "owner.yaml": "owner: admin",
    "feed.yaml": {"connectors": {"feed": {"config": FEED}}, "topics": {"clicks": {"partitions": 1}}},
    "clicks.sql": "CREATE STREAM clicks (id INT) WITH (KAFKA_TOPIC='clicks', VALUE_FORMAT='JSON');\n"
    "CREATE STREAM doubled WITH (KAFKA_TOPIC='doubled') AS SELECT id * 2 AS id FROM clicks;",
}


@contextmanager
def up(directory, *words):
    arguments = [sys.executable, "-m", "odradek", "up", "--port", "0", "--data", directory / "data", "--apply", directory / "in", *words]
    with subprocess.Popen(arguments, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            yield process
        finally:
            process.terminate()
            process.communicate()


def output_until_applied(process):
    lines = []
    for line in process.stdout:
        lines.append(line)
        if line.startswith("applied "):
            return "".join(lines)
    pytest.fail("".join(lines))


def test_secured_up_applies_as_the_administrator(tmp_path):
    write(tmp_path / "in", PLATFORM)
    with up(tmp_path, "--secure", "--registry-port", "0", "--connect-port", "0", "--sql-port", "0") as process:
        assert "6 to create" in output_until_applied(process)
        assert process.poll() is None


def test_restart_finds_nothing_to_change(tmp_path):
    write(tmp_path / "in", {"topics.yaml": TOPICS})
    for summary in ("1 to create", "no changes"):
        with up(tmp_path) as process:
            assert summary in output_until_applied(process)


def test_up_stops_if_the_plan_is_rejected(tmp_path):
    write(tmp_path / "in", {"topics.yaml": TOPICS})
    with up(tmp_path, "--var", "replicas=2") as process:
        assert "the folder was not applied" in process.stdout.read()
        assert process.wait() == 1


def test_up_validates_the_folder_before_it_writes(tmp_path):
    write(tmp_path / "in", {"a.yaml": "topcs: {}"})
    with up(tmp_path) as process:
        assert "did you mean topics?" in process.stdout.read()
    assert not (tmp_path / "data").exists()


def test_fixture_runs_the_services_of_the_folder(kafka, tmp_path):
    urls = kafka.apply(write(tmp_path, PLATFORM))
    kafka.topic("clicks").send('{"id": 21}')
    eventually(lambda: [one.json() for one in kafka.topic("doubled").records()], [{"ID": 42}])
    eventually(lambda: httpx.get(f"{urls['registry']}/subjects").json(), ["orders-value"])


def test_replication_factor_follows_a_variable(kafka_cluster, tmp_path):
    admin = AdminClient({"bootstrap.servers": kafka_cluster.bootstrap})

    def in_sync():
        topic = admin.list_topics(timeout=60).topics.get("orders")
        return topic and [len(one.isrs) for one in topic.partitions.values()]

    for replicas in (1, 3, 2):
        assert kafka_cluster.apply(write(tmp_path, {"a.yaml": TOPICS}), {"replicas": replicas}) == {}
        eventually(in_sync, [replicas, replicas])
    with pytest.raises(Misuse, match="more than the 3 brokers"):
        kafka_cluster.apply(tmp_path, {"replicas": 4})


def test_acls_need_an_authorizer_or_a_flag(kafka, tmp_path):
    words = "apply", write(tmp_path, {"a.yaml": TOPICS, "b.yaml": ACLS}), "-b", kafka.bootstrap, "--yes"
    assert "cannot apply ACLs" in command(*words).err
    result = command(*words, "--allow-no-authorizer")
    assert (result.code, result.out.splitlines()[-1]) == (0, "1 to create")
    assert "ACLS ARE NOT APPLIED" in result.err
