"""`odradek up --nodes K --join`: prepares the K nodes with which one machine takes part in a cluster.

The folder has the layout of a local cluster, but the cluster assigns the node ids, so `node-2` is only the directory of the second port.
The nodes' rack defaults to the host, which lets Kafka's tools see the machine too.
"""

from __future__ import annotations

import argparse
import asyncio
import random
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from odradek.base.identifiers import random_uuid, uuid_to_text
from odradek.base.machines import machine_of
from odradek.broker.formatting import format_if_empty
from odradek.cli.node.admission import admit
from odradek.cli.node.cluster_folder import ClusterDescription, described_cluster, write_description
from odradek.cli.node.founding import CHECK_INTERVAL_S, listening_nodes
from odradek.cli.node.local_cluster import automatic_replication, first_port, node_directory, refuse_chosen_settings
from odradek.cli.node.member_file import KnownCluster, read_member_file
from odradek.cli.node.membership import Membership
from odradek.cli.node.properties import up_properties
from odradek.cli.node.security_folder import SecurityFolder
from odradek.client.connection.core.address import Address
from odradek.config.broker.node_settings import BROKER_RACK, CONTROLLER_QUORUM_BOOTSTRAP_SERVERS, NODE_ID
from odradek.config.settings import Settings
from odradek.storage.directories.meta_properties import read_meta_properties
from odradek.storage.files.filesystem import RealFileSystem
from odradek.supervisor.client_listener import HOST_DEFAULT

# The machines of a new cluster join within seconds of each other.
MACHINES_WAIT_S_MAX: Final = 30.0

PropertiesByNode = Mapping[int, Mapping[str, str]]
# The settings by node id, and the folder of `--secure`.
CheckedNodes = tuple[dict[int, Settings], SecurityFolder | None]


def join_machine(
    options: argparse.Namespace, folder: Path, given: Mapping[str, str], checked: Callable[[PropertiesByNode], CheckedNodes]
) -> CheckedNodes:
    """Join or create the cluster, format the empty directories, and return the settings by node id, in the order of the ports.

    `checked` completes and validates the nodes' settings before anything is formatted.

    Raises:
        CommandFailed: the machine cannot start.
    """
    refuse_chosen_settings(given)
    first = first_port(options.port, options.nodes)
    defaults = automatic_replication(given) | ({BROKER_RACK.name: machine_of(options.host)} if options.host is not None else {})

    def properties_of(position: int, from_cluster: Mapping[str, str]) -> dict[str, str]:
        data = folder / node_directory(position + 1)
        file = {**defaults, **from_cluster, **given}
        return up_properties(host=options.host, port=first + position, data=data, file=file, assignments={}, is_alone=False)

    planned = [properties_of(position, {}) for position in range(options.nodes)]
    known = _known_cluster(folder)
    memberships = admit(options, folder, planned, known)
    cluster_id = memberships[0].cluster_id or (None if known is None else known.cluster_id)
    is_founder = cluster_id is None
    cluster_id = cluster_id or uuid_to_text(random_uuid(random.SystemRandom()))
    memberships = [_with_identity(membership, position, planned) for position, membership in enumerate(memberships)]
    with ExitStack() as claims:
        for membership in memberships:
            claims.enter_context(membership.released_on_failure())
        properties = [
            membership.with_listed_controllers(properties_of(position, membership.properties))
            for position, membership in enumerate(memberships)
        ]
        settings_by_node, logins = checked({int(node[NODE_ID.name]): node for node in properties})
        write_description(folder, ClusterDescription(cluster_id, options.nodes, None, has_joined=True))
        for membership, (node_id, settings) in zip(memberships, settings_by_node.items(), strict=True):
            # The first voter has the highest id, so that other machines take higher ones even before all local nodes have registered.
            if is_founder and node_id == options.nodes:
                format_if_empty(settings, new_cluster_id=cluster_id)
            else:
                format_if_empty(settings, joined=cluster_id)
            membership.remember()
    return settings_by_node, logins


def has_remote_peers(options: argparse.Namespace, folder: Path) -> bool:
    """Whether the cluster has, or is about to have, nodes on another host."""
    peers = _peers_of(folder)
    return any(machine_of(address.host) != machine_of(options.host or HOST_DEFAULT) for address in (*(options.join or ()), *peers))


def await_machines(folder: Path, listed: Sequence[Address]) -> None:
    """Give the `listed` machines time to register, so that the first topics of a new cluster get replicas on all of them."""

    async def is_any_missing() -> bool:
        # A machine that is in the member file has registered, even if it is down now.
        unknown = set(listed) - set(_peers_of(folder))
        return len(await listening_nodes(unknown)) < len(unknown)

    async def wait() -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(MACHINES_WAIT_S_MAX):
                while await is_any_missing():
                    await asyncio.sleep(CHECK_INTERVAL_S)

    asyncio.run(wait())


def _peers_of(folder: Path) -> list[Address]:
    known = read_member_file(folder)
    return [] if known is None else known.addresses()


def _known_cluster(folder: Path) -> KnownCluster | None:
    known = read_member_file(folder)
    described = described_cluster(folder)
    if described is not None and (known is None or known.cluster_id != described.cluster_id):
        return KnownCluster(described.cluster_id, ())
    return known


def _with_identity(membership: Membership, position: int, planned: Sequence[Mapping[str, str]]) -> Membership:
    """Complete the settings of a node that no cluster has admitted, because this machine creates the cluster or has created it."""
    if membership.properties:
        return membership
    identity = read_meta_properties(RealFileSystem(), str(membership.directory))
    node_id = position + 1 if identity is None else identity.node_id
    bootstrap = CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name
    return replace(membership, properties={NODE_ID.name: str(node_id), bootstrap: planned[-1][bootstrap]})
