"""Distinguishes a moved data directory from a copy of a running node, before the node contacts its cluster as a member.

Every node fetches the metadata log twice a second. If the quorum's leader still receives fetches from a node that has not started here, its
original runs elsewhere. The check only reads, and needs no connection to that original.

A cluster without a leader cannot answer, and may have moved as a whole, so its nodes start. `raft.endpoint_check` then guards the voters.

There is no leader to query either if all the cluster's nodes are in this folder. In both cases `outside_systems` decides. A leader that
runs Apache Kafka or a release before 0.6.0 does not check a voter's new address.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

from odradek.base.errors import CorruptRecords, Misuse, SettingError
from odradek.broker.authentication.own_clients import controller_client_settings
from odradek.broker.quorum.machine_name import registered_endpoints
from odradek.broker.quorum.stopped_node import StoredMetadata, read_stored_metadata
from odradek.broker.quorum.voters import bootstrap_controllers, controller_address, known_addresses, static_voters
from odradek.cli.common.chosen_cluster import connector_with
from odradek.cli.common.cluster_command import CLIENT_ID
from odradek.cli.node.outside_systems import reject_shared_systems
from odradek.cli.problems import CommandFailed
from odradek.client.admin.core.cluster_calls import WHOLE_CLUSTER, DescribeQuorum, QuorumDescription
from odradek.client.admin.registered_controllers import CONTROLLERS
from odradek.client.connection.broker_connection import VERSION, ClientIdentity, Connection
from odradek.client.connection.connector import Connector
from odradek.client.connection.core.address import Address
from odradek.client.connection.node_pool import NodePool
from odradek.client.errors import ClientError
from odradek.config.broker.listeners import listeners
from odradek.config.broker.node_settings import CONTROLLER_LISTENER_NAMES, NODE_ID
from odradek.config.broker.precedence import metadata_log_directory
from odradek.config.settings import Settings
from odradek.protocol.messages.describe_cluster import DescribeClusterRequest, DescribeClusterResponse
from odradek.storage.directories.meta_properties import read_meta_properties
from odradek.storage.files.filesystem import RealFileSystem

log = logging.getLogger("odradek.cli")

# The quorum may be waiting for this node, so the check must be short.
REQUEST_TIMEOUT_S: Final = 3.0
# Four times the longest pause between the fetches of a running node.
STOPPED_MS_MIN: Final = 2_000
# The leader can still complete one waiting fetch of a node that has just stopped.
RUNNING_FETCHES_MIN: Final = 2
POLL_INTERVAL_S: Final = 0.2
_FORK: Final = "to use this directory as a separate cluster, run `odradek cluster fork` on it"


@dataclass(frozen=True, slots=True)
class LeaderView:
    """The leader's last description of the quorum, and those of the local node ids that run elsewhere."""

    quorum: QuorumDescription
    running_ids: Sequence[int]


def reject_copy(nodes: Sequence[Settings], *, is_cluster_named: bool, earlier_place: str | None) -> None:
    """Query the cluster of these nodes, which start at another location than last time.

    `earlier_place` is set if their path, machine or inode has changed, and the user has not confirmed a move.

    Raises:
        CommandFailed: a directory is a copy.
    """
    settings = nodes[0]
    directory = metadata_log_directory(settings)
    try:
        identity = read_meta_properties(RealFileSystem(), directory)
        stored = read_stored_metadata(RealFileSystem(), directory)
    except OSError, CorruptRecords:
        # The start repairs or reports this.
        return
    local_ids = {node[NODE_ID] for node in nodes}
    if identity is None:
        return
    is_whole_cluster = _node_ids(stored, settings) <= local_ids
    view = None if is_whole_cluster else _leader_view(settings, stored, identity.cluster_id, local_ids)
    if view is None and earlier_place is not None:
        reject_shared_systems(stored.image, directory, earlier_place)
    if is_whole_cluster:
        return
    has_new_address = _has_new_address(settings, stored)
    if view is None:
        if has_new_address and not is_cluster_named:
            remedy = f"if the whole cluster has moved, list its new addresses with --join; {_FORK}"
            log.warning("this node has a new address, and its cluster does not respond", extra={"help": remedy})
        return
    if view.running_ids:
        raise CommandFailed(
            f"node {view.running_ids[0]} of cluster {identity.cluster_id} is already running elsewhere",
            why=f"{directory} is a copy of its data directory",
            help_line=f"to move the node here, stop it there first; {_FORK}",
        )
    replica = view.quorum.replica(settings[NODE_ID])
    is_outdated = replica is not None and replica.log_end_offset > stored.image.offset + 1
    if is_outdated and has_new_address and not is_cluster_named:
        raise CommandFailed(
            f"{directory} is an outdated copy of node {settings[NODE_ID]} of cluster {identity.cluster_id}",
            why="that node is down now, but it has run since the copy was taken",
            help_line=f"to take its place, add --join with an address of the cluster; {_FORK}",
        )


