"""`odradek cluster rebuild`: makes a stopped survivor the only voter of its cluster, after most voters were lost for good.

The command adds one metadata snapshot, and changes no partition's log. Other survivors get the same snapshot with `--snapshot`. A node
without it has missed a restore, so it stops when it meets the rebuilt quorum (`broker.quorum.history_guard`).
"""

from __future__ import annotations

import argparse
import os
import time
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path

from odradek.base.errors import CorruptRecords
from odradek.base.restored_history import EPOCH_JUMP_MIN, GENERATION_MAX, generation_at
from odradek.broker.quorum.stopped_node import image_of, install_image
from odradek.cli.cluster.survivors import Survivor, check_others_stopped, new_voter, open_survivors
from odradek.cli.common.cluster_command import add_change_arguments
from odradek.cli.common.confirmation import confirm
from odradek.cli.node.cluster_folder import allow_lost_majority
from odradek.cli.node.properties import read_properties_file
from odradek.cli.output.table import table_lines, terminal_width
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.quorum.voters import node_number
from odradek.cli.storage.restore import copy_owner
from odradek.config.broker.node_settings import CONTROLLER_QUORUM_VOTERS
from odradek.config.broker.precedence import metadata_log_directory
from odradek.config.broker.settings_file import load_broker_settings
from odradek.config.settings import Settings
from odradek.controller.rebuild import Survival, rebuilt_image, survival_of
from odradek.metadata.image import MetadataImage
from odradek.raft.restores import is_later_history
from odradek.raft.snapshot_files import read_snapshot, snapshot_id_of
from odradek.raft.voters import VoterSet
from odradek.storage.directories.meta_properties import META_PROPERTIES
from odradek.storage.files.filesystem import RealFileSystem


def add_arguments(parser: argparse.ArgumentParser) -> None:
    which = parser.add_mutually_exclusive_group(required=True)
    which.add_argument("-c", "--config", type=Path, metavar="FILE", help="the server.properties of the stopped survivor")
    which.add_argument("--data", type=Path, metavar="DIR", help="the directory of `odradek up --data DIR`, with all its nodes")
    step = parser.add_mutually_exclusive_group()
    step.add_argument("--keep", type=node_number, nargs="+", default=[], metavar="NODE", help="the surviving nodes on other machines")
    step.add_argument("--snapshot", type=Path, metavar="FILE", help="on those machines: the file that the rebuild wrote")
    parser.add_argument("--force", action="store_true", help="skip the checks that the old quorum is lost")
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    settings = None if options.config is None else _settings_of(options.config)
    root = options.data if settings is None else Path(metadata_log_directory(settings))
    with ExitStack() as locks:
        survivors = open_survivors(root, locks)
        image, voters = _plan(options, survivors, settings) if options.snapshot is None else _adopt(options.snapshot, survivors)
        if options.dry_run:
            print("dry run: nothing was changed")
            return ExitCode.DONE
        confirm(options, "Abandon the old quorum, and accept these losses?")
        if options.snapshot is None and not (options.yes or options.force):
            # A node can return while the prompt waits.
            check_others_stopped(survivors[0].stored, [survivor.key.node_id for survivor in survivors])
        paths = [_install(survivor.directory, image, voters) for survivor in survivors]
        allow_lost_majority(root)
    print(f"wrote {paths[0]}")
    if options.keep:
        print("Copy that file to the other surviving machines, and run there: odradek cluster rebuild --data DIR --snapshot FILE")
    print("Start the survivors as usual, and then the replacements of the lost nodes, with empty disks.")
    print("Then run `odradek doctor` from your clients' network: it reports old members that still serve.")
    print("A partition accepts acks=all writes again once min.insync.replicas of its replicas are in sync.")
    return ExitCode.DONE


def _settings_of(path: Path) -> Settings:
    file = read_properties_file(path)
    settings = load_broker_settings(file.properties, file)
    if settings[CONTROLLER_QUORUM_VOTERS]:
        raise CommandFailed(
            f"{path} sets controller.quorum.voters",
            why="the empty replacements of static voters would elect one of themselves",
            help_line="on every node, replace it with controller.quorum.bootstrap.servers=HOST:PORT,...",
        )
    return settings


