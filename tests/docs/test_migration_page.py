"""The mirror procedure of docs/migration.md works as written. tests/system runs the page's other two procedures."""

from __future__ import annotations

import json
import re
import shlex
import signal
import subprocess
import sys
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition

from odradek.testing import Kafka
from tests.support.polling import eventually
from tests.support.shell_line import run_line

PAGE = (Path(__file__).resolve().parents[2] / "docs" / "migration.md").read_text(encoding="utf-8")
WAIT_S = 60.0


def test_a_group_continues_in_the_new_cluster_under_the_same_topic_name(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    (file,) = re.findall(r"^```properties\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
    run, status, failover = re.findall(r"`(odradek mirror \w[^`]*)`", PAGE)
    with Kafka() as old, Kafka() as new:
        Path("mirror.properties").write_text(file.replace("old-kafka:9092", old.bootstrap).replace("new-kafka:9092", new.bootstrap))
        assert run_line(f"odradek generate orders --count 5 --to orders --bootstrap {old.bootstrap}").code == 0
        values = [record.value for record in old.topic("orders").records(at_least=5, timeout_s=WAIT_S)]
        consumer = Consumer({"bootstrap.servers": old.bootstrap, "group.id": "billing"})
        consumer.commit(offsets=[TopicPartition("orders", 0, 3)], asynchronous=False)
        consumer.close()

        with subprocess.Popen([sys.executable, "-m", *shlex.split(run)], stdout=subprocess.DEVNULL) as mirror:
            try:
                new.topic("orders").records(at_least=5, timeout_s=WAIT_S)
                eventually(lambda: lag_of_orders(status), [0])
                moved = run_line(failover)
                assert moved.code == 0, moved
            finally:
                mirror.send_signal(signal.SIGTERM)

        consumer = Consumer({"bootstrap.servers": new.bootstrap, "group.id": "billing"})
        consumer.assign([TopicPartition("orders", 0)])
        assert [message.value() for message in consumer.consume(2, WAIT_S)] == values[3:]
        consumer.close()


def lag_of_orders(status):
    rows = map(json.loads, run_line(f"{status} -o json").out.splitlines())
    return [row["lag"] for row in rows if row["topic"] == "orders"]