def _node_ids(stored: StoredMetadata, settings: Settings) -> set[int]:
    voters = stored.voters or static_voters(settings)
    return {*stored.image.cluster.brokers, *(() if voters is None else voters.by_node_id)}


def _has_new_address(settings: Settings, stored: StoredMetadata) -> bool:
    registration = stored.image.cluster.brokers.get(settings[NODE_ID])
    if registration is None or not registration.listeners:
        return False
    current = {(endpoint.host, endpoint.port) for endpoint in registered_endpoints(settings, listeners(settings), {})}
    return current.isdisjoint((endpoint.host, endpoint.port) for endpoint in registration.listeners.values())


def _controller_addresses(settings: Settings, stored: StoredMetadata) -> list[Address]:
    """The addresses at which the node itself would search for the leader."""
    addresses = [Address(endpoint.host, endpoint.port) for endpoint in bootstrap_controllers(settings)]
    voters = stored.voters or static_voters(settings)
    for node_id, voter in () if voters is None else voters.by_node_id.items():
        addresses.append(
            Address(*controller_address(node_id, voter.endpoints, settings[CONTROLLER_LISTENER_NAMES], known_addresses(settings)))
        )
    return list(dict.fromkeys(addresses))


def _leader_view(settings: Settings, stored: StoredMetadata, cluster_id: str, node_ids: Collection[int]) -> LeaderView | None:
    try:
        connector = connector_with(controller_client_settings(settings))
    except Misuse, SettingError:
        # The node supports more kinds of credentials than a client does, and reports invalid ones itself.
        return None

    async def first_view() -> LeaderView | None:
        addresses = _controller_addresses(settings, stored)
        for query in asyncio.as_completed([_query(address, connector, cluster_id, node_ids) for address in addresses]):
            if (view := await query) is not None:
                return view
        return None

    return asyncio.run(first_view())


async def _query(address: Address, connector: Connector, cluster_id: str, node_ids: Collection[int]) -> LeaderView | None:
    """None unless the controller at `address` leads the cluster `cluster_id`."""
    with suppress(ClientError):
        async with NodePool([address], ClientIdentity(CLIENT_ID, VERSION), connector=connector) as pool:
            connection = await pool.to_any(REQUEST_TIMEOUT_S)
            request = DescribeClusterRequest(endpoint_type=CONTROLLERS)
            if (await connection.request(request, DescribeClusterResponse, REQUEST_TIMEOUT_S)).cluster_id == cluster_id:
                return await _watch_fetches(connection, node_ids)
    return None


async def _watch_fetches(connection: Connection, node_ids: Collection[int]) -> LeaderView | None:
    """Wait until one of the nodes proves to be running, or all have been silent for `STOPPED_MS_MIN`."""
    descriptions: list[QuorumDescription] = []
    quorum = await _describe_quorum(connection)
    while quorum is not None:
        descriptions.append(quorum)
        running_ids = [node_id for node_id in sorted(node_ids) if is_running(descriptions, node_id)]
        silences_ms = [quorum.silent_ms(node_id) for node_id in node_ids]
        if running_ids or all(silent_ms is None or silent_ms >= STOPPED_MS_MIN for silent_ms in silences_ms):
            return LeaderView(quorum, running_ids)
        await asyncio.sleep(POLL_INTERVAL_S)
        quorum = await _describe_quorum(connection)
    return None


def is_running(descriptions: Sequence[QuorumDescription], node_id: int) -> bool:
    """`descriptions` are successive descriptions of the quorum, and at least one."""
    if node_id == descriptions[-1].leader_id:
        return True
    fetches_count = sum(has_fetched_between(earlier, later, node_id) for earlier, later in pairwise(descriptions))
    return fetches_count >= RUNNING_FETCHES_MIN


def has_fetched_between(earlier: QuorumDescription, later: QuorumDescription, node_id: int) -> bool:
    """Whether the node is the leader, or has fetched after the `earlier` description. The leader reports that time as its own fetch."""
    if node_id == later.leader_id:
        return True
    replica = later.replica(node_id)
    leader = earlier.replica(earlier.leader_id)
    if replica is None or leader is None or replica.last_fetch_ms is None or leader.last_fetch_ms is None:
        return False
    return replica.last_fetch_ms > leader.last_fetch_ms


async def _describe_quorum(connection: Connection) -> QuorumDescription | None:
    """None if the controller is not the leader."""
    call = DescribeQuorum()
    (ask,) = call.asks([WHOLE_CLUSTER])
    response = await connection.request(ask.request, ask.response_type, REQUEST_TIMEOUT_S)
    return call.read(-1, ask, response).done.get(WHOLE_CLUSTER)
