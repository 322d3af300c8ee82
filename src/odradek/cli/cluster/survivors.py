"""Finds the stopped nodes on this machine from which `odradek cluster rebuild` works, and checks that a rebuild is safe."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from odradek.base.errors import CorruptRecords
from odradek.base.path_checks import path_exists
from odradek.broker.quorum.machine_name import registered_endpoints
from odradek.broker.quorum.stopped_node import StoredMetadata, read_stored_metadata
from odradek.broker.quorum.voters import local_voter
from odradek.cli.node.founding import listening_nodes
from odradek.cli.problems import CommandFailed
from odradek.cli.storage.restore_plan import log_directories_in
from odradek.client.connection.core.address import Address
from odradek.config.broker.listeners import controller_listeners
from odradek.config.broker.node_settings import NODE_ID
from odradek.config.broker.roles import is_controller
from odradek.config.settings import Settings
from odradek.raft.voters import Voter, VoterEndpoint, VoterKey
from odradek.storage.directories.log_directory import LOCK_FILE
from odradek.storage.directories.meta_properties import read_meta_properties
from odradek.storage.files.filesystem import RealFileSystem


@dataclass(frozen=True, slots=True)
class Survivor:
    """A stopped node. `directory` has its metadata log."""

    directory: Path
    cluster_id: str
    key: VoterKey
    stored: StoredMetadata


def open_survivors(root: Path, locks: ExitStack, running_help: str = "stop every surviving node before a rebuild") -> list[Survivor]:
    """Lock and read the nodes in `root`, the one with the latest metadata first. Raises CommandFailed."""
    survivors = [_open(root / relative, locks, running_help) for relative in log_directories_in(root)]
    survivors.sort(key=lambda survivor: (survivor.stored.image.epoch, survivor.stored.image.offset), reverse=True)
    if not survivors or survivors[0].stored.image.features.metadata_version is None:
        raise CommandFailed(f"{root} has no metadata of a cluster", help_line="name the data directory of a node that has survived")
    if len({survivor.cluster_id for survivor in survivors}) > 1:
        raise CommandFailed(f"the nodes in {root} belong to different clusters", help_line="move the foreign directories away")
    return survivors


def _open(directory: Path, locks: ExitStack, running_help: str) -> Survivor:
    filesystem = RealFileSystem()
    try:
        # A lock file that root created would keep the node's user from starting it.
        if path_exists(directory / LOCK_FILE):
            if (lock := filesystem.lock(str(directory / LOCK_FILE))) is None:
                raise CommandFailed(f"a node is running in {directory}", help_line=running_help)
            locks.callback(lock.release)
        identity = read_meta_properties(filesystem, str(directory))
        stored = read_stored_metadata(filesystem, str(directory))
    except (OSError, CorruptRecords) as error:
        raise CommandFailed(f"cannot read the metadata in {directory}: {error}", help_line="use another survivor, or a backup") from error
    if identity is None or identity.directory_id is None:
        raise CommandFailed(f"{directory} has no directory id", help_line="start and stop its node once")
    return Survivor(directory, identity.cluster_id, VoterKey(identity.node_id, identity.directory_id), stored)


def new_voter(survivors: Sequence[Survivor], settings: Settings | None) -> Voter:
    """The only voter of the rebuilt quorum. A former voter is preferred, because returning nodes contact it. Raises CommandFailed."""
    latest = survivors[0].stored
    if settings is not None:
        if settings[NODE_ID] != survivors[0].key.node_id:
            raise CommandFailed(f"{survivors[0].directory} belongs to node {survivors[0].key.node_id}, but node.id is {settings[NODE_ID]}")
        if not is_controller(settings):
            raise CommandFailed("this node is not a controller", help_line="add controller to process.roles, and a controller listener")
        return local_voter(settings, survivors[0].key.directory_id, registered_endpoints(settings, controller_listeners(settings), {}))
    if latest.voters is not None:
        for survivor in survivors:
            if latest.voters.contains(survivor.key):
                return latest.voters.by_node_id[survivor.key.node_id]
        for survivor in survivors:
            if (controller := latest.image.cluster.controllers.get(survivor.key.node_id)) is not None:
                endpoints = tuple(VoterEndpoint(end.name, end.host, end.port) for end in controller.listeners.values())
                return Voter(key=survivor.key, endpoints=endpoints)
    raise CommandFailed("this node is not a controller of a dynamic quorum", help_line="pass its server.properties with -c")


def check_others_stopped(stored: StoredMetadata, local_ids: Collection[int]) -> None:
    """Raises CommandFailed if another node accepts connections, because the old cluster may then be alive."""
    cluster = stored.image.cluster
    node_ids = {
        Address(endpoint.host, endpoint.port): node_id
        for registrations in (cluster.brokers, cluster.controllers)
        for node_id, registration in registrations.items()
        if node_id not in local_ids
        for endpoint in registration.listeners.values()
    }
    if listening := asyncio.run(listening_nodes(node_ids)):
        raise CommandFailed(
            f"node {node_ids[listening[0]]} still accepts connections at {listening[0]}",
            help_line="stop it, and name it with --keep if it has its data. If something else listens there, add --force",
        )
