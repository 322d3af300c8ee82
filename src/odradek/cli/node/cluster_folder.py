"""The data of a cluster on this machine: one folder with a directory for each node, and a file that says how many there are.

The file `cluster.properties` comes first and the directories follow, so that a first start that was interrupted is simply continued. It
also names the controllers that the quorum begins with, each with the id of its directory. Without them it is of an earlier version, whose
clusters have fixed voters and therefore one size for ever; all others can grow.

A node whose directory is gone begins anew and copies from the others, but only while a majority is there: without one nobody could lead,
or, where voters are fixed, nodes that have forgotten everything would outvote those that remember.
"""

from __future__ import annotations

import random
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Final

from odradek.base.clock import SystemClock
from odradek.base.identifiers import random_uuid, uuid_to_text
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
from odradek.storage.files.filesystem import RealFileSystem

CLUSTER_PROPERTIES: Final = "cluster.properties"
_CLUSTER_ID: Final = "cluster.id"
# What is left of the file where its last writing was interrupted.
_UNFINISHED: Final = "cluster.properties.new"
_NODES: Final = "nodes"
_CONTROLLERS: Final = "initial.controllers"


@dataclass(frozen=True, slots=True)
class ClusterDescription:
    """What the file says. `controllers` are in the form of `storage format --initial-controllers`, and None where voters are fixed."""

    cluster_id: str
    nodes_count: int
    controllers: str | None


def described_cluster(folder: Path) -> ClusterDescription | None:
    """The cluster that has its data in `folder`; None where there is none.

    Raises:
        CommandFailed: the file that should describe it does not.
    """
    file = folder / CLUSTER_PROPERTIES
    if not file.exists():
        return None
    properties = read_properties_file(file).properties
    if not properties.get(_NODES, "").isdecimal() or not properties.get(_CLUSTER_ID):
        raise CommandFailed(
            f"{file} does not say {_NODES} and {_CLUSTER_ID}", help_line="the directories of the nodes have meta.properties"
        )
    return ClusterDescription(properties[_CLUSTER_ID], int(properties[_NODES]), properties.get(_CONTROLLERS))


def has_fixed_voters(folder: Path) -> bool:
    """Whether an earlier version made the cluster in `folder`, and its settings have to name the voters."""
    found = described_cluster(folder)
    return found is not None and found.controllers is None


def refuse_cluster(directory: Path) -> None:
    """Refuse a directory for a single node that is the folder of a cluster.

    Raises:
        CommandFailed: it is; the message says how one goes on with it.
    """
    found = described_cluster(directory)
    if found is not None:
        size = found.nodes_count
        raise CommandFailed(
            f"{directory} has the data of a cluster of {size} nodes",
            help_line=f"go on with `odradek up --nodes {size} --data {directory}`, or begin a single node in another directory with --data",
        )


def refuse_other_data(folder: Path, node_count: int) -> None:
    """Refuse a folder that holds anything but the data of a cluster that can have this size; changes nothing.

    Raises:
        CommandFailed: it does; the message says whose data it is, and how one goes on with it.
    """
    found = described_cluster(folder)
    beside = f"begin a cluster of {node_count} in another directory with --data"
    if found is not None:
        _refuse_other_size(folder, found, node_count, beside)
        return
    if (folder / META_PROPERTIES).exists():
        raise CommandFailed(
            f"{folder} has the data of a single node",
            help_line=f"go on with `odradek up --data {folder}`, which others can join (--join), or {beside}",
        )
    try:
        names = {path.name for path in folder.iterdir()} - HARMLESS_NAMES - {_UNFINISHED}
    except FileNotFoundError:
        return
    except OSError as error:
        raise CommandFailed(f"{folder} cannot be used: {(error.strerror or str(error)).lower()}") from error
    if names:
        raise CommandFailed(f"{folder} is not empty (it holds {min(names)}), and no data of a cluster", help_line=beside)


