"""Control batches: transaction markers and KRaft control records (`ControlRecordType.java`).

The key of a control record is a version and a type. Its value is a message from `protocol.internal_records`, which this package treats as
bytes. The exception is the transaction marker, which brokers read and write on the hot path (`end_marker`).

Compiled by mypyc; the module also runs interpreted.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum
from struct import Struct
from typing import Final, final

from odradek.base.errors import CorruptRecords
from odradek.records.builder import encode_batch
from odradek.records.record import Record

_KEY = Struct(">hh")
_END_MARKER = Struct(">hi")
KEY_VERSION: Final = 0
END_MARKER_VERSION: Final = 0


class ControlType(IntEnum):
    """The type of a control record."""

    UNKNOWN = -1
    ABORT = 0
    COMMIT = 1
    LEADER_CHANGE = 2
    SNAPSHOT_HEADER = 3
    SNAPSHOT_FOOTER = 4
    KRAFT_VERSION = 5
    KRAFT_VOTERS = 6


@dataclass(frozen=True, slots=True)
class ControlRecord:
    """One control record: its type and its value, encoded."""

    control_type: ControlType
    value: bytes


@final
class EndMarker:
    """A transaction marker: commit or abort, and the epoch of the coordinator that wrote it."""

    __slots__ = ("control_type", "coordinator_epoch")

    def __init__(self, control_type: ControlType, coordinator_epoch: int) -> None:
        self.control_type = control_type
        self.coordinator_epoch = coordinator_epoch


def control_key(control_type: ControlType) -> bytes:
    """The key of a control record."""
    return _KEY.pack(KEY_VERSION, control_type)


def control_type_of(key: bytes | None) -> ControlType:
    """Return the type in a control record's key. A type from a newer release is UNKNOWN, and readers skip it.

    Raises:
        CorruptRecords: the key is too short or has a negative version.
    """
    if key is None or len(key) < _KEY.size:
        raise CorruptRecords("a control record has no key with its type")
    version, number = _KEY.unpack_from(key)
    if version < 0:
        raise CorruptRecords(f"the key of a control record has version {version}")
    try:
        return ControlType(number)
    except ValueError:
        return ControlType.UNKNOWN


def end_marker_of(record: Record) -> EndMarker:
    """Decode a transaction marker from a control record.

    Raises:
        CorruptRecords: the record is not a commit or abort marker, or its value is malformed.
    """
    control_type = control_type_of(record.key)
    if control_type not in (ControlType.ABORT, ControlType.COMMIT):
        raise CorruptRecords(f"{control_type.name} does not end a transaction")
    if record.value is None or len(record.value) < _END_MARKER.size:
        raise CorruptRecords("the end transaction marker has an incomplete value")
    version, coordinator_epoch = _END_MARKER.unpack_from(record.value)
    if version < 0:
        raise CorruptRecords(f"the end transaction marker has version {version}")
    return EndMarker(control_type, coordinator_epoch)


def encode_control_batch(records: Sequence[ControlRecord], *, timestamp: int, base_offset: int = 0, leader_epoch: int = -1) -> bytes:
    """Encode one or more KRaft control records as a batch."""
    return encode_batch(
        [Record(0, timestamp, control_key(record.control_type), record.value) for record in records],
        base_offset=base_offset,
        is_control=True,
        leader_epoch=leader_epoch,
    )
