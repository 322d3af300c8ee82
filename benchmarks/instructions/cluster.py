"""Starts three unmodified nodes in lockstep. Clients authenticate and are subject to ACLs, and the nodes are super users."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.instructions.lockstep import Lockstep, SteppedNode
from tests.support.certificates import Authority
from tests.support.odradek_node import free_port

NODE_IDS: Final = (1, 2, 3)
USER: Final = "alice"
PASSWORD: Final = "alice-secret"
CLUSTER_ID: Final = "5L6g3nShT-eMCtK--X86sw"
PROTOCOLS: Final = {"NODES": "PLAINTEXT", "USERS": "SASL_PLAINTEXT", "TLS": "SASL_SSL", "CONTROLLER": "PLAINTEXT"}
INTERNAL_PARTITIONS_COUNT: Final = 12
# By default, the controller's no-op records and the quorum's parked fetches both have a timer of 500 ms. A commit takes no virtual time,
# so the two would expire together. If the fetches expire first, each follower fetches once more, which adds 5% to the `heartbeat` row.
NO_OP_INTERVAL_MS: Final = 495
_JAAS: Final = f'org.apache.kafka.common.security.plain.PlainLoginModule required user_{USER}="{PASSWORD}";'

# By node and listener name.
Ports = dict[int, dict[str, int]]


def node_settings(node_id: int, ports: Ports, directory: Path) -> dict[str, object]:
    return {
        "node.id": node_id,
        "process.roles": "broker,controller",
        "log.dirs": directory / f"data-{node_id}",
        "listeners": ",".join(f"{name}://127.0.0.1:{port}" for name, port in ports[node_id].items()),
        "listener.security.protocol.map": ",".join(map(":".join, PROTOCOLS.items())),
        "inter.broker.listener.name": "NODES",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": ",".join(f"{voter}@127.0.0.1:{ports[voter]['CONTROLLER']}" for voter in NODE_IDS),
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.users.plain.sasl.jaas.config": _JAAS,
        "listener.name.tls.plain.sasl.jaas.config": _JAAS,
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": directory / "node.pem",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
        "metadata.max.idle.interval.ms": NO_OP_INTERVAL_MS,
        "default.replication.factor": 1,
        "min.insync.replicas": 2,
        # A sync ends in real time, so it would make the counts vary.
        "write.caching": "true",
        "group.initial.rebalance.delay.ms": 0,
        "offsets.topic.num.partitions": INTERNAL_PARTITIONS_COUNT,
        "transaction.state.log.num.partitions": INTERNAL_PARTITIONS_COUNT,
        "share.coordinator.state.topic.num.partitions": INTERNAL_PARTITIONS_COUNT,
    }


def _run(command: Sequence[str | Path], problem: str) -> None:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise NotMeasurable(f"{problem}: {done.stdout[-1000:]}{done.stderr[-1000:]}")


@contextmanager
def running(python: str, launcher: Sequence[str], directory: Path) -> Iterator[tuple[Lockstep, Ports]]:
    """Start each node with `launcher`, which takes the arguments of the `odradek` command, and kill the nodes afterwards."""
    library = directory / "lockstep.so"
    source = Path(__file__).with_name("lockstep.c")
    _run(["cc", "-std=gnu23", "-O2", "-shared", "-fPIC", "-o", library, source], "lockstep.c does not compile; it needs valgrind's headers")
    Authority(has_fixed_sizes=True).issue().write(directory / "node.pem")
    ports = {node_id: {name: free_port() for name in PROTOCOLS} for node_id in NODE_IDS}
    with ExitStack() as stack:
        nodes = []
        for node_id in NODE_IDS:
            file = directory / f"node-{node_id}.properties"
            file.write_text("".join(f"{name}={value}\n" for name, value in node_settings(node_id, ports, directory).items()))
            _run([python, "-m", "odradek", "storage", "format", "-t", CLUSTER_ID, "-c", file], "a node could not be formatted")
            environment = {"PATH": os.environ["PATH"], "PYTHONHASHSEED": "0", "LD_PRELOAD": str(library), "LOCKSTEP_SEED": str(node_id)}
            if "ODRADEK_PURE" in os.environ:
                environment["ODRADEK_PURE"] = os.environ["ODRADEK_PURE"]
            node = SteppedNode([*launcher, "start", str(file)], environment, file.with_suffix(".log"))
            stack.callback(node.kill)
            # One at a time, or a node's first connection attempt would race with the start of its peer.
            node.await_idle()
            nodes.append(node)
        yield Lockstep(nodes), ports
