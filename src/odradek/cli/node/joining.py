"""`odradek up --join HOST:PORT`: a node that becomes a member of a cluster that is there, without a file and without formatting by hand.

The cluster says what the node needs: its id, which node ids are taken, and where its controllers are. The new node is broker and
controller, without a vote at first: `quorum_growth` sees to that.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from odradek.base.identifiers import ZERO_UUID
from odradek.broker.loopback import is_loopback
from odradek.cli.common.chosen_cluster import connector_with
from odradek.cli.common.cluster_command import CLIENT_ID
from odradek.cli.node.local_cluster import replication_properties
from odradek.cli.problems import CommandFailed
from odradek.client.admin.admin_client import connected
from odradek.client.admin.core.cluster_calls import ClusterListing, QuorumDescription
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.core.address import Address
from odradek.client.errors import ClientError
from odradek.storage.directories.meta_properties import read_meta_properties
from odradek.storage.files.filesystem import RealFileSystem

JOIN_TIMEOUT_S: Final = 15.0


@dataclass(frozen=True, slots=True)
class Invitation:
    """What a cluster says to a node that wants to be a member. `node_id` is free."""

    cluster_id: str
    node_id: int
    brokers_count: int
    controllers: tuple[Address, ...]


def ask_cluster(addresses: Sequence[Address], login: Mapping[str, str]) -> Invitation:
    """Ask the cluster behind `addresses`; `login` are settings of a client that it lets in.

    Raises:
        CommandFailed: it cannot be reached, or its controllers cannot be reached from other machines.
    """
    names = ", ".join(map(str, addresses))

    async def ask() -> Invitation:
        identity = ClientIdentity(CLIENT_ID, VERSION)
        async with connected(addresses, identity, timeout_s=JOIN_TIMEOUT_S, connector=connector_with(login)) as admin:
            return invitation(await admin.describe_cluster(), await admin.describe_quorum())

    try:
        found = asyncio.run(ask())
    except ClientError as error:
        raise CommandFailed(f"the cluster at {names} cannot be joined: {error}", help_line="is a node running there?") from error
    if all(is_loopback(one.host) for one in found.controllers) and not all(is_loopback(one.host) for one in addresses):
        raise CommandFailed(
            f"the cluster at {names} cannot be joined from another machine: its controllers listen at {found.controllers[0]}",
            help_line="start its node again with --host NAME, the name by which other machines reach it",
        )
    return found


def invitation(listing: ClusterListing, quorum: QuorumDescription) -> Invitation:
    """What follows from the descriptions of a cluster.

    Raises:
        CommandFailed: its controllers are fixed.
    """
    if any(voter.directory_id == ZERO_UUID for voter in quorum.voters.values()):
        raise CommandFailed(
            "the cluster cannot be joined: its voters are fixed by controller.quorum.voters",
            help_line="`odradek feature set kraft.version=1` makes them changeable; or write a server.properties for the new "
            "node, with process.roles=broker and the same voters: docs/cluster.md",
        )
    taken = {*listing.brokers, *quorum.voters, *quorum.observers}
    return Invitation(listing.cluster_id, max(taken) + 1, len(listing.brokers) + 1, tuple(quorum.endpoints.values()))


def join(addresses: Sequence[Address], directory: Path, login: Mapping[str, str]) -> Invitation:
    """Ask the cluster behind `addresses` for what the node in `directory` needs; a member that comes again keeps its id.

    Raises:
        CommandFailed: the cluster cannot be joined, or the directory belongs to another one.
    """
    found = ask_cluster(addresses, login)
    meta = read_meta_properties(RealFileSystem(), str(directory))
    if meta is None:
        return found
    if meta.cluster_id != found.cluster_id:
        raise CommandFailed(
            f"{directory} has the data of node {meta.node_id} of another cluster, {meta.cluster_id}",
            help_line="join with an empty directory: --data DIR",
        )
    return replace(found, node_id=meta.node_id)


def member_properties(found: Invitation) -> dict[str, str]:
    """The settings that the cluster gives to its new node."""
    return {
        **replication_properties(found.brokers_count),
        "node.id": str(found.node_id),
        "controller.quorum.bootstrap.servers": ",".join(map(str, found.controllers)),
    }
