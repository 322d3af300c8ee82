"""Three nodes on the hosts of a network: Odradek as docs/three-machines.md sets it up, or Apache Kafka for comparison."""

import subprocess
from pathlib import Path

from odradek.config.properties import parse_properties
from tests.docs.three_machines import Machines, follow_page
from tests.support import reference_kafka
from tests.support.polling import wait_until
from tests.system.hosts.network import BROKER_PORT, NODES, name_of

CONTROLLER_PORT = 10092
BOOTSTRAP = ",".join(f"{name_of(node)}:{BROKER_PORT}" for node in NODES)
START_S_MAX = 300
DISK_BYTES = 384 << 20


def start_logged(network, host, name, words):
    """Start a program on a host. Its output goes to NAME.log in the current directory."""
    with Path(f"{name}.log").open("a") as log:
        return subprocess.Popen(network.command(host, words), stdin=subprocess.DEVNULL, stdout=log, stderr=log)


class OdradekCluster:
    """TLS, SCRAM and ACLs, from one command per machine. With `has_disks`, each machine has its own small file system."""

    def __init__(self, network, directory, *, has_disks=False):
        self._network = network
        self._machines = Machines(
            "dns", directory, [network.cables[node] for node in NODES], keeps_logs=True, is_behind_nat=network.has_nat
        )
        self.disks = {node: directory / name_of(node) for node in NODES if has_disks}
        for path in self.disks.values():
            # The mounts exist only in this run's namespace.
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES},mode=755", "none", path], check=True)
        follow_page(self._machines, restarts=False)
        self.client_settings = parse_properties((directory / name_of(1) / "data.security" / "client.properties").read_text())
        self.client_settings.pop("bootstrap.servers", None)

    def process(self, node):
        return self._machines.nodes[name_of(node)]

    def start(self, node):
        self._machines.cables[name_of(node)] = self._network.cables[node]
        self._machines.start_unit(name_of(node))


class KafkaCluster:
    """Plaintext, with Kafka's default timeouts unless `settings` has others."""

    def __init__(self, network, directory, settings):
        self._network = network
        self._processes = {}
        self.disks = {}
        self.client_settings = {}
        formatting = []
        for node in NODES:
            properties = _kafka_properties(node, directory) | settings
            Path(f"{name_of(node)}.properties").write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
            arguments = ["format", "--cluster-id", "A" * 22, "--config", f"{name_of(node)}.properties"]
            formatting.append(self._start_java(node, "kafka.tools.StorageTool", arguments))
        assert [process.wait() for process in formatting] == [0] * len(NODES), "formatting failed"
        for node in NODES:
            self.start(node)
        logs = [Path(f"{name_of(node)}.log") for node in NODES]
        wait_until(lambda: all("Kafka Server started" in log.read_text() for log in logs), "Apache Kafka", timeout_s=START_S_MAX)

    def process(self, node):
        return self._processes[node]

    def start(self, node):
        self._processes[node] = self._start_java(node, "kafka.Kafka", [f"{name_of(node)}.properties"])

    def _start_java(self, node, class_name, arguments):
        words = reference_kafka.java_command(reference_kafka.short_run("-Xmx400m"), "INFO", class_name, arguments)
        return start_logged(self._network, node, name_of(node), words)


def _kafka_properties(node, directory):
    host = name_of(node)
    return {
        "node.id": node,
        "process.roles": "broker,controller",
        "controller.quorum.voters": ",".join(f"{voter}@{name_of(voter)}:{CONTROLLER_PORT}" for voter in NODES),
        "listeners": f"PLAINTEXT://{host}:{BROKER_PORT},CONTROLLER://{host}:{CONTROLLER_PORT}",
        "controller.listener.names": "CONTROLLER",
        "log.dirs": directory / host,
        "default.replication.factor": 3,
        "min.insync.replicas": 2,
        "offsets.topic.num.partitions": 6,
        "transaction.state.log.num.partitions": 6,
    }
