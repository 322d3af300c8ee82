"""The three nodes of a round: machines of `odradek up`, with or without `--secure`, or Apache Kafka with the same settings and credentials.

`__consumer_offsets` has one partition, so one node coordinates the groups of all seeds, and a fault of the coordinator hits them all.
"""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Final, Self

from odradek.cli.node.security_folder import USER, complete_folder, security_folder_of
from odradek.config.broker.security_settings import STANDARD_AUTHORIZER
from tests.support.odradek_node import free_port
from tests.support.reference_kafka import java_command, run_tool, short_run
from tests.system.integration.fleets.plan import SESSION_MS
from tests.system.integration.node_process import CLUSTER_ID, NodeProcess

NODES_COUNT: Final = 3
CONTROLLER_PORT_DISTANCE: Final = 1_000
WORKER: Final = "worker"
WORKER_PASSWORD: Final = "the workers' secret"
HEARTBEAT_MS: Final = 3_000
# Only the timeouts for dead members are shorter than the defaults. The rebalance timeout of five minutes must not rescue a group.
SETTINGS: Final = {
    "offsets.topic.num.partitions": 1,
    "share.coordinator.state.topic.num.partitions": 3,
    "default.replication.factor": 1,
    "min.insync.replicas": 2,
    "group.initial.rebalance.delay.ms": 0,
    "group.share.min.record.lock.duration.ms": SESSION_MS,
    "group.share.record.lock.duration.ms": SESSION_MS,
    **{f"group.{kind}.{bound}session.timeout.ms": SESSION_MS for kind in ("consumer", "share") for bound in ("", "min.")},
    **{f"group.{kind}.{bound}heartbeat.interval.ms": HEARTBEAT_MS for kind in ("consumer", "share") for bound in ("", "min.")},
}


class UpNode(NodeProcess):
    """`odradek up` formats its own directory, and takes its settings as options."""

    def __init__(self, directory: Path, command: list[str]) -> None:
        self._up_command = command
        super().__init__(directory, {})

    def format(self) -> None:
        pass

    def _start_command(self, properties: Path) -> list[str]:
        return [*self._up_command, "--data", str(self.data)]

    @property
    def _environment(self) -> dict[str, str]:
        # The command may be that of another release.
        return {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}


class KafkaNode(NodeProcess):
    def format(self) -> None:
        arguments = ["format", "-t", CLUSTER_ID, "-c", str(self.properties), "--feature", "share.version=2"]
        outcome = run_tool("kafka.tools.StorageTool", arguments)
        assert outcome.exit_code == 0, outcome.text + outcome.errors

    def _start_command(self, properties: Path) -> list[str]:
        return java_command(short_run("-Xms256m", "-Xmx512m"), "INFO", "kafka.Kafka", [str(properties)])


class Cluster:
    """`odradek` is the command that runs Odradek, or None for Apache Kafka. `nodes` is by client port."""

    def __init__(self, directory: Path, odradek: list[str] | None, *, is_secured: bool) -> None:
        self.is_kafka = odradek is None
        self.is_secured = is_secured
        self._ports = [free_port() for _ in range(NODES_COUNT)]
        self.bootstrap = ",".join(f"127.0.0.1:{port}" for port in self._ports)
        self._security = security_folder_of(directory / "cluster")
        self._password = complete_folder(self._security, ["127.0.0.1"]).user_password if is_secured else ""
        self.nodes: dict[int, NodeProcess] = {}
        for port in self._ports:
            home = directory / f"node-{port}"
            self.nodes[port] = KafkaNode(home, self._kafka_settings(port)) if odradek is None else UpNode(home, self._up(odradek, port))

    def __enter__(self) -> Self:
        for node in self.nodes.values():
            node.start()
        return self

    def __exit__(self, *_: object) -> None:
        for node in self.nodes.values():
            node.close()

    def starts_count(self, node: NodeProcess) -> int:
        """How often a node has started to serve."""
        return node.log_text().count("Kafka Server started" if self.is_kafka else "serves Kafka clients")

    def admin_settings(self, ca_setting: str = "ssl.truststore.location") -> dict[str, str]:
        """The super user's credentials for Odradek's clients, or with `ca_setting` for librdkafka."""
        if not self.is_secured:
            return {}
        login = {"sasl.mechanism": "PLAIN", "sasl.username": USER, "sasl.password": self._password}
        return {"security.protocol": "SASL_SSL", ca_setting: str(self._security.certificate), **login}

    def worker_environment(self) -> Mapping[str, str]:
        if not self.is_secured:
            return {}
        return {"KAFKA_SECURITY": json.dumps({"authority": str(self._security.certificate), "user": WORKER, "password": WORKER_PASSWORD})}

    def _up(self, odradek: list[str], port: int) -> list[str]:
        command = [*odradek, "up", "--host", "127.0.0.1", "--port", str(port), "--join", self.bootstrap, "--log-level", "INFO"]
        if self.is_secured:
            command += ["--secure", "--secret", str(self._security.cluster_secret)]
        return command + [f"--set={name}={value}" for name, value in SETTINGS.items()]

    def _kafka_settings(self, port: int) -> dict[str, str]:
        protocol = "SASL_SSL" if self.is_secured else "PLAINTEXT"
        voters = [f"{node_id}@127.0.0.1:{voter + CONTROLLER_PORT_DISTANCE}" for node_id, voter in enumerate(self._ports, 1)]
        settings = SETTINGS | {
            "node.id": self._ports.index(port) + 1,
            "process.roles": "broker,controller",
            "controller.quorum.voters": ",".join(voters),
            "listeners": f"CLIENT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + CONTROLLER_PORT_DISTANCE}",
            "listener.security.protocol.map": f"CLIENT:{protocol},CONTROLLER:{protocol}",
            "inter.broker.listener.name": "CLIENT",
        }
        if self.is_secured:
            login = f'username="{USER}" password="{self._password}" user_{USER}="{self._password}"'
            plain = f"org.apache.kafka.common.security.plain.PlainLoginModule required {login};"
            settings |= {
                "authorizer.class.name": STANDARD_AUTHORIZER,
                "super.users": f"User:{USER}",
                "sasl.enabled.mechanisms": "PLAIN",
                "sasl.mechanism.inter.broker.protocol": "PLAIN",
                "sasl.mechanism.controller.protocol": "PLAIN",
                "listener.name.client.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
                "listener.name.client.plain.sasl.jaas.config": plain,
                "listener.name.client.scram-sha-256.sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required;",
                "listener.name.controller.plain.sasl.jaas.config": plain,
                "ssl.keystore.type": "PEM",
                "ssl.keystore.location": self._security.node,
                "ssl.truststore.type": "PEM",
                "ssl.truststore.location": self._security.certificate,
            }
        return {name: str(value) for name, value in settings.items()}
