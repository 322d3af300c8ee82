"""Caches the state of a directory's logs at shutdown, so that the next start need not read it from each log's files.

A clean shutdown writes one JSON line per log. Startup opens a log from its line if the size and modification time of its directory and
segments are unchanged. That also works after a crash, for logs that were not written to. All other logs are loaded from their files. Losing
the file is harmless, and Apache Kafka ignores it.
"""

from __future__ import annotations

import json
from collections.abc import Iterable

from odradek.base.identifiers import Uuid
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.storage.errors import room_can_wait
from odradek.storage.files.checkpoint_file import EpochStart
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.names import (
    LEADER_EPOCH_CHECKPOINT,
    LOG_SUFFIX,
    OFFSET_INDEX_SUFFIX,
    PARTITION_METADATA,
    PRODUCER_SNAPSHOT_SUFFIX,
    TIME_INDEX_SUFFIX,
    TRANSACTION_INDEX_SUFFIX,
    offset_name,
)
from odradek.storage.log.leader_epochs import LeaderEpochs
from odradek.storage.log.location import LogLocation
from odradek.storage.producers.snapshot import decode_snapshot, encode_snapshot
from odradek.storage.producers.states import ProducerStates
from odradek.storage.recovery.loader import LoadedLog
from odradek.storage.segment.segments import Segments
from odradek.wire.checksum import crc32c

CLOSED_LOGS = "odradek-closed-logs"
# The format version on the first line. Another release may write a different one.
FORMAT = b"1"
# The files of a segment; the first three always exist.
SEGMENT_SUFFIXES = (LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, TRANSACTION_INDEX_SUFFIX)
REQUIRED_COUNT = 3
_NO_PRODUCERS = encode_snapshot(()).hex()
# `json.loads` would take twice as long, to detect the encoding and check for surrounding whitespace.
_decode = json.JSONDecoder().raw_decode


def write_closed_logs(filesystem: FileSystem, directory: str, lines: Iterable[bytes]) -> None:
    """Replace the file in `directory`. It is not synced, because the checksum detects damage from a power loss."""
    body = b"\n".join(lines)
    with room_can_wait():
        filesystem.replace(f"{directory}/{CLOSED_LOGS}", b"%b %08x\n%b" % (FORMAT, crc32c(body), body), sync=False)


def read_closed_logs(filesystem: FileSystem, directory: str) -> dict[str, bytes]:
    """Each log's line, by directory name. Empty if the file is missing, corrupt, or from another release."""
    try:
        first, _, body = filesystem.read_bytes(f"{directory}/{CLOSED_LOGS}").partition(b"\n")
    except FileNotFoundError:
        return {}
    if first != b"%b %08x" % (FORMAT, crc32c(body)):
        return {}
    return {line[2 : line.index(b'"', 2)].decode("utf-8"): line for line in body.split(b"\n") if line}


def line_of(location: LogLocation, closed: LoadedLog) -> bytes | None:
    """The line for a log that was just closed. None if its directory has leftovers that the next start must handle."""
    filesystem, directory = location.filesystem, location.directory
    names = set(filesystem.list_names(directory))
    segments = []
    for segment in closed.segments:
        files = [offset_name(segment.base_offset) + suffix for suffix in SEGMENT_SUFFIXES]
        if not names.issuperset(files[:REQUIRED_COUNT]):
            return None
        segments.append([segment.base_offset, *(filesystem.stamp(f"{directory}/{name}") for name in files if name in names)])
        names.difference_update(files)
    snapshots = closed.producers.snapshot_offsets
    names -= {offset_name(offset) + PRODUCER_SNAPSHOT_SUFFIX for offset in snapshots}
    if names - {LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA} or closed.topic_id is None:
        return None
    fields = [
        directory.rpartition("/")[2],
        filesystem.stamp(directory),
        closed.topic_id.hex(),
        closed.log_start_offset,
        closed.log_end_offset,
        closed.leader_epochs.entries,
        segments,
        snapshots,
        encode_snapshot(closed.producers.entries.values()).hex(),
        closed.is_settled,
    ]
    return json.dumps(fields, separators=(",", ":")).encode("utf-8")


def reopened(line: bytes, location: LogLocation, configuration: LogConfiguration, log_start_offset: int) -> LoadedLog | None:
    """Restore a log from its line. Returns None if it has changed or must be loaded from its files for another reason.

    `log_start_offset` comes from the checkpoint, which may have moved without any change to the files.
    """
    try:
        return _unchanged(line, location, configuration, log_start_offset)
    except OSError:
        # The regular loader will report what is wrong with the files.
        return None


def _unchanged(line: bytes, location: LogLocation, configuration: LogConfiguration, log_start_offset: int) -> LoadedLog | None:
    filesystem, directory = location.filesystem, location.directory
    fields, _ = _decode(line.decode())
    _, stamp, topic_id, known_start_offset, log_end_offset, epochs, known_segments, snapshots, producers, is_settled = fields
    if log_start_offset > known_start_offset or configuration.remote_storage_enable or filesystem.stamp(directory) != tuple(stamp):
        return None
    segments = Segments()
    for base_offset, *stamps in known_segments:
        path = f"{directory}/{offset_name(base_offset)}"
        for suffix, known in zip(SEGMENT_SUFFIXES, stamps, strict=False):
            if filesystem.stamp(path + suffix) != tuple(known):
                return None
        has_transaction_index = len(stamps) > REQUIRED_COUNT
        segments.add(location.existing_segment(base_offset, stamps[0][0], configuration, has_transaction_index=has_transaction_index))
    states = ProducerStates(filesystem, directory, snapshots, location.producer_id_expiration_ms)
    entries = [] if producers == _NO_PRODUCERS else decode_snapshot(bytes.fromhex(producers))
    states.resume(entries, log_end_offset, location.clock.now_ms())
    leader_epochs = LeaderEpochs(filesystem, directory, [EpochStart(epoch, start_offset) for epoch, start_offset in epochs])
    leader_epochs.truncate_from_end(log_end_offset)
    return LoadedLog(
        segments=segments,
        leader_epochs=leader_epochs,
        producers=states,
        topic_id=Uuid(bytes.fromhex(topic_id)),
        log_start_offset=known_start_offset,
        log_end_offset=log_end_offset,
        recovery_point=log_end_offset,
        hole_offset=None,
        is_settled=is_settled,
    )
