"""The fixtures under freezegun and time-machine. A child process runs the tests, because importing freezegun changes the nodes' loop."""

import os
import subprocess
import sys
from importlib.util import find_spec

import pytest

pytestmark = pytest.mark.skipif(not (find_spec("freezegun") and find_spec("time_machine")), reason="needs freezegun and time-machine")

TESTS = """
from datetime import UTC, datetime
from functools import partial

import confluent_kafka
import freezegun
import pytest
import time_machine

PAST, FUTURE = datetime(2004, 5, 1, tzinfo=UTC), datetime(2094, 5, 1, tzinfo=UTC)
FREEZERS = [freezegun.freeze_time, partial(time_machine.travel, tick=False)]


def exercise(kafka, topic, moment):
    from odradek.client.blocking import Consumer, Producer

    native = confluent_kafka.Producer({"bootstrap.servers": kafka.bootstrap})
    native.produce(topic, b"native")
    native.flush(30)
    topic.send(b"helper")
    with Producer(kafka.bootstrap, linger_ms=20) as producer:
        producer.send(topic, b"lingering").result(30)
    records = topic.records(at_least=3)
    assert [record.value for record in records] == [b"native", b"helper", b"lingering"]
    assert records[1].timestamp_ms == moment.timestamp() * 1_000

    with Consumer(kafka.bootstrap, group_id="billing", auto_offset_reset="earliest") as consumer:
        consumer.subscribe(topic)
        assert [consumer.get(timeout_s=30).offset for _ in records] == [0, 1, 2]
        assert consumer.get(timeout_s=0.05) is None
    assert kafka.group("billing").lag() == 0
    with pytest.raises(AssertionError, match="has 3 records"):
        topic.records(at_least=4, timeout_s=0.05)
    assert not kafka.wait_until(lambda: False, timeout_s=0.05)


def test_first_import_and_cluster_start_while_frozen(request, tmp_path):
    with freezegun.freeze_time(PAST):
        cluster = request.getfixturevalue("kafka_cluster")
        (tmp_path / "topics.yaml").write_text("topics: {invoices: {partitions: 1, replicas: 3}}")
        cluster.apply(tmp_path)
        exercise(cluster, cluster.topic("invoices"), PAST)


@pytest.mark.parametrize("moment", [PAST, FUTURE])
@pytest.mark.parametrize("freeze", FREEZERS)
def test_freeze_after_the_start(kafka, topic, freeze, moment):
    with freeze(moment):
        exercise(kafka, topic, moment)


@pytest.mark.parametrize("freeze", FREEZERS)
def test_retention_counts_from_the_frozen_time(kafka, freeze):
    with freeze(PAST):
        daily = kafka.create_topic(settings={"retention.ms": 86_400_000})
        weekly = kafka.create_topic(settings={"retention.ms": 7 * 86_400_000})
        weekly.send(b"kept")
        daily.send(b"expired")
        kafka.advance(days=2)
        assert kafka.wait_until(lambda: daily.records() == [], timeout_s=30)
        assert len(weekly.records()) == 1
"""


def test_fixtures_work_while_time_is_frozen(tmp_path):
    (tmp_path / "test_frozen.py").write_text(TESTS, encoding="utf-8")
    command = [sys.executable, "-m", "pytest", "-q", "-p", "odradek.testing.plugin"]
    variables = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    ran = subprocess.run(command, cwd=tmp_path, env=variables, stdout=subprocess.PIPE, text=True, timeout=240, check=False)
    assert "7 passed" in ran.stdout, ran.stdout
