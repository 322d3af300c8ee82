"""Clusters of combined nodes on this machine, three unless it is said: Odradek's and Apache Kafka's are started from the same files.

A `Cluster` is a `Broker` to whoever measures: requests go to its first node, which leads every topic that a measurement makes, and the
others follow. Processor time and memory are those of all nodes.
"""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from benchmarks.brokers import processes
from benchmarks.brokers.candidates import KAFKA_JAVA_OPTIONS, KAFKA_NAME, Broker, Candidate, OdradekCandidate, end_process, pinned
from benchmarks.brokers.odradek_install import NotMeasurable, clean_environment
from tests.support.odradek_node import free_port
from tests.support.reference_kafka import java_command

NODE_IDS: Final = (1, 2, 3)
CLUSTER_ID: Final = "5L6g3nShT-eMCtK--X86sw"
SETTINGS: Final = {
    # Apache Kafka ignores it. Neither product then syncs; `durable` measures Odradek's default.
    "write.caching": "true",
    # Topics are removed after each measurement; a minute of their files in the page cache would disturb the next ones.
    "log.segment.delete.delay.ms": "1000",
    "process.roles": "broker,controller",
    "controller.listener.names": "CONTROLLER",
    "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    "offsets.topic.replication.factor": "3",
    "transaction.state.log.replication.factor": "3",
    "transaction.state.log.min.isr": "2",
}

# The command of a product that does something with a file of properties.
CommandOf = Callable[[Path], Sequence[str]]


@dataclass(slots=True, kw_only=True)
class ClusterNode:
    """One node: its file of properties, and its process while it runs."""

    node_id: int
    port: int
    command: Sequence[str]
    environment: Mapping[str, str]
    log: Path
    process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=self.environment)

    def end(self, by: signal.Signals) -> None:
        """Send `by` and wait until the process is gone."""
        process, self.process = self.process, None
        if process is not None:
            end_process(process, by)

    def as_broker(self, replicas: Sequence[int] = ()) -> Broker:
        """This node alone, for whoever asks it something."""
        return Broker(
            host="127.0.0.1", port=self.port, process_id=None, data_directory=None, process=self.process, replicas=replicas, log=self.log
        )


@dataclass(slots=True, kw_only=True)
class Cluster(Broker):
    """All nodes of a cluster. `port` and `process` are those of the first."""

    nodes: Sequence[ClusterNode]

    def start_node(self, node: ClusterNode) -> None:
        """Start one that has ended."""
        node.start()
        if node is self.nodes[0] and node.process is not None:
            self.process, self.process_id = node.process, node.process.pid

    def cpu_s(self) -> float:
        """Of all nodes that run."""
        return sum(processes.cpu_s(node.process.pid) for node in self.nodes if node.process is not None)

    def resident_bytes(self) -> int:
        """Of all nodes that run."""
        return sum(processes.resident_bytes(node.process.pid) for node in self.nodes if node.process is not None)

    def stop(self) -> None:
        for node in self.nodes:
            if node.process is not None:
                node.process.send_signal(signal.SIGTERM)
        for node in self.nodes:
            node.end(signal.SIGTERM)

    def kill(self) -> None:
        for node in self.nodes:
            node.end(signal.SIGKILL)


@dataclass(slots=True, kw_only=True)
class ClusterCandidate:
    """A product whose nodes are measured. `format_command` is run once for each node before its first start.

    Topics are made with a copy on each of the first `copies` nodes. Each node also gets the `extra_listeners`, which need `settings`.
    """

    name: str
    start_command: CommandOf
    format_command: CommandOf
    environment: Mapping[str, str]
    node_ids: Sequence[int] = NODE_IDS
    copies: int = len(NODE_IDS)
    settings: Mapping[str, str] = field(default_factory=lambda: SETTINGS)
    extra_listeners: Sequence[str] = ()
    is_startable: bool = True

    def prepare(self, directory: Path) -> None:
        """Write the nodes' files and format their directories, unless that was done before."""
        if (directory / "ports").exists():
            return
        directory.mkdir(parents=True, exist_ok=True)
        ports = [free_port() for _ in range(2 * len(self.node_ids))]
        clients, controllers = ports[: len(self.node_ids)], ports[len(self.node_ids) :]
        voters = ",".join(f"{node_id}@127.0.0.1:{port}" for node_id, port in zip(self.node_ids, controllers, strict=True))
        for node_id, port, controller_port in zip(self.node_ids, clients, controllers, strict=True):
            extra = "".join(f",{listener}://127.0.0.1:{free_port()}" for listener in self.extra_listeners)
            own = {
                "node.id": str(node_id),
                "listeners": f"PLAINTEXT://127.0.0.1:{port}{extra},CONTROLLER://127.0.0.1:{controller_port}",
                "controller.quorum.voters": voters,
                "log.dirs": str(directory / f"data-{node_id}"),
            }
            lines = [f"{name}={text}" for name, text in {**self.settings, **own}.items()]
            file = directory / f"node-{node_id}.properties"
            file.write_text("\n".join(lines) + "\n")
            done = subprocess.run(self.format_command(file), capture_output=True, text=True, check=False, env=self.environment)
            if done.returncode != 0:
                raise NotMeasurable(f"a node of {self.name} could not be formatted: {done.stdout[-1000:]}{done.stderr[-1000:]}")
        (directory / "ports").write_text(" ".join(map(str, clients)))

    def start(self, directory: Path) -> Cluster:
        self.prepare(directory)
        nodes = [
            ClusterNode(
                node_id=node_id,
                port=int(port),
                command=self.start_command(directory / f"node-{node_id}.properties"),
                environment=self.environment,
                log=directory / f"node-{node_id}.log",
            )
            for node_id, port in zip(self.node_ids, (directory / "ports").read_text().split(), strict=True)
        ]
        for node in nodes:
            node.start()
        first = nodes[0]
        assert first.process is not None
        return Cluster(
            host="127.0.0.1",
            port=first.port,
            process_id=first.process.pid,
            data_directory=directory / "data-1",
            process=first.process,
            replicas=self.node_ids[: self.copies],
            nodes=nodes,
            log=first.log,
        )


def odradek_cluster(command: Path, processor: int | None) -> ClusterCandidate:
    """Three nodes of the installed `odradek`."""
    return ClusterCandidate(
        name="Odradek",
        start_command=lambda file: pinned([str(command), "start", str(file)], processor),
        format_command=lambda file: [str(command), "storage", "format", "-t", CLUSTER_ID, "-c", str(file)],
        environment=clean_environment(),
    )


def cluster_of(candidate: Candidate) -> ClusterCandidate:
    """The cluster of the same product as a single-node candidate, with its environment variables and its core."""
    if isinstance(candidate, OdradekCandidate):
        product = odradek_cluster(Path(candidate.command[0]), candidate.pinned_to)
        return replace(product, environment={**product.environment, **candidate.variables})
    return kafka_cluster(getattr(candidate, "pinned_to", None))


def kafka_cluster(processor: int | None, java_options: Sequence[str] = KAFKA_JAVA_OPTIONS) -> ClusterCandidate:
    """Three nodes of Apache Kafka, by default with the options of its start script."""
    return ClusterCandidate(
        name=KAFKA_NAME,
        start_command=lambda file: pinned(java_command(java_options, "INFO", "kafka.Kafka", [str(file)]), processor),
        format_command=lambda file: java_command(
            ["-Xmx256m"], "WARN", "kafka.tools.StorageTool", ["format", f"--cluster-id={CLUSTER_ID}", f"--config={file}"]
        ),
        environment=dict(os.environ),
    )
