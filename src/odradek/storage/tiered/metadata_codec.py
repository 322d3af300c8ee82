"""Serializes `__remote_log_metadata` records and maps user partitions to its partitions (`RemoteLogMetadataSerde`).

The framing is that of the cluster metadata: `frame version, record type, record version` as unsigned varints, then the message. Keys are
null.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Final

from odradek.base.errors import CorruptRecords, ProtocolViolation
from odradek.base.identifiers import REMOTE_LOG_METADATA_TOPIC as REMOTE_LOG_METADATA_TOPIC
from odradek.base.identifiers import Uuid
from odradek.protocol.internal_records.storage import (
    RemoteLogSegmentMetadataRecord,
    RemoteLogSegmentMetadataUpdateRecord,
    RemotePartitionDeleteMetadataRecord,
)
from odradek.storage.tiered.remote_log import RemoteLogRecord
from odradek.wire.varint import read_unsigned_varint, write_unsigned_varint

FRAME_VERSION: Final = 1
# The mapping is cached because every remote fetch needs it.
PARTITIONS_REMEMBERED_MAX: Final = 10_000

_TYPE_BY_KEY: Final[dict[int, type[RemoteLogRecord]]] = {
    record_type.API_KEY: record_type
    for record_type in (RemoteLogSegmentMetadataRecord, RemoteLogSegmentMetadataUpdateRecord, RemotePartitionDeleteMetadataRecord)
}
_WRAP: Final = 1 << 32
_MURMUR_SEED: Final = 0x9747B28C
_MURMUR_FACTOR: Final = 0x5BD1E995


def encode_remote_record(record: RemoteLogRecord) -> bytes:
    """The value of the Kafka record that carries `record`."""
    out = bytearray()
    write_unsigned_varint(out, FRAME_VERSION)
    write_unsigned_varint(out, record.API_KEY)
    write_unsigned_varint(out, record.VERSION_MAX)
    record.encode(out, record.VERSION_MAX)
    return bytes(out)


def decode_remote_record(data: bytes) -> RemoteLogRecord:
    """Decode a framed record.

    Raises:
        CorruptRecords: the bytes are invalid, or have a type or version that this release does not know.
    """
    try:
        frame_version, position = read_unsigned_varint(data, 0)
        key, position = read_unsigned_varint(data, position)
        version, position = read_unsigned_varint(data, position)
        record_type = _TYPE_BY_KEY.get(key)
        if frame_version != FRAME_VERSION or record_type is None:
            raise CorruptRecords(f"a record of {REMOTE_LOG_METADATA_TOPIC} has frame version {frame_version} and type {key}")
        record, _ = record_type.decode(data, position, version)
    except ProtocolViolation as violation:
        raise CorruptRecords(f"a record of {REMOTE_LOG_METADATA_TOPIC} cannot be read: {violation}") from violation
    return record


def identity_of(record: RemoteLogRecord) -> tuple[Uuid, int]:
    """The topic id and partition index that a record refers to."""
    if isinstance(record, RemotePartitionDeleteMetadataRecord):
        return record.topic_id_partition.id, record.topic_id_partition.partition
    partition = record.remote_log_segment_id.topic_id_partition
    return partition.id, partition.partition


@lru_cache(PARTITIONS_REMEMBERED_MAX)
def metadata_partition(topic_id: Uuid, index: int, partition_count: int) -> int:
    """The partition of `__remote_log_metadata` for a user's partition (`RemoteLogMetadataTopicPartitioner`)."""
    value = 1
    for part in (_long_hash(topic_id[8:]), _long_hash(topic_id[:8]), index):
        # `Objects.hash` of the halves of the topic id, the lower first, and the index.
        value = (31 * value + part) % _WRAP
    return (_murmur2_of_int(value) & 0x7FFF_FFFF) % partition_count


def _long_hash(half: bytes) -> int:
    number = int.from_bytes(half, "big")
    return (number ^ number >> 32) % _WRAP


def _murmur2_of_int(number: int) -> int:
    """Kafka's murmur2 of four bytes, the highest first."""
    word = int.from_bytes(number.to_bytes(4, "big"), "little")
    word = word * _MURMUR_FACTOR % _WRAP
    word = (word ^ word >> 24) * _MURMUR_FACTOR % _WRAP
    value = (_MURMUR_SEED ^ 4) * _MURMUR_FACTOR % _WRAP ^ word
    value = (value ^ value >> 13) * _MURMUR_FACTOR % _WRAP
    return value ^ value >> 15
