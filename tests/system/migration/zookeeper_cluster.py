"""Three brokers of an old Apache Kafka release with a real ZooKeeper, secured as in production, and their successors on the same ports."""

from __future__ import annotations

import socket
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from tests.support.certificates import Authority
from tests.support.kafka_generations import Release, _command, fetched
from tests.support.odradek_node import free_port
from tests.support.polling import Deadline

NODE_IDS: Final = (1, 2, 3)
PATIENCE_S: Final = 180
_PLAIN: Final = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="admin-secret"'
_SCRAM: Final = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
_JAAS: Final = """Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_kafka="zk-secret"; };
Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="kafka" password="zk-secret"; };
"""


def write_properties(path: Path, settings: dict[str, str]) -> Path:
    path.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    return path


class ZooKeeperCluster:
    """Owns every process of a run. `protocol` is the brokers' inter.broker.protocol.version, if it is not their own."""

    def __init__(self, version: str, directory: Path, protocol: str | None) -> None:
        self.directory = directory
        self._libraries = fetched(Release(version, has_zookeeper=version < "3"))
        self._zookeeper: subprocess.Popen[bytes] | None = None
        self.nodes: dict[int, subprocess.Popen[bytes]] = {}
        self._ports = {node_id: free_port() for node_id in NODE_IDS}
        self.zookeeper_port, self.zookeeper_tls_port = free_port(), free_port()
        self.bootstrap = ",".join(f"127.0.0.1:{port}" for port in self._ports.values())
        self.controllers = ",".join(f"{node_id}@127.0.0.1:{free_port()}" for node_id in NODE_IDS)
        (directory / "jaas.conf").write_text(_JAAS)
        (directory / "zookeeper-password").write_text("zk-secret\n")
        for node_id in NODE_IDS:
            self.home(node_id).mkdir()
            older = {} if protocol is None else {"inter.broker.protocol.version": protocol}
            write_properties(self.home(node_id) / "server.properties", self._broker_settings(node_id) | older)

    def home(self, node_id: int) -> Path:
        """The directory that stands for a broker's machine."""
        return self.directory / f"machine-{node_id}"

    def _broker_settings(self, node_id: int) -> dict[str, str]:
        return {
            "broker.id": str(node_id),
            "zookeeper.connect": f"127.0.0.1:{self.zookeeper_port}/kafka",
            "zookeeper.set.acl": "true",
            "log.dirs": ",".join(str(self.home(node_id) / f"disk-{disk}") for disk in range(2 if node_id == 1 else 1)),
            "listeners": f"INSIDE://127.0.0.1:{self._ports[node_id]}",
            "listener.security.protocol.map": "INSIDE:SASL_PLAINTEXT",
            "inter.broker.listener.name": "INSIDE",
            "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            "sasl.mechanism.inter.broker.protocol": "PLAIN",
            "listener.name.inside.plain.sasl.jaas.config": f'{_PLAIN} user_admin="admin-secret";',
            "listener.name.inside.scram-sha-256.sasl.jaas.config": _SCRAM,
            "listener.name.inside.scram-sha-512.sasl.jaas.config": _SCRAM,
            "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
            "super.users": "User:admin",
            "password.encoder.secret": f"encoder-{node_id}",
            "delegation.token.master.key": "token-secret",
            "offsets.topic.num.partitions": "3",
            "transaction.state.log.num.partitions": "3",
            "group.initial.rebalance.delay.ms": "0",
            "log.cleaner.backoff.ms": "500",
            "log.cleaner.dedupe.buffer.size": "4000000",
        }

    def start_zookeeper(self) -> None:
        authority = Authority()
        authority.write(self.directory / "ca.pem")
        authority.issue("zookeeper").write(self.directory / "zookeeper.pem")
        authority.issue("operator").write(self.directory / "operator.pem")
        settings = {
            "dataDir": str(self.directory / "zookeeper"),
            "clientPortAddress": "127.0.0.1",
            "clientPort": str(self.zookeeper_port),
            "secureClientPortAddress": "127.0.0.1",
            "secureClientPort": str(self.zookeeper_tls_port),
            "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory",
            "ssl.keyStore.location": str(self.directory / "zookeeper.pem"),
            "ssl.trustStore.location": str(self.directory / "ca.pem"),
            "ssl.hostnameVerification": "false",
            "authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        }
        file = write_properties(self.directory / "zoo.cfg", settings)
        self._zookeeper = self._spawn(
            self.java("org.apache.zookeeper.server.ZooKeeperServerMain", str(file)), self.directory / "zookeeper.log"
        )
        self.wait_until(lambda: _is_listening(self.zookeeper_port), "ZooKeeper listens")

    def java(self, *arguments: str) -> list[str]:
        """The command that runs a class with the jars of the old release."""
        return _command(self._libraries, [f"-Djava.security.auth.login.config={self.directory / 'jaas.conf'}", *arguments])

    def old_broker(self, node_id: int) -> list[str]:
        return self.java("kafka.Kafka", str(self.home(node_id) / "server.properties"))

    def start(self, command: Callable[[int], list[str]], label: str) -> None:
        """Start all nodes, and wait until they accept connections."""
        for node_id in NODE_IDS:
            self.nodes[node_id] = self._spawn(command(node_id), self.home(node_id) / f"{label}.log")
        self.wait_until(lambda: all(map(_is_listening, self._ports.values())), f"the {label} nodes listen")

    def stop_in_turn(self) -> None:
        """Stop one node after the other, which shrinks every ISR to the last of them."""
        while self.nodes:
            _, process = self.nodes.popitem()
            process.terminate()
            process.wait(PATIENCE_S)

    def stop_together(self) -> None:
        for process in self.nodes.values():
            process.terminate()
        self.stop_in_turn()

    def kill(self) -> None:
        while self.nodes:
            _, process = self.nodes.popitem()
            process.kill()
            process.wait()

    def close(self) -> None:
        self.kill()
        if self._zookeeper is not None:
            self._zookeeper.kill()
            self._zookeeper.wait()

    def admin(self, action: str) -> list[str]:
        """Run ClusterState.java, and return its output."""
        settings = {"bootstrap.servers": self.bootstrap, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
        file = write_properties(self.directory / "client.properties", settings | {"sasl.jaas.config": f"{_PLAIN};"})
        command = self.java(str(Path(__file__).with_name("ClusterState.java")), action, str(file))
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=PATIENCE_S)
        assert done.returncode == 0, done.stderr[-3000:]
        return done.stdout.splitlines()

    def wait_until(self, condition: Callable[[], bool], what: str) -> None:
        deadline = Deadline(PATIENCE_S)
        while not condition():
            assert all(process.poll() is None for process in self.nodes.values()), f"a node exited before: {what}"
            assert deadline.is_ahead, f"timed out before: {what}"
            time.sleep(0.3)

    @staticmethod
    def _spawn(command: list[str], log: Path) -> subprocess.Popen[bytes]:
        with log.open("ab") as file:
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=subprocess.STDOUT)


def _is_listening(port: int) -> bool:
    with suppress(OSError), socket.create_connection(("127.0.0.1", port), timeout=1):
        return True
    return False
