"""`odradek backup restore --topic`, with librdkafka as the application."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from odradek.cli.main import main
from odradek.cli.problems import ExitCode
from odradek.serde import RegistryClient, Schema
from odradek.testing import Kafka
from tests.backup.commands import back_up
from tests.backup.restore_buckets import write_bucket
from tests.support.polling import wait_until

UNKNOWN_SCHEMA = b"\0\0\0\0\x63"


def consumer_of(kafka):
    return Consumer({"bootstrap.servers": kafka.bootstrap, "group.id": "billing", "enable.auto.commit": False})


def test_application_continues_in_a_restored_topic(tmp_path, capsys):
    bucket = str(tmp_path)
    with Kafka() as kafka, RegistryClient(kafka.registry_url) as registry:
        restore = ["backup", "restore", bucket, "--topic", "orders", "-b", kafka.bootstrap]
        prefix = b"\0" + registry.register("orders-value", Schema('"string"')).id.to_bytes(4)
        assert main(["topic", "create", "orders", "-b", kafka.bootstrap]) == 0
        producer = Producer({"bootstrap.servers": kafka.bootstrap, "transactional.id": "till", "compression.type": "lz4"})
        producer.init_transactions()
        for value, is_committed in ((b"a", True), (b"x", False), (b"b", True), (b"c", True)):
            producer.begin_transaction()
            producer.produce("orders", prefix + value, UNKNOWN_SCHEMA, partition=0, headers=[("till", b"7")])
            producer.flush()
            producer.commit_transaction() if is_committed else producer.abort_transaction()
        consumer = consumer_of(kafka)
        consumer.commit(offsets=[TopicPartition("orders", 0, 4)], asynchronous=False)
        back_up(kafka.bootstrap, bucket)
        capsys.readouterr()

        assert main(restore) == ExitCode.REFUSED
        assert "--as" in capsys.readouterr().err
        assert main([*restore, "--as", "old", "--dry-run", "--registry", kafka.registry_url]) == ExitCode.DONE
        plan, warnings = capsys.readouterr()
        assert "records     3 " in plan
        assert "lacks the schema ids that the keys appear to have: 99" in warnings
        assert 'no subject "old-value"' in warnings

        # The group has members, so the restore leaves its offsets to the user.
        consumer.subscribe(["orders"])
        wait_until(lambda: consumer.poll(0.1))
        assert main([*restore, "--as", "old", "-o", "json"]) == ExitCode.DONE
        (group,) = json.loads(capsys.readouterr().out)["groups"]
        consumer.close()
        path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
        subprocess.run(["sh", "-c", group["command"]], env=os.environ | {"PATH": path}, check=True)

        assert main(["topic", "delete", "orders", "--yes", "-b", kafka.bootstrap]) == ExitCode.DONE
        back_up(kafka.bootstrap, bucket)
        assert main(restore) == ExitCode.DONE
        assert "uses the last point that has it" in capsys.readouterr().err
        for topic in ("old", "orders"):
            consumer = consumer_of(kafka)
            consumer.assign([TopicPartition(topic, 0)])
            record = wait_until(lambda consumer=consumer: consumer.poll(0.1))
            consumer.close()
            assert (record.offset(), record.value(), record.headers()) == (1, prefix + b"b", [("till", b"7")])


def test_damaged_object_is_reported_with_the_remedy(tmp_path, capsys):
    write_bucket(tmp_path)
    max(tmp_path.glob("*/*/*.point")).write_bytes(b"damaged")

    with Kafka() as kafka:
        assert main(["backup", "restore", str(tmp_path), "--topic", "orders", "-b", kafka.bootstrap]) == ExitCode.REFUSED

    assert "`odradek backup verify` shows which points are intact" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "message"),
    [(["--as", "old"], "--as needs --topic"), (["--topic", "orders", "--rehearse"], "--rehearse is for a whole cluster")],
)
def test_option_of_the_other_kind_of_restore_is_rejected(tmp_path, capsys, arguments, message):
    assert main(["backup", "restore", str(tmp_path), *arguments]) == ExitCode.WRONG_USAGE
    assert message in capsys.readouterr().err


def test_comparison_fails_while_the_service_is_stopped(tmp_path, capsys):
    """The last point is recent, and equals the cluster up to its offsets."""
    bucket = str(tmp_path)
    with Kafka() as kafka:
        assert main(["topic", "create", "orders", "-b", kafka.bootstrap]) == 0
        back_up(kafka.bootstrap, bucket)
        producer = Producer({"bootstrap.servers": kafka.bootstrap})
        producer.produce("orders", b"not in the backup")
        producer.flush()

        assert main(["backup", "verify", bucket, "--compare", "-b", kafka.bootstrap]) == ExitCode.REFUSED
        assert f"The backup to file://{bucket} has stopped" in capsys.readouterr().err
        assert main(["backup", "verify", bucket, "--compare", "--at", "0s", "-b", kafka.bootstrap]) == ExitCode.DONE
