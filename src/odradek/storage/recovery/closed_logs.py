"""What the logs of a directory were when they were closed, so that the next start need not read it from the files of each.

A clean stop writes a line for each log, as JSON. A start opens a log by its line when neither the log's directory nor a segment in it has
changed since, by size and time; this holds after a crash too, for the logs that nobody had written to. Every other log is read from its
files, as without a line. The file costs nothing when it is lost, and Apache Kafka does not look at it.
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
# The first line; another release may write others.
FORMAT = b"1"
# The files of a segment; the first three always exist.
SEGMENT_SUFFIXES = (LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, TRANSACTION_INDEX_SUFFIX)
REQUIRED_COUNT = 3
_NO_PRODUCERS = encode_snapshot(()).hex()
# `json.loads` takes as long again to find out the encoding of a line, and that no space is around it.
_decode = json.JSONDecoder().raw_decode


def write_closed_logs(filesystem: FileSystem, directory: str, lines: Iterable[bytes]) -> None:
    """Replace what `directory` has. Nobody waits for the disk: the checksum tells of what a power cut has left of it."""
    body = b"\n".join(lines)
    with room_can_wait():
        filesystem.replace(f"{directory}/{CLOSED_LOGS}", b"%b %08x\n%b" % (FORMAT, crc32c(body), body), sync=False)


def read_closed_logs(filesystem: FileSystem, directory: str) -> dict[str, bytes]:
    """The line of each log by the name of its directory; none where the file is missing, damaged, or of another release."""
    try:
        first, _, body = filesystem.read_bytes(f"{directory}/{CLOSED_LOGS}").partition(b"\n")
    except FileNotFoundError:
        return {}
    if first != b"%b %08x" % (FORMAT, crc32c(body)):
        return {}
    return {line[2 : line.index(b'"', 2)].decode("utf-8"): line for line in body.split(b"\n") if line}


def line_of(location: LogLocation, closed: LoadedLog) -> bytes | None:
    """The line of a log that has just been closed; None where something in its directory is left for the next start to settle."""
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
    """The log as its line says; None if it has changed since, or has to be looked at for another reason.

    `log_start_offset` is that of the checkpoint, which may have moved without a change of the files.
    """
    try:
        return _unchanged(line, location, configuration, log_start_offset)
    except OSError:
        # Whoever reads the files finds out what is wrong with them.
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
