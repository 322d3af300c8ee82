"""Records the offset at which a follower has restarted its log, so that recovery does not mistake the missing start for lost segments.

A first segment that starts past the checkpointed recovery point normally means that a power loss took the earlier ones. A log that was
restarted at its leader's log start offset looks the same until the next checkpoint. The file is synced, because without it a replica that
has flushed all its records would report an empty log. Apache Kafka ignores the file.

The file also has the log start offset of the restart, because the name of a tiered log's first segment does not give it.
"""

from __future__ import annotations

from functools import partial

from odradek.base.identifiers import METADATA_TOPIC_NAME
from odradek.storage.files.disk_steps import DiskSteps
from odradek.storage.files.filesystem import TEMPORARY_SUFFIX
from odradek.storage.files.names import RESTART_OFFSET
from odradek.storage.log.location import LogLocation


def write_restart_offset(location: LogLocation, offset: int, log_start_offset: int) -> DiskSteps:
    """Call this before the segments are removed, so that the new first segment never exists without the file."""
    path = f"{location.directory}/{RESTART_OFFSET}"
    filesystem = location.filesystem
    if location.topic_partition.topic == METADATA_TOPIC_NAME or (offset == 0 and not filesystem.exists(path)):
        return
    temporary = path + TEMPORARY_SUFFIX
    filesystem.write_bytes(temporary, f"{offset} {min(offset, log_start_offset)}\n".encode(), sync=False)
    yield partial(filesystem.fsync, temporary)
    filesystem.rename(temporary, path)
    yield partial(filesystem.fsync_directory, location.directory)


def read_restart_offset(location: LogLocation) -> tuple[int, int]:
    """Return the restart offset and its log start offset. Both are 0 if the log was never restarted, or if the file is damaged."""
    try:
        content = location.filesystem.read_bytes(f"{location.directory}/{RESTART_OFFSET}")
    except FileNotFoundError:
        return 0, 0
    offset, _, log_start_offset = content[:-1].partition(b" ")
    is_whole = content.endswith(b"\n") and offset.isdigit() and log_start_offset.isdigit()
    return (int(offset), int(log_start_offset)) if is_whole else (0, 0)