def _refuse_other_size(folder: Path, found: ClusterDescription, node_count: int, beside: str) -> None:
    size = found.nodes_count
    what = f"{folder} has the data of a cluster of {size} nodes, not of {node_count}"
    go_on = f"`odradek up --nodes {size} --data {folder}`"
    if node_count != size and found.controllers is None:
        raise CommandFailed(
            what, why="an earlier version made it, and the votes of its nodes are fixed", help_line=f"go on with {go_on}, or {beside}"
        )
    left = [node_directory(node_id) for node_id in range(node_count + 1, size + 1) if (folder / node_directory(node_id)).exists()]
    if left:
        drained = " ".join(str(node_id) for node_id in range(node_count + 1, size + 1))
        raise CommandFailed(
            what,
            why=f"what {', '.join(left)} has may be nowhere else",
            help_line=f"go on with {go_on}; to take nodes away, `odradek broker drain {drained}` first, and delete their directories",
        )


def format_nodes(folder: Path, settings_by_node: Mapping[int, Settings], only: Collection[int] | None = None) -> list[int]:
    """Format the directories that are not, of all nodes or of `only` some; the ids of those that begin anew in a cluster that has run.

    Raises:
        CommandFailed: too few directories are left of a cluster that has run, or nothing can be written.
        StartRefused: a directory belongs to another cluster or node.
    """
    cluster = described_cluster(folder)
    node_ids = list(settings_by_node)
    missing = [node_id for node_id in node_ids if not (folder / node_directory(node_id) / META_PROPERTIES).exists()]
    has_run = any(Path(metadata_log_directory(str(folder / node_directory(node_id))), QUORUM_STATE).exists() for node_id in node_ids)
    former_ids = node_ids if cluster is None else node_ids[: cluster.nodes_count]
    lost = [node_id for node_id in missing if node_id in former_ids] if has_run else []
    if len(lost) * 2 >= len(former_ids):
        raise CommandFailed(
            f"{folder} lacks the data of {len(lost)} of {len(former_ids)} nodes: {', '.join(map(node_directory, lost))}",
            why="those that are left are no majority, and what only the lost ones had is gone",
            help_line="bring the directories back from where they are, or begin a new cluster in another one with --data",
        )
    if cluster is None:
        cluster = _new_cluster(settings_by_node)
        _write(folder, cluster)
    wanted = node_ids if only is None else only
    for node_id in [node_id for node_id in missing if node_id in wanted]:
        request = _format_request(cluster, settings_by_node[node_id], is_new=not has_run and node_id in former_ids)
        format_directories(settings_by_node[node_id], request, filesystem=RealFileSystem(), clock=SystemClock(), rng=random.SystemRandom())
    if cluster.nodes_count != len(node_ids):
        # Last, so that an interrupted start leaves new nodes that nobody misses, and not old ones that seem to be lost.
        _write(folder, ClusterDescription(cluster.cluster_id, len(node_ids), cluster.controllers))
    return [node_id for node_id in lost if node_id in wanted]


def _format_request(cluster: ClusterDescription, settings: Settings, *, is_new: bool) -> FormatRequest:
    """`is_new` is a node that its cluster begins with; every other finds a quorum that is there."""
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


def _write(folder: Path, cluster: ClusterDescription) -> None:
    lines = [f"{_CLUSTER_ID}={cluster.cluster_id}", f"{_NODES}={cluster.nodes_count}"]
    if cluster.controllers is not None:
        lines.append(f"{_CONTROLLERS}={cluster.controllers}")
    unfinished = folder / _UNFINISHED
    try:
        folder.mkdir(parents=True, exist_ok=True)
        unfinished.write_text("\n".join(lines) + "\n")
        unfinished.replace(folder / CLUSTER_PROPERTIES)
    except OSError as error:
        raise CommandFailed(f"{folder} cannot be used: {(error.strerror or str(error)).lower()}") from error
