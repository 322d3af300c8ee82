"""The ports and settings of nodes that run on one machine."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.config.broker.automatic_replication import AUTOMATIC_NAMES, automatic_value, full_value

CONTROLLER_HOST: Final = "127.0.0.1"
PORT_MAX: Final = 65_535
# The controller port is derived from the client port, so a second node on a machine needs only another `--port`.
CONTROLLER_PORT_DISTANCE: Final = 1000
# So is the port for the other nodes and the services, which is separate with `up --advertise`.
INTERNAL_PORT_DISTANCE: Final = 2000

# A single node cannot have three replicas of the internal topics, and in development a group need not wait for more members.
SINGLE_NODE_PROPERTIES: Final[Mapping[str, str]] = {
    "process.roles": "broker,controller",
    "node.id": "1",
    "offsets.topic.replication.factor": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "share.coordinator.state.topic.replication.factor": "1",
    "share.coordinator.state.topic.min.isr": "1",
    "group.initial.rebalance.delay.ms": "0",
    # A consumer that restarts within a second gets its partitions immediately instead of at its next heartbeat.
    "group.consumer.assignment.interval.ms": "0",
}


def controller_port(client_port: int) -> int:
    """The controller port for `client_port`. It is 0 (any free port) for 0, and below `client_port` near the end of the range."""
    return _derived_port(client_port, CONTROLLER_PORT_DISTANCE)


def internal_port(client_port: int) -> int:
    """Like `controller_port`, for the internal listener."""
    return _derived_port(client_port, INTERNAL_PORT_DISTANCE)


def _derived_port(client_port: int, distance: int) -> int:
    if client_port == 0:
        return 0
    above = client_port + distance
    return above if above <= PORT_MAX else client_port - distance


def replication_properties(node_count: int) -> dict[str, str]:
    """The replication factors and minimum ISRs of a cluster with `node_count` nodes."""
    names = [name for name in AUTOMATIC_NAMES if not name.startswith("rlmm.")]
    return {name: str(automatic_value(name, node_count, full_value(name))) for name in names}
