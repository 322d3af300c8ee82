"""Three controllers and two brokers as processes: brokers go on when the active controller is killed."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from confluent_kafka import Producer

from tests.support.odradek_node import free_port
from tests.system.conformance.clients.librdkafka import Librdkafka
from tests.system.integration.node_process import NodeProcess

SCENARIO_SECONDS_MAX = 240
CONTROLLER_IDS = (101, 102, 103)


def leader_known_to(node: NodeProcess) -> int:
    """The controller that `node` follows last."""
    return int(re.findall(r"quorum leadership changed.*?leader=(\d+)", node.log_text())[-1])


@pytest.mark.timeout(SCENARIO_SECONDS_MAX)
def test_topics_are_made_and_written_when_the_active_controller_was_killed(tmp_path: Path) -> None:
    ports = {node_id: free_port() for node_id in CONTROLLER_IDS}
    quorum = {"controller.quorum.voters": ",".join(f"{node_id}@127.0.0.1:{port}" for node_id, port in ports.items())}
    controllers = {
        node_id: NodeProcess(
            tmp_path / f"controller-{node_id}",
            quorum | {"node.id": str(node_id), "process.roles": "controller", "listeners": f"CONTROLLER://127.0.0.1:{port}"},
        )
        for node_id, port in ports.items()
    }
    addresses = {node_id: f"127.0.0.1:{free_port()}" for node_id in (1, 2)}
    brokers = [
        NodeProcess(
            tmp_path / f"broker-{node_id}",
            quorum | {"node.id": str(node_id), "process.roles": "broker", "listeners": f"PLAINTEXT://{address}"},
        )
        for node_id, address in addresses.items()
    ]
    try:
        for node in [*controllers.values(), *brokers]:
            node.start()
        for broker in brokers:
            broker.wait_for("broker registered")
        bootstrap = ",".join(addresses.values())
        Librdkafka(bootstrap).create_topic("before", partition_count=2, replication_factor=2)

        controllers[leader_known_to(brokers[0])].kill()
        Librdkafka(bootstrap).create_topic("after", partition_count=2, replication_factor=2)

        producer = Producer({"bootstrap.servers": bootstrap, "acks": "all"})
        refused: list[object] = []
        for topic in ("before", "after"):
            producer.produce(topic, b"value", on_delivery=lambda error, _: refused.append(error) if error is not None else None)
        assert producer.flush(30) == 0
        assert refused == []
        for broker in brokers:
            broker.stop()
    finally:
        for node in [*controllers.values(), *brokers]:
            node.close()
