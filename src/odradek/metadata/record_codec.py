"""Metadata records as bytes: `frame version, record type, record version` as unsigned varints, then the message (`MetadataRecordSerde`).

The version of a record follows from the cluster's `metadata.version`, so that a node of an older release in the same cluster can read it.
Fields that the version lacks are dropped where the cluster cannot know them yet (directories of a partition before level 17).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from inspect import signature
from operator import attrgetter
from struct import Struct
from typing import Final

from odradek.base.errors import CorruptRecords, ProtocolViolation
from odradek.metadata.feature_levels import record_version
from odradek.metadata.partition_registration import LEADER_UNCHANGED, change_of, state_of
from odradek.protocol.internal_records import metadata as records
from odradek.protocol.message import Message
from odradek.wire.varint import read_unsigned_varint, write_unsigned_varint

FRAME_VERSION = 1


# Every record is a generated message; its `API_KEY` is the number of its type.
MetadataRecord = Message

RECORD_TYPES: tuple[type[Message], ...] = (
    records.RegisterBrokerRecord,
    records.UnregisterBrokerRecord,
    records.TopicRecord,
    records.PartitionRecord,
    records.ConfigRecord,
    records.PartitionChangeRecord,
    records.FenceBrokerRecord,
    records.UnfenceBrokerRecord,
    records.RemoveTopicRecord,
    records.DelegationTokenRecord,
    records.UserScramCredentialRecord,
    records.FeatureLevelRecord,
    records.ClientQuotaRecord,
    records.ProducerIdsRecord,
    records.BrokerRegistrationChangeRecord,
    records.AccessControlEntryRecord,
    records.RemoveAccessControlEntryRecord,
    records.NoOpRecord,
    records.ZkMigrationStateRecord,
    records.RemoveUserScramCredentialRecord,
    records.BeginTransactionRecord,
    records.EndTransactionRecord,
    records.AbortTransactionRecord,
    records.RemoveDelegationTokenRecord,
    records.RegisterControllerRecord,
    records.ClearElrRecord,
    records.UnregisterControllerRecord,
)
_TYPE_BY_KEY: dict[int, type[Message]] = {record_type.API_KEY: record_type for record_type in RECORD_TYPES}
# The record types that occur by the thousand and differ only in their partition, with getters for the fields after the partition id.
_REST_OF: Final[dict[type[Message], Callable[[Message], tuple[object, ...]]]] = {
    records.PartitionRecord: state_of,
    records.PartitionChangeRecord: change_of,
}
# Their encoded prefixes in each version. The prefix is followed by the partition id and the topic id.
_PARTITION_PREFIXES: Final = tuple(
    bytes([FRAME_VERSION, kind.API_KEY, version]) for kind in _REST_OF for version in range(kind.VERSION_MAX + 1)
)
_PARTITION_ID_BEGIN: Final = 3
_TOPIC_ID_END: Final = 23
_IDS: Final = Struct(">i16s")
# By ISR size: the prefix, the ids, the number of tags, and then the ISR's tag, size, compact length and members.
_ISR_CHANGES: Final = tuple(Struct(f">3si16sBBBB{count}i") for count in range(8))
_LEADER: Final = Struct(">BBi")
_after_leader: Final = attrgetter(*list(signature(records.PartitionChangeRecord).parameters)[4:])
_UNCHANGED_AFTER_LEADER: Final = _after_leader(records.PartitionChangeRecord())
# The most encodings that are kept for reuse.
_KNOWN_MAX: Final = 10_000


def encode_metadata_record(record: MetadataRecord, metadata_version: int) -> bytes:
    """The value of the Kafka record that carries `record` in a cluster at `metadata_version`."""
    version = record_version(record.NAME, metadata_version)
    if version == 0 and isinstance(record, records.PartitionRecord):
        without_directories = records.PartitionRecord(record.partition_id, *state_of(record))
        without_directories.directories = []
        record = without_directories
    out = bytearray()
    write_unsigned_varint(out, FRAME_VERSION)
    write_unsigned_varint(out, record.API_KEY)
    write_unsigned_varint(out, version)
    record.encode(out, version)
    return bytes(out)


def encode_metadata_records(written: Iterable[MetadataRecord], metadata_version: int) -> Iterator[bytes]:
    """Encode several records. Records that differ only in the partition id and the topic id are encoded once."""
    known: dict[tuple[object, ...], tuple[bytes, bytes]] = {}
    change_prefix = bytes([FRAME_VERSION, records.PartitionChangeRecord.API_KEY, record_version("PartitionChangeRecord", metadata_version)])
    for record in written:
        if isinstance(record, records.PartitionChangeRecord) and (plain := _encode_isr_change(record, change_prefix)) is not None:
            yield plain
            continue
        if not isinstance(record, (records.PartitionRecord, records.PartitionChangeRecord)):
            yield encode_metadata_record(record, metadata_version)
            continue
        # The two record types have different numbers of fields, so their keys never collide.
        key = tuple([tuple(field) if isinstance(field, list) else field for field in _REST_OF[type(record)](record)[1:]])
        parts = known.get(key)
        if parts is None:
            if len(known) >= _KNOWN_MAX:
                known.clear()
            value = encode_metadata_record(record, metadata_version)
            parts = known[key] = (value[:_PARTITION_ID_BEGIN], value[_TOPIC_ID_END:])
        yield parts[0] + _IDS.pack(record.partition_id, record.topic_id) + parts[1]


def _encode_isr_change(record: records.PartitionChangeRecord, prefix: bytes) -> bytes | None:
    """Encode the most frequent change: a new ISR (tag 0) and possibly a new leader (tag 1). Returns None for any other."""
    isr = record.isr
    if isr is None or len(isr) >= len(_ISR_CHANGES) or _after_leader(record) != _UNCHANGED_AFTER_LEADER:
        return None
    has_leader = record.leader != LEADER_UNCHANGED
    count = len(isr)
    value = _ISR_CHANGES[count].pack(
        prefix, record.partition_id, record.topic_id, 2 if has_leader else 1, 0, 1 + 4 * count, count + 1, *isr
    )
    return value + _LEADER.pack(1, 4, record.leader) if has_leader else value


def decode_metadata_records(values: Iterable[bytes]) -> list[MetadataRecord]:
    """Decode several records. The records may share lists, so callers must not modify them.

    A topic's thousands of partitions have few distinct states, and a broker that stops or starts changes them in few distinct ways. Records
    that differ only in the partition id and the topic id are therefore decoded once.
    """
    decoded: list[MetadataRecord] = []
    known: dict[bytes, tuple[Callable[..., MetadataRecord], tuple[object, ...]]] = {}
    for value in values:
        if not value.startswith(_PARTITION_PREFIXES):
            decoded.append(decode_metadata_record(value))
            continue
        rest = value[:_PARTITION_ID_BEGIN] + value[_TOPIC_ID_END:]
        alike = known.get(rest)
        if alike is None:
            record = decode_metadata_record(value)
            known[rest] = (type(record), _REST_OF[type(record)](record)[1:])
        else:
            record = alike[0](*_IDS.unpack_from(value, _PARTITION_ID_BEGIN) + alike[1])
        decoded.append(record)
    return decoded


def decode_metadata_record(data: bytes) -> MetadataRecord:
    """Decode one framed record.

    Raises:
        CorruptRecords: the bytes are malformed, or the record's type or version is unknown to this release.
    """
    try:
        frame_version, position = read_unsigned_varint(data, 0)
        record_type_key, position = read_unsigned_varint(data, position)
        version, position = read_unsigned_varint(data, position)
        record_type = _TYPE_BY_KEY.get(record_type_key)
        if frame_version != FRAME_VERSION or record_type is None:
            raise CorruptRecords(
                f"a metadata record has an unknown frame version {frame_version} or type {record_type_key}; "
                "if a newer release wrote it, start that release"
            )
        if not record_type.VERSION_MIN <= version <= record_type.VERSION_MAX:
            raise CorruptRecords(f"a {record_type.NAME} has version {version}; this release reads up to {record_type.VERSION_MAX}")
        record, _ = record_type.decode(data, position, version)
    except ProtocolViolation as violation:
        raise CorruptRecords(f"a metadata record cannot be read: {violation}") from violation
    return record
