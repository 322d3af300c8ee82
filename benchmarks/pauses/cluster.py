"""Three nodes with the default quorum timeouts. Two are also controllers and check ACLs. The third has no authorizer.

One cluster thus serves both variants, because creating its partitions takes longer than most of the cases together.
"""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from signal import SIGKILL

from benchmarks.brokers.clusters import NODE_IDS, SETTINGS, ClusterCandidate, ClusterNode
from benchmarks.brokers.odradek_install import NotMeasurable
from tests.support.certificates import Authority
from tests.support.odradek_node import free_port

VOTERS, WITHOUT_ACLS = (1, 2), 3
USER, PASSWORD = "alice", "alice-secret"
PROTOCOLS = {"PLAINTEXT": "PLAINTEXT", "USERS": "SASL_PLAINTEXT", "TLS": "SASL_SSL", "CONTROLLER": "PLAINTEXT"}
AUTHORITY_FILE = "authority.pem"
_JAAS = f'org.apache.kafka.common.security.plain.PlainLoginModule required user_{USER}="{PASSWORD}";'

# By node and listener name.
Ports = dict[int, dict[str, int]]


def _settings(node: int, ports: Ports, directory: Path) -> dict[str, object]:
    settings = {
        **SETTINGS,
        "node.id": node,
        "process.roles": "broker,controller" if node in VOTERS else "broker",
        "log.dirs": directory / f"data-{node}",
        "listeners": ",".join(f"{name}://127.0.0.1:{port}" for name, port in ports[node].items()),
        "listener.security.protocol.map": ",".join(map(":".join, PROTOCOLS.items())),
        "inter.broker.listener.name": "PLAINTEXT",
        "controller.quorum.voters": ",".join(f"{voter}@127.0.0.1:{ports[voter]['CONTROLLER']}" for voter in VOTERS),
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.users.plain.sasl.jaas.config": _JAAS,
        "listener.name.tls.plain.sasl.jaas.config": _JAAS,
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": directory / "node.pem",
        "socket.listen.backlog.size": 4096,
        "initial.broker.registration.timeout.ms": 300_000,
        "min.insync.replicas": 1,
        "group.initial.rebalance.delay.ms": 0,
        "group.streams.initial.rebalance.delay.ms": 0,
        **{
            f"{topic}.num.partitions": len(NODE_IDS)
            for topic in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
        },
    }
    # The members of a case send no heartbeats while they wait for the others.
    for kind in ("consumer", "share", "streams"):
        settings |= {f"group.{kind}.{name}": 600_000 for name in ("session.timeout.ms", "max.session.timeout.ms")}
    if node in VOTERS:
        settings |= {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
    return settings


@contextmanager
def running(product: ClusterCandidate, directory: Path, overrides: dict[str, object]) -> Iterator[Ports]:
    """Start the nodes, and kill them afterwards."""
    directory.mkdir(parents=True)
    authority = Authority()
    authority.write(directory / AUTHORITY_FILE)
    authority.issue().write(directory / "node.pem")
    ports = {node: {name: free_port() for name in PROTOCOLS if name != "CONTROLLER" or node in VOTERS} for node in NODE_IDS}
    with ThreadPoolExecutor(len(NODE_IDS)) as pool:
        nodes = list(pool.map(lambda node_id: _formatted(product, node_id, ports, directory, overrides), NODE_IDS))
    with ExitStack() as stack:
        for node in nodes:
            node.start()
            stack.callback(node.end, SIGKILL)
        for node in nodes:
            node.as_broker().await_response()
        yield ports


def _formatted(product: ClusterCandidate, node_id: int, ports: Ports, directory: Path, overrides: dict[str, object]) -> ClusterNode:
    file = directory / f"node-{node_id}.properties"
    file.write_text("".join(f"{name}={value}\n" for name, value in (_settings(node_id, ports, directory) | overrides).items()))
    done = subprocess.run(product.format_command(file), capture_output=True, text=True, check=False, env=product.environment)
    if done.returncode:
        raise NotMeasurable(f"a node of {product.name} could not be formatted: {done.stdout[-1000:]}{done.stderr[-1000:]}")
    command, port = product.start_command(file), ports[node_id]["PLAINTEXT"]
    return ClusterNode(node_id=node_id, port=port, command=command, environment=product.environment, log=file.with_suffix(".log"))
