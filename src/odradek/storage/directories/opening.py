"""Locks a node's directories at startup and verifies their identity and the metadata log's location. No log is opened yet.

A directory whose disk has failed is skipped, and the node starts with the others. A dedicated `metadata.log.dir` is locked and marked like
the others, but is assigned no partitions.
"""

from __future__ import annotations

import logging
import random
from collections.abc import Sequence
from dataclasses import replace

from odradek.base.clock import Clock
from odradek.base.errors import StartRefused
from odradek.base.identifiers import random_uuid
from odradek.base.quick_dataclass import dataclass
from odradek.storage.directories.identity import check_identities
from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.directories.meta_properties import write_meta_properties
from odradek.storage.directories.metadata_location import check_metadata_location
from odradek.storage.files.filesystem import FileSystem

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class OpenedDirectories:
    """`metadata_apart` is the dedicated metadata log directory, if any. `unreadable` lists the log directories that have failed."""

    cluster_id: str
    directories: Sequence[LogDirectory]
    metadata_apart: LogDirectory | None = None
    unreadable: Sequence[str] = ()


def open_directories(
    filesystem: FileSystem,
    paths: Sequence[str],
    clock: Clock,
    rng: random.Random,
    *,
    node_id: int,
    cluster_id: str | None,
    metadata_path: str | None,
) -> OpenedDirectories:
    """Lock the log directories `paths` and the optional metadata log directory, which may be one of them.

    Raises:
        StartRefused: a directory is unformatted, belongs to another cluster or node, or is in use; no directory is readable;
            or the metadata log is in another directory.
    """
    opened: list[LogDirectory] = []
    reason_by_path: dict[str, str] = {}
    try:
        for path in dict.fromkeys([*paths, *([] if metadata_path is None else [metadata_path])]):
            try:
                opened.append(LogDirectory.open(filesystem, path))
            except OSError as error:
                reason_by_path[path] = f"{error.filename or path} cannot be read: {error.strerror or error}"
        directories = [directory for directory in opened if directory.path in paths]
        if not directories:
            raise StartRefused(
                f"no log directory can be used ({'; '.join(reason_by_path.values())}); "
                "check the permissions, repair the disk, or restore a backup"
            )
        for reason in reason_by_path.values():
            log.error("log directory is offline", extra={"reason": reason})
        found_cluster_id = check_identities(opened, node_id=node_id, cluster_id=cluster_id)
        if metadata_path is not None and metadata_path not in reason_by_path:
            check_metadata_location(filesystem, metadata_path, [directory.path for directory in directories], list(reason_by_path))
    except BaseException:
        for directory in opened:
            directory.release()
        raise
    for directory in opened:
        if directory.meta.directory_id is None:
            directory.meta = replace(directory.meta, directory_id=random_uuid(rng))
            write_meta_properties(filesystem, directory.path, directory.meta, clock.now_ms())
    return OpenedDirectories(
        cluster_id=found_cluster_id,
        directories=directories,
        metadata_apart=next((directory for directory in opened if directory.path not in paths), None),
        unreadable=[path for path in reason_by_path if path in paths],
    )
