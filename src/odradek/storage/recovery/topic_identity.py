"""Determines the topic id of a log found on disk, and handles a log that lost its id in a crash."""

from __future__ import annotations

import logging

from odradek.base.identifiers import Uuid
from odradek.storage.directories.log_removal import is_file_of_log
from odradek.storage.errors import CorruptCheckpoint, LostTopicId
from odradek.storage.files.names import (
    LOG_SUFFIX,
    STRAY_DIRECTORY_SUFFIX,
    leaving_directory_name,
)
from odradek.storage.log.location import LogLocation
from odradek.storage.log.partition_metadata import read_partition_metadata, write_partition_metadata

log = logging.getLogger(__name__)


def agreed_topic_id(location: LogLocation, names: list[str], topic_id: Uuid | None, *, was_ever_flushed: bool) -> Uuid | None:
    """Return the log's topic id. The id on disk wins; a caller that expected another must check for a deleted topic of the same name.

    Raises:
        LostTopicId: the id was durable but cannot be read.
    """
    try:
        found = read_partition_metadata(location.filesystem, location.directory)
    except CorruptCheckpoint as error:
        if was_ever_flushed:
            raise LostTopicId(str(error)) from error
        if topic_id is not None:
            # The caller knows which topic the log belongs to.
            write_partition_metadata(location.filesystem, location.directory, topic_id)
            return topic_id
        # A log's first flush syncs this file too, so a torn file means that nothing in the log was durable. (A clean shutdown does not sync
        # a log without records either.) The topic's incarnation is now unknown, and a deleted topic's records must not reappear in its
        # successor. Only the log start offset is kept, because nothing below it may be read again.
        _set_contents_aside(location, names)
        names.clear()
        return None
    if found is None and topic_id is not None:
        write_partition_metadata(location.filesystem, location.directory, topic_id)
    return found if found is not None else topic_id


def _set_contents_aside(location: LogLocation, names: list[str]) -> None:
    """Empty the directory of a log that must restart. Any records are kept as a stray log, for an operator to inspect."""
    filesystem, directory = location.filesystem, location.directory
    if any(name.endswith(LOG_SUFFIX) and filesystem.size(f"{directory}/{name}") for name in names):
        path = f"{directory.rpartition('/')[0]}/{leaving_directory_name(location.topic_partition, STRAY_DIRECTORY_SUFFIX, location.rng)}"
        log.warning(
            "log lost its topic id in a crash and starts empty",
            extra={
                "directory": directory,
                "renamed_to": path,
                "help": "the machine lost power before the log was first flushed; the renamed directory has its previous contents",
            },
        )
        filesystem.rename(directory, path)
        filesystem.make_directories(directory)
        return
    for name in names:
        if is_file_of_log(name):
            filesystem.unlink(f"{directory}/{name}")
