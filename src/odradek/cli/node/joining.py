"""`odradek up --join HOST:PORT`: adds a node to a running cluster without a configuration file or manual formatting.

The node gets the cluster id, a node id and the controllers' addresses from the cluster. It runs as a broker and as a controller, and
is an observer of the quorum until `quorum_growth` promotes it. An empty node at the address of a registered broker takes that broker's
id, and with it the replicas and the vote.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, TypeVar

from odradek.base.identifiers import ZERO_UUID
from odradek.base.name_lists import abbreviated
from odradek.cli.node.cluster_search import ClusterUnreachable, admin_of
from odradek.cli.node.machine_addresses import is_same_host
from odradek.cli.node.node_id_claim import CLAIM_PREFIX, claim_node_id, release_node_id, taken_node_ids
from odradek.cli.node.replication_growth import prepare_for_third_node
from odradek.cli.problems import CommandFailed
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.cluster_calls import ClusterListing, QuorumDescription
from odradek.client.connection.core.address import Address
from odradek.client.errors import ClientError, OperationTimedOut
from odradek.config.settings import Settings
from odradek.metadata.feature_levels import require_supported
from odradek.net.loopback import is_loopback
from odradek.storage.directories.meta_properties import read_meta_properties
from odradek.storage.files.filesystem import RealFileSystem
from odradek.supervisor.node_defaults import replication_properties

TOPICS_SHOWN_MAX: Final = 10
T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Invitation:
    """What a node needs in order to join. `is_claimed` means that `node_id` has been reserved for it.

    `is_replacement` means that `node_id` is that of the broker at the node's address.
    """

    cluster_id: str
    node_id: int
    brokers_count: int
    controllers: tuple[Address, ...]
    is_claimed: bool = False
    is_replacement: bool = False


def ask_cluster(addresses: Sequence[Address], login: Mapping[str, str], own: Collection[Address] = ()) -> Invitation:
    """Describe the cluster at `addresses` for the node with the addresses `own`. `login` has the client's security settings.

    Raises:
        CommandFailed: the cluster is unreachable, or other machines cannot reach its controllers.
        StartRefused: the cluster has a feature level that this release does not support.
    """
    names = ", ".join(map(str, addresses))

    async def ask(admin: AdminClient) -> Invitation:
        listing = await admin.describe_cluster()
        features = await admin.features.describe()
        require_supported({name: feature.level for name, feature in features.by_name.items()}, f"the cluster at {names}")
        try:
            return invitation(listing, await admin.describe_quorum(), own)
        except OperationTimedOut as error:
            help_line = "start a majority of its voters. If they are lost, run `odradek cluster rebuild` on a survivor"
            raise ClusterUnreachable(addresses, "it has no active controller", help_line) from error

    found = _on_cluster(addresses, login, ask)
    if all(is_loopback(one.host) for one in found.controllers) and not all(is_loopback(one.host) for one in addresses):
        raise CommandFailed(
            f"the cluster at {names} cannot be joined from another machine: its controllers listen at {found.controllers[0]}",
            help_line="restart its node with --host NAME, the name by which other machines reach it",
        )
    return found


def invitation(listing: ClusterListing, quorum: QuorumDescription, own: Collection[Address] = ()) -> Invitation:
    """Derive the id of the node with the addresses `own` and the controllers' addresses from the cluster's description.

    Raises:
        CommandFailed: the cluster has a static quorum.
    """
    if any(voter.directory_id == ZERO_UUID for voter in quorum.voters.values()):
        raise CommandFailed(
            "the cluster cannot be joined: its voters are fixed by controller.quorum.voters",
            help_line="`odradek feature set kraft.version=1` enables dynamic voters; or write a server.properties for the new node, "
            "with process.roles=broker and the same voters: docs/cluster.md",
        )
    controllers = tuple(quorum.endpoints.values())
    predecessors = [
        node_id for node_id, broker in listing.brokers.items() if any(is_same_address(broker.address, address) for address in own)
    ]
    if predecessors:
        # Earlier releases registered a new id for each disk, so the highest id is the latest.
        return Invitation(listing.cluster_id, max(predecessors), len(listing.brokers), controllers, is_replacement=True)
    return Invitation(listing.cluster_id, max(taken_node_ids(listing, quorum)) + 1, len(listing.brokers) + 1, controllers)


def is_same_address(first: Address, second: Address) -> bool:
    return first.port == second.port and is_same_host(first.host, second.host)


def join(
    addresses: Sequence[Address], directory: Path, login: Mapping[str, str], *, needs_id: bool = True, own: Collection[Address] = ()
) -> Invitation:
    """Fetch what the node in `directory` needs. A returning member keeps its id; for a new one an id is reserved if it `needs_id`.

    Raises:
        CommandFailed: the cluster cannot be joined, or the directory belongs to another one.
    """
    found = ask_cluster(addresses, login, own if needs_id else ())
    meta = read_meta_properties(RealFileSystem(), str(directory))
    if meta is None and needs_id and not found.is_replacement:
        return replace(found, node_id=_on_cluster(addresses, login, lambda admin: claim_node_id(admin, found.node_id)), is_claimed=True)
    if meta is None:
        return found
    if meta.cluster_id != found.cluster_id:
        raise CommandFailed(
            f"{directory} has the data of node {meta.node_id} of another cluster, {meta.cluster_id}",
            help_line="join with an empty directory: --data DIR",
        )
    return replace(found, node_id=meta.node_id, is_replacement=False)


def check_no_sole_replicas(addresses: Sequence[Address], login: Mapping[str, str], node_ids: Collection[int]) -> None:
    """Check that other brokers have every partition of these empty nodes, whose disk may merely not be mounted.

    Raises:
        CommandFailed: a partition would restart empty, and reuse its offsets.
    """
    topics = _on_cluster(addresses, login, lambda admin: admin.describe_topics(None)).topics
    lost = sorted(
        name
        for name, topic in topics.items()
        if not name.startswith(CLAIM_PREFIX) and any(set(partition.replica_ids) <= set(node_ids) for partition in topic.partitions.values())
    )
    if lost:
        raise CommandFailed(
            f"the data directory is empty, but it had the only replica of partitions of {abbreviated(lost, TOPICS_SHOWN_MAX)}",
            help_line="mount the data disk. If it is lost, start once with --accept-data-loss, and these partitions restart empty",
        )


def abandon(addresses: Sequence[Address], login: Mapping[str, str], node_id: int) -> None:
    """Release the id that `join` reserved for a node that cannot start. A failure must not hide the reason why it cannot."""
    with suppress(CommandFailed):
        _on_cluster(addresses, login, lambda admin: release_node_id(admin, node_id))


def prepare(addresses: Sequence[Address], login: Mapping[str, str], settings: Settings) -> None:
    """Prepare the cluster for a new node that is about to start. A failure is harmless, because the node tries again once it serves."""
    with suppress(CommandFailed):
        _on_cluster(addresses, login, lambda admin: prepare_for_third_node(admin, settings))


def _on_cluster(addresses: Sequence[Address], login: Mapping[str, str], work: Callable[[AdminClient], Awaitable[T]]) -> T:
    async def run() -> T:
        async with admin_of(addresses, login) as admin:
            return await work(admin)

    try:
        return asyncio.run(run())
    except ClientError as error:
        raise ClusterUnreachable(addresses, error) from error


def member_properties(found: Invitation) -> dict[str, str]:
    """The settings that the cluster gives to its new node."""
    return {
        **replication_properties(found.brokers_count),
        "node.id": str(found.node_id),
        "controller.quorum.bootstrap.servers": ",".join(map(str, found.controllers)),
    }
