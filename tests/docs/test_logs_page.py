"""Runs the connector of docs/logs.md on an exactly-once worker."""

import json
from pathlib import Path

from odradek.testing import Kafka
from tests.connect.worker_server import WorkerServer
from tests.support.polling import wait_until


def test_the_example_survives_a_rotation_while_stopped_and_reports_a_truncation(tmp_path):
    page = (Path(__file__).parents[2] / "docs/logs.md").read_text()
    config = json.loads(page.split("```")[1].removeprefix("json").replace("/var/log/shop", str(tmp_path)))
    settings = {"offset.storage.partitions": "1", "exactly.once.source.support": "enabled"}
    log = tmp_path / "app.log"
    log.write_text("a\n")
    with Kafka({"group.initial.rebalance.delay.ms": "0"}) as kafka:
        topic = kafka.create_topic("logs")
        with WorkerServer(kafka.bootstrap, settings) as worker:
            worker("PUT /connectors/logs/config", config | {"rotate.wait.ms": "0"})
            wait_until(topic.records)
            worker("PUT /connectors/logs/stop")
            wait_until(lambda: worker("GET /connectors/logs/status")[1]["tasks"] == [])
            with log.rename(f"{log}.1").open("a") as rotated:
                rotated.write("b\n")
            log.write_text("c\n")
            worker("PUT /connectors/logs/resume")
            topic.records(at_least=3, timeout_s=60)
            log.write_text("d\n")
            wait_until(lambda: "may be lost" in str(worker("GET /connectors/logs/status")))
            assert [one.value for one in topic.records(at_least=4, timeout_s=60)] == [b"a", b"b", b"c", b"d"]
