"""The data folder of a local cluster: a directory for each node, and `cluster.properties` with the number of nodes.

`cluster.properties` is written before the directories, so an interrupted first start can be resumed. It also lists the initial controllers
with their directory ids. A file without them comes from an earlier version, whose clusters have a static quorum and cannot change size.

A node whose directory is missing is formatted again and replicates from the others, but only if a majority still has its data. Otherwise no
leader could be elected or, in a static quorum, the empty nodes would outvote the nodes with data.
"""

from __future__ import annotations

import random
import shlex
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Final

from odradek.base.clock import SystemClock
from odradek.base.identifiers import random_uuid, uuid_to_text
from odradek.base.path_checks import path_exists
from odradek.base.quick_dataclass import dataclass
from odradek.broker.formatting import HARMLESS_NAMES, FormatRequest, InitialQuorum, format_directories
from odradek.broker.quorum.voters import initial_voters
from odradek.cli.node.local_cluster import node_directory
from odradek.cli.node.properties import read_properties_file
from odradek.cli.problems import CommandFailed
from odradek.config.broker.own_settings import CONTROLLER_ADDRESSES
from odradek.config.settings import Settings
from odradek.raft.metadata_log import metadata_log_directory
from odradek.raft.quorum_state_file import QUORUM_STATE
from odradek.storage.directories.meta_properties import META_PROPERTIES
from odradek.storage.directories.restore_marker import require_finished_restores
from odradek.storage.files.filesystem import RealFileSystem

CLUSTER_PROPERTIES: Final = "cluster.properties"
_CLUSTER_ID: Final = "cluster.id"
# The temporary file that an interrupted write leaves.
_UNFINISHED: Final = "cluster.properties.new"
# `cluster rebuild` leaves this file until the lost nodes have been formatted again.
_REBUILT: Final = "rebuilt"
_NODES: Final = "nodes"
_JOINED: Final = "joined"
_CONTROLLERS: Final = "initial.controllers"


@dataclass(frozen=True, slots=True)
class ClusterDescription:
    """The content of `cluster.properties`. `controllers` has the format of `--initial-controllers`, and is None for a static quorum.

    With `has_joined`, the folder has one machine of a larger cluster (`machine_nodes`), and `controllers` is None.
    """

    cluster_id: str
    nodes_count: int
    controllers: str | None
    has_joined: bool = False


def described_cluster(folder: Path) -> ClusterDescription | None:
    """The cluster whose data is in `folder`, or None if there is none.

    Raises:
        CommandFailed: `cluster.properties` is invalid.
    """
    file = folder / CLUSTER_PROPERTIES
    if not path_exists(file):
        return None
    properties = read_properties_file(file).properties
    if not properties.get(_NODES, "").isdecimal() or not properties.get(_CLUSTER_ID):
        raise CommandFailed(f"{file} does not specify {_NODES} and {_CLUSTER_ID}", help_line="see meta.properties in the node directories")
    return ClusterDescription(properties[_CLUSTER_ID], int(properties[_NODES]), properties.get(_CONTROLLERS), _JOINED in properties)


def has_fixed_voters(folder: Path) -> bool:
    """Whether an earlier version created the cluster in `folder` with a static quorum."""
    found = described_cluster(folder)
    return found is not None and found.controllers is None and not found.has_joined


def refuse_cluster(directory: Path) -> None:
    """Reject a cluster's folder as the data directory of a single node.

    Raises:
        CommandFailed: `directory` belongs to a cluster.
    """
    found = described_cluster(directory)
    if found is not None:
        size = found.nodes_count
        raise CommandFailed(
            f"{directory} has the data of a cluster of {size} nodes",
            help_line=f"restart it with `odradek up --nodes {size} --data {shlex.quote(str(directory))}`, "
            "or start a single node in another directory with --data",
        )


def refuse_other_data(folder: Path, node_count: int) -> None:
    """Check that `folder` is empty or holds a cluster that can run with `node_count` nodes. Changes nothing.

    Raises:
        CommandFailed: the folder holds other data.
    """
    require_finished_restores(RealFileSystem(), [str(folder)])
    found = described_cluster(folder)
    beside = f"start a cluster of {node_count} in another directory with --data"
    if found is not None:
        _refuse_other_size(folder, found, node_count, beside)
        return
    if path_exists(folder / META_PROPERTIES):
        raise CommandFailed(
            f"{folder} has the data of a single node",
            help_line=f"restart it with `odradek up --data {shlex.quote(str(folder))}`, which other nodes can join (--join), or {beside}",
        )
    try:
        names = {path.name for path in folder.iterdir()} - HARMLESS_NAMES - {_UNFINISHED}
    except FileNotFoundError:
        return
    except OSError as error:
        raise CommandFailed(f"{folder} cannot be used: {(error.strerror or str(error)).lower()}") from error
    if names:
        raise CommandFailed(f"{folder} is not empty (it holds {min(names)}) and is not a cluster's data directory", help_line=beside)


