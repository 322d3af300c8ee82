"""The file in which `odradek storage restore` records the quorum epoch that it abandons. Earlier releases did not write it.

A node that missed a restore or a rebuild records the epoch of the new history instead.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from odradek.base.errors import CorruptRecords, StartRefused
from odradek.raft.metadata_log import metadata_log_directory
from odradek.raft.quorum_state_file import QuorumStateFile
from odradek.raft.restores import Restore, is_later_history
from odradek.raft.snapshot_files import list_snapshots
from odradek.storage.directories.restore_marker import restored_generation
from odradek.storage.errors import CorruptCheckpoint
from odradek.storage.files.checkpoint_file import read_epoch_checkpoint
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.names import LEADER_EPOCH_CHECKPOINT

ABANDONED_EPOCH_FILE: Final = "odradek-restore-epoch"
SUPERSEDED_FILE: Final = "odradek-superseded"


def abandon_history(filesystem: FileSystem, log_directory: str) -> None:
    """Raise the recorded epoch to that of the directory's metadata log, if it has one. Call this before and after replacing the files."""
    directory = metadata_log_directory(log_directory)
    if filesystem.exists(directory):
        path, epoch = f"{log_directory}/{ABANDONED_EPOCH_FILE}", _last_epoch(filesystem, directory)
        with suppress(FileNotFoundError, ValueError):
            epoch = max(epoch, int(filesystem.read_bytes(path)))
        filesystem.replace(path, b"%d\n" % epoch, sync=True)


def read_restore(filesystem: FileSystem, log_directory: str) -> Restore | None:
    """The directory's latest restore. Raises StartRefused if its files are damaged."""
    path = f"{log_directory}/{ABANDONED_EPOCH_FILE}"
    if not (generation := restored_generation(filesystem, log_directory)) or not filesystem.exists(path):
        return None
    try:
        return Restore(generation, int(filesystem.read_bytes(path)))
    except (OSError, ValueError) as error:
        raise StartRefused(f"cannot read {path}: {error}") from error


def note_leader_epoch(filesystem: FileSystem, directory: str, epoch: int) -> None:
    """Record that the cluster has a leader in `epoch`, if that is in a later history than the metadata log in `directory`."""
    if filesystem.exists(directory) and is_later_history(epoch, _last_epoch(filesystem, directory)):
        filesystem.replace(f"{directory}/{SUPERSEDED_FILE}", b"%d\n" % epoch, sync=True)


def superseding_epoch(filesystem: FileSystem, directory: str) -> int:
    """The epoch that `note_leader_epoch` has recorded, or 0. Raises StartRefused if the file is damaged."""
    path = f"{directory}/{SUPERSEDED_FILE}"
    try:
        return int(filesystem.read_bytes(path)) if filesystem.exists(path) else 0
    except ValueError as error:
        raise StartRefused(f"cannot read {path}: {error}") from error


def _last_epoch(filesystem: FileSystem, directory: str) -> int:
    """The epoch of the log's last record. Damaged files are expected, because they are a reason for a restore."""
    with suppress(OSError, CorruptCheckpoint):
        if entries := read_epoch_checkpoint(filesystem, f"{directory}/{LEADER_EPOCH_CHECKPOINT}"):
            return max([entries[-1].epoch, *(one.epoch for one in list_snapshots(filesystem, directory))])
    with suppress(OSError, CorruptRecords):
        return QuorumStateFile(filesystem, directory).read().epoch
    return 0
