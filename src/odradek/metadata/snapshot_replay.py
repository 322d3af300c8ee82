"""Replays the encoded records of a snapshot, nearly all of which are `PartitionRecord`s.

A partition in the usual state (no reassignment and no tagged field) is read straight into its registration, and equal replica lists, ISRs
and directory ids become one shared object. Every other record, including a malformed one, takes the generated codec.
"""

from __future__ import annotations

from collections.abc import Iterable
from struct import Struct, unpack
from typing import Final, final

from odradek.base.identifiers import UNASSIGNED_DIRECTORY, Uuid
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.partition_registration import PartitionRegistration
from odradek.metadata.record_codec import FRAME_VERSION, decode_metadata_record
from odradek.protocol.internal_records.metadata import PartitionRecord

# Version 1 adds the directories, and version 2 only tagged fields.
_PREFIXES: Final = tuple(bytes([FRAME_VERSION, PartitionRecord.API_KEY, version]) for version in (0, 1, 2))
_VERSION_AT: Final = 2
_INDEX_AT: Final = 3
_TOPIC_ID_AT: Final = 7
_REPLICAS_AT: Final = 23
_INDEX: Final = Struct(">i")
# The lengths of the removing and adding replicas, then the leader, the leader epoch and the partition epoch.
_MIDDLE: Final = Struct(">2siii")
_TWO_EMPTY_ARRAYS: Final = b"\x01\x01"
_NO_TAGS: Final = b"\x00"
_ONE_BYTE_VARINT_MAX: Final = 127
_UUID_SIZE: Final = 16


@final
class SnapshotReplay:
    """Replays one snapshot into `delta`, in any number of steps."""

    __slots__ = ("_reader", "delta")

    def __init__(self, delta: MetadataDelta) -> None:
        self.delta = delta
        self._reader = _PartitionReader()

    def feed(self, values: Iterable[bytes]) -> None:
        """Replay the next records.

        Raises:
            CorruptRecords: a record is malformed.
            Misuse: a record refers to something that does not exist.
        """
        read, topics = self._reader.read, self.delta.topics.changed_topics
        for value in values:
            if value.startswith(_PREFIXES):
                topic = topics.get(Uuid(value[_TOPIC_ID_AT:_REPLICAS_AT]))
                if topic is not None and (registration := read(value)) is not None:
                    topic.changed_partitions[_INDEX.unpack_from(value, _INDEX_AT)[0]] = registration
                    continue
            self.delta.replay(decode_metadata_record(value))


@final
class _PartitionReader:
    """Decodes partitions, and remembers their parts by encoding in order to share them."""

    __slots__ = ("_brokers", "_directories", "_directory_ids", "_last", "_last_state")

    def __init__(self) -> None:
        self._brokers: dict[bytes, tuple[int, ...]] = {}
        self._directories: dict[bytes, tuple[Uuid, ...]] = {}
        self._directory_ids: dict[bytes, Uuid] = {}
        self._last: PartitionRegistration | None = None
        self._last_state: tuple[int, bytes] | None = None

    def read(self, value: bytes) -> PartitionRegistration | None:
        """Return the registration, or None if the record is not in the usual state."""
        state = (value[_VERSION_AT], value[_REPLICAS_AT:])
        if state != self._last_state:
            self._last_state, self._last = state, self._decode(*state)
        return self._last

    def _decode(self, version: int, data: bytes) -> PartitionRegistration | None:
        # A compact array starts with its length plus one.
        if not data or not 1 < data[0] <= _ONE_BYTE_VARINT_MAX:
            return None
        isr_at = 4 * data[0] - 3
        if len(data) <= isr_at or not 1 < data[isr_at] <= _ONE_BYTE_VARINT_MAX:
            return None
        middle_at = isr_at + 4 * data[isr_at] - 3
        rest = data[middle_at + _MIDDLE.size :]
        count = data[0] - 1
        if version == 0:
            directories = (UNASSIGNED_DIRECTORY,) * count if rest == _NO_TAGS else None
        else:
            directories = self._directories.get(rest) or self._new_directories(rest)
        if directories is None or len(directories) != count:
            return None
        reassignment, leader, leader_epoch, partition_epoch = _MIDDLE.unpack_from(data, middle_at)
        if reassignment != _TWO_EMPTY_ARRAYS:
            return None
        replicas, isr = data[1:isr_at], data[isr_at + 1 : middle_at]
        return PartitionRegistration(
            replicas=self._brokers.get(replicas) or self._new_brokers(replicas),
            directories=directories,
            isr=self._brokers.get(isr) or self._new_brokers(isr),
            leader=leader,
            leader_epoch=leader_epoch,
            partition_epoch=partition_epoch,
        )

    def _new_brokers(self, data: bytes) -> tuple[int, ...]:
        brokers = self._brokers[data] = unpack(f">{len(data) // 4}i", data)
        return brokers

    def _new_directories(self, data: bytes) -> tuple[Uuid, ...] | None:
        """Decode the end of a record, unless it is anything but an array of directory ids without tagged fields."""
        if not data.endswith(_NO_TAGS) or data[0] > _ONE_BYTE_VARINT_MAX or len(data) != 2 + _UUID_SIZE * (data[0] - 1):
            return None
        ids = [Uuid(data[start : start + _UUID_SIZE]) for start in range(1, len(data) - 1, _UUID_SIZE)]
        directories = self._directories[data] = tuple(map(self._directory_ids.setdefault, ids, ids))
        return directories
