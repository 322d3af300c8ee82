"""Verifies the location of a node's metadata log (`KafkaRaftServer#initializeLogDirs`).

Any log that the metadata log does not list is a stray. A node must therefore never trust an empty metadata log while the real one is in
another directory, which happens when `log.dirs` is reordered or `metadata.log.dir` is omitted.

Apache Kafka fails to start if a directory other than the configured one holds a metadata log. Odradek also rejects an empty metadata log if
any directory shows earlier use, or if an unreadable directory may hold the real one. A new cluster starts only in unused directories.
"""

from __future__ import annotations

from collections.abc import Sequence

from odradek.base.errors import StartRefused
from odradek.base.identifiers import METADATA_TOPIC_NAME
from odradek.storage.files.checkpoint_file import LOG_START_OFFSET_CHECKPOINT, RECOVERY_POINT_CHECKPOINT, REPLICATION_OFFSET_CHECKPOINT
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.names import LOG_SUFFIX, parse_log_directory_name
from odradek.storage.log.summary import account_of

METADATA_LOG = f"{METADATA_TOPIC_NAME}-0"
CHECKPOINTS = (RECOVERY_POINT_CHECKPOINT, LOG_START_OFFSET_CHECKPOINT, REPLICATION_OFFSET_CHECKPOINT)
_SNAPSHOT_SUFFIX = ".checkpoint"
# The snapshot that formatting writes. It lists the voters but contains no cluster history.
_SNAPSHOT_OF_FORMATTING = f"{0:020d}-{0:010d}{_SNAPSHOT_SUFFIX}"
_ADVICE = "set metadata.log.dir to the directory that holds this node's metadata log, or list it first in log.dirs"


def check_metadata_location(filesystem: FileSystem, configured: str, directories: Sequence[str], unreadable: Sequence[str]) -> None:
    """Verify that the logs in `directories` belong to the metadata log in `configured`.

    `unreadable` lists the node's directories whose disks have failed.

    Raises:
        StartRefused: the metadata log is, or may be, in another directory.
        OSError: a disk failed.
    """
    others = [path for path in directories if path != configured and _is_begun(filesystem, f"{path}/{METADATA_LOG}")]
    is_begun = _is_begun(filesystem, f"{configured}/{METADATA_LOG}")
    if others:
        found = account_of(filesystem, f"{others[0]}/{METADATA_LOG}")
        here = account_of(filesystem, f"{configured}/{METADATA_LOG}") if is_begun else f"{configured}, which has none"
        raise StartRefused(
            f"there is a metadata log in {found}, but the configured metadata directory is {here}: set metadata.log.dir={others[0]}, or "
            "list that directory first in log.dirs"
        )
    if is_begun:
        return
    if unreadable:
        raise StartRefused(
            f"{configured} has no metadata log, and {unreadable[0]}, which may hold it, cannot be read; "
            "check the permissions, repair the disk, or restore a backup"
        )
    for path in directories:
        used = _trace_of_use(filesystem, path)
        if used is not None:
            raise StartRefused(
                f"{configured} has no metadata log, but {path} has been in use (it holds {used}): {_ADVICE}. "
                "Also check that its disk is mounted"
            )


def _is_begun(filesystem: FileSystem, directory: str) -> bool:
    """Whether `directory` holds a metadata log with more content than formatting writes."""
    if not filesystem.is_directory(directory):
        return False
    for name in filesystem.list_names(directory):
        if name.endswith(_SNAPSHOT_SUFFIX) and name != _SNAPSHOT_OF_FORMATTING:
            return True
        if name.endswith(LOG_SUFFIX) and filesystem.size(f"{directory}/{name}") > 0:
            return True
    return False


def _trace_of_use(filesystem: FileSystem, path: str) -> str | None:
    """The name of an entry that only a node with a metadata log would have created in `path`, or None."""
    for name in sorted(filesystem.list_directories(path)):
        partition = parse_log_directory_name(name)
        if partition is None or partition.topic == METADATA_TOPIC_NAME:
            continue
        if any(inside.endswith(LOG_SUFFIX) for inside in filesystem.list_names(f"{path}/{name}")):
            return name
    return next((name for name in CHECKPOINTS if filesystem.exists(f"{path}/{name}")), None)