def _plan(options: argparse.Namespace, survivors: Sequence[Survivor], settings: Settings | None) -> tuple[MetadataImage, VoterSet]:
    """Check the rebuild, print what it may lose, and return its metadata."""
    latest = survivors[0].stored
    local_ids = {survivor.key.node_id for survivor in survivors}
    surviving_ids = local_ids | set(options.keep)
    voter_ids = set() if latest.voters is None else set(latest.voters.by_node_id)
    node_ids = {*latest.image.cluster.brokers, *latest.image.cluster.controllers, *voter_ids}
    if unknown := set(options.keep) - node_ids:
        raise CommandFailed(f"--keep {_listed(unknown)}: the cluster's nodes are {_listed(node_ids)}", code=ExitCode.WRONG_USAGE)
    voter = new_voter(survivors, settings)
    was_interrupted = is_later_history(latest.image.epoch, survivors[-1].stored.image.epoch)
    if not options.force:
        if 2 * len(voter_ids & surviving_ids) > len(voter_ids) and not was_interrupted:
            raise CommandFailed(
                f"the survivors are a majority of the voters ({_listed(voter_ids)}), so the cluster needs no rebuild",
                help_line="start them, and replace the lost machines: docs/cluster.md",
            )
        check_others_stopped(latest, local_ids)
    now_ms = time.time_ns() // 1_000_000
    if now_ms < latest.image.last_append_time_ms or not EPOCH_JUMP_MIN <= generation_at(now_ms) <= GENERATION_MAX:
        raise CommandFailed(
            f"the clock shows {_time_text(now_ms)}, and the last metadata record is from {_time_text(latest.image.last_append_time_ms)}",
            why="the new leader epochs and ids are derived from the time",
            help_line="set the clock",
        )
    print(f"cluster {survivors[0].cluster_id}   survivors: {_listed(surviving_ids)}   lost nodes: {_listed(node_ids - surviving_ids)}")
    print("\n".join(loss_lines(latest.image, surviving_ids)))
    if latest.damage is not None:
        print(f"warning: the metadata log is damaged after offset {latest.image.offset}: {latest.damage}")
    print("Keep the lost machines off until their disks are empty: if they cannot reach the survivors, they can run as a second cluster.")
    if voter_ids and voter.key.node_id not in voter_ids:
        print(f"warning: node {voter.key.node_id} was not a voter, so old voters notice the rebuild only when `odradek up` starts them")
    quorum_epoch = max(survivor.stored.quorum_epoch for survivor in survivors)
    return rebuilt_image(latest.image, surviving_ids, quorum_epoch, now_ms), VoterSet.of([voter])


def loss_lines(image: MetadataImage, surviving_ids: Collection[int]) -> Iterator[str]:
    """Describe what a rebuild from `image` may lose, with a row for each affected topic."""
    yield f"The metadata ends at {_time_text(image.last_append_time_ms)}, in epoch {image.epoch} at offset {image.offset}."
    yield "If the cluster ran on without the survivors, its later records, topics, users, ACLs and revocations are lost."
    counts: Counter[Survival] = Counter()
    rows: list[dict[str, object]] = []
    for name, topic in sorted(image.topics.by_name.items()):
        survivals = {index: survival_of(partition, surviving_ids) for index, partition in topic.partitions.items()}
        counts.update(survivals.values())
        for kind in (Survival.BEHIND, Survival.LOST):
            indexes = [index for index, survival in survivals.items() if survival is kind]
            if indexes:
                rows.append({"topic": name, "state": kind.value, "partitions": _listed(indexes)})
    yield f"partitions in sync: {counts[Survival.IN_SYNC]} (can lack the last acks=1 records, and unflushed ones after a power loss)"
    yield f"partitions behind: {counts[Survival.BEHIND]} (can lack acknowledged records)"
    yield f"partitions lost: {counts[Survival.LOST]} (have no surviving replica, and restart empty when their nodes are replaced)"
    if rows:
        yield from table_lines(("topic", "state", "partitions"), rows, width=terminal_width())


def _adopt(path: Path, survivors: Sequence[Survivor]) -> tuple[MetadataImage, VoterSet]:
    """Check that the snapshot at `path` comes from a rebuild of these nodes' cluster, and return its metadata."""
    help_line = "copy the file that `odradek cluster rebuild` wrote on the first survivor, and keep its name"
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
    print(
        f"The metadata of the rebuild replaces this machine's, which ends at {_time_text(survivors[0].stored.image.last_append_time_ms)}."
    )
    print("Where a partition already has a new leader, this machine discards the records that the leader lacks.")
    if unknown := [topic.name for topic in survivors[0].stored.image.topics.by_id.values() if topic.id not in image.topics.by_id]:
        print(f"topics that the rebuilt cluster lacks: {', '.join(sorted(unknown))}")
    return image, snapshot.quorum.voters


def _unique_ids(image: MetadataImage) -> set[bytes]:
    return {*image.topics.by_id, *(directory_id for broker in image.cluster.brokers.values() for directory_id in broker.directories)}


def _install(directory: Path, image: MetadataImage, voters: VoterSet) -> Path:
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


def _listed(numbers: Iterable[int]) -> str:
    return ",".join(map(str, sorted(numbers))) or "none"


def _time_text(time_ms: int) -> str:
    return time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(time_ms // 1_000))
