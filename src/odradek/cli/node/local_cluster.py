"""The settings of a cluster on this machine, node by node, for `odradek up --nodes N`.

Every node is broker and controller and gets a vote. Clients find them at ports in a row, their controllers at ports in a row
`CONTROLLER_PORT_DISTANCE` above. The addresses can be others at every start, though the metadata log names those of the last one: each node
is told where all controllers are now. What makes a node the one that it is (`CHOSEN_SETTINGS`) is decided here and nowhere else; every
other setting holds for all nodes alike.
"""

from __future__ import annotations

import random
import socket
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from odradek.broker.loopback import dialable
from odradek.cli.node.client_listener import HOST_DEFAULT, PORT_DEFAULT, bracketed
from odradek.cli.node.properties import (
    CONTROLLER_HOST,
    CONTROLLER_LISTENER,
    PORT_MAX,
    SINGLE_NODE_PROPERTIES,
    controller_host,
    controller_port,
    with_remote_metadata,
)
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.broker.automatic_replication import AUTOMATIC_NAMES, FULL_REPLICATION_FACTOR, automatic_value, full_value
from odradek.config.broker.own_settings import AUTOMATIC_REPLICATION_SETTINGS, CONTROLLER_ADDRESSES

# More voters make every change of the metadata slower and the cluster no safer; Kafka advises three or five.
NODES_MAX: Final = 9
CHOSEN_SETTINGS: Final = frozenset(
    {
        "node.id",
        "broker.id",
        "process.roles",
        "listeners",
        "advertised.listeners",
        "controller.listener.names",
        "controller.quorum.voters",
        "controller.quorum.bootstrap.servers",
        CONTROLLER_ADDRESSES.name,
        "log.dir",
        "log.dirs",
        "metadata.log.dir",
    }
)
# On one machine a vote is answered in moments, so that a second candidate need not wait as long as across a network.
_ELECTION_TIMEOUT_MS: Final = 200
# Below the ports that the kernel gives to outgoing connections: none of those can take a port while its node is down.
_FREE_PORTS: Final = range(20_000, 31_000)
_ATTEMPTS_MAX: Final = 100


def cluster_properties(
    node_count: int, *, host: str | None, port: int | None, data: Path, given: Mapping[str, str], has_fixed_voters: bool = False
) -> dict[int, dict[str, str]]:
    """The settings of each node, by its id. `given` are those of the user, which hold for all; port 0 stands for any free ones in a row.

    With `has_fixed_voters` the settings name the voters, as in clusters of earlier versions; else the metadata log does.

    Raises:
        CommandFailed: `given` has what is chosen for each node, or the ports do not fit.
    """
    chosen = sorted(CHOSEN_SETTINGS & given.keys())
    if chosen:
        raise CommandFailed(
            f"{', '.join(chosen)} cannot be set with --nodes, which gives every node its own",
            help_line="leave it out; --host, --port and --data say where the nodes are",
            code=ExitCode.WRONG_USAGE,
        )
    first = PORT_DEFAULT if port is None else port or free_ports(node_count)
    if first + node_count - 1 > PORT_MAX:
        raise CommandFailed(f"{node_count} nodes need the ports from {first} on, and the last one is {PORT_MAX}", code=ExitCode.WRONG_USAGE)
    node_ids = range(1, node_count + 1)
    # All of them on the same side of the first port, however near the end of the range it is.
    first_controller = controller_port(first + node_count - 1) - node_count + 1
    own_host = bracketed(controller_host(host))
    controllers = {node_id: f"{own_host}:{first_controller + node_id - 1}" for node_id in node_ids}
    replication = replication_properties(node_count)
    shared = {
        **SINGLE_NODE_PROPERTIES,
        **replication,
        **(automatic_replication(given) if node_count < FULL_REPLICATION_FACTOR else {}),
        "controller.listener.names": CONTROLLER_LISTENER,
        **_quorum_properties(controllers, has_fixed_voters=has_fixed_voters),
        "controller.quorum.election.timeout.ms": str(_ELECTION_TIMEOUT_MS),
        **given,
    }
    shared = with_remote_metadata(
        shared, replicas=replication["default.replication.factor"], min_in_sync=replication["min.insync.replicas"]
    )
    client_host = (host or HOST_DEFAULT).strip("[]")
    return {
        node_id: {
            **shared,
            "node.id": str(node_id),
            "listeners": f"PLAINTEXT://{bracketed(client_host)}:{first + node_id - 1},{CONTROLLER_LISTENER}://{controllers[node_id]}",
            # So that every node gives a client the same address of each.
            "advertised.listeners": f"PLAINTEXT://{dialable(client_host)}:{first + node_id - 1}",
            "log.dirs": str(data / node_directory(node_id)),
        }
        for node_id in node_ids
    }


def _quorum_properties(controllers: Mapping[int, str], *, has_fixed_voters: bool) -> dict[str, str]:
    named = ",".join(f"{node_id}@{address}" for node_id, address in controllers.items())
    if has_fixed_voters:
        return {"controller.quorum.voters": named}
    return {
        "controller.quorum.bootstrap.servers": ",".join(controllers.values()),
        CONTROLLER_ADDRESSES.name: named,
        # A node that is new, or whose directory was lost, gets its vote by itself.
        "controller.quorum.auto.join.enable": "true",
    }


def node_directory(node_id: int) -> str:
    """The name of a node's directory in the folder of its cluster."""
    return f"node-{node_id}"


def free_ports(node_count: int) -> int:
    """The first of as many free ports in a row as there are nodes, with those of their controllers free too.

    Raises:
        CommandFailed: no such row was found.
    """
    rng = random.SystemRandom()
    for _ in range(_ATTEMPTS_MAX):
        first = rng.choice(_FREE_PORTS)
        with ExitStack() as probes:
            try:
                for port in range(first, first + node_count):
                    for one in (port, controller_port(port)):
                        probes.enter_context(socket.socket()).bind((CONTROLLER_HOST, one))
            except OSError:
                continue
        return first
    raise CommandFailed(f"no {node_count} free ports in a row were found", help_line="name the first one with --port")


def replication_properties(node_count: int) -> dict[str, str]:
    """The replication factors and minimum ISRs of a cluster with `node_count` nodes."""
    names = [name for name in AUTOMATIC_NAMES if not name.startswith("rlmm.")]
    return {name: str(automatic_value(name, node_count, full_value(name))) for name in names}


def automatic_replication(chosen: Mapping[str, str], *, is_alone: bool = False) -> dict[str, str]:
    """The setting that lets the replication defaults follow the cluster's size. `chosen` has the settings of the user.

    A node that starts alone lowers chosen values to 1, so they follow the size too, with the chosen value as their limit. Every node lists
    a chosen value of 1 as a limit, which keeps the other nodes from raising it.
    """
    entries = []
    for name in AUTOMATIC_NAMES:
        if name not in chosen:
            entries.append(name)
        elif (value := chosen[name].strip()) == "1" or (is_alone and value.isdecimal()):
            entries.append(f"{name}:{value}")
    return {AUTOMATIC_REPLICATION_SETTINGS.name: ",".join(entries)}
