"""The settings of each node of a local cluster, for `odradek up --nodes N`.

Every node is a broker and a voter. The client ports are consecutive, and the controller ports are `CONTROLLER_PORT_DISTANCE` higher. The
addresses can change between starts while the metadata log still has the old ones, so each node is given the current addresses of all
controllers. Only this module chooses the per-node settings (`CHOSEN_SETTINGS`). All other settings are the same on every node.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Final

from odradek.broker.loopback import dialable
from odradek.cli.node.properties import CONTROLLER_LISTENER, controller_host, with_remote_metadata
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.broker.automatic_replication import AUTOMATIC_NAMES, FULL_REPLICATION_FACTOR
from odradek.config.broker.own_settings import AUTOMATIC_REPLICATION_SETTINGS, CONTROLLER_ADDRESSES
from odradek.supervisor.client_listener import HOST_DEFAULT, PORT_DEFAULT, bracketed
from odradek.supervisor.free_ports import free_node_ports
from odradek.supervisor.node_defaults import PORT_MAX, SINGLE_NODE_PROPERTIES, controller_port, replication_properties

# More voters slow down every metadata change and add little safety. Kafka recommends three or five.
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
# Votes are fast on one machine, so a second candidate can wait less than it would across a network.
_ELECTION_TIMEOUT_MS: Final = 200


def cluster_properties(
    node_count: int, *, host: str | None, port: int | None, data: Path, given: Mapping[str, str], has_fixed_voters: bool = False
) -> dict[int, dict[str, str]]:
    """The settings of each node by id. `given` has the user's settings for all nodes. Port 0 picks free consecutive ports.

    With `has_fixed_voters` the quorum is static, as in clusters of earlier versions. Otherwise the voters are stored in the metadata log.

    Raises:
        CommandFailed: `given` contains a per-node setting, or the ports are out of range.
    """
    refuse_chosen_settings(given)
    first = first_port(port, node_count)
    node_ids = range(1, node_count + 1)
    # All controller ports are on the same side of the client ports, even near the end of the port range.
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
            # An explicit address makes all nodes advertise the same address for this one.
            "advertised.listeners": f"PLAINTEXT://{dialable(client_host)}:{first + node_id - 1}",
            "log.dirs": str(data / node_directory(node_id)),
        }
        for node_id in node_ids
    }


def refuse_chosen_settings(given: Mapping[str, str]) -> None:
    """Raises CommandFailed if the user has set a per-node setting."""
    chosen = sorted(CHOSEN_SETTINGS & given.keys())
    if chosen:
        raise CommandFailed(
            f"{', '.join(chosen)} cannot be set with --nodes, which sets it for each node",
            help_line="remove it, and use --host, --port and --data instead",
            code=ExitCode.WRONG_USAGE,
        )


def first_port(port: int | None, node_count: int) -> int:
    """The first node's client port for this `--port`. Raises CommandFailed if the last one would be out of range."""
    first = PORT_DEFAULT if port is None else port or free_node_ports(node_count)
    if first + node_count - 1 > PORT_MAX:
        raise CommandFailed(
            f"{node_count} nodes need consecutive ports from {first}, but the highest port is {PORT_MAX}", code=ExitCode.WRONG_USAGE
        )
    return first


def _quorum_properties(controllers: Mapping[int, str], *, has_fixed_voters: bool) -> dict[str, str]:
    named = ",".join(f"{node_id}@{address}" for node_id, address in controllers.items())
    if has_fixed_voters:
        return {"controller.quorum.voters": named}
    return {
        "controller.quorum.bootstrap.servers": ",".join(controllers.values()),
        CONTROLLER_ADDRESSES.name: named,
        # A new node, or one that lost its directory, becomes a voter automatically.
        "controller.quorum.auto.join.enable": "true",
    }


def node_directory(node_id: int) -> str:
    """The name of a node's directory in the folder of its cluster."""
    return f"node-{node_id}"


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
