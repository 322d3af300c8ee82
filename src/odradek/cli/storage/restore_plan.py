"""Checks that backups fit the directories that they are to replace. It changes nothing."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NoReturn, final

from odradek.base.path_checks import path_exists
from odradek.broker.formatting import HARMLESS_NAMES
from odradek.broker.quorum.stored_levels import require_supported_levels
from odradek.cli.node.cluster_folder import CLUSTER_PROPERTIES
from odradek.cli.problems import CommandFailed
from odradek.raft.metadata_log import metadata_log_directory
from odradek.raft.restore_file import ABANDONED_EPOCH_FILE
from odradek.storage.directories.meta_properties import META_PROPERTIES, MetaProperties, read_meta_properties
from odradek.storage.directories.restore_marker import RESTORE_MARKER, restored_generation
from odradek.storage.files.filesystem import RealFileSystem

# These are neither deleted nor copied at the top of a log directory.
KEPT_NAMES: Final = HARMLESS_NAMES | {RESTORE_MARKER, ABANDONED_EPOCH_FILE}


@final
@dataclass(frozen=True, slots=True)
class DirectoryRestore:
    """One backup and its target, which are equal for a restore in place. `logs` has the relative paths of its log directories."""

    backup: Path
    target: Path
    logs: Sequence[Path]

    def entries(self, root: Path) -> Iterator[Path]:
        """Everything to copy from the backup, or to delete from the target. A directory precedes its content."""
        tops = {root, *(root / one for one in self.logs)}
        for parent, directories, files in os.walk(root, onerror=_raise) if path_exists(root) else ():
            kept = KEPT_NAMES if Path(parent) in tops else frozenset()
            directories[:] = sorted(set(directories) - kept)
            yield from (path for name in (*directories, *sorted(set(files) - kept)) if (path := Path(parent, name)) not in tops)

    def size_of(self, root: Path) -> int:
        """Index files are sparse, but their copies are not."""
        return sum(path.lstat().st_size for path in self.entries(root))


def log_directories_in(root: Path) -> list[Path]:
    """The relative paths of the log directories: `root` itself, or the nodes of a cluster that `odradek up` runs."""
    pattern = f"*/{META_PROPERTIES}" if path_exists(root / CLUSTER_PROPERTIES) else META_PROPERTIES
    return sorted(path.parent.relative_to(root) for path in root.glob(pattern))


def plan_restore(backups: Sequence[Path], targets: Sequence[Path], metadata: Path, node_id: int | None) -> list[DirectoryRestore]:
    """Pair the backups with the targets; without backups, restore in place. Raises CommandFailed or StartRefused if they do not fit."""
    if backups and len(backups) != len(targets):
        raise CommandFailed(
            f"the node has {len(targets)} directories, but the number of backups is {len(backups)}",
            help_line=f"name one backup for each, in this order: {', '.join(map(str, targets))}",
        )
    for backup in backups:
        if any(backup.is_relative_to(target) or target.is_relative_to(backup) for target in targets):
            raise CommandFailed(f"the backup {backup} overlaps a directory of the node", help_line="move it, or use --in-place")
    plan = [
        DirectoryRestore(backup, target, log_directories_in(backup)) for backup, target in zip(backups or targets, targets, strict=True)
    ]
    identities = [identity for one in plan for identity in _checked(one, node_id, has_metadata=one.target == metadata)]
    directory_ids = [one.directory_id for one in identities if one.directory_id is not None]
    if len({one.cluster_id for one in identities}) > 1 or len(set(directory_ids)) < len(directory_ids):
        raise CommandFailed("the backups belong to different clusters, or two of them are copies of the same directory")
    return plan


def _checked(restore: DirectoryRestore, node_id: int | None, *, has_metadata: bool) -> Iterator[MetaProperties]:
    filesystem = RealFileSystem()
    if not restore.logs:
        raise CommandFailed(f"{restore.backup} is not a copy of a data directory", why=f"it has no {META_PROPERTIES}")
    is_ours = log_directories_in(restore.target) or any(path_exists(restore.target / one / RESTORE_MARKER) for one in restore.logs)
    if not is_ours and any(restore.entries(restore.target)):
        raise CommandFailed(f"{restore.target} is neither empty nor a data directory", help_line="check the path, or empty the directory")
    for relative in restore.logs:
        directory = restore.backup / relative
        if restore.backup != restore.target and (directory.is_symlink() or (restore.target / relative).is_symlink()):
            raise CommandFailed(f"the node directory {relative} is a symbolic link", help_line="copy the files back, and use --in-place")
        restored_generation(filesystem, str(directory))
        require_supported_levels(filesystem, str(directory))
        identity = read_meta_properties(filesystem, str(directory))
        assert identity is not None, "the directory was found by this file"
        if node_id not in (None, identity.node_id):
            raise CommandFailed(f"{directory} is a backup of node {identity.node_id}, not of node {node_id}")
        if has_metadata and not os.path.isdir(metadata_log_directory(str(directory))):
            raise CommandFailed(f"{directory} has no metadata log", help_line="list the backups in the order of log.dirs")
        yield identity


def _raise(error: OSError) -> NoReturn:
    raise error
