"""To which topic a log found in a directory belongs, and what becomes of one that a crash has taken this knowledge from."""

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

log = logging.getLogger("odradek.storage.log_loader")


def agreed_topic_id(location: LogLocation, names: list[str], topic_id: Uuid | None, *, was_ever_flushed: bool) -> Uuid | None:
    """The id in the directory wins; who asks for another has to look (a deleted topic of the same name).

    Raises:
        LostTopicId: the id cannot be read, though it has been durable.
    """
    try:
        found = read_partition_metadata(location.filesystem, location.directory)
    except CorruptCheckpoint as error:
        if was_ever_flushed:
            raise LostTopicId(str(error)) from error
        if topic_id is not None:
            # Who asks knows whose log it is.
            write_partition_metadata(location.filesystem, location.directory, topic_id)
            return topic_id
        # A log's first flush waits for this file too, so a power cut that tore it found nothing durable in the log; nor does a stop in good
        # order wait for a log without records. Which incarnation of the topic it was nobody knows any more, and records of a deleted one
        # must not come back in its successor: of it only the log start holds on, below which nobody was ever to read again.
        _set_contents_aside(location, names)
        names.clear()
        return None
    if found is None and topic_id is not None:
        write_partition_metadata(location.filesystem, location.directory, topic_id)
    return found if found is not None else topic_id


def _set_contents_aside(location: LogLocation, names: list[str]) -> None:
    """Empty the directory of a log that has to begin anew. Records are kept under the name of a stray log, for a person to look at."""
    filesystem, directory = location.filesystem, location.directory
    if any(name.endswith(LOG_SUFFIX) and filesystem.size(f"{directory}/{name}") for name in names):
        path = f"{directory.rpartition('/')[0]}/{leaving_directory_name(location.topic_partition, STRAY_DIRECTORY_SUFFIX, location.rng)}"
        log.warning("log lost its topic id in a crash and starts empty", extra={"directory": directory, "renamed_to": path})
        filesystem.rename(directory, path)
        filesystem.make_directories(directory)
        return
    for name in names:
        if is_file_of_log(name):
            filesystem.unlink(f"{directory}/{name}")
