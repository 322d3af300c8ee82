"""A cluster whose nodes are Odradek and Apache Kafka side by side, each broker and controller, all formatted by Odradek."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from pathlib import Path
from types import TracebackType
from typing import Final

from confluent_kafka.admin import AdminClient

from tests.support.odradek_node import free_port
from tests.support.polling import Deadline
from tests.support.reference_kafka import KAFKA_VERSION, PREVIOUS_KAFKA_VERSION, java_command, short_run
from tests.system.conformance.clients.client import Refused
from tests.system.conformance.clients.librdkafka import Librdkafka
from tests.system.integration.node_process import NodeProcess

PATIENCE_S: Final = 90


class KafkaProcess(NodeProcess):
    """As `NodeProcess`, with Apache Kafka in place of Odradek."""

    release = KAFKA_VERSION

    def _start_command(self, properties: Path) -> list[str]:
        return java_command(short_run("-Xms256m", "-Xmx512m"), "INFO", "kafka.Kafka", [str(properties)], release=self.release)


class PreviousKafkaProcess(KafkaProcess):
    release = PREVIOUS_KAFKA_VERSION


class MixedCluster:
    """`kinds` says what each node is, by its id. Leaving the context ends all of them.

    The voters are all nodes; where they are dynamic, node 1 alone until others are added.
    """

    def __init__(
        self,
        directory: Path,
        kinds: Mapping[int, type[NodeProcess]],
        settings: Mapping[str, str] | None = None,
        *,
        is_dynamic: bool = False,
    ) -> None:
        self.controllers = {node_id: f"127.0.0.1:{free_port()}" for node_id in kinds}
        self.addresses = {node_id: f"127.0.0.1:{free_port()}" for node_id in kinds}
        voters = ",".join(f"{node_id}@{address}" for node_id, address in self.controllers.items())
        found_at = {"controller.quorum.bootstrap.servers": ",".join(self.controllers.values())}
        quorum = found_at if is_dynamic else {"controller.quorum.voters": voters}
        self.nodes: dict[int, NodeProcess] = {}
        for node_id, kind in kinds.items():
            own = {
                "node.id": str(node_id),
                "process.roles": "broker,controller",
                "listeners": f"PLAINTEXT://{self.addresses[node_id]},CONTROLLER://{self.controllers[node_id]}",
                "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
            }
            options = ("--standalone" if node_id == 1 else "--no-initial-controllers",) if is_dynamic else ()
            if PreviousKafkaProcess in kinds.values():
                options += ("--release-version", PREVIOUS_KAFKA_VERSION.rpartition(".")[0])
            self.nodes[node_id] = kind(directory / f"node-{node_id}", quorum | own | dict(settings or {}), format_options=options)

    def __enter__(self) -> MixedCluster:
        for node in self.nodes.values():
            node.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        for node in self.nodes.values():
            node.close()

    @property
    def bootstrap(self) -> str:
        """The brokers that run."""
        return ",".join(address for node_id, address in self.addresses.items() if self.nodes[node_id].is_running)

    def wait_until_registered(self) -> None:
        """Wait until every node serves clients."""
        for node in self.nodes.values():
            node.wait_for("Kafka Server started" if isinstance(node, KafkaProcess) else "broker registered")

    def create_topic(self, name: str) -> None:
        """Make a topic with a replica on every node, and wait until all are in sync."""
        try:
            Librdkafka(self.bootstrap).create_topic(name, partition_count=3, replication_factor=len(self.nodes))
        except Refused as refusal:
            # The controller that made it was succeeded before it could say so, and the broker asked the next one.
            if refusal.error != "TOPIC_ALREADY_EXISTS":
                raise
        self.wait_until_in_sync(name, len(self.nodes))

    def wait_until_in_sync(self, name: str, count: int) -> None:
        """Wait until every broker knows a leader and `count` replicas in sync of every partition."""

        def is_in_sync(address: str) -> bool:
            topic = AdminClient({"bootstrap.servers": address}).list_topics(name, timeout=PATIENCE_S).topics[name]
            partitions = topic.partitions.values()
            return bool(partitions) and all(partition.leader >= 0 and len(partition.isrs) == count for partition in partitions)

        self.wait_until(lambda: all(map(is_in_sync, self.bootstrap.split(","))), f"{count} replicas of {name} are in sync")

    def wait_until(self, condition: Callable[[], bool], what: str) -> None:
        deadline = Deadline()
        while not condition():
            assert deadline.is_ahead, f"not in time: {what}; {self.tails()}"
            time.sleep(0.2)

    def tails(self) -> str:
        """How the logs of all nodes end."""
        return "\n".join(f"node {node_id}: {node.log_tail()}" for node_id, node in self.nodes.items())
