"""Restores from the journal what a power loss has taken from a log: its folder, the ends of its segments, and its last batches.

A replay only adds batches, and only where they continue the log. So it can be repeated after another crash, and it leaves a log alone that
another program has continued without knowing of the journal.
"""

from __future__ import annotations

import logging
from itertools import pairwise

from odradek.base.errors import StorageFailure
from odradek.base.identifiers import TopicPartition, Uuid
from odradek.config.topic.log_configuration import LONG_MAX
from odradek.records.header import parse_header
from odradek.storage.errors import CorruptCheckpoint
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.names import LOG_SUFFIX, log_directory_name, offset_name
from odradek.storage.journal.contents import JournaledLog
from odradek.storage.log.location import DiskListener
from odradek.storage.log.log import Log
from odradek.storage.log.partition_metadata import read_partition_metadata, write_partition_metadata

log = logging.getLogger(__name__)


def restore_folder(filesystem: FileSystem, directory: str, partition: TopicPartition, journaled: JournaledLog) -> bool:
    """Give a journaled log the folder and topic id that it may have lost. Returns False if the journal does not apply to what is there.

    Raises:
        OSError: the disk failed or is full.
    """
    path = f"{directory}/{log_directory_name(partition)}"
    if not filesystem.exists(path):
        if journaled.writes[0].start_offset > 0:
            # The log has been synced at some time, along with its folder, so no power loss has taken that.
            log.error("the folder of a log is missing, so its records in the journal are dropped", extra={"directory": path})
            return False
        filesystem.make_directories(path)
    found = _topic_id_or_none(filesystem, path)
    if found is None:
        write_partition_metadata(filesystem, path, journaled.topic_id)
        return True
    return found == journaled.topic_id


def _topic_id_or_none(filesystem: FileSystem, path: str) -> Uuid | None:
    try:
        return read_partition_metadata(filesystem, path)
    except CorruptCheckpoint:
        return None


def fill_gaps(held: Log, journaled: JournaledLog, recovery_point: int) -> bool:
    """Write the batches that are missing before a surviving segment into new segments. If that returns True, load the log again.

    A gap below the checkpointed `recovery_point` is the work of compaction or retention.

    Raises:
        OSError: the disk failed or is full.
    """
    if held.hole_offset is None:
        return False
    filesystem = held.location.filesystem
    gaps = [(held.hole_offset, held.segments.first.base_offset)]
    gaps += [(segment.last_boundary()[0], following.base_offset) for segment, following in pairwise(held.segments)]
    has_filled = False
    for start_offset, end_offset in gaps:
        if not recovery_point <= start_offset < end_offset:
            continue
        batches = b"".join(journaled.batches_from(filesystem, start_offset, end_offset))
        if batches:
            # The log start offset can be inside the first batch.
            base_offset = min(start_offset, int(parse_header(batches, 0).base_offset))
            # A torn segment would make the next recovery remove the later ones.
            filesystem.replace(f"{held.directory}/{offset_name(base_offset)}{LOG_SUFFIX}", batches, sync=True)
            has_filled = True
    return has_filled


def replay(held: Log, journaled: JournaledLog) -> None:
    """Append the journal's batches that continue a recovered log. Runs in the thread that opens the log.

    Raises:
        OSError: the disk failed or is full.
    """
    location = held.location
    # The owner's callbacks are for the event loop, so errors are raised instead.
    owner, location.disk = location.disk, DiskListener()
    try:
        _append_continuation(held, journaled)
    except StorageFailure as failure:
        cause = failure.__cause__
        raise (cause if isinstance(cause, OSError) else OSError(str(failure))) from None
    finally:
        location.disk = owner


def _append_continuation(held: Log, journaled: JournaledLog) -> None:
    recovered_end_offset = held.log_end_offset
    for batches in journaled.batches_from(held.location.filesystem, recovered_end_offset, LONG_MAX):
        if parse_header(batches, 0).partition_leader_epoch < held.leader_epochs.latest_epoch:
            # The log has continued under a later leader.
            break
        held.append_as_follower(batches)
    if held.log_end_offset > recovered_end_offset:
        fields = {"partition": str(held.topic_partition), "from": recovered_end_offset, "to": held.log_end_offset}
        log.info("restored records from the journal", extra=fields)
