"""The steps that `odradek cluster rebuild` and `odradek cluster fork` share. Both give stopped nodes the snapshot of a new history."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from pathlib import Path

from odradek.base.errors import CorruptRecords
from odradek.base.restored_history import EPOCH_JUMP_MIN, GENERATION_MAX, generation_at
from odradek.base.units import time_text
from odradek.broker.quorum.stopped_node import StoredMetadata, image_of, install_image
from odradek.cli.cluster.survivors import Survivor
from odradek.cli.node.properties import read_properties_file
from odradek.cli.output.table import table_lines, terminal_width
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.storage.restore import copy_owner
from odradek.config.broker.node_settings import CONTROLLER_QUORUM_VOTERS
from odradek.config.broker.settings_file import load_broker_settings
from odradek.config.settings import Settings
from odradek.controller.rebuild import Survival, survival_of
from odradek.metadata.image import MetadataImage
from odradek.raft.restores import is_later_history
from odradek.raft.snapshot_files import read_snapshot, snapshot_id_of
from odradek.raft.voters import VoterSet
from odradek.storage.directories.meta_properties import META_PROPERTIES
from odradek.storage.files.filesystem import RealFileSystem


def settings_of(path: Path) -> Settings:
    file = read_properties_file(path)
    settings = load_broker_settings(file.properties, file)
    if settings[CONTROLLER_QUORUM_VOTERS]:
        raise CommandFailed(
            f"{path} sets controller.quorum.voters",
            why="the empty replacements of static voters would elect one of themselves",
            help_line="on every node, replace it with controller.quorum.bootstrap.servers=HOST:PORT,...",
        )
    return settings


def voter_ids_of(stored: StoredMetadata) -> set[int]:
    return set() if stored.voters is None else set(stored.voters.by_node_id)


def node_ids_of(stored: StoredMetadata) -> set[int]:
    return {*stored.image.cluster.brokers, *stored.image.cluster.controllers, *voter_ids_of(stored)}


def kept_node_ids(survivors: Sequence[Survivor], keep: Collection[int]) -> set[int]:
    """The nodes on this machine and those of `--keep`. Raises CommandFailed if the cluster lacks one."""
    node_ids = node_ids_of(survivors[0].stored)
    if unknown := set(keep) - node_ids:
        raise CommandFailed(f"--keep {listed(unknown)}: the cluster's nodes are {listed(node_ids)}", code=ExitCode.WRONG_USAGE)
    return {*(survivor.key.node_id for survivor in survivors), *keep}


def check_clock(image: MetadataImage, now_ms: int) -> None:
    if now_ms < image.last_append_time_ms or not EPOCH_JUMP_MIN <= generation_at(now_ms) <= GENERATION_MAX:
        raise CommandFailed(
            f"the clock shows {time_text(now_ms)}, and the last metadata record is from {time_text(image.last_append_time_ms)}",
            why="the new leader epochs and ids are derived from the time",
            help_line="set the clock",
        )


def partition_lines(image: MetadataImage, surviving_ids: Collection[int]) -> Iterator[str]:
    """Describe what the survivors have of the partitions, with a row for each affected topic."""
    counts: Counter[Survival] = Counter()
    rows: list[dict[str, object]] = []
    for name, topic in sorted(image.topics.by_name.items()):
        survivals = {index: survival_of(partition, surviving_ids) for index, partition in topic.partitions.items()}
        counts.update(survivals.values())
        for kind in (Survival.BEHIND, Survival.LOST):
            indexes = [index for index, survival in survivals.items() if survival is kind]
            if indexes:
                rows.append({"topic": name, "state": kind.value, "partitions": listed(indexes)})
    yield f"partitions in sync: {counts[Survival.IN_SYNC]} (can lack the last acks=1 records, and cached writes after a power loss)"
    yield f"partitions behind: {counts[Survival.BEHIND]} (can lack acknowledged records)"
    yield f"partitions lost: {counts[Survival.LOST]} (have no surviving replica, and restart empty when their nodes are replaced)"
    if rows:
        yield from table_lines(("topic", "state", "partitions"), rows, width=terminal_width())


def read_adopted(path: Path, survivors: Sequence[Survivor]) -> tuple[MetadataImage, VoterSet]:
    """Check that the snapshot at `path` starts a new history of these nodes' cluster, and return its metadata."""
    help_line = "copy the file that the command wrote on the first machine, and keep its name"
    try:
        snapshot = read_snapshot(path.read_bytes())
    except (OSError, CorruptRecords) as error:
        raise CommandFailed(f"cannot read {path}: {error}", help_line=help_line) from error
    snapshot_id = snapshot_id_of(path.name)
    if snapshot_id is None or snapshot.quorum is None or snapshot.quorum.voters is None:
        raise CommandFailed(f"{path} is not the snapshot of a rebuild", help_line=help_line)
    image = image_of(snapshot_id, snapshot)
    for survivor in survivors:
        own = survivor.stored.image
        # A snapshot has no cluster id, but topic and directory ids are as unique.
        if _unique_ids(image).isdisjoint(_unique_ids(own)):
            raise CommandFailed(f"{path} belongs to another cluster than {survivor.directory}", help_line=help_line)
        is_repeated = (own.offset, own.epoch) == (image.offset, image.epoch)
        if not is_repeated and (image.offset <= own.offset or not is_later_history(image.epoch, survivor.stored.quorum_epoch)):
            raise CommandFailed(f"{path} is not from a rebuild that node {survivor.key.node_id} has missed", help_line=help_line)
    return image, snapshot.quorum.voters


def _unique_ids(image: MetadataImage) -> set[bytes]:
    return {*image.topics.by_id, *(directory_id for broker in image.cluster.brokers.values() for directory_id in broker.directories)}


def install(directory: Path, image: MetadataImage, voters: VoterSet) -> Path:
    # The snapshot has credentials, so it is as private as the node's other files.
    umask = os.umask(~(directory / META_PROPERTIES).stat().st_mode & 0o077)
    try:
        path = Path(install_image(RealFileSystem(), str(directory), image, voters))
    except OSError as error:
        raise CommandFailed(f"cannot write to {directory}: {error.strerror}", help_line="correct that, and repeat the command") from error
    finally:
        os.umask(umask)
    copy_owner(path.parent, path)
    return path


def listed(numbers: Iterable[int]) -> str:
    return ",".join(map(str, sorted(numbers))) or "none"