def _refuse_other_size(folder: Path, found: ClusterDescription, node_count: int, beside: str) -> None:
    size = found.nodes_count
    what = f"{folder} has the data of a cluster of {size} nodes, not of {node_count}"
    go_on = f"`odradek up --nodes {size} --data {shlex.quote(str(folder))}`"
    if node_count != size and found.controllers is None and not found.has_joined:
        raise CommandFailed(what, why="an earlier version created it with static voters", help_line=f"restart it with {go_on}, or {beside}")
    left = [node_directory(node_id) for node_id in range(node_count + 1, size + 1) if path_exists(folder / node_directory(node_id))]
    if left:
        drained = "ID..." if found.has_joined else " ".join(str(node_id) for node_id in range(node_count + 1, size + 1))
        raise CommandFailed(
            what,
            why=f"{', '.join(left)} may hold the only copy of some data",
            help_line=f"restart it with {go_on}; to remove nodes, run `odradek broker drain {drained}` first, then delete their "
            "directories",
        )


def format_nodes(folder: Path, settings_by_node: Mapping[int, Settings], only: Collection[int] | None = None) -> list[int]:
    """Format the unformatted directories of all nodes, or of those in `only`. Returns the ids of the nodes that had lost their data.

    Raises:
        CommandFailed: too few directories of an existing cluster remain, or the folder is not writable.
        StartRefused: a directory belongs to another cluster or node.
    """
    cluster = described_cluster(folder)
    node_ids = list(settings_by_node)
    missing = [node_id for node_id in node_ids if not path_exists(folder / node_directory(node_id) / META_PROPERTIES)]
    has_run = any(path_exists(Path(metadata_log_directory(str(folder / node_directory(node_id))), QUORUM_STATE)) for node_id in node_ids)
    former_ids = node_ids if cluster is None else node_ids[: cluster.nodes_count]
    lost = [node_id for node_id in missing if node_id in former_ids] if has_run else []
    if len(lost) * 2 >= len(former_ids) and not path_exists(folder / _REBUILT):
        raise CommandFailed(
            f"{folder} lacks the data of {len(lost)} of {len(former_ids)} nodes: {', '.join(map(node_directory, lost))}",
            why="the remaining nodes are not a majority, and data held only by the missing nodes is lost",
            help_line="restore the directories, run `odradek cluster rebuild`, or start a new cluster in another directory with --data",
        )
    if cluster is None:
        cluster = _new_cluster(settings_by_node)
        write_description(folder, cluster)
    wanted = node_ids if only is None else only
    for node_id in [node_id for node_id in missing if node_id in wanted]:
        request = _format_request(cluster, settings_by_node[node_id], is_new=not has_run and node_id in former_ids)
        format_directories(settings_by_node[node_id], request, filesystem=RealFileSystem(), clock=SystemClock(), rng=random.SystemRandom())
    if cluster.nodes_count != len(node_ids):
        # This is written last, so that after an interruption the new nodes are not mistaken for existing nodes that lost their data.
        write_description(folder, ClusterDescription(cluster.cluster_id, len(node_ids), cluster.controllers))
    (folder / _REBUILT).unlink(missing_ok=True)
    return [node_id for node_id in lost if node_id in wanted]


def allow_lost_majority(folder: Path) -> None:
    """If `folder` has a local cluster, let its next start format any number of lost nodes."""
    found = described_cluster(folder)
    if found is not None and not found.has_joined:
        (folder / _REBUILT).touch()


def _format_request(cluster: ClusterDescription, settings: Settings, *, is_new: bool) -> FormatRequest:
    """`is_new` marks an initial voter of a new cluster. Any other node discovers the existing quorum."""
    if cluster.controllers is None:
        return FormatRequest(cluster_id=cluster.cluster_id, quorum=InitialQuorum.STATIC)
    if not is_new:
        return FormatRequest(cluster_id=cluster.cluster_id, quorum=InitialQuorum.NONE)
    return FormatRequest(cluster_id=cluster.cluster_id, quorum=InitialQuorum.NAMED, voters=initial_voters(settings, cluster.controllers))


def _new_cluster(settings_by_node: Mapping[int, Settings]) -> ClusterDescription:
    rng = random.SystemRandom()
    addresses = next(iter(settings_by_node.values()))[CONTROLLER_ADDRESSES]
    controllers = ",".join(f"{address}:{uuid_to_text(random_uuid(rng))}" for address in addresses)
    return ClusterDescription(uuid_to_text(random_uuid(rng)), len(settings_by_node), controllers)


def write_description(folder: Path, cluster: ClusterDescription) -> None:
    """Bring `cluster.properties` up to date. Raises CommandFailed."""
    if described_cluster(folder) == cluster:
        return
    lines = [f"{_CLUSTER_ID}={cluster.cluster_id}", f"{_NODES}={cluster.nodes_count}"]
    if cluster.controllers is not None:
        lines.append(f"{_CONTROLLERS}={cluster.controllers}")
    if cluster.has_joined:
        lines.append(f"{_JOINED}=true")
    unfinished = folder / _UNFINISHED
    try:
        folder.mkdir(parents=True, exist_ok=True)
        unfinished.write_text("\n".join(lines) + "\n")
        RealFileSystem().fsync(str(unfinished))
        unfinished.replace(folder / CLUSTER_PROPERTIES)
    except OSError as error:
        raise CommandFailed(f"{folder} cannot be used: {(error.strerror or str(error)).lower()}") from error
