"""A client of librdkafka pushes the metrics that somebody has subscribed to, and they are shown beside those of the node (KIP-714)."""

from __future__ import annotations

import re
import urllib.request

from confluent_kafka import Producer

from odradek.broker.metrics.address import MetricsAddress
from odradek.cli.main import main
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import Deadline


def test_metrics_of_a_client_are_shown_when_somebody_subscribes_to_them() -> None:
    with NodeInProcess(metrics=MetricsAddress("127.0.0.1", 0)) as node:
        at = f"127.0.0.1:{node.port}"
        subscription = (
            "metrics=[org.apache.kafka.producer.],interval.ms=100,match=[client_id=a.*,client_software_name=confluent-kafka-python]"
        )
        names = ["--entity-type", "client-metrics", "--entity-name", "producers"]
        assert main(["kafka-configs", "--bootstrap-server", at, "--alter", *names, "--add-config", subscription]) == 0
        assert node.report is not None
        assert node.report.metrics_address is not None
        producer = Producer({"bootstrap.servers": at, "client.id": "anna"})
        deadline, found = Deadline(), set[str]()
        while not found and deadline.is_ahead:
            producer.produce("measured", b"x")
            producer.flush(5)
            with urllib.request.urlopen(node.report.metrics_address) as response:
                text = response.read().decode()
            found = set(re.findall(r'^(kafka_client_producer_\w+)\{.*client_id="anna"', text, re.MULTILINE))

    assert "kafka_client_producer_connection_creation_total" in found
